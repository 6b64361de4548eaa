// SPDX-License-Identifier: Apache-2.0

import StoreSimulation
import TestSupport
import Testing

@testable import SectorStore

@Suite("Opening after an orderly close")
struct ClosingStateTests {
  private static let path: String = Bench.directory + "/" + ClosingState.fileName

  private static func open(_ bench: Bench, appliesLog: Bool = true) throws -> (store: SectorStore, readsMap: Bool) {
    let before = bench.index.mapReadCount
    let store = try SectorStore.open(
      at: Bench.directory, bench.store.configuration, files: bench.disk, appliesLog: appliesLog, index: bench.index)
    return (store, bench.index.mapReadCount > before)
  }

  @Test("One segment and no block map is read, and the slots are those of the map", arguments: Seeds.random(3))
  func sameSlots(_ seed: UInt64) async throws {
    let bench = try Bench { $0.logSegmentBytes = 128 << 10 }
    bench.store.setRetainsEntries(true)
    var maker = ChangeMaker(seed: seed)
    var held: [Any] = []
    for number in 0..<90 {
      _ = try await bench.store.commit(maker.next())
      if number % 10 == 0, let inode = maker.model.files.keys.min() { held.append(try bench.store.pin(inode)) }
      if number == 30 { held.append(try await bench.store.snapshot()) }
    }
    bench.store.setRetainsEntries(false)
    try await bench.store.close()
    withExtendedLifetime(held) {}
    #expect(bench.disk.names(Bench.directory + "/log").count { $0.hasSuffix(".log") } == 1)
    let saved = bench.disk.bytes(Self.path)

    let quick = try Self.open(bench)
    #expect(!quick.readsMap, "BLOCKTREE_SEED=\(seed)")
    quick.store.stopWithoutCheckpoint()
    let rebuilt = try Self.open(bench)
    #expect(rebuilt.readsMap)
    #expect(rebuilt.store.status().sectorSlotsUsed == quick.store.status().sectorSlotsUsed)
    try await rebuilt.store.close()
    #expect(bench.disk.bytes(Self.path) == saved, "BLOCKTREE_SEED=\(seed)")
  }

  @Test("Entries that were not applied keep their slots")
  func unapplied() async throws {
    let bench = try Bench()
    _ = try await bench.store.commit(Bench.put(1, 1, [0: 1, 1: 2]))
    bench.store.stopWithoutCheckpoint()
    try await Self.open(bench, appliesLog: false).store.close()
    let (store, readsMap) = try Self.open(bench)
    defer { store.stopWithoutCheckpoint() }
    #expect(!readsMap && store.status().sectorSlotsUsed == 2)
  }

  @Test("A file that an earlier release has left in place is ignored", arguments: [false, true])
  func stale(crashes: Bool) async throws {
    let bench = try Bench()
    _ = try await bench.store.commit(Bench.put(1, 1, [0: 1]))
    try await bench.store.close()
    let stale = bench.disk.bytes(Self.path)
    let earlier = try Self.open(bench).store
    _ = try await earlier.commit(Bench.put(2, 1, [0: 2]))
    if crashes { earlier.stopWithoutCheckpoint() } else { try await earlier.close() }
    try? bench.disk.remove(Self.path)
    try bench.disk.open(Self.path, create: true).writeAll(stale, at: 0)
    let (store, readsMap) = try Self.open(bench)
    defer { store.stopWithoutCheckpoint() }
    #expect(readsMap && store.status().sectorSlotsUsed == 2)
  }

  @Test("Marks of directories survive a close, and are all set again after a crash")
  func marks() async throws {
    let bench = try Bench()
    var change = Change(term: 1)
    change.records = [(2, 1), (3, 1), (4, 2), (5, 3)].map {
      .put(StoredRecord(inode: $0, version: 1, bytes: [], parents: [$1]))
    }
    _ = try await bench.store.commit(change)
    let marked = try await MarkedDirectories(bench.store)
    for inode: UInt64 in [1, 3] { marked.unmark(inode) }
    try await bench.store.close()
    for expected: [UInt64] in [[1, 2], [1, 2, 3]] {
      let store = try Self.open(bench).store
      defer { store.stopWithoutCheckpoint() }
      let found: [UInt64] = (1...5).filter(try await MarkedDirectories(store).mustEnter)
      #expect(found == expected)
      #expect(try await MarkedDirectories(store, within: .zero).mustEnter(5), "without time, all must be entered")
    }
  }

  @Test("The encoding is short for long runs, and any damage is refused", arguments: Seeds.random(2))
  func encoding(_ seed: UInt64) throws {
    var random = SeededRandom(seed: seed)
    var pool = SlotPool()
    var runs: [SlotRun] = []
    pool.grow(to: 5_000_003)
    _ = pool.allocate(4_500_000, into: &runs)
    for _ in 0..<20 { _ = pool.markUsed(UInt64(random.number(4_500_000...5_000_002))) }
    _ = pool.withdrawFreeSlots(512, from: 0..<pool.capacity, length: 256) { _ in true }
    let stamp = ClosingState.Stamp(
      appliedIndex: .zero, appliedTerm: 1, logChecksum: seed, sectorCapacity: pool.capacity, nodeCapacity: 0)
    let bytes = ClosingState(sectorPool: pool, nodePool: SlotPool(), marks: DirectoryMarks()).encoded(stamp)
    #expect(bytes.count < 500)
    #expect(try ClosingState.decoded(bytes, stamp).sectorPool.usedCount == pool.usedCount)
    for position in bytes.indices {
      var damaged = bytes
      damaged[position] ^= UInt8(random.number(1...255))
      #expect((try? ClosingState.decoded(damaged, stamp)) == nil)
      #expect((try? ClosingState.decoded(Array(bytes[..<position]), stamp)) == nil)
      var reader = ByteReader(damaged[position...])
      if let other = try? SlotPool(capacity: 1_000, from: &reader) { #expect(other.freeCount >= 0) }
    }
  }
}
