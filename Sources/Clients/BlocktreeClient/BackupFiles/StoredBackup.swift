// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import FoundationEssentials
private import Glibc
package import Inodes
internal import Support
internal import SwiftProtobuf
package import Trust

/// A backup in a store: its description, and the pieces that it consists of. The pieces are separate files, which other
/// backups can share. See the article "Backups".
package struct StoredBackup: Sendable {
  package let header: Blocktree_V1_BackupHeader
  /// The pieces that list the backup's data pieces, in order.
  package let listPieces: [BackupPiece]
  package let trailer: Blocktree_V1_BackupTrailer
  package let summary: BackupSummary
  /// Whether only the digests of the pieces, and the blocks' checksums, cover the bytes of blocks.
  package var hasOnlyOutlineDigest: Bool { !self.trailer.outlineSha256.isEmpty }

  /// The file that marks a location as a backup store. Its first line names the format.
  package static let markerFileName: String = "blocktree-backups"
  /// Ends the name of an empty file which says that a piece is damaged.
  package static let damageNoteSuffix: String = ".damaged"
  /// The folder that contains the pieces.
  package static let piecesFolder = "pieces"
  /// The largest size of the file that describes a backup. The data is in separate files. Each list names about a
  /// thousand pieces, so this is far more than any store needs.
  package static let descriptionFileByteCountMax = 64 << 20
  private static let listsPerMessage = 4_096

  /// The folder to which damaged pieces are moved.
  package static let damagedFolder: String = "damaged"

  package static func quarantinePath(of digest: Digest32) -> String {
    "\(self.damagedFolder)/\(Hex.text(digest.bytes))"
  }

  package static func relativePath(of piece: BackupPiece) -> String { self.relativePath(of: piece.digest) }

  package static func relativePath(of digest: Digest32) -> String {
    let name: String = Hex.text(digest.bytes)
    return "\(Self.piecesFolder)/\(name.prefix(2))/\(name)"
  }

  /// 64 hexadecimal digits.
  package static func fileName(of piece: BackupPiece) -> String { Hex.text(piece.digest.bytes) }

  /// Notes a damaged piece in a local store, so that the next backup reads it again. Ignores errors, and blocks.
  package static func noteDamage(of piece: BackupPiece, inFolder folder: String) {
    guard (try? LocalFile.describe("\(folder)/\(self.markerFileName)")) != nil else { return }
    let path: String = "\(folder)/\(self.fileName(of: piece))\(self.damageNoteSuffix)"
    if let file = try? LocalFile.open(path, O_WRONLY | O_CREAT | O_EXCL, mode: 0o644) { LocalFile.close(file) }
  }

  package init(_ header: Blocktree_V1_BackupHeader, _ lists: [BackupPiece], _ trailer: Blocktree_V1_BackupTrailer)
    throws
  {
    var validator = BackupItemValidator()
    try validator.begin(header)
    guard let summary = BackupSummary(header, trailer) else { throw BackupFault.headerWrong }
    (self.header, self.listPieces, self.trailer, self.summary) = (header, lists, trailer, summary)
  }

  // MARK: The file

  init(readingFrom path: String) throws {
    guard let bytes = try LocalFile.readWholeIfSmall(path, limit: Self.descriptionFileByteCountMax, followsLink: true)
    else {
      throw BlocktreeError.backupDamaged(path, .itemMalformed, at: 0)
    }
    try self.init(bytes, path: path)
  }

  /// - Parameter path: used in errors.
  package init(_ bytes: [UInt8], path: String) throws {
    var parts = MessageReader(bytes)
    do {
      try parts.readMagicAndVersion()
      guard let first = try parts.next(), first.hasHeader else { throw BackupFault.headerWrong }
      var lists: [BackupPiece] = []
      while let part = try parts.next() {
        if part.hasTrailer {
          guard try parts.next() == nil else { throw BackupFault.trailingBytes }
          try self.init(first.header, lists, part.trailer)
          return
        }
        for piece in part.lists {
          guard let piece = BackupPiece(piece) else { throw BackupFault.itemMalformed }
          lists.append(piece)
        }
      }
      throw BackupFault.truncated
    } catch let fault as BackupFault {
      throw BlocktreeError.backupDamaged(path, fault, at: UInt64(parts.offset))
    }
  }

  package func encodedDescription() throws -> [UInt8] {
    let version = self.hasOnlyOutlineDigest ? BackupFormat.outlineFileVersion : BackupFormat.storeFileVersion
    var bytes = BackupFormat.beginning(version)
    var previousDigest = Digest32(sha256: bytes)
    func add(_ message: Blocktree_V1_BackupPiecesResponse) throws {
      bytes += BackupFormat.encodePart(try message.serializedBytes(), after: &previousDigest)
    }
    try add(.with { $0.header = self.header })
    var rest = self.listPieces[...]
    while !rest.isEmpty {
      let part = rest.prefix(Self.listsPerMessage)
      rest = rest.dropFirst(part.count)
      try add(.with { $0.lists = part.map(Blocktree_V1_BackupPiece.init) })
    }
    try add(.with { $0.trailer = self.trailer })
    return bytes
  }

  /// The messages of a file that was read into memory.
  private struct MessageReader {
    private let bytes: [UInt8]
    private(set) var offset = 0
    private var previousDigest = Digest32.zero

    init(_ bytes: [UInt8]) { self.bytes = bytes }

    mutating func readMagicAndVersion() throws(BackupFault) {
      let beginning = Array(self.bytes.prefix(BackupFormat.beginning().count))
      guard self.bytes.starts(with: BackupFormat.magic) else { throw .notABackup }
      guard BackupFormat.isStoreFileBeginning(beginning) else { throw .newerFormat }
      self.offset = beginning.count
      self.previousDigest = Digest32(sha256: beginning)
    }

    /// The next message; nil at the end.
    mutating func next() throws(BackupFault) -> Blocktree_V1_BackupPiecesResponse? {
      if self.offset == self.bytes.count { return nil }
      var rest = self.bytes[self.offset...]
      func take(_ count: Int) throws(BackupFault) -> [UInt8] {
        guard rest.count >= count else { throw .truncated }
        defer { rest = rest.dropFirst(count) }
        return Array(rest.prefix(count))
      }
      let length = try take(4)
      let count = length.reversed().reduce(0) { $0 << 8 | Int($1) }
      guard count <= BackupFormat.messageByteCountMax else { throw .checksumWrong }
      let message = try take(count)
      let digest = BackupFormat.digest(of: length, message, after: self.previousDigest)
      guard try take(Digest32.byteCount) == digest.bytes else { throw .checksumWrong }
      guard let part = try? Blocktree_V1_BackupPiecesResponse(serializedBytes: message) else { throw .itemMalformed }
      (self.previousDigest, self.offset) = (digest, rest.startIndex)
      return part
    }
  }
}

extension BackupPiece {
  /// Nil if the message is invalid.
  init?(_ message: Blocktree_V1_BackupPiece) {
    guard let digest = Digest32(bytes: message.sha256) else { return nil }
    self.init(digest: digest, byteCount: Int(message.byteCount))
  }
}

extension Blocktree_V1_BackupPiece {
  init(_ piece: BackupPiece) {
    self.init()
    self.sha256 = Data(piece.digest.bytes)
    self.byteCount = UInt32(clamping: piece.byteCount)
  }
}
