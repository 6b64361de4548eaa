// SPDX-License-Identifier: Apache-2.0

internal import SnapshotItems
package import Trust

/// Identifies a piece of a backup: consecutive items, each preceded by its length. Backups that share a piece store it
/// once.
///
/// Servers cut pieces to tell which of them a client lacks.
package struct BackupPiece: Hashable, Sendable {
  /// SHA-256 of the piece: lengths and items.
  package let digest: Digest32
  package let byteCount: Int

  /// Maximum size of a piece. Larger than any piece that ``BackupCutter`` makes.
  package static let byteCountMax = 4 << 20

  /// Returns nil if no piece can have this length.
  package init?(digest: Digest32, byteCount: Int) {
    guard byteCount > 0, byteCount <= Self.byteCountMax else { return nil }
    self.digest = digest
    self.byteCount = byteCount
  }

  package init?(of bytes: [UInt8]) {
    self.init(digest: Digest32(sha256: bytes), byteCount: bytes.count)
  }

  package func matches(_ bytes: [UInt8]) -> Bool {
    bytes.count == self.byteCount && Digest32(sha256: bytes) == self.digest
  }

  /// The items in a piece, or nil if their lengths do not add up.
  package static func items(_ bytes: [UInt8]) -> [[UInt8]]? {
    var items: [[UInt8]] = []
    var rest = bytes[...]
    while !rest.isEmpty {
      guard rest.count > 4 else { return nil }
      let count = rest.prefix(4).reversed().reduce(0) { $0 << 8 | Int($1) }
      rest = rest.dropFirst(4)
      guard count > 0, count <= rest.count else { return nil }
      items.append(Array(rest.prefix(count)))
      rest = rest.dropFirst(count)
    }
    return items.isEmpty ? nil : items
  }

  /// Appends an item, with its length, to the bytes of a piece.
  package static func append(_ item: [UInt8], to bytes: inout [UInt8]) {
    withUnsafeBytes(of: UInt32(clamping: item.count).littleEndian) { bytes.append(contentsOf: $0) }
    bytes.append(contentsOf: item)
  }

  /// An encoded item without the bytes of its blocks.
  package static func outline(of item: [UInt8]) -> [UInt8] {
    guard let parsed = EncodedItem(item), parsed.kind == .blocks, let outline = parsed.body?.outline else {
      return item
    }
    return Array(outline)
  }
}

/// Cuts the items of a backup into pieces.
///
/// Whether a piece ends after an item depends only on that item's key and length. So a change to some items creates new
/// pieces only around them, and all other pieces stay as in the previous backup.
package struct BackupCutter: Sendable {
  private var bytes: [UInt8] = []
  private var isPastBlockItems = false

  /// Records are small, and changed records lie far apart. With small pieces, less must be sent again.
  private static let recordPieceByteCountAverage = 64 << 10
  private static let blockPieceByteCountAverage = 512 << 10
  /// A piece ends in any case once it has this many bytes. One more item adds at most 1,052,672 bytes.
  private static let pieceByteCountThreshold = 2 << 20

  package init() {}

  /// - Parameter item: the encoded item, at most 1,052,672 bytes.
  /// - Returns: the pieces that end before and after this item, if any.
  package mutating func add(_ item: [UInt8]) -> [[UInt8]] {
    var pieces: [[UInt8]] = []
    let isBehindBlocks = Self.isBehindBlocks(item)
    if isBehindBlocks, !self.isPastBlockItems, let piece = self.finish() { pieces.append(piece) }
    self.isPastBlockItems = isBehindBlocks
    BackupPiece.append(item, to: &self.bytes)
    if Self.endsPiece(item, itemByteCount: item.count, pieceByteCount: self.bytes.count), let piece = self.finish() {
      pieces.append(piece)
    }
    return pieces
  }

  /// Returns the last piece, or nil if nothing is left.
  package mutating func finish() -> [UInt8]? {
    guard !self.bytes.isEmpty else { return nil }
    defer { self.bytes = [] }
    return self.bytes
  }

  /// Whether an item comes after the blocks of files. The first such item begins a piece, because these items are few
  /// and change with each backup, such as sessions and their results.
  package static func isBehindBlocks(_ item: [UInt8]) -> Bool { item.count > 1 && item[1] > 2 }

  /// Whether a piece ends after this item. Decided by the item's length and a hash of its key, so that pieces reach the
  /// intended average length.
  ///
  /// - Parameters:
  ///   - item: the item or its outline.
  ///   - pieceByteCount: the size of the piece with this item.
  package static func endsPiece(_ item: [UInt8], itemByteCount: Int, pieceByteCount: Int) -> Bool {
    if pieceByteCount >= self.pieceByteCountThreshold { return true }
    let isRecord = item.count > 1 && item[1] == 1
    let average = UInt64(isRecord ? self.recordPieceByteCountAverage : self.blockPieceByteCountAverage)
    return self.hash(item.prefix(self.keyEnd(item))) % average < UInt64(itemByteCount)
  }

  /// Offset at which an item's key ends; the key follows version and kind, as in the format of the store's snapshots. A
  /// wrong offset or an unknown kind does no harm: the client only sends more than necessary.
  private static func keyEnd(_ item: [UInt8]) -> Int {
    guard item.count > 1 else { return item.count }
    return switch item[1] {
    case 1: 10  // A record: its inode.
    case 2: 19  // Blocks: inode, level and group.
    case 3: 18  // A session.
    case 4: 26  // A result: session and sequence number.
    default: 34
    }
  }

  /// FNV-1a with a final mixing step that spreads the result over all bits.
  private static func hash(_ bytes: ArraySlice<UInt8>) -> UInt64 {
    var hash: UInt64 = 0xcbf2_9ce4_8422_2325
    for byte in bytes { hash = (hash ^ UInt64(byte)) &* 0x100_0000_01b3 }
    hash = (hash ^ hash >> 32) &* 0xd6e8_feb8_6659_fd93
    return hash ^ hash >> 32
  }
}
