// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Inodes
internal import SnapshotItems
private import Support

/// The chunks of a backup in a store. Each piece of the backup is a chunk, and its number is its position.
///
/// A search reads only a few of the lists, and only the first bytes of most pieces.
final class StoredBackupChunks: BackupChunkSource {
  private let store: BackupStore
  private let lists: [BackupPiece]
  /// The number of pieces before each list, and at the end the number of all.
  private let firstPositions: [UInt64]
  private let knownLists = Mutex<[Int: [BackupPiece]]>([:])

  /// Each list names about a thousand pieces.
  private static let knownListCountMax = 256
  /// Enough bytes for the key of an item, except for a few facts with long names.
  private static let itemKeyPrefixByteCount = 512
  private static let skippedPieceCountMax = 16

  init(_ backup: StoredBackup, in store: BackupStore) {
    self.store = store
    self.lists = backup.listPieces
    self.firstPositions = backup.listPieces.reduce(into: [0]) { positions, list in
      positions.append(positions[positions.count - 1] + UInt64(BackupPieceListBuilder.pieceCount(ofList: list)))
    }
  }

  var end: UInt64 { self.firstPositions[self.firstPositions.count - 1] }
  var linearSearchLengthMax: UInt64 { 1 }
  var verifiesAllStarts: Bool { false }

  func start(atOrAfter position: UInt64, verifying: Bool) async throws -> BackupChunkStart? {
    var position = position
    for _ in 0..<Self.skippedPieceCountMax {
      do {
        return try await self.start(at: position, verifying: verifying)
      } catch let error as BlocktreeError where error.isBackupDamage {
        // The search may not need this piece. If it does, reading the chunk reports the damage.
        position += 1
      }
    }
    return try await self.start(at: position, verifying: verifying)
  }

  private func start(at position: UInt64, verifying: Bool) async throws -> BackupChunkStart? {
    guard let piece = try await self.piece(at: position) else { return nil }
    // The first four bytes are the length of the first item.
    if !verifying, let start = try await self.store.readUnverifiedStart(of: piece, count: Self.itemKeyPrefixByteCount),
      let item = EncodedItem(Array(start.dropFirst(4)))
    {
      return BackupChunkStart(position: position, key: item.sortKey)
    }
    return try await self.chunk(atOrAfter: position).flatMap { chunk in
      if let damage = chunk.damage { throw damage }
      return chunk.items.first.map { BackupChunkStart(position: position, key: $0.key) }
    }
  }

  func chunk(atOrAfter position: UInt64) async throws -> BackupChunk? {
    guard let piece = try await self.piece(at: position) else { return nil }
    let bytes: [UInt8]
    do { bytes = try await self.store.readVerifiedBytes(piece) } catch let error as BlocktreeError
      where error.isBackupDamage
    {
      return BackupChunk(position..<position + 1, remains: await self.remains(of: piece), damage: error)
    }
    do throws(BackupFault) {
      guard let items = BackupPiece.items(bytes) else { throw .itemMalformed }
      return try BackupChunk(position..<position + 1, items)
    } catch {
      throw BlocktreeError.backupDamaged(self.store.path(of: piece), error, at: 0)
    }
  }

  /// The bytes of a damaged piece; empty if they cannot be read.
  private func remains(of piece: BackupPiece) async -> [UInt8] {
    for file in [StoredBackup.relativePath(of: piece), StoredBackup.quarantinePath(of: piece.digest)] {
      if let bytes = try? await self.store.location.readWhole(file, limit: BackupPiece.byteCountMax) { return bytes }
    }
    return []
  }

  private func piece(at position: UInt64) async throws -> BackupPiece? {
    guard position < self.end else { return nil }
    // Find the list with this position: the last one that does not begin after it.
    var (low, high) = (0, self.lists.count)
    while high - low > 1 {
      let middle = (low + high) / 2
      if self.firstPositions[middle] <= position { low = middle } else { high = middle }
    }
    let pieces = try await self.pieces(inList: low)
    let index = Int(position - self.firstPositions[low])
    guard index < pieces.count else {
      throw BlocktreeError.backupDamaged(self.store.path(of: self.lists[low]), .itemMalformed, at: 0)
    }
    return pieces[index]
  }

  private func pieces(inList number: Int) async throws -> [BackupPiece] {
    if let known = self.knownLists.withLock({ $0[number] }) { return known }
    let pieces = try await self.store.pieces(in: self.lists[number])
    self.knownLists.withLock { lists in
      if lists.count >= Self.knownListCountMax { lists = [:] }
      lists[number] = pieces
    }
    return pieces
  }
}
