// SPDX-License-Identifier: Apache-2.0

import SectorStore
import StoreSimulation
import TestSupport
import Testing

@Suite("Repairs")
struct LocalRepairResultTests {
  @Test("A repair is durable when it is reported", arguments: Seeds.random(20))
  func durable(_ seed: UInt64) async throws {
    let bench = try Bench(seed: seed)
    _ = try await bench.store.commit(Bench.put(1, 1, [0: 1, 5: 2]))
    // From here on the log no longer contains the blocks.
    try await bench.store.checkpoint()
    let wanted: DamagedBlock
    let path = Bench.directory + "/data/sectors-000000"
    // Damage both slots, because the block may be in either.
    for offset in [100, 4_200] { bench.disk.flip(path, at: offset) }
    guard case .needsBlock(let block) = try await bench.store.repairLocally(.block(inode: 1, level: 0, index: 5)) else {
      Issue.record("nothing is damaged")
      return
    }
    wanted = block
    #expect(try await bench.store.repair(wanted, with: [UInt8](repeating: 2, count: 4_096)) == .repaired)
    bench.disk.losePowerNow()
    bench.store.stopWithoutCheckpoint()
    bench.disk.restart()
    let store = try SectorStore.open(
      at: Bench.directory, PowerLossRun.configuration(), files: bench.disk, index: bench.index)
    defer { store.stopWithoutCheckpoint() }
    #expect(try store.readBlocksSynchronously(inode: 1, level: 0, indexes: 5..<6)[5]?.first == 2)
    #expect(throws: StoreError.damaged(.block(inode: 1, level: 0, index: 0))) {
      try store.readBlocksSynchronously(inode: 1, level: 0, indexes: 0..<1)
    }
  }

  @Test("A failed sync during a repair stops the store, because other data may be missing on disk, too")
  func failedSync() async throws {
    let bench = try Bench()
    _ = try await bench.store.commit(Bench.put(1, 1, [5: 2]))
    bench.disk.flip(Bench.directory + "/data/sectors-000000", at: 100)
    guard case .needsBlock(let wanted) = try await bench.store.repairLocally(.block(inode: 1, level: 0, index: 5))
    else {
      Issue.record("nothing is damaged")
      return
    }
    bench.disk.failNextSync(.data)
    let failure = StoreError.failed(String(describing: FileError.failed(operation: "fdatasync", code: 5)))
    await #expect(throws: failure) {
      try await bench.store.repair(wanted, with: [UInt8](repeating: 2, count: 4_096))
    }
    #expect(bench.store.status().failure == failure)
    bench.store.stopWithoutCheckpoint()
  }

  @Test("Repairing a block that has changed meanwhile returns the block that is needed now")
  func changed() async throws {
    let bench = try Bench()
    let store = bench.store
    defer { store.stopWithoutCheckpoint() }
    let path = Bench.directory + "/data/sectors-000000"
    let place = DamagePlace.block(inode: 1, level: 0, index: 5)
    _ = try await store.commit(Bench.put(1, 1, [5: 2]))
    bench.disk.flip(path, at: 100)
    guard case .needsBlock(let first) = try await store.repairLocally(place) else {
      Issue.record("nothing is damaged")
      return
    }
    _ = try await store.commit(Bench.put(1, 2, [5: 3]))
    #expect(try await store.repair(first, with: [UInt8](repeating: 2, count: 4_096)) == .unneeded)
    bench.disk.flip(path, at: 4_200)
    guard case .needsBlock(let second) = try await store.repair(first, with: [UInt8](repeating: 2, count: 4_096)) else {
      Issue.record("the newer one is not wanted")
      return
    }
    #expect(second != first && second.index == 5)
    var removal = Change(term: 1)
    removal.records = [.remove(inode: 1)]
    _ = try await store.commit(removal)
    #expect(try await store.repair(second, with: [UInt8](repeating: 3, count: 4_096)) == .unneeded)
    #expect(try await store.repairLocally(place) == .unneeded)
  }
}
