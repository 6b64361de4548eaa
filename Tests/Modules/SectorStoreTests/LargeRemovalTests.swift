// SPDX-License-Identifier: Apache-2.0

import Foundation
import SectorStore
import StoreSimulation
import TestSupport
import Testing

/// Files with more groups of blocks than the store removes at a time.
@Suite("Removing and truncating very large files")
struct LargeRemovalTests {
  private static let stepMax = 8
  private static let groupCount: UInt64 = 100

  /// The first two sectors of each group of the file.
  private static func largeFile(_ inode: UInt64, _ version: UInt64 = 1) -> Change {
    var sectors: [UInt64: UInt8] = [:]
    for group in 0..<self.groupCount {
      sectors[group * 64] = 1
      sectors[group * 64 + 1] = 1
    }
    return Bench.put(inode, version, sectors)
  }

  private static func removal(_ inode: UInt64) -> Change {
    var change = Change(term: 1)
    change.records = [.remove(inode: inode)]
    return change
  }

  private static func truncation(_ inode: UInt64, _ version: UInt64, kept: [UInt64]) -> Change {
    var change = Bench.put(inode, version)
    change.truncations = [.init(inode: inode, keptCounts: kept)]
    return change
  }

  private func open(_ bench: Bench) throws -> SectorStore {
    try SectorStore.open(
      at: Bench.directory, bench.store.configuration, files: bench.disk, index: bench.index)
  }

  /// Writes checkpoints until the blocks of all files take this many slots.
  private func waitUntil(_ store: SectorStore, usesSectorSlots count: Int) async throws {
    try await eventually("\(count) slots are in use") {
      try await store.checkpoint()
      // The writing thread takes back free slots before it writes.
      _ = try await store.commit(Bench.put(999, (try store.record(999)?.version ?? 0) + 1))
      return store.status().sectorSlotsUsed == count
    }
  }

  @Test("The store reads few groups at a time, also after a crash", arguments: [false, true], [false, true])
  func smallSteps(isTruncation: Bool, crashes: Bool) async throws {
    let bench = try Bench { $0.removedBlockGroupsPerStepMax = Self.stepMax }
    var store = bench.store
    defer { store.stopWithoutCheckpoint() }
    _ = try await store.commit(Self.largeFile(1))
    // After two checkpoints, only the index has the groups.
    for _ in 0..<2 { try await bench.settle() }
    _ = bench.index.takeGroupCounts()

    let change = isTruncation ? Self.truncation(1, 2, kept: [65]) : Self.removal(1)
    _ = try await store.commit(change)
    #expect(try store.record(1)?.version == (isTruncation ? 2 : nil))
    if crashes {
      store.stopWithoutCheckpoint()
      store = try self.open(bench)
    }
    try await self.waitUntil(store, usesSectorSlots: isTruncation ? 3 : 0)
    let counts = bench.index.takeGroupCounts()
    #expect(counts.perCallMax > 0)
    #expect(counts.perCallMax <= Self.stepMax + 1)
    #expect(counts.singleReads <= Self.stepMax)

    // Nothing comes back when the file grows again.
    if isTruncation { _ = try await store.commit(Bench.put(1, 3, [641: 3])) }
    for _ in 0..<2 where isTruncation {
      let sectors = try store.readBlocksSynchronously(inode: 1, level: 0, indexes: 0..<Self.groupCount * 64)
      #expect(sectors.indexes.filter { sectors[$0] != nil } == [0, 1, 64, 641])
      store.stopWithoutCheckpoint()
      store = try self.open(bench)
    }
  }

  @Test("A truncation by a few sectors reads only groups behind the new end")
  func smallTruncation() async throws {
    let bench = try Bench()
    defer { bench.store.stopWithoutCheckpoint() }
    _ = try await bench.store.commit(Self.largeFile(1))
    for _ in 0..<2 { try await bench.settle() }
    _ = bench.index.takeGroupCounts()
    _ = try await bench.store.commit(Self.truncation(1, 2, kept: [Self.groupCount * 64 - 63]))
    let counts = bench.index.takeGroupCounts()
    #expect(counts.perCallMax == 1)
    #expect(counts.singleReads == 1)
    #expect(try bench.sectors(1, Self.groupCount * 64 - 64..<Self.groupCount * 64 - 62) == [1, nil])
  }

  @Test("Pinned versions stay readable while the file is truncated, written again and removed")
  func pins() async throws {
    let bench = try Bench { $0.removedBlockGroupsPerStepMax = Self.stepMax }
    let store = bench.store
    defer { store.stopWithoutCheckpoint() }
    _ = try await store.commit(Self.largeFile(1))
    for _ in 0..<2 { try await bench.settle() }
    let first = try store.pin(1)
    var change = Bench.put(1, 2, [640: 2])
    change.truncations = [.init(inode: 1, keptCounts: [0])]
    _ = try await store.commit(change)
    _ = try await store.commit(Bench.put(1, 3, [705: 3]))
    let third = try store.pin(1)
    func expectThird() throws {
      #expect(try bench.sectors(1, 640..<642, version: 3) == [2, nil])
      #expect(try bench.sectors(1, 704..<706, version: 3) == [nil, 3])
      #expect(try bench.sectors(1, 768..<770, version: 3) == [nil, nil])
    }
    for round in 0..<6 {
      for group in [0, 10, 11, 12, 99] as [UInt64] {
        #expect(try bench.sectors(1, group * 64..<group * 64 + 3, version: 1) == [1, 1, nil])
      }
      try expectThird()
      if round < 3 { #expect(try bench.sectors(1, 768..<770) == [nil, nil]) }
      if round == 2 { _ = try await store.commit(Self.removal(1)) }
      try await bench.settle()
    }
    first.release()
    for _ in 0..<3 {
      try expectThird()
      try await bench.settle()
    }
    third.release()
    #expect(throws: StoreError.versionGone(inode: 1, version: 3, current: nil)) {
      try bench.sectors(1, 640..<641, version: 3)
    }
    try await self.waitUntil(store, usesSectorSlots: 0)
  }

  @Test("The number of a removed file can be used again, with lower versions")
  func reusedNumber() async throws {
    let bench = try Bench { $0.removedBlockGroupsPerStepMax = Self.stepMax }
    var store = bench.store
    defer { store.stopWithoutCheckpoint() }
    _ = try await store.commit(Self.largeFile(1, 5))
    for _ in 0..<2 { try await bench.settle() }
    // The pin delays the removal of the groups.
    let pin = try store.pin(1)
    _ = try await store.commit(Self.removal(1))
    try await store.checkpoint()
    _ = try await store.commit(Bench.put(1, 1, [640: 2]))
    #expect(try bench.sectors(1, 640..<642) == [2, nil])
    #expect(try bench.sectors(1, 640..<642, version: 5) == [1, 1])
    #expect(try bench.sectors(1, 704..<706, version: 5) == [1, 1])
    pin.release()
    try await self.waitUntil(store, usesSectorSlots: 1)
    store.stopWithoutCheckpoint()
    store = try self.open(bench)
    let sectors = try store.readBlocksSynchronously(inode: 1, level: 0, indexes: 0..<Self.groupCount * 64)
    #expect(sectors.indexes.filter { sectors[$0] != nil } == [640])
  }

  @Test("Snapshots and scrubs leave out groups that wait for their removal")
  func snapshots() async throws {
    let directory = try Scratch()
    var configuration = PowerLossRun.configuration()
    configuration.logSegmentBytes = 1 << 20
    configuration.removedBlockGroupsPerStepMax = Self.stepMax
    let path = directory.path + "/donor"
    try SectorStore.create(at: path, configuration)
    let donor = try SectorStore.open(at: path, configuration)
    for inode in [1, 2, 3] as [UInt64] { _ = try await donor.commit(Self.largeFile(inode)) }
    try await donor.checkpoint()

    let pins = try [1, 2].map { try donor.pin($0) }
    _ = try await donor.commit(Self.removal(1))
    _ = try await donor.commit(Self.truncation(2, 2, kept: [65]))
    let snapshot = try await donor.snapshot()
    let importing = try StoreFromSnapshotBuilder.beginOrResume(
      at: directory.path + "/copy", configuration, index: snapshot.index, term: snapshot.term)
    var cursor: SnapshotCursor?
    repeat {
      let page = try snapshot.items(after: cursor, byteCountMax: 100_000)
      try importing.add(page.items)
      cursor = page.next
    } while cursor != nil
    try importing.finish()
    snapshot.close()
    let copy = try SectorStore.open(at: directory.path + "/copy", configuration)
    #expect(copy.status().sectorSlotsUsed == 3 + 2 * Int(Self.groupCount))
    #expect(try copy.record(1) == nil)
    let sectors = try copy.readBlocksSynchronously(inode: 2, level: 0, indexes: 0..<Self.groupCount * 64)
    #expect(sectors.indexes.filter { sectors[$0] != nil } == [0, 1, 64])
    try await copy.close()

    var position: ScrubCursor?
    repeat {
      let step = try await donor.scrubStep(after: position, byteCountMax: 1 << 20)
      #expect(step.damaged.isEmpty)
      position = step.next
    } while position != nil

    // Closing the store finishes the removal.
    for pin in pins { pin.release() }
    try await donor.close()
    let index = try SQLiteIndex(path: path + "/index.sqlite")
    defer { index.close() }
    #expect(try index.truncations().isEmpty)
    #expect(try index.blockGroups(inode: 1, after: nil, countMax: 9).isEmpty)
    #expect(try index.blockGroups(inode: 2, after: nil, countMax: 9).map(\.key.group) == [0, 1])
  }
}
