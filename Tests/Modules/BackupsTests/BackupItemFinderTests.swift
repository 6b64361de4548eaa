// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import SnapshotItems
import SwiftProtobuf
import Synchronization
import TestSupport
import Testing

@testable import Backups
@testable import BlocktreeClient

@Suite("The search for items of a backup", .timeLimit(.minutes(15)))
struct BackupItemFinderTests {
  private static let header = Blocktree_V1_BackupHeader.with {
    ($0.generation, $0.sectorSize, $0.domain, $0.process) = (1, 4_096, Data(repeating: 5, count: 32), "/node1")
  }

  /// A backup with records of even inodes, and groups of blocks for some of them.
  private static func backup(_ recordCount: UInt64, _ random: inout SeededRandom) -> TestBackup {
    var items = (1...recordCount).map { TestBackup.record($0 * 2, random.bytes(random.number(1...2_000))) }
    for inode in 1...recordCount where inode % 3 == 0 {
      for group in 0..<UInt64(random.number(1...3)) {
        let blocks = (0..<UInt64(random.number(1...64))).map { ($0, random.bytes(4_096)) }
        items += TestBackup.blocks(
          inode * 2, level: 0, group: group, Dictionary(uniqueKeysWithValues: blocks), countMax: random.number(1...64))
      }
    }
    return TestBackup(header: Self.header, items: items)
  }

  /// Checks that every item is found by its key, and that no others are.
  private static func check(_ finder: BackupItemFinder, _ backup: TestBackup, _ random: inout SeededRandom) async throws
  {
    for bytes in backup.items.shuffled(using: &random) {
      let key = try #require(EncodedItem(bytes)).sortKey
      let found = try await finder.items(withPrefix: key)
      #expect(found.map(\.bytes) == [bytes], "seed \(random.seed), key \(key)")
    }
    // Odd inodes do not exist, nor does any behind the last.
    for inode in [1, 3, UInt64(random.number(0...100)) * 2 + 1, 1 << 40] {
      #expect(try await finder.items(withPrefix: [1] + TestBackup.bytes(inode).reversed()).isEmpty)
    }
    // All groups of one inode have a common prefix.
    let prefix = [2] + TestBackup.bytes(UInt64(6)).reversed()
    let all = backup.items.filter { EncodedItem($0)?.sortKey.starts(with: prefix) == true }
    #expect(try await finder.items(withPrefix: prefix).map(\.bytes) == all)
    var records: [[UInt8]] = []
    try await finder.forEachRecord { records.append($0.bytes) }
    #expect(records == backup.items.filter { $0[1] == 1 })
  }

  @Test("Each item of a complete file is found by its key, however the file was written")
  func completeFile() async throws {
    var random = SeededRandom()
    let scratch = try Scratch()
    for (number, pageByteCount) in [1, 200_000, 1 << 20].enumerated() {
      let backup = Self.backup(UInt64(random.number(3...300)), &random)
      let path = "\(scratch.path)/\(number)"
      try backup.write(to: path, pageByteCount: pageByteCount)
      let size = try #require(FileManager.default.contents(atPath: path)?.count)
      let chunks = try await BackupFileChunks(
        "\(number)", at: LocalBackupLocation(scratch.path), byteCount: UInt64(size))
      try await Self.check(BackupItemFinder(chunks), backup, &random)
    }
  }

  @Test("Each item in a store is found by its key")
  func store() async throws {
    var random = SeededRandom()
    let scratch = try Scratch()
    let store = try await BackupStore.openOrCreate(at: LocalBackupLocation("\(scratch.path)/kept"))
    let backup = Self.backup(300, &random)
    try await backup.add("a", to: store)
    let stored = try #require(try await store.backup("a"))
    try await Self.check(BackupItemFinder(StoredBackupChunks(stored, in: store)), backup, &random)
  }

  /// Chunks of ten items each, with numbers as keys. Starts are wrong unless they are verified.
  private final class LyingSource: BackupChunkSource {
    let end: UInt64 = 1_000
    let linearSearchLengthMax: UInt64 = 1
    let verifiesAllStarts = false
    let readCount = Mutex(0)
    let chunkCount = Mutex(0)
    let lies: Bool

    init(lies: Bool) { self.lies = lies }

    func start(atOrAfter position: UInt64, verifying: Bool) -> BackupChunkStart? {
      self.readCount.withLock { $0 += 1 }
      guard position < self.end else { return nil }
      let inode = self.lies && !verifying ? 0 : position * 10
      return BackupChunkStart(position: position, key: [1] + TestBackup.bytes(inode).reversed())
    }

    func chunk(atOrAfter position: UInt64) async throws -> BackupChunk? {
      self.readCount.withLock { $0 += 1 }
      self.chunkCount.withLock { $0 += 1 }
      for _ in 0..<20 { await Task.yield() }
      guard position < self.end else { return nil }
      return try BackupChunk(position..<position + 1, (0..<10).map { TestBackup.record(position * 10 + $0, [7]) })
    }
  }

  @Test("A search reads little, and damage that leads it astray does not hide an item")
  func misled() async throws {
    for lies in [false, true] {
      let source = LyingSource(lies: lies)
      let finder = BackupItemFinder(source)
      let found = try await finder.items(withPrefix: [1] + TestBackup.bytes(UInt64(4_567)).reversed()) { _ in true }
      #expect(found.map(\.bytes) == [TestBackup.record(4_567, [7])])
      #expect(source.readCount.withLock { $0 } <= 25)
    }
  }

  @Test("Concurrent searches read a chunk once")
  func concurrent() async throws {
    let source = LyingSource(lies: false)
    let finder = BackupItemFinder(source)
    try await withThrowingTaskGroup(of: Void.self) { group in
      for inode in UInt64(4_561)...4_569 {
        group.addTask {
          let found = try await finder.items(withPrefix: [1] + TestBackup.bytes(inode).reversed()) { _ in true }
          #expect(found.map(\.bytes) == [TestBackup.record(inode, [7])])
        }
      }
      try await group.waitForAll()
    }
    #expect(source.chunkCount.withLock { $0 } == 1)
  }

  @Test("The parts of a file are recognized from any position, even if an item contains those of another file")
  func hiddenParts() async throws {
    var random = SeededRandom()
    let scratch = try Scratch()
    // Its parts are so small that many of them are in one part of the other file.
    let hidden = TestBackup(header: Self.header, items: (1...200).map { TestBackup.record($0, random.bytes(100)) })
    try hidden.write(to: "\(scratch.path)/inner", pageByteCount: 1)
    let inner = Array(try Data(contentsOf: URL(filePath: "\(scratch.path)/inner")))
    var outer = Self.backup(40, &random)
    for number in 0..<10 { outer.items.insert(TestBackup.record(UInt64(1_000 + number), inner), at: 40 + number) }
    try outer.write(to: "\(scratch.path)/outer")
    let file = BufferedBackupFile("outer", at: LocalBackupLocation(scratch.path))
    var (parts, offsets) = (BackupFilePartReader(file), [UInt64]())
    while let part = try await parts.next() { offsets.append(part.offset) }
    let size = parts.offset
    for offset in (0..<150).map({ _ in UInt64.random(in: 0...size, using: &random) }) + offsets {
      let found = try await BackupFilePartReader.find(atOrAfter: offset, in: file)?.offset
      #expect(found == offsets.first { $0 >= offset }, "seed \(random.seed), offset \(offset)")
    }
  }
}
