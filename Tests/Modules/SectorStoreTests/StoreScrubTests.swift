// SPDX-License-Identifier: Apache-2.0

import SectorStore
import StoreSimulation
import TestSupport
import Testing

@Suite("Scrubbing a store")
struct StoreScrubTests {
  @Test(
    "A scrub checks every block, and reports nothing in an undamaged store",
    arguments: Seeds.random(usually(1, soak: 2)))
  func whole(_ seed: UInt64) async throws {
    var generator = SeededRandom(seed: seed)
    var patient = try Patient(seed: seed, sectorSize: generator.bool() ? 4_096 : 65_536)
    defer { patient.store.stopWithoutCheckpoint() }
    let empty = try await ScrubPass(patient.store)
    #expect(empty.damaged == [] && empty.blockCount == 0)
    try await patient.change(60)
    for byteCountMax in [1, 5_000, 300_000, 1 << 30] {
      let pass = try await ScrubPass(patient.store, byteCountMax: byteCountMax)
      #expect(pass.damaged == [], "BLOCKTREE_SEED=\(seed)")
      #expect(pass.blockCount == patient.blockCount, "BLOCKTREE_SEED=\(seed)")
      #expect(pass.byteCount > patient.blockCount * 4_096)
    }
    #expect(patient.store.knownDamage.isEmpty)
  }

  @Test("Concurrent writes are not reported as damage", arguments: Seeds.random(usually(1, soak: 2)))
  func concurrent(_ seed: UInt64) async throws {
    var patient = try Patient(seed: seed) {
      $0.logSegmentBytes = 64 << 10
      $0.checkpointThresholdEntries = 20
    }
    defer { patient.store.stopWithoutCheckpoint() }
    let store = patient.store
    try await patient.change(30)
    let isOver = ConditionLock(false)
    let found = try await withThrowingTaskGroup(of: [DamagePlace].self) { group in
      for size in [1, 3_000, 100_000] {
        group.addTask {
          var found: [DamagePlace] = []
          repeat { found += try await ScrubPass(store, byteCountMax: size).damaged } while !isOver.withLock({ $0 })
          return found
        }
      }
      var waiting: [PendingChange] = []
      for _ in 0..<600 {
        waiting.append(try store.enqueue(patient.maker.next()))
        if waiting.count == 20 {
          for pending in waiting { _ = try await pending.waitUntilApplied() }
          waiting.removeAll()
        }
      }
      for pending in waiting { _ = try await pending.waitUntilApplied() }
      isOver.withLock { $0 = true }
      return try await group.reduce(into: []) { $0 += $1 }
    }
    #expect(found == [], "BLOCKTREE_SEED=\(seed)")
    #expect(patient.differences == [], "BLOCKTREE_SEED=\(seed)")
  }

  @Test("A slow scrub reads blocks that stay in place meanwhile", arguments: Seeds.random(1))
  func slow(_ seed: UInt64) async throws {
    let bench = try Bench(seed: seed) {
      $0.checkpointThresholdEntries = 4
      $0.dataFileGrowthBytes = 64 << 12
    }
    let store = bench.store
    defer { store.stopWithoutCheckpoint() }
    var maker = ChangeMaker(seed: seed)
    for _ in 0..<30 { _ = try await store.commit(maker.next()) }
    bench.disk.slowScrubs(microseconds: 300)
    let isOver = ConditionLock(false)
    async let found = {
      var found: [DamagePlace] = []
      repeat { found += try await ScrubPass(store).damaged } while !isOver.withLock { $0 }
      return found
    }()
    for _ in 0..<400 { _ = try await store.commit(maker.next()) }
    isOver.withLock { $0 = true }
    let places = try await found
    #expect(places == [], "BLOCKTREE_SEED=\(seed)")
  }

  @Test(
    "A scrub finds exactly the unreadable blocks, and another store's copies repair them",
    arguments: Seeds.random(usually(1, soak: 3)))
  func blocks(_ seed: UInt64) async throws {
    var generator = SeededRandom(seed: seed &+ 5)
    var patient = try Patient(seed: seed, sectorSize: generator.bool() ? 4_096 : 16_384)
    defer { patient.store.stopWithoutCheckpoint() }
    try await patient.change(60)
    let twin = try await patient.twin()
    defer { twin.stopWithoutCheckpoint() }
    try await patient.change(40, and: [twin])
    if generator.bool() { try await patient.reopen(whole: generator.bool()) }
    for path in try patient.files("data") {
      let size = try Rot.size(path)
      for _ in 0..<20 { try Rot.flip(path, at: generator.number(0...size - 1)) }
    }
    let expected = patient.unreadable()
    let pass = try await ScrubPass(patient.store, byteCountMax: generator.number(1...500_000))
    #expect(Set(pass.damaged) == expected, "BLOCKTREE_SEED=\(seed)")
    #expect(pass.omittedCount == 0)
    #expect(Set(patient.store.knownDamage.places) == expected, "BLOCKTREE_SEED=\(seed)")
    #expect(try await ScrubPass(twin).damaged == [])

    for place in pass.damaged {
      guard case .needsBlock(let wanted) = try await patient.store.repairLocally(place) else {
        Issue.record("\(place) cannot be repaired. BLOCKTREE_SEED=\(seed)")
        continue
      }
      var bytes = try #require(try await twin.intactBytes(wanted))
      #expect(try await patient.store.intactBytes(wanted) == nil)
      bytes[7] ^= 1
      #expect(try await patient.store.repair(wanted, with: bytes) == .failed)
      bytes[7] ^= 1
      #expect(try await patient.store.repair(wanted, with: bytes) == .repaired)
      #expect(try await patient.store.repair(wanted, with: bytes) == .unneeded)
      #expect(try await patient.store.repairLocally(place) == .unneeded)
    }
    #expect(patient.store.knownDamage.isEmpty)
    #expect(patient.differences == [], "BLOCKTREE_SEED=\(seed)")
    #expect(try await ScrubPass(patient.store).damaged == [])
    try await patient.reopen(whole: false)
    #expect(patient.differences == [], "BLOCKTREE_SEED=\(seed)")
    #expect(try await ScrubPass(patient.store).damaged == [])
  }

  @Test("Scrubs and repairs work while the store changes", arguments: Seeds.random(usually(1, soak: 2)))
  func repairsUnderChange(_ seed: UInt64) async throws {
    var generator = SeededRandom(seed: seed &+ 9)
    var patient = try Patient(seed: seed) { $0.checkpointThresholdEntries = 30 }
    defer { patient.store.stopWithoutCheckpoint() }
    try await patient.change(60)
    let twin = try await patient.twin()
    defer { twin.stopWithoutCheckpoint() }
    let store = patient.store
    let (changing, rotting) = (patient, patient)
    async let changed = {
      var patient = changing
      try await patient.change(250, and: [twin])
      return patient
    }()
    for _ in 0..<8 {
      for path in try rotting.files("data") {
        for _ in 0..<6 { try Rot.flip(path, at: generator.number(0...(try Rot.size(path)) - 1)) }
      }
      // Blocks that the twin has already replaced, or does not have yet, are repaired at the end.
      for place in try await ScrubPass(store).damaged { _ = try await store.heal(place, from: twin) }
    }
    patient = try await changed
    for place in try await ScrubPass(store).damaged {
      #expect(try await store.heal(place, from: twin) == .repaired, "BLOCKTREE_SEED=\(seed)")
    }
    for place in store.knownDamage.places {
      #expect(try await store.repairLocally(place) == .unneeded, "BLOCKTREE_SEED=\(seed)")
    }
    #expect(store.knownDamage.isEmpty)
    #expect(try await ScrubPass(store).damaged == [], "BLOCKTREE_SEED=\(seed)")
    #expect(patient.differences == [], "BLOCKTREE_SEED=\(seed)")
  }

  @Test("A scrub names each damaged block, even if one step could read more than it can list")
  func denseDamage() async throws {
    let patient: Patient = try Patient(seed: 3)
    defer { patient.store.stopWithoutCheckpoint() }
    let sectors: [UInt64: UInt8] = Dictionary(uniqueKeysWithValues: (UInt64(0)..<150).map { ($0, UInt8(1)) })
    _ = try await patient.store.commit(Bench.put(1, 1, sectors))
    for path in try patient.files("data") {
      for offset in stride(from: 0, to: try Rot.size(path), by: 4_096) { try Rot.flip(path, at: offset) }
    }
    let pass: ScrubPass = try await ScrubPass(patient.store, byteCountMax: 1 << 20)
    #expect(pass.damaged.count == 150 && pass.omittedCount == 0)
  }

  @Test("Damage found by a read is reported until it is repaired")
  func reads() async throws {
    var patient = try Patient(seed: 3)
    defer { patient.store.stopWithoutCheckpoint() }
    _ = try await patient.store.commit(Bench.put(1, 1, [5: 1]))
    let twin = try await patient.twin()
    defer { twin.stopWithoutCheckpoint() }
    patient.maker = ChangeMaker(seed: 3)
    let path = patient.path + "/data/sectors-000000"
    for offset in stride(from: 0, to: 4_096 * 64, by: 4_096) { try Rot.flip(path, at: offset) }
    let place = DamagePlace.block(inode: 1, level: 0, index: 5)
    #expect(throws: StoreError.damaged(place)) {
      try patient.store.readBlocksSynchronously(inode: 1, level: 0, indexes: 0..<9)
    }
    #expect(patient.store.knownDamage.places == [place])
    #expect(try await patient.store.heal(place, from: twin) == .repaired)
    #expect(patient.store.knownDamage.isEmpty)
    #expect(try patient.store.readBlocksSynchronously(inode: 1, level: 0, indexes: 5..<6)[5]?.first == 1)
    // Another version of the block does not help.
    let wanted = DamagedBlock(inode: 1, level: 0, index: 5, checksum: 77)
    #expect(try await twin.intactBytes(wanted) == nil)
    #expect(try await twin.intactBytes(DamagedBlock(inode: 9, level: 0, index: 5, checksum: 0)) == nil)
    #expect(try await twin.intactBytes(DamagedBlock(inode: 1, level: 200, index: .max, checksum: 0)) == nil)
  }

  @Test("A closed store refuses scrubs and repairs")
  func closed() async throws {
    let patient = try Patient(seed: 3)
    try await patient.store.close()
    await #expect(throws: StoreError.closed) { try await patient.store.scrubStep(after: nil, byteCountMax: 1) }
    await #expect(throws: StoreError.closed) { try await patient.store.repairLocally(.header) }
    await #expect(throws: StoreError.closed) {
      try await patient.store.repairLocally(.block(inode: 1, level: 0, index: 1))
    }
  }

  @Test("A scrub ends with its store, at any point", arguments: Seeds.random(1))
  func closing(_ seed: UInt64) async throws {
    for round in UInt64(0)..<6 {
      var patient = try Patient(seed: seed &+ round)
      try await patient.change(20)
      let store = patient.store
      async let ending: StoreError = {
        while true {
          do throws(StoreError) { _ = try await ScrubPass(store, byteCountMax: 10_000) } catch { return error }
        }
      }()
      try await patient.change(Int(round) * 3)
      if round % 2 == 0 { try await store.close() } else { store.stopWithoutCheckpoint() }
      let error = await ending
      #expect(error == .closed)
      patient.store = try SectorStore.open(at: patient.path, patient.configuration)
      #expect(patient.differences == [], "BLOCKTREE_SEED=\(seed)")
      patient.store.stopWithoutCheckpoint()
    }
  }

  @Test("A scrub resumes at a stored cursor, and other bytes are refused")
  func cursors() async throws {
    var patient = try Patient(seed: 8)
    defer { patient.store.stopWithoutCheckpoint() }
    try await patient.change(40)
    var (cursors, blocks, cursor) = ([[UInt8]](), 0, ScrubCursor?.none)
    repeat {
      let step = try await patient.store.scrubStep(after: cursor, byteCountMax: 20_000)
      cursor = step.next
      blocks += step.blockCount
      if let bytes = cursor?.encoded() { cursors.append(bytes) }
      try await patient.reopen()
    } while cursor != nil
    #expect(blocks == patient.blockCount)
    #expect(cursors.count > 10 && Set(cursors).count == cursors.count)
    for bytes in cursors {
      #expect(bytes.count <= 300)
      #expect(ScrubCursor(encoded: bytes)?.encoded() == bytes)
      #expect(ScrubCursor(encoded: Array(bytes.dropLast())) == nil || bytes.count == 3)
      #expect(ScrubCursor(encoded: [2] + bytes.dropFirst()) == nil)
    }
    #expect(ScrubCursor(encoded: []) == nil)
  }
}
