// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

@testable import SectorStore

@Suite("The import of an interrupted restore")
struct ResumedRestoreTests {
  private let scratch: Scratch
  private var path: String { self.scratch.path + "/store" }

  init() throws { self.scratch = try Scratch() }

  /// Four files of one sector. The first one consists of this byte.
  private static func items(_ byte: UInt8 = 1) async throws -> [SnapshotItem] {
    let store = try Bench().store
    defer { store.stopWithoutCheckpoint() }
    for inode: UInt64 in 1...4 { _ = try await store.commit(Bench.put(inode, 1, [0: inode == 1 ? byte : 7])) }
    return try await store.snapshot().items(byteCountMax: .max).items
  }

  private func begin(source: UInt8 = 1) throws -> StoreFromSnapshotBuilder {
    var configuration = PowerLossRun.configuration()
    configuration.batchBytesMax = 1
    return try .beginOrResume(at: self.path, configuration, index: LogIndex(4), term: 1, source: [source])
  }

  private func storedItems() async throws -> [SnapshotItem] {
    let store = try SectorStore.open(at: self.path, PowerLossRun.configuration())
    defer { store.stopWithoutCheckpoint() }
    return try await store.snapshot().items(byteCountMax: .max).items
  }

  @Test("reads back its items, knows which ones a salvage has added, and continues")
  func continues() async throws {
    let items = try await Self.items()
    try self.begin().add(Array(items[..<5]), areOriginal: true)
    try self.begin().add(Array(items[..<6]))
    let builder = try self.begin()
    var found: [(item: SnapshotItem, isOriginal: Bool)] = []
    try builder.importedItems.read { found.append(($0, $1)) }
    #expect(found.map(\.item) == Array(items[..<6]) && found.count(where: \.isOriginal) == 5)
    try builder.add(items)
    try builder.finish()
    #expect(try await self.storedItems() == items)
  }

  @Test("finds a block that was damaged after its import")
  func damagedBlock() async throws {
    let items = try await Self.items()
    try self.begin().add(Array(items[..<6]))
    try HostFiles().open(self.path + "/data/sectors-000000", create: false).writeAll([0], at: 100)
    let builder = try self.begin()
    defer { builder.releaseDirectory() }
    #expect(throws: StoreError.damaged(.index("import"))) { try builder.importedItems.read { _, _ in } }
  }

  @Test("never mixes two sources, even if they have the same name")
  func otherSource() async throws {
    let (items, others) = (try await Self.items(), try await Self.items(2))
    try self.begin().add(Array(items[..<6]))
    #expect(throws: SnapshotImportError.invalid(.sourceDiffers)) { try self.begin().add(others) }
    #expect(try self.begin(source: 2).cursor == nil)
  }

  @Test("returns from its savepoint after the store has overwritten all files, and crashed")
  func savepoint() async throws {
    let items = try await Self.items()
    for _ in 0..<2 {
      let builder = try self.begin()
      try builder.add(items)
      try builder.finish()
      #expect(try await self.storedItems() == items)
      for version: UInt64 in 2...4 {
        let store = try SectorStore.open(at: self.path, PowerLossRun.configuration())
        for inode: UInt64 in 1...4 { _ = try await store.commit(Bench.put(inode, version, [0: 9])) }
        if version < 4 { try await store.close() } else { store.stopWithoutCheckpoint() }
      }
      #expect(try ImportSavepoint(in: self.path).rollBack() && !SectorStore.exists(at: self.path))
      #expect(try self.begin().cursor == .end)
    }
  }
}
