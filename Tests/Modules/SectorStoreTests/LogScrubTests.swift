// SPDX-License-Identifier: Apache-2.0

import Foundation
import SectorStore
import StoreSimulation
import TestSupport
import Testing

@Suite("A log that was damaged while closed")
struct DamagedLogTests {
  @Test(
    "Damaged segments are dropped if the index has their entries; no change is lost",
    arguments: Seeds.random(usually(2, soak: 4), quick: 1))
  func covered(_ seed: UInt64) async throws {
    var generator = SeededRandom(seed: seed &+ 3)
    var patient = try Patient(seed: seed) {
      $0.checkpointThresholdBytes = 64 << 20
      $0.checkpointThresholdSupersededBytes = 1 << 30
    }
    // The snapshot keeps checkpoints from freeing segments.
    let snapshot = try await patient.store.snapshot(keepsLog: true)
    try await patient.change(generator.number(60...120))
    try await patient.store.checkpoint()
    let applied = patient.store.status().checkpointIndex
    // These changes are too few to cause a checkpoint.
    let lateCount = UInt64(generator.number(0...30))
    for late in 0..<lateCount {
      _ = try await patient.store.commit(Bench.put(100 + late, 1, [0: 1, 1: 2, 2: 3, 9: 4]))
    }
    patient.store.stopWithoutCheckpoint()
    snapshot.close()
    let segments = try patient.segments
    // Often a segment that the index has not taken over yet.
    let number = generator.number((generator.bool() ? 0 : max(0, segments.count - 4))...segments.count - 1)
    let offset = generator.chance(20) ? generator.number(0...55) : generator.number(4_096...(100 << 10))
    try Rot.flip(segments[number], at: offset)
    let following = number == segments.count - 1 ? UInt64.max : try Self.firstIndex(of: segments[number + 1])
    func isNeeded(_ applied: LogIndex) -> Bool { following > applied.rawValue + 1 }
    do throws(StoreError) {
      patient.store = try SectorStore.open(at: patient.path, patient.configuration)
    } catch {
      guard case .damaged(.log) = error else {
        Issue.record("\(error). BLOCKTREE_SEED=\(seed)")
        return
      }
      #expect(isNeeded(applied), "BLOCKTREE_SEED=\(seed)")
      return
    }
    // Damage at the end of the last segment looks like an interrupted write.
    if number < segments.count - 1 {
      #expect(patient.differences == [], "BLOCKTREE_SEED=\(seed)")
      for late in 0..<lateCount {
        #expect(try patient.store.record(100 + late)?.version == 1, "BLOCKTREE_SEED=\(seed)")
      }
    }
    // The index may have taken over more entries than it was asked to.
    let covered = patient.store.status().checkpointIndex
    #expect(patient.store.harmlessDamage == nil || !isNeeded(covered), "BLOCKTREE_SEED=\(seed)")
    guard patient.store.harmlessDamage != nil else {
      patient.store.stopWithoutCheckpoint()
      return
    }
    #expect(!(try patient.segments.contains(segments[number])))
    try await patient.change(20)
    try await patient.reopen(whole: generator.bool())
    #expect(patient.store.harmlessDamage == nil)
    #expect(patient.differences == [], "BLOCKTREE_SEED=\(seed)")
    patient.store.stopWithoutCheckpoint()
  }

  private static func firstIndex(of segment: String) throws -> UInt64 {
    let header = [UInt8](try Data(contentsOf: URL(fileURLWithPath: segment)).prefix(48))
    return header[40..<48].reversed().reduce(0) { $0 << 8 | UInt64($1) }
  }

  @Test("Term and vote survive the dropping of segments, or the segments stay")
  func hardState() async throws {
    for hasFrame in [true, false] {
      let directory = try Scratch()
      let promise = LogTermAndVote(term: 9, vote: 4)
      func open() throws(StoreError) -> SegmentedLog {
        try SegmentedLog.open(
          at: directory.path, generation: 7, segmentBytes: 64 << 10, covered: LogIndex(100), files: HostFiles())
      }
      var log = try SegmentedLog.create(
        at: directory.path, generation: 7, segmentBytes: 64 << 10, firstIndex: LogIndex(1), files: HostFiles())
      try log.ensureSpace(byteCount: 100)
      log.setHardState(promise)
      try log.sync()
      for index in UInt64(1)...5 {
        let entry = LogEntry(index: LogIndex(index), term: 9, payload: [UInt8](repeating: 1, count: 14 << 10))
        try log.ensureSpace(byteCount: 15 << 10)
        try log.append(entry)
        // The last one starts the second segment, and may not have been written.
        if index < 5 || hasFrame { try log.sync() }
      }
      try Rot.flip(directory.path + "/00000000000000000001.log", at: 4_100 + (20 << 10))
      if hasFrame {
        let opened = try open()
        #expect(opened.hardState == promise)
        #expect(opened.firstIndex == LogIndex(5) && opened.lastIndex == LogIndex(5))
        #expect(try open().hardState == promise)
      } else {
        #expect(throws: StoreError.self) { try open() }
      }
    }
  }
}

@Suite("Scrubbing the log")
struct LogScrubTests {
  /// Scrubs only the log, without the checkpoint at the start of a pass, which would free most segments.
  private func scrubLog(_ store: SectorStore) async throws -> [DamagePlace] {
    var (found, cursor) = ([DamagePlace](), ScrubCursor(encoded: [1, 1] + [UInt8](repeating: 0, count: 17)))
    #expect(cursor != nil)
    while let bytes = cursor?.encoded(), bytes[1] == 1 {
      let step = try await store.scrubStep(after: cursor, byteCountMax: 1)
      found += step.damaged
      cursor = step.next
    }
    return found
  }

  /// The entries that a copy of the log returns when it is opened.
  private func contents(_ patient: Patient) throws -> [String] {
    let copy = patient.directory.path + "/" + UUID().uuidString
    try FileManager.default.copyItem(atPath: patient.path + "/log", toPath: copy)
    defer { try? FileManager.default.removeItem(atPath: copy) }
    do throws(StoreError) {
      let log = try SegmentedLog.open(
        at: copy, generation: patient.configuration.generation, segmentBytes: patient.configuration.logSegmentBytes,
        files: HostFiles())
      return ["\(log.hardState) \(log.lastTerm)"]
        + (try log.entries(log.firstIndex.rawValue..<log.nextIndex.rawValue)).map { "\($0)" }
    } catch {
      return ["\(error)"]
    }
  }

  @Test(
    "The scrub finds exactly the damaged frames, and the log continues without them",
    arguments: Seeds.random(usually(2, soak: 4), quick: 1)
  )
  func frames(_ seed: UInt64) async throws {
    var generator = SeededRandom(seed: seed &+ 2)
    var patient = try Patient(seed: seed) {
      $0.logSegmentBytes = 128 << 10
      // Settings that keep several segments in use.
      $0.checkpointThresholdBytes = 64 << 20
      $0.checkpointThresholdSupersededBytes = 1 << 30
    }
    defer { patient.store.stopWithoutCheckpoint() }
    // The snapshot keeps checkpoints from freeing segments.
    let snapshot = try await patient.store.snapshot(keepsLog: true)
    try await patient.change(generator.number(20...200))
    let before = try self.contents(patient)
    let segment = try #require(try patient.segments.randomElement(using: &generator))
    // In the middle of the written part: most of the newest segment is still empty.
    let bytes = [UInt8](try Data(contentsOf: URL(fileURLWithPath: segment)))
    let end = (bytes.lastIndex { $0 != 0 } ?? 0) + 1
    let offset = generator.chance(20) ? generator.number(0...5_000) : generator.number(4_096...end)
    try Rot.flip(segment, at: offset, mask: UInt8(generator.number(1...255)))
    let isDamaged = try self.contents(patient) != before
    let found = try await self.scrubLog(patient.store)
    #expect(found.isEmpty == !isDamaged, "BLOCKTREE_SEED=\(seed) \(segment) at \(offset)")
    snapshot.close()
    for place in found {
      guard case .log(let number, let start) = place else {
        Issue.record("\(place)")
        continue
      }
      #expect(segment.hasSuffix("\(number).log") && start <= UInt64(offset), "BLOCKTREE_SEED=\(seed)")
      #expect(try await patient.store.repairLocally(place) == .repaired, "BLOCKTREE_SEED=\(seed)")
      #expect(try await patient.store.repairLocally(place) == .unneeded)
    }
    #expect(try await ScrubPass(patient.store).damaged == [], "BLOCKTREE_SEED=\(seed)")
    #expect(patient.store.knownDamage.isEmpty)
    try await patient.change(10)
    try await patient.reopen(whole: false)
    #expect(patient.differences == [], "BLOCKTREE_SEED=\(seed)")
    try await patient.change(30)
    try await patient.reopen(whole: false)
    #expect(patient.differences == [], "BLOCKTREE_SEED=\(seed)")
  }
}

extension LogScrubTests {
  private func put(_ inode: UInt64, _ version: UInt64) -> LogPayload {
    .change(Bench.put(inode, version, [version: 1]))
  }

  @Test("A damaged entry stays until it is applied; term and vote are preserved")
  func unapplied() async throws {
    var member = try Member()
    defer { member.store.stopWithoutCheckpoint() }
    try await member.write(
      1, hardState: LogTermAndVote(term: 3, vote: 8), first: 1, (1...5).map { (3, self.put(1, $0)) })
    try await member.apply(3)
    let path = "/store/log/00000000000000000001.log"
    let end = try #require(member.disk.bytes(path).lastIndex { $0 != 0 })
    #expect(try await self.scrubLog(member.store) == [])
    member.disk.flip(path, at: end)
    let found = try await self.scrubLog(member.store)
    #expect(found.count == 1)
    let place = try #require(found.first)
    #expect(try await member.store.repairLocally(place) == .waits)
    #expect(member.store.knownDamage.places == [place])
    // Reading the entry for another member detects the damage, too.
    await #expect(throws: StoreError.damaged(place)) {
      try await member.store.readLogEntries(LogIndex(5)...LogIndex(5), byteCountMax: 1 << 20)
    }
    #expect(member.store.knownDamage.places == [place])
    // The log still accepts entries.
    try await member.write(2, first: 6, [(4, self.put(2, 1))])
    // The snapshot keeps the entries after it.
    let snapshot = try await member.store.snapshot(keepsLog: true)
    try await member.apply(5)
    #expect(try await member.store.repairLocally(place) == .waits)
    snapshot.close()
    #expect(try await member.store.repairLocally(place) == .repaired)
    #expect(try await member.store.repairLocally(place) == .unneeded)
    #expect(member.store.knownDamage.isEmpty)
    try await member.owner.wait { $0.compacted == LogIndex(5) }
    await #expect(throws: StoreError.entriesGone) {
      try await member.store.readLogEntries(LogIndex(4)...LogIndex(6), byteCountMax: 1 << 20)
    }
    #expect(try await member.store.readLogEntries(LogIndex(6)...LogIndex(6), byteCountMax: 1 << 20).count == 1)
    try member.restart()
    #expect(member.store.recoveredLog.hardState == LogTermAndVote(term: 3, vote: 8))
    #expect(member.store.recoveredLog.applied == LogIndex(5))
    #expect(member.store.recoveredLog.unappliedEntries.map(\.term) == [4])
    try await member.apply(6)
    #expect(try member.store.record(2)?.version == 1)

    // The new segment gets term and vote before the old one is dropped.
    member.disk.flip("/store/log/00000000000000000002.log", at: 4_100)
    let again = try #require(try await self.scrubLog(member.store).first)
    #expect(again == .log(segment: 2, offset: 4_096))
    #expect(try await member.store.repairLocally(again) == .repaired)
    try member.restart()
    #expect(member.store.recoveredLog.hardState == LogTermAndVote(term: 3, vote: 8))
    #expect(member.store.recoveredLog.applied == LogIndex(6))
    try await member.write(3, first: 7, [(4, self.put(3, 1))])
    try await member.apply(7)
    #expect(try member.store.record(3)?.version == 1)
  }

  @Test("Entries that another leader replaced are not reported as damage", arguments: Seeds.random(usually(1, soak: 3)))
  func truncations(_ seed: UInt64) async throws {
    var generator = SeededRandom(seed: seed)
    var member = try Member { $0.logSegmentBytes = 32 << 10 }
    defer { member.store.stopWithoutCheckpoint() }
    var (next, applied, versions) = (UInt64(1), UInt64(0), UInt64(0))
    for round in UInt64(1)...80 {
      let truncation =
        next > applied + 1 && generator.chance(30) ? UInt64.random(in: applied + 1..<next, using: &generator) : nil
      next = truncation ?? next
      var entries: [(term: UInt64, payload: LogPayload)] = []
      for _ in 0..<generator.number(0...4) {
        versions += 1
        entries.append((round, self.put(1, versions)))
      }
      try await member.write(
        round, hardState: LogTermAndVote(term: round, vote: generator.next()), truncation: truncation, first: next,
        entries)
      next += UInt64(entries.count)
      if generator.chance(60), next - 1 > applied {
        applied = UInt64.random(in: applied + 1...next - 1, using: &generator)
        try await member.apply(applied)
      }
      if generator.chance(10) { try await member.store.checkpoint() }
      #expect(try await self.scrubLog(member.store) == [], "BLOCKTREE_SEED=\(seed)")
      if generator.chance(5) {
        try member.restart()
        #expect(try await self.scrubLog(member.store) == [], "BLOCKTREE_SEED=\(seed)")
        applied = member.store.appliedIndex.rawValue
      }
    }
    #expect(try await ScrubPass(member.store).damaged == [], "BLOCKTREE_SEED=\(seed)")
  }
}
