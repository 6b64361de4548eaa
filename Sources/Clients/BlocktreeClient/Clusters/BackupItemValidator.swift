// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import Inodes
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
struct BackupItemValidator: Sendable {
  private(set) var header: Blocktree_V1_BackupHeader?
  /// Set once the backup is complete. It always has the digest of the whole items.
  private(set) var trailer: Blocktree_V1_BackupTrailer?
  private(set) var totalItemByteCount: UInt64 = 0
  private var itemCount: UInt64 = 0
  private var receivedCounts = BackupItemCounts()
  private var digest = RunningDigest()
  private var outlineDigest: RunningDigest = RunningDigest()
  /// The start of an item that has not fully arrived.
  private var partialItem: [UInt8] = []
  /// The number of bytes that `partialItem` still lacks.
  private var missingByteCount = 0
  private var lastSortKey: [UInt8] = []
  /// The number of items of each kind, as stated by the last item. They must equal `receivedCounts`.
  private var expectedCounts: BackupItemCounts?

  static let itemByteCountMax: UInt32 = 1_052_672
  static let itemsPerResponseMax = 4_096
  static let responseByteCountMax = 128 << 10

  /// Takes a response, and returns the encoded items that it completes, in order.
  mutating func receive(_ response: Blocktree_V1_BackupResponse) throws(BackupFault) -> [[UInt8]] {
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
    guard self.header != nil, self.trailer == nil, self.missingByteCount == 0 else { throw .orderWrong }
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
    var bytes = response.items[...]
    var items: [[UInt8]] = []
    if self.missingByteCount > 0 { try self.extendPartialItem(from: &bytes, &items) }
    for byteCount in response.itemByteCounts {
      guard self.missingByteCount == 0, byteCount > 0, byteCount <= Self.itemByteCountMax else { throw .itemMalformed }
      self.missingByteCount = Int(byteCount)
      try self.extendPartialItem(from: &bytes, &items)
    }
    guard bytes.isEmpty else { throw .itemMalformed }
    return items
  }

  private mutating func extendPartialItem(from bytes: inout Data, _ items: inout [[UInt8]]) throws(BackupFault) {
    let piece = bytes.prefix(self.missingByteCount)
    bytes = bytes.dropFirst(piece.count)
    self.missingByteCount -= piece.count
    self.partialItem.append(contentsOf: piece)
    guard self.missingByteCount == 0 else { return }
    try self.checkOrderAndCount(self.partialItem)
    items.append(self.partialItem)
    self.partialItem = []
  }

  private mutating func checkOrderAndCount(_ bytes: [UInt8]) throws(BackupFault) {
    guard self.expectedCounts == nil else { throw .orderWrong }
    guard let item = BackupItem(bytes) else { throw .itemMalformed }
    guard self.lastSortKey.lexicographicallyPrecedes(item.sortKey) else { throw .orderWrong }
    self.lastSortKey = item.sortKey
    self.receivedCounts.count(item)
    if item.storedDataKind == .end { self.expectedCounts = item.statedBackupTotals }
    self.digest.update(bytes)
    self.outlineDigest.update(BackupPiece.outline(of: bytes))
    self.itemCount += 1
    self.totalItemByteCount += UInt64(bytes.count)
  }

  mutating func end(_ trailer: Blocktree_V1_BackupTrailer) throws(BackupFault) {
    guard self.missingByteCount == 0 else { throw .itemMalformed }
    guard let claimed = self.expectedCounts, claimed == self.receivedCounts,
      BackupItemCounts(trailer) == self.receivedCounts,
      trailer.itemCount == self.itemCount, trailer.itemByteCount == self.totalItemByteCount
    else { throw .countsDiffer }
    var trailer = trailer
    if trailer.sha256.isEmpty, Digest32(bytes: trailer.outlineSha256) == self.outlineDigest.digest {
      // The process has not read all blocks. The digests of the pieces cover their bytes.
      (trailer.sha256, trailer.outlineSha256) = (Data(self.digest.digest.bytes), Data())
    }
    guard Digest32(bytes: trailer.sha256) == self.digest.digest else { throw .digestWrong }
    self.trailer = trailer
  }
}

/// Number of items of each kind.
private struct BackupItemCounts: Hashable, Sendable {
  var records: UInt64 = 0
  var blockGroups: UInt64 = 0
  var sessions: UInt64 = 0
  var operationResults: UInt64 = 0
  var certificates: UInt64 = 0
  var facts: UInt64 = 0

  init() {}

  init(_ trailer: Blocktree_V1_BackupTrailer) {
    self.records = trailer.recordCount
    self.blockGroups = trailer.groupCount
    self.sessions = trailer.sessionCount
    self.operationResults = trailer.resultCount
    self.certificates = trailer.certificateCount
    self.facts = trailer.factCount
  }

  mutating func count(_ item: BackupItem) {
    switch item.storedDataKind {
    case .record: self.records += 1
    case .blocks: if item.completesGroup { self.blockGroups += 1 }
    case .session: self.sessions += 1
    case .result: self.operationResults += 1
    case .certificate: self.certificates += 1
    case .fact: self.facts += 1
    case .end: break
    }
  }
}

/// The kind and sort key of an encoded backup item, for checking the order and number of items without a store. The
/// format is that of the store's snapshots.
struct BackupItem {
  enum Kind: UInt8 {
    case record = 1
    case blocks, session, result, certificate, fact, end
  }

  let storedDataKind: Kind
  /// Items must be in ascending order of these bytes.
  let sortKey: [UInt8]
  /// For blocks: whether they are the last of their group.
  private(set) var completesGroup = false
  /// For the last item: how many items of each kind the backup contains.
  fileprivate private(set) var statedBackupTotals = BackupItemCounts()

  private static let formatVersion: UInt8 = 1

  /// Nil if the bytes are not an item.
  init?(_ bytes: [UInt8]) {
    guard bytes.count >= 2, bytes[0] == Self.formatVersion, let kind = Kind(rawValue: bytes[1]) else { return nil }
    self.storedDataKind = kind
    var fields = BinaryFieldReader(bytes: bytes[2...])
    var place = [kind.rawValue]
    switch kind {
    case .record:
      guard let inode = fields.take(8) else { return nil }
      place += inode.reversed()
    case .blocks:
      guard let inode = fields.take(8), let level = fields.take(1), let group = fields.take(8), fields.take(8) != nil,
        let mask = fields.number(8), let skipped = fields.number(1), let count = fields.number(4), count > 0,
        skipped + count <= UInt64(mask.nonzeroBitCount)
      else { return nil }
      place += inode.reversed() + level + group.reversed() + [UInt8(clamping: skipped + count)]
      self.completesGroup = skipped + count == UInt64(mask.nonzeroBitCount)
    case .session:
      guard let session = fields.take(16) else { return nil }
      place += session
    case .result:
      guard let session = fields.take(16), let sequence = fields.number(8) else { return nil }
      // Sequence numbers are ordered as signed integers.
      place += session + withUnsafeBytes(of: (sequence ^ 1 << 63).bigEndian, Array.init)
    case .certificate:
      guard let digest = fields.take(32) else { return nil }
      place += digest
    case .fact:
      guard let count = fields.number(4), let key = fields.take(Int(count)) else { return nil }
      place += key
    case .end:
      for field in [
        \BackupItemCounts.records, \.blockGroups, \.sessions, \.operationResults, \.certificates, \.facts,
      ] {
        guard let number = fields.number(8) else { return nil }
        self.statedBackupTotals[keyPath: field] = number
      }
    }
    self.sortKey = place
  }

  struct BinaryFieldReader {
    var bytes: ArraySlice<UInt8>

    mutating func take(_ count: Int) -> ArraySlice<UInt8>? {
      guard self.bytes.count >= count else { return nil }
      defer { self.bytes = self.bytes.dropFirst(count) }
      return self.bytes.prefix(count)
    }

    /// Reads a little-endian number of at most 8 bytes.
    mutating func number(_ byteCount: Int) -> UInt64? {
      self.take(byteCount)?.reversed().reduce(0) { $0 << 8 | UInt64($1) }
    }
  }
}
