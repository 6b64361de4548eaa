// SPDX-License-Identifier: Apache-2.0

import SectorStore
import StoreSimulation
import Testing

@Suite("The status of a store")
struct StoreStatusTests {
  @Test("The status is correct as soon as the store is open")
  func afterOpening() async throws {
    let bench = try Bench()
    _ = try await bench.store.commit(Bench.put(1, 1, [0: 1, 100: 1]))
    try await bench.store.close()
    let store = try SectorStore.open(
      at: Bench.directory, PowerLossRun.configuration(), files: bench.disk, index: bench.index)
    defer { store.stopWithoutCheckpoint() }
    #expect(store.status().sectorSlotsUsed == 2)
  }

  @Test("Any number of free blocks that a filesystem reports is accepted")
  func endlessDisk() {
    #expect(HostFiles.byteCount(ofBlocks: 3, size: 4_096) == 12_288)
    for count in [1 << 52, UInt64.max] {
      #expect(HostFiles.byteCount(ofBlocks: count, size: 4_096) == UInt64(Int64.max))
    }
  }
}
