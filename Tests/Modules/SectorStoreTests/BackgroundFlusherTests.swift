// SPDX-License-Identifier: Apache-2.0

import SectorStore
import StoreSimulation
import TestSupport
import Testing

@Suite("Writing small blocks early")
struct BackgroundFlusherTests {
  @Test("Many blocks reach the disk before the checkpoint that needs them")
  func beginEarly() async throws {
    let bench = try Bench { $0.flushThresholdBytes = 64 << 10 }
    defer { bench.store.stopWithoutCheckpoint() }
    for version in 1...20 { _ = try await bench.store.commit(Bench.put(1, UInt64(version), [UInt64(version): 1])) }
    try await eventually { bench.disk.begunSyncCount > 0 }
    #expect(bench.store.status().checkpointIndex == .zero)
  }

  @Test("A few blocks wait for the checkpoint")
  func fewWait() async throws {
    let bench = try Bench { $0.flushThresholdBytes = 64 << 10 }
    defer { bench.store.stopWithoutCheckpoint() }
    for version in 1...10 { _ = try await bench.store.commit(Bench.put(1, UInt64(version), [UInt64(version): 1])) }
    try await bench.store.checkpoint()
    // The checkpoint has synced them, so they no longer count.
    for version in 11...20 { _ = try await bench.store.commit(Bench.put(1, UInt64(version), [UInt64(version): 1])) }
    try await bench.store.close()
    #expect(bench.disk.begunSyncCount == 0)
  }

  @Test("Blocks stay in the log when their sync fails, even if the disk has started to write them")
  func failedSyncIsFound() async throws {
    let bench = try Bench { $0.flushThresholdBytes = 4_096 }
    for version in 1...20 { _ = try await bench.store.commit(Bench.put(1, UInt64(version), [UInt64(version): 1])) }
    try await eventually { bench.disk.begunSyncCount > 0 }
    bench.disk.failNextSync(.data)
    await #expect(throws: StoreError.self) { try await bench.store.checkpoint() }
    #expect(throws: StoreError.self) { try bench.store.enqueue(Bench.put(1, 21)) }
    bench.store.stopWithoutCheckpoint()
    bench.disk.restart()
    let store = try SectorStore.open(
      at: Bench.directory, PowerLossRun.configuration(), files: bench.disk, index: bench.index)
    defer { store.stopWithoutCheckpoint() }
    let blocks = try store.readBlocksSynchronously(inode: 1, level: 0, indexes: 1..<21)
    #expect((1...20).allSatisfy { blocks[UInt64($0)]?.first == 1 })
  }
}

@Suite("Log segments prepared in advance")
struct SegmentsAheadTests {
  /// Files in the log's directory that are not segments yet.
  private func spares(_ bench: Bench) -> [String] {
    bench.disk.names(Bench.directory + "/log").filter { $0.hasPrefix("spare-") }
  }

  private func fill(_ bench: Bench, _ versions: ClosedRange<UInt64>) async throws {
    for version in versions { _ = try await bench.store.commit(Bench.put(1, version, [version: 1])) }
  }

  @Test("The next segment exists when the current one is full")
  func segmentAhead() async throws {
    let bench = try Bench {
      $0.logSegmentBytes = 256 << 10
      $0.checkpointThresholdBytes = 64 << 20
    }
    defer { bench.store.stopWithoutCheckpoint() }
    try await self.fill(bench, 1...45)
    try await eventually { self.spares(bench).count == 1 }
    // The writer thread learns of the spare segment between two batches.
    try await eventually { bench.store.status().logBytes == 512 << 10 }
    let spare = self.spares(bench)
    try await self.fill(bench, 46...70)
    #expect(self.spares(bench) != spare)
    #expect(bench.store.status().logBytes == 512 << 10)
  }

  @Test("The log keeps as many spare segments as a checkpoint frees")
  func segmentsAreUsedAgain() async throws {
    let bench = try Bench {
      $0.logSegmentBytes = 128 << 10
      $0.checkpointThresholdBytes = 1 << 20
    }
    defer { bench.store.stopWithoutCheckpoint() }
    try await self.fill(bench, 1...230)
    try await bench.store.checkpoint()
    try await eventually { self.spares(bench).count >= 7 }
  }
}
