// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import Trust

/// Lists the pieces of a backup. The lists are pieces themselves, so similar backups share most of them.
///
/// A list has 36 bytes for each piece: its digest, then its length in little-endian order.
package struct BackupPieceListBuilder: Sendable {
  private var bytes: [UInt8] = []

  package static let entryByteCount = Digest32.byteCount + 4
  /// Average number of entries in a list. A list ends after a piece whose digest says so, and not after a fixed number
  /// of pieces, so that similar backups get equal lists.
  private static let meanEntriesPerList = 1_024
  private static let countMax = 16_384

  package init() {}

  /// - Returns: the list that ends after this piece, if one does.
  package mutating func add(_ piece: BackupPiece) -> [UInt8]? {
    let digest = piece.digest.bytes
    self.bytes += digest
    withUnsafeBytes(of: UInt32(clamping: piece.byteCount).littleEndian) { self.bytes.append(contentsOf: $0) }
    let ends = (Int(digest[0]) << 8 | Int(digest[1])) % Self.meanEntriesPerList == 0
    return ends || self.bytes.count >= Self.countMax * Self.entryByteCount ? self.finish() : nil
  }

  /// The last list; nil if it would be empty.
  package mutating func finish() -> [UInt8]? {
    guard !self.bytes.isEmpty else { return nil }
    defer { self.bytes = [] }
    return self.bytes
  }

  /// The number of pieces that a list names.
  package static func pieceCount(ofList list: BackupPiece) -> Int { list.byteCount / self.entryByteCount }

  package static func pieces(_ list: [UInt8]) throws(BackupFault) -> [BackupPiece] {
    guard list.count % Self.entryByteCount == 0 else { throw .itemMalformed }
    var pieces: [BackupPiece] = []
    var rest = list[...]
    while !rest.isEmpty {
      let count = rest.dropFirst(Digest32.byteCount).prefix(4).reversed().reduce(0) { $0 << 8 | Int($1) }
      guard let digest = Digest32(bytes: rest.prefix(Digest32.byteCount)),
        let piece = BackupPiece(digest: digest, byteCount: count)
      else { throw .itemMalformed }
      pieces.append(piece)
      rest = rest.dropFirst(Self.entryByteCount)
    }
    return pieces
  }
}

/// Reads a stored backup from start to end, and verifies that it is complete and unchanged. Does no I/O: the caller
/// reads the pieces, and verifies their digests.
package struct StoredBackupReader: Sendable {
  package let backup: StoredBackup
  private var remainingPieceLists: ArraySlice<BackupPiece>
  private var remainingPieces: ArraySlice<BackupPiece> = []
  package private(set) var itemValidator: BackupItemValidator
  private var hasBegun = false
  /// The bytes of the remaining pieces whose items were skipped.
  private(set) var skippedByteCount: Int = 0

  /// - Parameter addsItemDigest: whether to compute the digest of the whole items, even if the backup has none.
  package init(_ backup: StoredBackup, addsItemDigest: Bool = false) {
    self.backup = backup
    self.itemValidator = BackupItemValidator(hashesBlocks: addsItemDigest || !backup.hasOnlyOutlineDigest)
    self.remainingPieceLists = backup.listPieces[...]
  }

  /// Takes the next item from a caller that already has it. Call it before the first piece.
  mutating func skip(_ item: [UInt8]) throws(BackupFault) {
    try self.itemValidator.checkOrderAndCount(item)
    self.skippedByteCount += MemoryLayout<UInt32>.size + item.count
  }

  /// The piece to read next; nil at the end, when the whole backup is verified.
  package mutating func pieceToRead() throws -> BackupPiece? {
    if !self.hasBegun {
      try self.itemValidator.begin(self.backup.header)
      self.hasBegun = true
    }
    while let piece = self.remainingPieces.first, piece.byteCount <= self.skippedByteCount {
      self.skippedByteCount -= self.remainingPieces.removeFirst().byteCount
    }
    if let piece = self.remainingPieces.first ?? self.remainingPieceLists.first { return piece }
    if self.itemValidator.trailer == nil { try self.itemValidator.end(self.backup.trailer) }
    return nil
  }

  /// Takes the bytes of the piece that ``pieceToRead()`` has named, and returns its items. Returns none if the piece is
  /// a list of pieces.
  package mutating func receivePieceReturningItems(_ bytes: [UInt8]) throws -> [[UInt8]] {
    guard self.remainingPieces.popFirst() != nil else {
      self.remainingPieceLists = self.remainingPieceLists.dropFirst()
      self.remainingPieces = try BackupPieceListBuilder.pieces(bytes)[...]
      return []
    }
    let skipped: Int = exchange(&self.skippedByteCount, with: 0)
    guard let items = BackupPiece.items(skipped == 0 ? bytes : Array(bytes.dropFirst(skipped))) else {
      throw BackupFault.itemMalformed
    }
    try self.itemValidator.receive(items: items)
    return items
  }

  /// A summary of the backup; nil until the whole backup was read.
  package var summary: BackupSummary? { BackupSummary(self.itemValidator) }
}
