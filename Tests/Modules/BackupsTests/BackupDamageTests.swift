// SPDX-License-Identifier: Apache-2.0

import Administration
import BlocktreeSchema
import Foundation
import Inodes
import SnapshotItems
import SwiftProtobuf
import TestSupport
import Testing

@testable import Backups
@testable import BlocktreeClient
@testable import btrpc

@Suite("Damage in stored backups")
struct BackupDamageTests {
  private let scratch: Scratch
  private let store: BackupStore

  init() async throws {
    self.scratch = try Scratch()
    self.store = try await BackupStore.openOrCreate(at: LocalBackupLocation("\(self.scratch.path)/kept"))
  }

  /// Adds a backup with three records, and returns its id and its first piece.
  private func add(second: UInt8, isStale: Bool = false) async throws -> (id: String, piece: BackupPiece) {
    let header = Blocktree_V1_BackupHeader.with {
      ($0.generation, $0.sectorSize, $0.domain) = (1, 4_096, Data(count: 32))
      ($0.timeNs, $0.mayBeStale) = (Int64(second) * 1_000_000_000, isStale)
    }
    let id = "1970-01-01T00-00-0\(second)Z"
    try await TestBackup(header: header, items: (1...3).map { TestBackup.record($0, [second]) }).add(id, to: self.store)
    let backup = try #require(try await self.store.backup(id))
    return (id, try await self.store.pieces(in: backup.listPieces[0])[0])
  }

  /// Cuts off the piece's last byte.
  private func damage(_ piece: BackupPiece) async throws {
    let bytes = try await self.store.readVerifiedBytes(piece)
    try await self.store.location.write(bytes.dropLast(), to: StoredBackup.relativePath(of: piece))
  }

  @Test("a store that vanishes while it is read is not called damaged")
  func vanishingStore() async throws {
    let (id, _) = try await self.add(second: 1)
    let reader = try BackupFileReader("\(self.scratch.path)/kept/\(id).backup")
    try FileManager.default.moveItem(atPath: "\(self.scratch.path)/kept", toPath: "\(self.scratch.path)/away")
    let error = #expect(throws: BlocktreeError.self) { try reader.next() }
    #expect(error?.reason != .backupDamaged && error?.message.contains("its disk is mounted") == true)
  }

  @Test("each reader records damage, which is known until the piece is stored again", arguments: 0..<3)
  func remembered(reader: Int) async throws {
    let (id, piece) = try await self.add(second: 1)
    let backup = try #require(try await self.store.backup(id))
    let healing = BackupHealing(self.store)
    try await self.damage(piece)
    #expect(try await healing.damagedBackups() == [])
    await #expect(throws: BlocktreeError.self) {
      switch reader {
      case 0: _ = try await self.store.export(backup, toFile: "\(self.scratch.path)/saved")
      case 1: _ = try await ClusterClient.verifyBackup("\(self.scratch.path)/kept/\(id).backup")
      default: try await BackupItemFinder(StoredBackupChunks(backup, in: self.store)).forEachRecord { _ in }
      }
    }
    #expect(try await healing.damagedBackups() == [id])
    try await healing.prepare()
    #expect(try await self.store.location.describe(StoredBackup.relativePath(of: piece)) == nil)
    #expect(try await healing.finish() == [id])
    _ = try await self.add(second: 1)
    #expect(try await healing.finish() == [])
    #expect(try await self.store.notes.all() == [])
  }

  @Test("a reader says which file to name, instead of a target or a file without its pieces")
  func wrongFile() async throws {
    let (id, folder): (String, String) = (try await self.add(second: 1).id, self.scratch.path)
    try FileManager.default.copyItem(atPath: "\(folder)/kept/\(id).backup", toPath: "\(folder)/alone")
    for name in ["kept", "alone"] {
      let error: BlocktreeError? = #expect(throws: BlocktreeError.self) {
        _ = try BackupFileReader("\(folder)/\(name)")
      }
      #expect(error?.reason == .localFile && error?.message.contains("; name ") == true)
    }
  }

  @Test("a reader does not create the folder of a disk that was unplugged")
  func unplugged() async throws {
    let piece = try await self.add(second: 1).piece
    try FileManager.default.removeItem(atPath: self.store.location.storePath)
    await #expect(throws: BlocktreeError.self) { try await self.store.readVerifiedBytes(piece) }
    #expect(try await self.store.location.list("") == nil)
  }

  @Test("the intact items of a damaged piece are found, and the others do not count as absent")
  func remains() async throws {
    let (id, piece) = try await self.add(second: 1)
    try await self.damage(piece)
    _ = try await self.store.checkAndQuarantine()
    let finder = BackupItemFinder(StoredBackupChunks(try #require(try await self.store.backup(id)), in: self.store))
    #expect(try await finder.items(withPrefix: EncodedItem.recordKey(2)) { _ in true }.count == 1)
    await #expect(throws: BlocktreeError.self) {
      try await finder.items(withPrefix: EncodedItem.recordKey(3))
    }
  }

  @Test("29 backups read all pieces again, each a small part, and then begin anew")
  func rotation() async throws {
    let paths = try (UInt8(0)..<40).map { StoredBackup.relativePath(of: try #require(BackupPiece(of: [$0]))) }.sorted()
    for path in paths { try await self.store.location.write([255], to: path) }
    var count = 0
    for _ in 0..<29 {
      try await BackupHealing(self.store).prepare()
      let found = try await self.store.notes.all().count
      #expect(found - count < 8)
      count = found
    }
    #expect(count == paths.count)
    #expect(try await self.store.location.readWhole("last-reread", limit: 64) == Array(repeating: 48, count: 64))
  }

  @Test("a damaged backup does not displace an intact one")
  func pruning() async throws {
    let oldest = try await self.add(second: 1).id
    _ = try await self.add(second: 2)
    try await self.damage(try await self.add(second: 3).piece)
    _ = try await self.store.checkAndQuarantine()
    #expect(try await self.store.prune(BackupRetention(last: 1), suspects: []).removed == [oldest])
  }

  @Test("a missing piece that only the profile knows counts in pruning, and gets a note before a backup")
  func suspects() async throws {
    _ = try await self.add(second: 1)
    let (id, piece) = try await self.add(second: 2)
    try await self.store.location.remove(StoredBackup.relativePath(of: piece))
    let suspects = [StoredBackup.fileName(of: piece)]
    #expect(try await self.store.prune(BackupRetention(last: 1), suspects: suspects).removed == [])
    try await BackupHealing(self.store, suspects: suspects).prepare()
    #expect(try await BackupHealing(self.store).finish() == [id])
  }

  @Test("backups after a restore that lost files do not displace the last complete one")
  func lostFiles() {
    let backups = (Int64(1)...5).map { second in
      var backup = RetentionCandidate(
        id: "\(second)", cluster: .init(domain: "", generation: 1), time: Timestamp(seconds: second, fraction: 0))
      (backup.lacksFiles, backup.lacksData) = (second > 2, second == 5)
      return backup
    }
    #expect(BackupRetention(last: 1).backupsToRemove(from: backups) == ["1", "3"])
  }

  @Test("damage is recorded even if the piece cannot be moved")
  func unmovable() async throws {
    let piece = try await self.add(second: 1).piece
    try await self.damage(piece)
    try await self.store.location.write([], to: StoredBackup.damagedFolder)
    await #expect(throws: BlocktreeError.self) { try await self.store.checkAndQuarantine() }
    #expect(try await self.store.notes.all() == [piece.digest])
  }

  @Test("only a higher number in the marker is a newer format", arguments: ["", "X", "1X", "2"])
  func marker(number: String) async throws {
    try await self.store.location.write(Array("blocktree backups \(number)\n".utf8), to: StoredBackup.markerFileName)
    let opened = try? await BackupStore.open(self.store.location)
    #expect((opened == nil) == (number == "2"))
  }

  @Test("an intact disk does not end the warning about another one")
  func turns() {
    var memory = BackupPlan.LastResults()
    memory.setHasDamage(true, of: "a")
    memory.setHasDamage(false, of: "b")
    #expect(memory.hasDamage)
    memory.setHasDamage(false, of: "a")
    #expect(!memory.hasDamage)
  }

  @Test("a trial that cannot run keeps the last verdict, and hides no damage")
  func trialWithoutVerdict() async throws {
    let (id, piece) = try await self.add(second: 1)
    let backup = try #require(try await self.store.backup(id))
    func verify() async throws -> BackupTrialOutcome {
      try await self.store.verifyAndTestRestore(
        id, backup, in: "\(self.scratch.path)/missing", checksDataWithoutTrial: true
      ).outcome
    }
    var last = BackupTrialResult(domain: backup.summary.domain, generation: 1, id: id, time: 5, problem: nil)
    try await last.write(to: self.store)
    if case .verdict(let verdict) = try await verify() { Issue.record("\(verdict)") }
    #expect(try await BackupTrialResult.all(self.store).map(\.time) == [5])

    // A stored result that only reports a lack of space is no verdict.
    last.problem = "\(id) was not restored: no space"
    try await last.write(to: self.store)
    #expect(try await BackupTrialResult.all(self.store).isEmpty)

    try await self.damage(piece)
    _ = try await verify()
    #expect(try await BackupTrialResult.all(self.store).map(\.problem) == ["\(id) cannot be restored"])
  }

  @Test("a later backup outdates only a trial's report of damaged pieces")
  func outdatedTrial() {
    var trial = BackupTrialResult(domain: "", generation: 1, id: "a", time: 5, problem: "a cannot be restored")
    #expect(trial.problem(afterBackupAt: 4) == trial.problem && trial.problem(afterBackupAt: 6) != trial.problem)
    trial.problem = "a: an item is damaged; b cannot be restored"
    #expect(trial.problem(afterBackupAt: 6) == trial.problem)
  }

  @Test("skipped backups are reported if they are newer than the used one, and were wanted")
  func skipped() async throws {
    for second in UInt8(1)...4 {
      let id = try await self.add(second: second, isStale: second == 3).id
      if second == 1 || second == 4 { try await self.store.location.write([], to: "\(id).backup") }
    }
    let catalog = try await ReadableBackup.all(in: self.store)
    let found = [2, 3, 4].map {
      SkippedBackups(in: catalog, used: [catalog.readable[0]], notAfter: Timestamp(seconds: $0, fraction: 0))
    }
    #expect(found.map(\.warnings.count) == [0, 1, 2] && found.map(\.hasUnreadable) == [false, false, true])
    #expect(SkippedBackups(in: catalog, used: nil).warnings.count == 2)
  }
}
