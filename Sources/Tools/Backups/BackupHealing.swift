// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Inodes
internal import Support
internal import Trust

/// Moves damaged pieces away before a backup, so that it stores them again, and tracks the damage that remains.
package struct BackupHealing: Sendable {
  private let store: BackupStore
  private let suspects: [Digest32]

  /// Has the name after which the next backup continues to read pieces.
  private static let cursorFileName: String = "last-reread"
  /// Of 256, so that 29 backups read the whole store.
  private static let foldersPerBackup: Int = 9
  private static let rereadByteCountMax: UInt64 = 1 << 30

  /// - Parameter suspects: names of further damaged pieces, from readers that could not write to the store.
  package init(_ store: BackupStore, suspects: [String] = []) {
    (self.store, self.suspects) = (store, suspects.compactMap { Digest32(hexadecimal: $0) })
  }

  /// Reads the pieces that readers have found damaged, and the next part of the store. Needs the store's lock.
  package func prepare() async throws {
    for digest in Set(try await self.store.notes.all() + self.suspects) {
      // A missing piece needs a note, too, because the caller forgets its suspects.
      if try await self.store.verifyOrQuarantine(digest) == nil { await self.store.notes.record(digest) }
    }
    let cursor: Digest32 = try await self.reread(after: try await self.cursor())
    try await self.store.location.write(Array(Hex.text(cursor.bytes).utf8), to: Self.cursorFileName)
  }

  private func cursor() async throws -> Digest32 {
    do {
      let text: [UInt8]? = try await self.store.location.readWhole(Self.cursorFileName, limit: 2 * Digest32.byteCount)
      return Digest32(hexadecimal: String(decoding: text ?? [], as: UTF8.self)) ?? .zero
    } catch let error as BlocktreeError where error.isBackupDamage {
      return .zero
    }
  }

  /// Returns the next cursor.
  private func reread(after cursor: Digest32) async throws -> Digest32 {
    let first: Int = Int(cursor.bytes[0])
    let end: Int = min(first + Self.foldersPerBackup, 256)
    var byteCount: UInt64 = 0
    for number in first..<end {
      let folder: String = "\(StoredBackup.piecesFolder)/\(Hex.text([UInt8(number)]))"
      for name in try await self.store.location.list(folder)?.sorted() ?? [] {
        guard let digest = Digest32(hexadecimal: name), cursor.bytes.lexicographicallyPrecedes(digest.bytes) else {
          continue
        }
        byteCount += UInt64(try await self.store.verifyOrQuarantine(digest) ?? 0)
        if byteCount >= Self.rereadByteCountMax { return digest }
      }
    }
    return Digest32(bytes: [UInt8(end % 256)] + Digest32.zero.bytes.dropFirst()) ?? .zero
  }

  /// The ids of the backups that need a piece with known damage. Changes nothing.
  ///
  /// - Parameter checksLists: whether to read the backups' lists even if no damage is known.
  package func damagedBackups(checksLists: Bool = false) async throws -> [String] {
    try await self.knownDamage(checksLists: checksLists).backups
  }

  /// Removes the notes of pieces that are intact again, or that no backup needs. Needs the store's lock.
  ///
  /// - Returns: the ids of the backups that are still damaged.
  package func finish() async throws -> [String] {
    let noted: [Digest32] = try await self.store.notes.all()
    let (backups, pieces): ([String], Set<Digest32>) = try await self.knownDamage(checksLists: false)
    for digest in noted where !pieces.contains(digest) { try await self.store.notes.remove(digest) }
    return backups
  }

  private func knownDamage(checksLists: Bool) async throws -> (backups: [String], pieces: Set<Digest32>) {
    let damaged: Set<Digest32> = try await self.damagedPieces()
    guard checksLists || !damaged.isEmpty else { return ([], []) }
    var damageByList: [BackupPiece: [Digest32]] = [:]
    var ids: [String] = []
    for entry in try await self.store.listBackups() {
      guard case .success(let backup) = entry.backup else { continue }
      for list in backup.listPieces where damageByList[list] == nil {
        do {
          damageByList[list] = try await self.store.pieces(in: list).map(\.digest).filter(damaged.contains)
        } catch let error as BlocktreeError where error.isBackupDamage {
          damageByList[list] = [list.digest]
        }
      }
      if backup.listPieces.contains(where: { damageByList[$0] != [] }) { ids.append(entry.id) }
    }
    return (ids, Set(damageByList.values.joined()))
  }

  private func damagedPieces() async throws -> Set<Digest32> {
    let location: any BackupLocation = self.store.location
    var damaged: Set<Digest32> = []
    for digest in Set(try await self.store.notes.all() + self.suspects) {
      do {
        let path: String = StoredBackup.relativePath(of: digest)
        let bytes: [UInt8]? = try await location.readWhole(path, limit: BackupPiece.byteCountMax)
        if bytes.map({ Digest32(sha256: $0) }) != digest { damaged.insert(digest) }
      } catch let error as BlocktreeError where error.isBackupDamage {
        damaged.insert(digest)
      }
    }
    // A piece in the folder of damaged pieces may have no note.
    for digest in try await location.list(StoredBackup.damagedFolder)?.compactMap({ Digest32(hexadecimal: $0) }) ?? []
    where try await location.describe(StoredBackup.relativePath(of: digest)) == nil {
      damaged.insert(digest)
    }
    return damaged
  }
}
