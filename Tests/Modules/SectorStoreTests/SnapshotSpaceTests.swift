// SPDX-License-Identifier: Apache-2.0

import SectorStore
import StoreSimulation
import TestSupport
import Testing

@Suite("The disk space of snapshots")
struct SnapshotSpaceTests {
  private static func items(_ snapshot: StoreSnapshot) throws -> [SnapshotItem] {
    try snapshot.items(byteCountMax: .max).items
  }

  /// Replaces the first sectors of a file with bytes that differ in each version.
  private static func save(_ store: SectorStore, sectors: UInt64 = 20) async throws {
    let version = (try store.record(1)?.version ?? 0) + 1
    let contents = Dictionary(uniqueKeysWithValues: (0..<sectors).map { ($0, UInt8(version)) })
    _ = try await store.commit(Bench.put(1, version, contents))
  }

  /// A store on a full disk, with 64 slots and one file.
  private static func fullStore(sectors: UInt64 = 20) async throws -> SectorStore {
    let bench = try Bench { $0.dataFileGrowthBytes = 256 << 10 }
    try await self.save(bench.store, sectors: sectors)
    bench.disk.limitCapacity(bench.disk.usedBytes)
    return bench.store
  }

  @Test("On a full disk, slots that were filled after a snapshot are reused", arguments: [false, true], [false, true])
  func reusesNewerSlots(keepsLog: Bool, hasMembers: Bool) async throws {
    let store = try await Self.fullStore()
    defer { store.stopWithoutCheckpoint() }
    store.setRetainsEntries(hasMembers)
    // The slots of these versions were freed before the snapshot, so it does not hold them either.
    for _ in 0..<2 { try await Self.save(store) }
    let snapshot = try await store.snapshot(keepsLog: keepsLog)
    let items = try Self.items(snapshot)
    for _ in 0..<20 { try await Self.save(store) }
    #expect(try Self.items(snapshot) == items)
  }

  @Test("The slots of a snapshot count as used until the last snapshot with them is closed")
  func holdsOwnSlots() async throws {
    let store = try await Self.fullStore(sectors: 30)
    defer { store.stopWithoutCheckpoint() }
    let (first, second) = (try await store.snapshot(), try await store.snapshot(keepsLog: true))
    let items = try Self.items(second)
    try await Self.save(store, sectors: 30)
    first.close()
    #expect(store.status().sectorSlotsReclaimable == 0)
    await #expect(throws: StoreError.noSpace) { try await Self.save(store, sectors: 30) }
    // Dropping the log would have freed nothing.
    #expect(store.entriesRetainedAfter == second.index)
    #expect(try Self.items(second) == items)
    second.close()
    for _ in 0..<5 { try await Self.save(store, sectors: 30) }
  }

  @Test("Only a snapshot for a member keeps the later log", arguments: [false, true])
  func log(keepsLog: Bool) async throws {
    let store = try Bench().store
    defer { store.stopWithoutCheckpoint() }
    try await Self.save(store)
    let snapshot = try await store.snapshot(keepsLog: keepsLog)
    defer { snapshot.close() }
    for _ in 0..<10 {
      try await Self.save(store)
      try await store.checkpoint()
    }
    #expect(store.entriesRetainedAfter == (keepsLog ? snapshot.index : store.appliedIndex))
    guard keepsLog else { return }
    #expect(try await store.readLogEntries(LogIndex(2)...LogIndex(11), byteCountMax: .max).count == 10)
  }

  @Test(
    "Overlapping snapshots stay intact while slots are reused, and lose no slot",
    arguments: Seeds.random(usually(4, soak: 10), quick: 2))
  func overlapping(_ seed: UInt64) async throws {
    var random = SeededRandom(seed: seed)
    let bench = try Bench(seed: seed) {
      // Few spare slots, so that a slot that is freed too early is soon overwritten.
      $0.dataFileGrowthBytes = 64 << 10
      $0.checkpointThresholdEntries = 3
      $0.retainedEntriesMin = 4
    }
    let store = bench.store
    defer { store.stopWithoutCheckpoint() }
    store.setRetainsEntries(random.bool())
    var maker = ChangeMaker(seed: seed, sectorSize: 4_096)
    var open: [(snapshot: StoreSnapshot, items: [SnapshotItem])] = []
    for _ in 0..<30 {
      let pin = try? store.pin(UInt64(random.number(1...12)))
      let keepsLog = random.chance(20)
      // The snapshot begins during changes and checkpoints.
      async let opening = store.snapshot(keepsLog: keepsLog)
      for _ in 0..<random.number(1...10) { _ = try await store.commit(maker.next()) }
      let snapshot = try await opening
      pin?.release()
      open.append((snapshot, try Self.items(snapshot)))
      while open.count > random.number(0...5) {
        let (closing, items) = open.remove(at: random.number(0...open.count - 1))
        let isIntact = try Self.items(closing) == items
        #expect(isIntact, "BLOCKTREE_SEED=\(seed)")
        closing.close()
      }
      #expect(store.status().sectorSlotsReclaimable >= 0 && store.status().nodeSlotsReclaimable >= 0)
    }
    for (snapshot, _) in open { snapshot.close() }
    #expect(maker.model.differences(store, inodes: 1...12) == [], "BLOCKTREE_SEED=\(seed)")
    store.setRetainsEntries(false)
    let blockCount = maker.model.files.values.flatMap(\.blocks.values).reduce(0) { $0 + $1.count }
    try await eventually("only the files use slots, BLOCKTREE_SEED=\(seed)") {
      try await bench.settle()
      return store.status().sectorSlotsUsed + store.status().nodeSlotsUsed == blockCount
    }
  }
}
