// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import Inodes
import SwiftProtobuf
import TestSupport
import Testing

@testable import Backups
@testable import BlocktreeClient

@Suite("The check of stored backups")
struct BackupCheckTests {
  /// Stores a piece, and returns its description.
  private static func piece(_ bytes: [UInt8], in store: BackupStore) async throws -> BackupPiece {
    let piece = try #require(BackupPiece(of: bytes))
    try await store.location.write(bytes, to: StoredBackup.relativePath(of: piece))
    return piece
  }

  private static func add(_ id: String, _ lists: [BackupPiece], to store: BackupStore) async throws {
    let header = Blocktree_V1_BackupHeader.with {
      ($0.generation, $0.sectorSize, $0.domain) = (1, 4_096, Data(repeating: 7, count: 32))
    }
    try await store.location.write(try StoredBackup(header, lists, .init()).encodedDescription(), to: "\(id).backup")
  }

  @Test("reports a list that was written with malformed content, and goes on with the other backups")
  func malformedList() async throws {
    let scratch = try Scratch()
    let store = try await BackupStore.openOrCreate(at: LocalBackupLocation("\(scratch.path)/kept"))
    let malformed = try await Self.piece([1, 2, 3], in: store)
    var pieces = BackupPieceListBuilder()
    var lists = [pieces.add(try await Self.piece([4, 5, 6], in: store))]
    lists.append(pieces.finish())
    let whole = try await Self.piece(try #require(lists.compactMap(\.self).first), in: store)
    try await Self.add("a", [whole, malformed], to: store)
    try await Self.add("b", [malformed], to: store)
    try await Self.add("c", [whole], to: store)
    for _ in 0..<2 {
      let damage = try await store.checkAndQuarantine()
      #expect(damage.backups.sorted() == ["a", "b"])
      #expect(damage.pieces == [StoredBackup.relativePath(of: malformed)])
    }
  }

  @Test("checks each piece once, and removes only unneeded ones, however many passes it takes")
  func passes() async throws {
    let scratch = try Scratch()
    let store = try await BackupStore.openOrCreate(at: LocalBackupLocation(scratch.path))
    var pieces: [BackupPiece] = []
    for byte in UInt8(0)..<12 { pieces.append(try await Self.piece([byte], in: store)) }
    for (id, own) in [("a", pieces[..<8]), ("b", pieces[4...])] {
      var builder = BackupPieceListBuilder()
      for piece in own { _ = builder.add(piece) }
      try await Self.add(id, [Self.piece(builder.finish() ?? [], in: store)], to: store)
    }
    let missing = StoredBackup.relativePath(of: pieces[0])
    try await store.location.remove(missing)
    let damage = try await store.checkAndQuarantine(piecesPerPassMax: 50)
    #expect(damage.backups == ["a"] && damage.pieces == [missing])
    // The data of a backup that was just restored is not read again.
    #expect(try await store.checkAndQuarantine(except: store.backup("a"), piecesPerPassMax: 50).pieces == [])
    #expect(try await store.checkAndQuarantine(except: store.backup("b"), piecesPerPassMax: 50).backups == ["a"])
    #expect(try await store.remove(["a"], piecesPerPassMax: 50).pieceCount == 4)
    #expect(try await store.checkAndQuarantine().backups.isEmpty)
  }

  @Test("ignores the files of other programs, but not a backup that was overwritten")
  func foreignFiles() async throws {
    let scratch = try Scratch()
    let place = LocalBackupLocation("\(scratch.path)/kept")
    try await place.write([0], to: ".DS_Store")
    let store = try await BackupStore.openOrCreate(at: place)
    _ = try await Self.piece([1, 2, 3], in: store)
    let id = "2026-12-22T02-00-05Z"
    for name in ["\(id).backup", "._\(id).backup", "notes.backup", "pieces/.DS_Store", "pieces/._ab"] {
      try await place.write([0, 5, 22, 7], to: name)
    }
    try await place.write(BackupFormat.beginning(), to: "exported.backup")
    #expect(try await store.checkAndQuarantine().backups == [id])
    #expect(try await store.remove([]).obstacles == [id])
    for name in ["film.mkv.partial", "\(id).backup.partial"] { try await place.write([1], to: name) }
    #expect(try await store.remove([id]).pieceCount == 1)
    #expect(try await place.readWhole("film.mkv.partial", limit: 16) == [1])
    #expect(try await place.readWhole("\(id).backup.partial", limit: 16) == nil)
  }

  @Test("reports damage on a read-only target without moving it")
  func readOnly() async throws {
    let scratch = try Scratch()
    let store = try await BackupStore.openOrCreate(at: LocalBackupLocation("\(scratch.path)/kept"))
    let piece = try await Self.piece([1, 2, 3], in: store)
    try await Self.add("a", [piece], to: store)
    let path = StoredBackup.relativePath(of: piece)
    try await store.location.write([1, 2, 4], to: path)
    let damage = try await store.withLockEvenIfReadOnly { isReadOnly in
      guard isReadOnly else { throw BlocktreeError.localFile(path, EROFS) }
      // Other programs still cannot change the store meanwhile.
      await #expect(throws: BlocktreeError.self) { try await store.withLock {} }
      return try await store.checkAndQuarantine(isReadOnly: true)
    }
    #expect(damage.backups == ["a"] && damage.pieces == [path])
    #expect(try await store.location.readWhole(path, limit: 10) == [1, 2, 4])
  }

  @Test("reports files that are larger than any backup writes, moves such a piece away, and goes on")
  func largeFiles() async throws {
    let scratch = try Scratch()
    let store = try await BackupStore.openOrCreate(at: LocalBackupLocation("\(scratch.path)/kept"))
    let piece = try await Self.piece([1, 2, 3], in: store)
    try await Self.add("a", [piece], to: store)
    func enlarge(_ file: String, to byteCount: Int) throws {
      let file = try FileHandle(forWritingTo: URL(filePath: "\(scratch.path)/kept/\(file)"))
      try file.truncate(atOffset: UInt64(byteCount))
      try file.close()
    }
    let path = StoredBackup.relativePath(of: piece)
    try enlarge(path, to: BackupPiece.byteCountMax + 1)
    let damage = try await store.checkAndQuarantine()
    #expect(damage.backups == ["a"] && damage.pieces == [path])
    #expect(try await store.location.list("damaged") == [StoredBackup.fileName(of: piece)])
    #expect(try await store.location.readWhole(path, limit: 10) == nil)
    try enlarge("a.backup", to: StoredBackup.descriptionFileByteCountMax + 1)
    #expect(try await store.checkAndQuarantine().backups == ["a"])
  }
}

@Suite("The lock of a backup store")
struct BackupStoreLockTests {
  @Test("Two programs that create a store at the same time share one lock")
  func sharedMarker() async throws {
    let scratch = try Scratch()
    let place = LocalBackupLocation(scratch.path)
    let store = try await BackupStore.openOrCreate(at: place)
    let name = try #require(try await place.list("")?.first)
    try await store.withLock {
      // The second program has found the folder empty, too.
      try await place.writeIfMissing([1], to: name)
      let error = await #expect(throws: BlocktreeError.self) { try await store.withLock {} }
      #expect(error?.reason == .locked)
    }
    #expect(try await place.list("") == [name])
    #expect(try await place.readWhole(name, limit: 1 << 16) != [1])
  }
}
