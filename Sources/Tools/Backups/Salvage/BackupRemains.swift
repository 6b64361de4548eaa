// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
internal import BlocktreeSchema
internal import FoundationEssentials
internal import Inodes
internal import SnapshotItems
internal import SwiftProtobuf
internal import Trust

/// Reads the bytes of a backup's items, and continues after damage. The caller must verify each item. All calls block.
package struct BackupRemains {
  package enum Stretch: Sendable {
    case bytes([UInt8])
    /// Bytes may be missing here.
    case gap
  }

  private let file: BackupFileReader

  private static let partByteCountMax: Int = 4 + BackupFormat.messageByteCountMax + Digest32.byteCount

  /// - Parameter file: has read only its header.
  package init(_ file: BackupFileReader) { self.file = file }

  /// The number of other bytes before each item.
  package var itemPrefixByteCount: Int { self.file.storedBackup == nil ? 0 : 4 }

  /// Passes everything to `body`, in order. The counts in the result are 0 if the trailer is lost.
  package func read(_ body: (Stretch) throws -> Void) throws -> BackupSummary? {
    guard let backup = self.file.storedBackup else { return BackupSummary(self.file.header, try self.readParts(body)) }
    try self.readPieces(of: backup, body)
    return backup.summary
  }

  // MARK: In a store

  private func readPieces(of backup: StoredBackup, _ body: (Stretch) throws -> Void) throws {
    var noteCount: Int = 0
    func read(_ piece: BackupPiece) throws -> (bytes: [UInt8], isIntact: Bool) {
      let bytes: [UInt8]? = try self.file.readPieceFile(StoredBackup.relativePath(of: piece))
      if let bytes, piece.matches(bytes) { return (bytes, true) }
      if noteCount < BackupDamageNotes.countMax { StoredBackup.noteDamage(of: piece, inFolder: self.file.folder) }
      noteCount += 1
      return (try bytes ?? self.file.readPieceFile(StoredBackup.quarantinePath(of: piece.digest)) ?? [], false)
    }
    for list in backup.listPieces {
      let (bytes, isListIntact): ([UInt8], Bool) = try read(list)
      let pieces: [BackupPiece?] =
        try isListIntact ? BackupPieceListBuilder.pieces(bytes) : self.pieces(inDamagedList: bytes) + [nil]
      for piece in pieces {
        let (bytes, isIntact): ([UInt8], Bool) = try piece.map(read) ?? ([], false)
        try body(.bytes(bytes))
        if !isIntact { try body(.gap) }
      }
    }
  }

  /// For each entry, the stored piece whose digest differs from it in at most one bit.
  private func pieces(inDamagedList bytes: [UInt8]) throws -> [BackupPiece?] {
    var entries: BinaryFieldReader = BinaryFieldReader(bytes: bytes[...])
    var pieces: [BackupPiece?] = []
    while let entry = entries.take(BackupPieceListBuilder.entryByteCount) {
      var found: BackupPiece?
      for bit in -1..<8 * Digest32.byteCount where found == nil {
        var name: [UInt8] = Array(entry.prefix(Digest32.byteCount))
        if bit >= 0 { name[bit / 8] ^= 1 << (bit % 8) }
        guard let digest = Digest32(bytes: name),
          let piece = try self.file.readPieceFile(StoredBackup.relativePath(of: digest))
        else { continue }
        found = BackupPiece(digest: digest, byteCount: piece.count)
      }
      pieces.append(found)
    }
    return pieces
  }

  // MARK: In a complete file

  private func readParts(_ body: (Stretch) throws -> Void) throws -> Blocktree_V1_BackupTrailer {
    var window: [UInt8] = []
    var isAtPart: Bool = true
    while true {
      window += try self.file.bytes(upTo: 2 * Self.partByteCountMax - window.count)
      if window.isEmpty { return Blocktree_V1_BackupTrailer() }
      if isAtPart, let (message, end) = Self.part(in: window, at: 0) {
        if message.hasTrailer { return message.trailer }
        try body(.bytes(Array(message.items)))
        window.removeFirst(end)
        continue
      }
      if isAtPart { try body(.gap) }
      // The items before the next intact part end at the digest that precedes it.
      let next: Int? = window.indices.prefix(Self.partByteCountMax).first { Self.isIntactPart(in: window, at: $0) }
      let count: Int = min((next ?? Self.partByteCountMax) - Digest32.byteCount, window.count)
      try body(.bytes(Array(window[..<count])))
      window.removeFirst(next ?? count)
      isAtPart = next != nil
    }
  }

  /// The part at an index and its end, if it has the structure of one. Ignores its digest.
  private static func part(in bytes: [UInt8], at index: Int) -> (Blocktree_V1_BackupResponse, end: Int)? {
    var fields: BinaryFieldReader = BinaryFieldReader(bytes: bytes[index...])
    guard let count = fields.number(4), count > 0, count <= BackupFormat.messageByteCountMax,
      let encoded = fields.take(Int(count)), fields.take(Digest32.byteCount) != nil,
      let message = try? Blocktree_V1_BackupResponse(serializedBytes: Array(encoded)),
      message.unknownFields.data.isEmpty, message.hasTrailer == message.items.isEmpty
    else { return nil }
    return (message, fields.bytes.startIndex)
  }

  private static func isIntactPart(in bytes: [UInt8], at index: Int) -> Bool {
    let size: Int = Digest32.byteCount
    // The highest byte of a length is 0.
    guard index >= size, index + 3 < bytes.count, bytes[index + 3] == 0, let (_, end) = self.part(in: bytes, at: index),
      let former = Digest32(bytes: bytes[index - size..<index])
    else { return false }
    let (length, message): ([UInt8], [UInt8]) = (Array(bytes[index..<index + 4]), Array(bytes[index + 4..<end - size]))
    return BackupFormat.digest(of: length, message, after: former) == Digest32(bytes: bytes[end - size..<end])
  }
}
