// SPDX-License-Identifier: Apache-2.0

import Foundation
import SectorStore
import TestSupport
import Testing

@Suite("Scrubbing the index")
struct IndexScrubTests {
  private static let marker = Array("recognizable contents".utf8)
  private static let inode: UInt64 = 0x0122_3344_5566_7788
  private static let parent: UInt64 = 0x0A0B_0C0D_0E0F_1011

  /// An idle store whose index has at least one row of each kind.
  private func patient() async throws -> Patient {
    let patient = try Patient(seed: 1)
    var change = Bench.put(1, 1, [0: 1, 5: 2])
    change.records = [
      .put(.init(inode: 1, version: 1, bytes: Self.marker + [1], parents: [Self.parent])),
      .put(.init(inode: Self.inode, version: 1, bytes: [], flags: .pendingMark)),
    ]
    change.facts = [.init(key: "fact", value: Self.marker + [2]), .init(key: "other", value: [9])]
    let session = SessionID(high: 0x0102_0304_0506_0708, low: 0x1112_1314_1516_1718)
    change.sessionsOpened = [.init(session: session, owner: Self.marker + [3], openedAt: 4)]
    change.operations = [.init(session: session, sequence: 1, result: Self.marker + [4])]
    if let digest = Digest([UInt8](repeating: 4, count: 32)) {
      change.certificates = [.init(digest: digest, bytes: Self.marker + [5])]
    }
    _ = try await patient.store.commit(change)
    // Closing moves all rows into the main file.
    try await patient.store.close()
    return patient
  }

  private func check(_ patient: Patient) throws -> [Bool] {
    let store = patient.store
    let session = SessionID(high: 0x0102_0304_0506_0708, low: 0x1112_1314_1516_1718)
    return [
      try store.record(1)?.bytes == Self.marker + [1], try store.inodes(parent: Self.parent) == [1],
      try store.inodes(flag: .pendingMark) == [Self.inode], try store.fact("fact") == Self.marker + [2],
      try store.session(session)?.owner == Self.marker + [3],
      try store.operationStatus(session, sequence: 1) == .applied(result: Self.marker + [4]),
    ]
  }

  /// Damages these bytes, which must be unique in the file, while the store is open.
  private func damage(_ patient: inout Patient, _ bytes: [UInt8], byte: Int = 3) async throws {
    let path = patient.path + "/index.sqlite"
    let found = try Rot.find(bytes, in: path)
    #expect(found.count == 1)
    patient.store = try SectorStore.open(at: patient.path, patient.configuration)
    try Rot.flip(path, at: found[0] + byte, mask: 1)
  }

  @Test("Damaged facts and sessions are rewritten from memory", arguments: [UInt8(2), 3])
  func small(_ kind: UInt8) async throws {
    var patient = try await self.patient()
    try await self.damage(&patient, Self.marker + [kind])
    let place: DamagePlace =
      kind == 2 ? .fact("fact") : .session(SessionID(high: 0x0102_0304_0506_0708, low: 0x1112_1314_1516_1718))
    #expect(try await ScrubPass(patient.store).damaged == [place])
    #expect(try await patient.store.repairLocally(place) == .repaired)
    #expect(try await patient.store.repairLocally(place) == .unneeded)
    #expect(try await ScrubPass(patient.store).damaged == [])
    try await patient.reopen()
    #expect(try self.check(patient).allSatisfy { $0 })
    patient.store.stopWithoutCheckpoint()
  }

  @Test("Damage in SQLite's write-ahead log and missing files are detected")
  func files() async throws {
    let patient = try Patient(seed: 1)
    defer { patient.store.stopWithoutCheckpoint() }
    var change = Change(term: 1)
    change.facts = [.init(key: "fact", value: Self.marker)]
    _ = try await patient.store.commit(change)
    try await patient.store.checkpoint()
    let wal = patient.path + "/index.sqlite-wal"
    let found = try Rot.find(Self.marker, in: wal)
    #expect(found.count == 1)
    for offset in found { try Rot.flip(wal, at: offset) }
    #expect(try await ScrubPass(patient.store).damaged == [.fact("fact")])
    #expect(try await patient.store.repairLocally(.fact("fact")) == .repaired)
    #expect(try await ScrubPass(patient.store).damaged == [])

    for number in UInt64(1)...300 {
      change.facts = [.init(key: "fact\(number)", value: [UInt8](repeating: 1, count: 500))]
      _ = try await patient.store.commit(change)
    }
    try await patient.store.close()
    let again = try SectorStore.open(at: patient.path, patient.configuration)
    defer { again.stopWithoutCheckpoint() }
    let path = patient.path + "/index.sqlite"
    let handle = try FileHandle(forUpdating: URL(fileURLWithPath: path))
    try handle.truncate(atOffset: UInt64(try Rot.size(path) / 2))
    try handle.close()
    var damaged: [DamagePlace] = []
    do {
      damaged = try await ScrubPass(again).damaged
    } catch {
      // The checkpoint at the start of a pass may detect the damage first.
      #expect(again.status().failure != nil)
      return
    }
    #expect(damaged.contains { if case .index = $0 { true } else { false } })
  }

  @Test("An acknowledged change survives a crash if the row that it replaces is damaged", arguments: [false, true])
  func replacedRow(isRemoval: Bool) async throws {
    var patient = try await self.patient()
    patient.store = try SectorStore.open(at: patient.path, patient.configuration)
    var refused = Bench.put(1, 8)
    refused.conditions = [.init(inode: 1, version: 7)]
    await #expect(throws: StoreError.conditionFailed(inode: 1, current: 1)) { try await patient.store.commit(refused) }
    var change = Bench.put(1, 2, [0: 3])
    if isRemoval {
      change = Change(term: 1)
      change.records = [.remove(inode: 1)]
    }
    change.conditions = [.init(inode: 1, version: 1)]
    _ = try await patient.store.commit(change)
    patient.store.stopWithoutCheckpoint()

    let path = patient.path + "/index.sqlite"
    let found = try Rot.find(Self.marker + [1], in: path)
    #expect(found.count == 1)
    try Rot.flip(path, at: found[0])
    for _ in 0..<2 {
      patient.store = try SectorStore.open(at: patient.path, patient.configuration)
      #expect(try patient.store.record(1)?.version == (isRemoval ? nil : 2))
      #expect(try await ScrubPass(patient.store).damaged == [])
      try await patient.store.close()
    }
  }

  @Test("A lost session is reported when the store opens")
  func lostSession() async throws {
    var patient = try await self.patient()
    try await self.damage(&patient, Self.marker + [3])
    patient.store.stopWithoutCheckpoint()
    patient.store = try SectorStore.open(at: patient.path, patient.configuration)
    let session = SessionID(high: 0x0102_0304_0506_0708, low: 0x1112_1314_1516_1718)
    #expect(try patient.store.session(session) == nil)
    #expect(patient.store.knownDamage.places == [.session(session)])
    #expect(try await patient.store.repairLocally(.session(session)) == .needsNewStore)
    #expect(try await ScrubPass(patient.store).damaged == [.session(session)])
    patient.store.stopWithoutCheckpoint()
  }

  @Test("A member that has lost a session does not skip changes that the other members apply")
  func changeInLostSession() async throws {
    let session = SessionID(high: 0x0102_0304_0506_0708, low: 0x1112_1314_1516_1718)
    for hasOtherMembers in [true, false] {
      var patient = try await self.patient()
      try await self.damage(&patient, Self.marker + [3])
      patient.store.stopWithoutCheckpoint()
      patient.store = try SectorStore.open(at: patient.path, patient.configuration)
      patient.store.setRetainsEntries(hasOtherMembers)
      var change = Bench.put(2, 1)
      change.operations = [.init(session: session, sequence: 2, result: [])]
      if hasOtherMembers {
        await #expect(throws: StoreError.self) { try await patient.store.commit(change) }
        #expect(patient.store.fatalDamage == .session(session))
      } else {
        await #expect(throws: StoreError.unknownSession(session)) { try await patient.store.commit(change) }
        #expect(patient.store.fatalDamage == nil)
      }
      patient.store.stopWithoutCheckpoint()
    }
  }

  @Test("Rows that are derived from records are rebuilt")
  func derived() async throws {
    for (value, part) in [(Self.parent, DerivedIndexPart.parents), (Self.inode, .flags)] {
      var patient = try await self.patient()
      try await self.damage(&patient, withUnsafeBytes(of: value.bigEndian, Array.init), byte: 7)
      #expect(try !self.check(patient).allSatisfy { $0 })
      #expect(try await ScrubPass(patient.store).damaged == [part.place])
      #expect(try await patient.store.repairLocally(part.place) == .repaired)
      #expect(try await ScrubPass(patient.store).damaged == [])
      try await patient.reopen()
      #expect(try self.check(patient).allSatisfy { $0 })
      patient.store.stopWithoutCheckpoint()
    }
  }

  @Test("Rows that only a new copy of the store can restore are reported")
  func rows() async throws {
    let digest = try #require(Digest([UInt8](repeating: 4, count: 32)))
    let session = SessionID(high: 0x0102_0304_0506_0708, low: 0x1112_1314_1516_1718)
    let rows: [(bytes: [UInt8], place: DamagePlace)] = [
      (Self.marker + [1], .record(1)), (Self.marker + [4], .session(session)),
      (Self.marker + [5], .certificate(digest)),
      // The mask: the first and the sixth block.
      ([33, 0, 0, 0, 0, 0, 0, 0], .blockMap(inode: 1, level: 0, group: 0)),
    ]
    for (bytes, place) in rows {
      var patient = try await self.patient()
      try await self.damage(&patient, bytes)
      #expect(try await ScrubPass(patient.store).damaged == [place])
      #expect(patient.store.knownDamage.places == [place])
      #expect(try await patient.store.repairLocally(place) == .needsNewStore)
      // All other rows are still checked and readable.
      #expect(try patient.store.fact("other") == [9])
      patient.store.stopWithoutCheckpoint()
    }
  }

  @Test("A damaged header is rewritten")
  func header() async throws {
    var patient = try await self.patient()
    patient.store = try SectorStore.open(at: patient.path, patient.configuration)
    try Rot.flip(patient.path + "/store", at: 30)
    #expect(try await ScrubPass(patient.store).damaged == [.header])
    #expect(try await patient.store.repairLocally(.header) == .repaired)
    #expect(try await patient.store.repairLocally(.header) == .unneeded)
    let (created, configuration) = (patient.store.created, patient.store.configuration)
    try await patient.reopen()
    #expect(patient.store.created == created && patient.store.configuration == configuration)
    patient.store.stopWithoutCheckpoint()
  }

  @Test("Damage anywhere in SQLite's file never changes an answer silently", arguments: Seeds.random(1))
  func noSilentDamage(_ seed: UInt64) async throws {
    var generator = SeededRandom(seed: seed)
    var patient = try Patient(seed: seed)
    try await patient.change(80)
    try await patient.store.close()
    let path = patient.path + "/index.sqlite"
    let original = try Data(contentsOf: URL(fileURLWithPath: path))
    var (noticed, harmless) = (0, 0)
    for round in 0..<40 where round < usually(10, soak: 40) || noticed == 0 || harmless == 0 {
      let offset = generator.number(0...original.count - 1)
      try original.write(to: URL(fileURLWithPath: path))
      try Rot.flip(path, at: offset, mask: UInt8(1 << generator.number(0...7)))
      do throws(StoreError) {
        patient.store = try SectorStore.open(at: patient.path, patient.configuration)
      } catch {
        // The damage was detected when the store opened.
        noticed += 1
        continue
      }
      do {
        let found = try await ScrubPass(patient.store).damaged
        if found.isEmpty {
          #expect(patient.differences == [], "BLOCKTREE_SEED=\(seed) at \(offset)")
          harmless += 1
        } else {
          noticed += 1
        }
      } catch {
        // A checkpoint detected the damage.
        noticed += 1
      }
      patient.store.stopWithoutCheckpoint()
    }
    #expect(noticed > 0 && harmless > 0)
  }
}
