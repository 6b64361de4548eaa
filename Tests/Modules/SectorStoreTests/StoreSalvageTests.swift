// SPDX-License-Identifier: Apache-2.0

import Foundation
import StoreSimulation
import TestSupport
import Testing

@testable import SectorStore

@Suite("Damage that no other member can repair")
struct StoreSalvageTests {
  private struct Salvaged {
    var records: [UInt64: StoredRecord] = [:]
    var losses = StoreSalvage.Losses()

    init(_ path: String) throws {
      let scratch = try Scratch()
      defer { withExtendedLifetime(scratch) {} }
      var salvage = try StoreSalvage(of: path, scratch: scratch.path) { _ in nil }
      try salvage.readRows()
      try salvage.forEachItem { item in
        if case .record(let record) = item { self.records[record.inode] = record }
      }
      self.losses = salvage.losses
    }
  }

  private let scratch: Scratch
  private var path: String { self.scratch.path + "/store" }
  private var segment: String { self.path + "/log/" + SegmentedLog.segmentName(1) }

  init() throws { self.scratch = try Scratch() }

  private func open() throws -> SectorStore {
    var configuration = PowerLossRun.configuration()
    (configuration.logSegmentBytes, configuration.checkpointThresholdBytes) = (1 << 20, 1 << 30)
    configuration.checkpointThresholdEntries = 10_000
    if !SectorStore.exists(at: self.path) { try SectorStore.create(at: self.path, configuration) }
    return try SectorStore.open(at: self.path, configuration)
  }

  private static func record(_ inode: UInt64, _ version: UInt64, size: Int = 700) -> StoredRecord {
    StoredRecord(inode: inode, version: version, bytes: pattern(inode << 8 | version, size), parents: [1])
  }

  private func put(_ inodes: some Sequence<UInt64>, version: UInt64, size: Int = 700, in store: SectorStore)
    async throws
  {
    var change = Change()
    change.conditions = inodes.map { .init(inode: $0, version: version == 1 ? nil : version - 1) }
    change.records = inodes.map { .put(Self.record($0, version, size: size)) }
    _ = try await store.commit(change)
  }

  /// Runs `body` while some bytes of a file are changed.
  private func with<Value>(_ file: String, _ change: (inout [UInt8]) -> Void, _ body: () throws -> Value) throws
    -> Value
  {
    let intact = try Data(contentsOf: URL(filePath: file))
    var bytes = Array(intact)
    change(&bytes)
    try Data(bytes).write(to: URL(filePath: file))
    defer { try? intact.write(to: URL(filePath: file)) }
    return try body()
  }

  @Test("no damaged page of the index brings back a replaced or removed row, and a loss is reported")
  func indexPages() async throws {
    let store = try self.open()
    try await self.put(1...60, version: 1, in: store)
    try await store.checkpoint()
    var removal = Change()
    removal.records = (20...50).map { .remove(inode: $0) }
    _ = try await store.commit(removal)
    try await self.put(1...8, version: 2, size: 96, in: store)
    try await self.put([9], version: 2, size: 9_000, in: store)
    try await store.close()
    let (expected, index) = (try Salvaged(self.path).records, self.path + "/index.sqlite")
    #expect(expected.count == 29 && expected[9] == Self.record(9, 2, size: 9_000))
    var random = SeededRandom(seed: 1)
    for start in stride(from: 0, to: try Rot.size(index), by: 4_096) {
      let zeroed = try self.with(
        index, { $0.replaceSubrange(start..<start + 4_096, with: repeatElement(0, count: 4_096)) }
      ) {
        try Salvaged(self.path)
      }
      #expect(zeroed.records.allSatisfy { expected[$0] == $1 }, "page at \(start)")
      #expect(zeroed.records == expected || zeroed.losses.mayLackRecords, "page at \(start)")
      #expect(zeroed.records.count >= expected.count - 12, "page at \(start)")
      // The number of cells, and any other byte.
      for offset in [start + 4, start + random.number(0...4_095)] {
        let flipped = try self.with(index, { $0[offset] ^= 1 << random.number(0...2) }) { try Salvaged(self.path) }
        #expect(flipped.records == expected, "byte \(offset)")
      }
    }
  }

  /// Three entries of two pages each. Only the last depends on another: the first.
  private func writeLog() async throws -> SectorStore {
    let store = try self.open()
    try await self.put([1], version: 1, size: 8_000, in: store)
    try await self.put([2], version: 1, size: 8_000, in: store)
    try await self.put([1], version: 2, size: 8_000, in: store)
    return store
  }

  @Test("a lost entry costs only the entries that build on it, and one wrong bit costs nothing")
  func logGap() async throws {
    try await self.writeLog().stopWithoutCheckpoint()
    let lost = try self.with(self.segment, { $0.replaceSubrange(5_000..<6_000, with: pattern(7, 1_000)) }) {
      try Salvaged(self.path)
    }
    #expect(Array(lost.records.keys) == [2] && lost.losses.entryCount == 1 && lost.losses.outdatedInodes == [1])
    let corrected = try self.with(self.segment, { $0[5_000] ^= 4 }) { try Salvaged(self.path) }
    #expect(corrected.records[1]?.version == 2 && corrected.losses.completeUntil == nil)
  }

  @Test("damage to the last synced entry is not taken for an interrupted write")
  func logEnd() async throws {
    try await self.writeLog().stopWithoutCheckpoint()
    let start = try #require(try Rot.find(Array("BTF1".utf8), in: self.segment).last)
    try self.with(self.segment, { $0.replaceSubrange(start..<start + 9_000, with: repeatElement(0, count: 9_000)) }) {
      #expect(throws: StoreError.damaged(.log(segment: 1, offset: UInt64(start)))) { try self.open() }
      let salvaged = try Salvaged(self.path)
      #expect(salvaged.records[1]?.version == 1 && salvaged.losses.entryCount == 1)
    }
  }

  @Test("without marks, a damaged end of the log is reported as a possible loss", arguments: [false, true])
  func logEndWithoutMarks(isDamaged: Bool) async throws {
    try await self.writeLog().stopWithoutCheckpoint()
    try FileManager.default.removeItem(atPath: self.path + "/log/marks")
    let start = try #require(try Rot.find(Array("BTF1".utf8), in: self.segment).last)
    if isDamaged { try Rot.flip(self.segment, at: start + 100) }
    let store = try self.open()
    #expect(store.mayHaveLostLogEnd == isDamaged)
    try await store.close()
  }

  @Test("after an orderly close, damage to the log does not keep the store from opening")
  func appliedEntry() async throws {
    try await self.writeLog().close()
    try Rot.flip(self.segment, at: 5_000)
    let store = try self.open()
    #expect(try store.harmlessDamage != nil && store.record(1)?.version == 2)
    try await self.put([1], version: 3, in: store)
    store.stopWithoutCheckpoint()
    #expect(try Salvaged(self.path).records[1]?.version == 3)
  }

  @Test("an index that has lost a checkpoint is used only if the log has all entries since")
  func lostCheckpoint() async throws {
    var store = try self.open()
    try await self.put([1], version: 1, in: store)
    try await store.close()
    let older = try Data(contentsOf: URL(filePath: self.path + "/index.sqlite"))
    store = try self.open()
    try await self.put([1], version: 2, in: store)
    try await store.close()
    try older.write(to: URL(filePath: self.path + "/index.sqlite"))
    #expect(throws: StoreError.damaged(.index("the last checkpoint is missing"))) { try self.open() }
    #expect(try Salvaged(self.path).records[1]?.version == 2)
    try FileManager.default.removeItem(atPath: self.segment)
    #expect(throws: StoreError.self) { try Salvaged(self.path) }
  }

  @Test("a store that is open is not salvaged")
  func locked() async throws {
    let store = try self.open()
    #expect(throws: StoreError.locked) { try Salvaged(self.path) }
    try await store.close()
  }

  @Test("a snapshot can leave out a damaged record with its blocks, and still makes a store")
  func omittedRows() async throws {
    var store = try self.open()
    var change = Change()
    change.records = [.put(Self.record(1, 1)), .put(Self.record(2, 1))]
    change.blocks = [1, 2].map {
      .init(inode: $0, level: 0, index: 0, bytes: pattern($0, 4_096)[...], blockSize: 4_096)
    }
    _ = try await store.commit(change)
    try await store.close()
    let index = self.path + "/index.sqlite"
    try Rot.flip(index, at: try #require(try Rot.find(Self.record(1, 1).bytes, in: index).first))
    store = try self.open()
    let snapshot = try await store.snapshot()
    #expect(throws: StoreError.damaged(.record(1))) { try snapshot.items(byteCountMax: 1 << 20) }
    snapshot.omitDamagedRows()
    let items = try snapshot.items(byteCountMax: 1 << 20).items
    #expect(try items.count == 3 && snapshot.inodesOfOmittedRows() == [1])
    let builder = try StoreFromSnapshotBuilder.beginOrResume(
      at: self.scratch.path + "/copy", store.configuration, index: snapshot.index, term: snapshot.term)
    try builder.add(items)
    try builder.finish()
    snapshot.close()
    try await store.close()
  }
}
