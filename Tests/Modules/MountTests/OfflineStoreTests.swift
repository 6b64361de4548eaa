// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Foundation
import TestSupport
import Testing
import Trust

@testable import Mount

@Suite("The store of files that stay on this machine")
struct OfflineStoreTests {
  private let scratch: Scratch
  private let keys = PrincipalKeys()
  private let context: ReadcapContext

  init() throws {
    self.scratch = try Scratch()
    self.context = ReadcapContext(
      domain: DomainID(rootKey: SigningKey().verifyingKey), generation: 0, inode: 0, epoch: 0,
      recipient: try TreePath(parsing: "/people/ann"))
  }

  private func open(
    limit: UInt64 = 1 << 30, free: UInt64 = 1 << 40, keys: PrincipalKeys? = nil
  ) throws -> OfflineStore {
    try OfflineStore(
      "\(self.scratch.path)/store", keys: keys ?? self.keys, context: self.context,
      space: OfflineSpace(byteCountMax: limit, freeByteCountMin: 1 << 20), mountPoint: "/mnt/a"
    ) { free }
  }

  private func info(_ inode: UInt64, size: Int, version: UInt64 = 1) -> FileInfo {
    let time = Timestamp(nanoseconds: 5)
    return FileInfo(
      id: FileID(generation: 1, inode: inode), type: .file, size: UInt64(size), version: version, linkCount: 1,
      mode: 0o640, owner: "/people/ann", group: "/people", access: [], modified: time, changed: time, accessed: time,
      created: time, storedByteCount: UInt64(size))
  }

  private func write(_ bytes: [UInt8], _ info: FileInfo, to store: OfflineStore) throws {
    let writer = try store.writer(for: info)
    try writer.append(bytes)
    try writer.finish()
  }

  /// The paths of all files that hold objects.
  private func objects() throws -> [String] {
    let folder = "\(self.scratch.path)/store/objects"
    return try FileManager.default.contentsOfDirectory(atPath: folder).map { "\(folder)/\($0)" }
  }

  @Test("Every part of a file can be read again, also after the store was closed", arguments: [0, 1, 65_536, 200_001])
  func contents(size: Int) throws {
    var random = SeededRandom(seed: 1)
    let bytes = random.bytes(size)
    let info = self.info(7, size: size)
    try self.write(bytes, info, to: self.open())
    let content = try #require(try self.open().content(of: info.id))
    #expect(content.info == info)
    for (offset, count) in [(0, size), (0, 10), (65_530, 20), (size / 2, size), (size, 1), (size + 5, 5)] {
      let expected = Array(bytes.dropFirst(offset).prefix(count))
      #expect(try content.read(at: UInt64(offset), count: count) == expected, "\(offset) \(count)")
    }
  }

  @Test("Names and contents are sealed, and only the same keys open them")
  func sealed() throws {
    let text = Array("Meet at noon, by the old bridge.".utf8)
    try self.write(text, self.info(1, size: text.count), to: self.open())
    for path in try self.objects() {
      let data = try #require(FileManager.default.contents(atPath: path))
      #expect(data.find(Data(text)) == nil && data.find(Data("/people/ann".utf8)) == nil)
    }
    let other = try self.open(keys: PrincipalKeys())
    #expect(try other.isNew && other.content(of: FileID(generation: 1, inode: 1)) == nil && other.byteCount == 0)
  }

  @Test("An interrupted file continues, and is not visible before it is complete")
  func interrupted() throws {
    var random = SeededRandom(seed: 2)
    let bytes = random.bytes(300_000)
    let info = self.info(3, size: bytes.count)
    do {
      let store = try self.open()
      let writer = try store.writer(for: info)
      try writer.append(Array(bytes.prefix(150_000)))
      #expect(throws: OfflineStoreError.damaged) { try writer.finish() }
      store.abandon(writer, continues: true)
      #expect(try store.content(of: info.id) == nil)
    }
    let store = try self.open()
    let writer = try store.writer(for: info)
    #expect(writer.byteCount == 131_072)
    try writer.append(Array(bytes.dropFirst(131_072)))
    try writer.finish()
    #expect(try store.content(of: info.id)?.read(at: 0, count: bytes.count) == bytes)
    // Another version begins anew.
    #expect(try store.writer(for: self.info(3, size: bytes.count, version: 2)).byteCount == 0)
  }

  @Test("After a power failure, an interrupted file continues before the part that the disk has lost")
  func interruptedByPowerFailure() throws {
    let bytes = [UInt8](repeating: 3, count: 300_000)
    let info = self.info(3, size: bytes.count)
    do {
      let store = try self.open()
      let writer = try store.writer(for: info)
      try writer.append(bytes)
      store.abandon(writer, continues: true)
    }
    let folder = "\(self.scratch.path)/store/unfinished"
    let name = try #require(FileManager.default.contentsOfDirectory(atPath: folder).first)
    var data = try #require(FileManager.default.contents(atPath: "\(folder)/\(name)"))
    data.resetBytes(in: 140_000..<150_000)
    try data.write(to: URL(filePath: "\(folder)/\(name)"))
    let store = try self.open()
    let writer = try store.writer(for: info)
    #expect(writer.byteCount == 131_072)
    try writer.append(Array(bytes.dropFirst(131_072)))
    try writer.finish()
    #expect(try store.content(of: info.id)?.read(at: 0, count: bytes.count) == bytes)
  }

  @Test("A replaced version stays readable for those who have it open")
  func replaced() throws {
    let store = try self.open()
    try self.write(Array("old".utf8), self.info(1, size: 3), to: store)
    let old = try #require(try store.content(of: FileID(generation: 1, inode: 1)))
    let before = store.byteCount
    try self.write(Array("new".utf8), self.info(1, size: 3, version: 2), to: store)
    #expect(try old.read(at: 0, count: 3) == Array("old".utf8))
    #expect(try store.content(of: old.info.id)?.read(at: 0, count: 3) == Array("new".utf8))
    #expect(store.byteCount == before)
    store.remove(.content(old.info.id))
    #expect(try store.content(of: old.info.id) == nil && store.byteCount == 0)
  }

  @Test("A damaged file is never shown")
  func damaged() throws {
    let store = try self.open()
    try self.write([UInt8](repeating: 1, count: 100), self.info(1, size: 100), to: store)
    let path = try #require(try self.objects().first)
    var data = try #require(FileManager.default.contents(atPath: path))
    data[data.count - 1] ^= 1
    try data.write(to: URL(filePath: path))
    let content = try #require(try store.content(of: FileID(generation: 1, inode: 1)))
    #expect(throws: OfflineStoreError.damaged) { try content.read(at: 0, count: 100) }
    try Data(data.prefix(60)).write(to: URL(filePath: path))
    #expect(try store.content(of: content.info.id) == nil)
    #expect(try self.objects().isEmpty)
  }

  @Test("The limit, and the free space of the disk, are respected before anything is written")
  func space() throws {
    do {
      let store = try self.open(limit: 10_000)
      try self.write([UInt8](repeating: 1, count: 5_000), self.info(1, size: 5_000), to: store)
      #expect(throws: OfflineStoreError.limitReached) { try store.writer(for: self.info(2, size: 5_000)) }
      #expect(throws: OfflineStoreError.limitReached) { try store.writer(for: self.info(2, size: .max)) }
      #expect(store.byteCount < 6_000)
      try self.write([UInt8](repeating: 1, count: 1_000), self.info(3, size: 1_000), to: store)
    }
    let full = try self.open(free: 1 << 20)
    #expect(throws: OfflineStoreError.diskFull) { try full.writer(for: self.info(4, size: 1)) }
    #expect(try full.content(of: FileID(generation: 1, inode: 1)) != nil)
  }

  @Test("Two mounts cannot use the same store, and a store in use cannot be removed")
  func twice() throws {
    let path = "\(self.scratch.path)/store"
    do {
      let store = try self.open()
      #expect(throws: OfflineStoreError.inUse(mountPoint: "/mnt/a")) { try self.open() }
      #expect(throws: OfflineStoreError.inUse(mountPoint: "/mnt/a")) { try OfflineStore.remove(path) }
      withExtendedLifetime(store) {}
    }
    try OfflineStore.remove(path)
    #expect(!FileManager.default.fileExists(atPath: path))
    try OfflineStore.remove(path)
  }
}
