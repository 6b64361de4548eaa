// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import FoundationEssentials
internal import Inodes
internal import SnapshotItems
internal import SwiftProtobuf
internal import Trust

/// The kind of damage found in a backup.
public enum BackupFault: String, Error, Hashable, Sendable {
  /// The file does not start like a backup.
  case notABackup
  /// The format of the backup is newer than this release.
  case newerFormat
  /// Some bytes were changed or moved.
  case checksumWrong
  /// The backup ends before its trailer.
  case truncated
  /// The file continues after the trailer of the backup.
  case trailingBytes
  /// The header is missing, repeated or invalid.
  case headerWrong
  /// The data of an item are invalid.
  case itemMalformed
  /// The items are not in ascending order.
  case orderWrong
  /// The number of items of some kind differs from the number that was written.
  case countsDiffer
  /// The items differ from those that were written.
  case digestWrong

  /// A text for people about an error with ``BlocktreeError/Reason/backupDamaged``: the damage and its position.
  package static func sentence(of error: BlocktreeError) -> String {
    let fault = error.metadata["fault"].flatMap(Self.init(rawValue:))
    return "\(fault?.sentence ?? "it is damaged") (byte \(error.metadata["offset"] ?? "unknown"))"
  }

  private var sentence: String {
    switch self {
    case .notABackup: "it is not a backup"
    case .newerFormat: "its format is newer than this program"
    case .truncated: "it is incomplete"
    case .trailingBytes: "there is more data after its end"
    case .headerWrong: "its header is damaged"
    case .checksumWrong, .itemMalformed, .orderWrong, .countsDiffer, .digestWrong: "its content is damaged"
    }
  }
}

/// Reassembles the items of a backup, and detects missing, repeated, reordered and changed items. Does no I/O.
///
/// Checksums inside items are not verified, because the checksum of the whole backup covers them.
package struct BackupItemValidator: Sendable {
  private(set) var header: Blocktree_V1_BackupHeader?
  /// Set once the backup is complete. With `hashesBlocks`, it always has the digest of the whole items.
  package private(set) var trailer: Blocktree_V1_BackupTrailer?
  private(set) var totalItemByteCount: UInt64 = 0
  private var itemCount: UInt64 = 0
  private var receivedCounts = SnapshotCounts()
  private var digest: RunningDigest?
  private var outlineDigest: RunningDigest = RunningDigest()
  private var assembler: ItemAssembler = ItemAssembler()
  private var lastSortKey: [UInt8] = []
  /// The number of items of each kind, as stated by the last item. They must equal `receivedCounts`.
  private var expectedCounts: SnapshotCounts?

  package static let itemsPerResponseMax = 4_096
  package static let responseByteCountMax = 128 << 10

  /// - Parameter hashesBlocks: false if the trailer has only the digest of the outlines, and the caller needs no other.
  package init(hashesBlocks: Bool = true) { self.digest = hashesBlocks ? RunningDigest() : nil }

  /// Takes a response, and returns the encoded items that it completes, in order.
  package mutating func receive(_ response: Blocktree_V1_BackupResponse) throws(BackupFault) -> [[UInt8]] {
    guard self.trailer == nil else { throw .trailingBytes }
    let hasItems = !response.items.isEmpty || !response.itemByteCounts.isEmpty
    guard self.header != nil else {
      guard response.hasHeader, !response.hasTrailer, !hasItems else { throw .headerWrong }
      try self.begin(response.header)
      return []
    }
    guard !response.hasHeader else { throw .headerWrong }
    if response.hasTrailer {
      guard !hasItems else { throw .itemMalformed }
      try self.end(response.trailer)
      return []
    }
    return try self.items(response)
  }

  /// Takes complete items instead of a response.
  mutating func receive(items: [[UInt8]]) throws(BackupFault) {
    guard self.header != nil, self.trailer == nil, self.assembler.isAtItemBoundary else { throw .orderWrong }
    for item in items { try self.checkOrderAndCount(item) }
  }

  mutating func begin(_ header: Blocktree_V1_BackupHeader) throws(BackupFault) {
    let sectorSize = header.sectorSize
    guard header.generation > 0, header.domain.count == Digest32.byteCount, header.index <= 1 << 60,
      header.term <= 1 << 60, sectorSize >= 4_096, sectorSize <= 1 << 20, sectorSize.nonzeroBitCount == 1
    else { throw .headerWrong }
    self.header = header
  }

  private mutating func items(_ response: Blocktree_V1_BackupResponse) throws(BackupFault) -> [[UInt8]] {
    guard response.itemByteCounts.count <= Self.itemsPerResponseMax,
      response.items.count <= Self.responseByteCountMax, !response.items.isEmpty
    else { throw .itemMalformed }
    var items: [[UInt8]] = []
    let isWellFormed: Bool =
      (try? self.assembler.add(response.items, lengths: response.itemByteCounts, to: &items)) != nil
    for item in items { try self.checkOrderAndCount(item) }
    guard isWellFormed else { throw .itemMalformed }
    return items
  }

  mutating func checkOrderAndCount(_ bytes: [UInt8]) throws(BackupFault) {
    guard self.expectedCounts == nil else { throw .orderWrong }
    guard let item = EncodedItem(bytes) else { throw .itemMalformed }
    let key: [UInt8] = item.sortKey
    guard self.lastSortKey.lexicographicallyPrecedes(key) else { throw .orderWrong }
    self.lastSortKey = key
    if item.kind != .blocks || item.completesGroup { self.receivedCounts.countRow(item.kind) }
    if case .end(let counts) = item.head { self.expectedCounts = counts }
    self.digest?.update(bytes)
    self.outlineDigest.update(BackupPiece.outline(of: bytes))
    self.itemCount += 1
    self.totalItemByteCount += UInt64(bytes.count)
  }

  mutating func end(_ trailer: Blocktree_V1_BackupTrailer) throws(BackupFault) {
    guard self.assembler.isAtItemBoundary else { throw .itemMalformed }
    let stated: [UInt64] = [
      trailer.recordCount, trailer.groupCount, trailer.sessionCount, trailer.resultCount, trailer.certificateCount,
      trailer.factCount,
    ]
    guard self.expectedCounts == self.receivedCounts, stated == self.receivedCounts.all,
      trailer.itemCount == self.itemCount, trailer.itemByteCount == self.totalItemByteCount
    else { throw .countsDiffer }
    var trailer = trailer
    if trailer.sha256.isEmpty, Digest32(bytes: trailer.outlineSha256) == self.outlineDigest.digest {
      // The digests of the pieces cover the bytes of blocks.
      if let whole = self.digest?.digest { (trailer.sha256, trailer.outlineSha256) = (Data(whole.bytes), Data()) }
    } else {
      guard let whole = self.digest?.digest, Digest32(bytes: trailer.sha256) == whole else { throw .digestWrong }
    }
    self.trailer = trailer
  }
}
