// SPDX-License-Identifier: Apache-2.0

import Foundation
import StoreSimulation
import Support
import TestSupport
import Testing

@testable import SectorStore

@Suite("Broken invariants")
struct InvariantTests {
  private let scratch: Scratch
  private var path: String { self.scratch.path + "/store" }

  init() throws { self.scratch = try Scratch() }

  /// A store with the files 1 to 3, of one sector each. Its index wrongly gives file 2 the slot of file 1.
  private func storeWithSharedSlot() async throws -> SectorStore {
    let configuration = PowerLossRun.configuration()
    try SectorStore.create(at: self.path, configuration)
    let first = try SectorStore.open(at: self.path, configuration)
    for inode: UInt64 in 1...3 { _ = try await first.commit(Bench.put(inode, 1, [0: UInt8(inode)])) }
    try await first.close()
    let store = try SectorStore.open(at: self.path, configuration)
    var layer = ChangeLayer()
    (layer.lastIndex, layer.lastTerm) = try store.live.index.lastApplied()
    let group = try #require(try store.live.index.blockGroup(BlockGroupKey(inode: 1, level: 0, group: 0)))
    layer.put(group, key: BlockGroupKey(inode: 2, level: 0, group: 0))
    try store.live.index.write(layer)
    return store
  }

  private func remove(_ inode: UInt64, from store: SectorStore) async throws {
    var change = Change(term: 1)
    change.records = [.remove(inode: inode)]
    _ = try await store.commit(change)
  }

  enum FirstRelease: CaseIterable {
    case awaitsCheckpoint, isRetainedForMembers, isHeldBySnapshot, isComplete
  }

  @Test("A slot that is freed twice stops the store, and salvage keeps the rest", arguments: FirstRelease.allCases)
  func slotFreedTwice(first: FirstRelease) async throws {
    let store = try await self.storeWithSharedSlot()
    store.setRetainsEntries(first == .isRetainedForMembers)
    let snapshot = first == .isHeldBySnapshot ? try await store.snapshot() : nil
    try await self.remove(1, from: store)
    if first != .awaitsCheckpoint { try await store.checkpoint() }
    #expect(store.fatalDamage == nil)
    try await self.remove(2, from: store)
    await #expect(throws: StoreError.failed("\(StoreError.slotFreedTwice)")) {
      try await store.commit(Bench.put(4, 1, [0: 4]))
    }
    #expect(store.fatalDamage == .index("a slot was freed twice"))
    snapshot?.close()
    store.stopWithoutCheckpoint()

    var salvage = try StoreSalvage(of: self.path, scratch: self.scratch.path) { _ in nil }
    try salvage.readRows()
    var (inodes, bytes): ([UInt64], [UInt8]) = ([], [])
    try salvage.forEachItem { item in
      if case .record(let record) = item { inodes.append(record.inode) }
      if case .blocks(let part) = item { bytes += part.bytes }
    }
    #expect(inodes == [3])
    #expect(bytes == [UInt8](repeating: 3, count: 4_096))
  }

  @Test("A pool refuses slots that are free, withdrawn or beyond its end", arguments: [1, 9, 16, 64, 1 << 40])
  func pool(slot: Int) {
    var pool = SlotPool()
    pool.grow(to: 16)
    _ = pool.markUsed(0)
    _ = pool.withdrawFreeSlots(8, from: 8..<16, length: 8) { _ in true }
    #expect(throws: StoreError.slotFreedTwice) { try pool.release([SlotRun(first: UInt64(slot), count: 1)]) }
    #expect(pool.usedCount == 1 && pool.freeCount == 7)
  }

  @Test("The log does not write a repeated entry, or one after a gap", arguments: [LogIndex(1), LogIndex(3)])
  func loggedOutOfOrder(index: LogIndex) throws {
    let disk = SimulatedDisk(seed: 1)
    var log = try SegmentedLog.create(
      at: "/log", generation: 1, segmentBytes: 16 << 10, firstIndex: LogIndex(1), files: disk)
    try log.append(LogEntry(index: LogIndex(1), term: 1, payload: [1]))
    try log.sync()
    let before = disk.bytes("/log/" + SegmentedLog.segmentName(1))
    #expect(throws: StoreError.damaged(.logEntry(index))) {
      try log.append(LogEntry(index: index, term: 1, payload: [2]))
    }
    try log.sync()
    #expect(disk.bytes("/log/" + SegmentedLog.segmentName(1)) == before)
  }

  @Test("The store stops before it applies an entry out of order", arguments: [LogIndex(1), LogIndex(3)])
  func appliedOutOfOrder(index: LogIndex) async throws {
    let store = try Bench().store
    defer { store.stopWithoutCheckpoint() }
    _ = try await store.commit(Bench.put(1, 1))
    store.applier.state.withLock { applier in
      applier.append([Applier.Entry(index: index, term: 1, content: .noop, logBytes: 0)])
      applier.markBlocksWritten(through: index)
    }
    store.apply(through: index, mayWait: true)
    #expect(store.fatalDamage == .logEntry(index))
    #expect(store.appliedIndex == LogIndex(1))
  }
}
