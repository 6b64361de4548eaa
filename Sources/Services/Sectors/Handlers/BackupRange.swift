// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import SnapshotItems
internal import Trust

/// A piece of a backup as the index describes it, so that a client can tell whether the blocks must be read.
struct BackupRange: Sendable {
  /// The position before the first item.
  let start: SnapshotCursor?
  /// The position of the last item.
  private(set) var end: SnapshotCursor = .end
  /// Equal only for ranges with the same piece, unless blocks were lost.
  private(set) var digest: Digest32 = .zero
  /// The encoded items without the bytes of their blocks.
  private(set) var outlines: [[UInt8]] = []
  private(set) var blockByteCount: Int = 0
  /// The `byteCountMax` of the page that has exactly these items.
  private(set) var pageByteCount: Int = 0
  /// The number of items of each kind in the whole backup; set only in the last range.
  private(set) var counts: SnapshotCounts?
  private var inodesWithBlocks: [UInt64] = []
  private var pieceByteCount: Int = 0

  /// The schema's limits.
  private static let countPerBatchMax: Int = 256
  private static let keyByteCountMax: Int = 32
  /// A batch also ends once its outlines have this size.
  private static let batchByteCountThreshold: Int = 2 << 20

  private init(start: SnapshotCursor?) { self.start = start }

  var key: [UInt8] { Array(self.end.encoded().prefix(Self.keyByteCountMax)) }

  /// The next ranges after the end of another one, cut as by `BackupCutter`; empty at the end. Blocks the thread.
  ///
  /// - Parameter incarnation: rows prove equal blocks only within one incarnation.
  static func batch(
    of snapshot: StoreSnapshot, after cursor: SnapshotCursor?, in incarnation: ClusterIncarnation
  ) throws(StoreError) -> [BackupRange] {
    try self.cut(snapshot, after: cursor).map { range throws(StoreError) in
      let rows = try SnapshotOutline.rangeDigest(
        of: range.outlines, inodesWithBlocks: range.inodesWithBlocks, in: snapshot
      ) { $0.contentID }
      var range = range
      range.digest = Digest32(sha256: rows + (incarnation.warrant?.bytes ?? []))
      return range
    }
  }

  private static func cut(_ snapshot: StoreSnapshot, after cursor: SnapshotCursor?) throws(StoreError) -> [BackupRange]
  {
    var ranges: [BackupRange] = []
    var range = BackupRange(start: cursor)
    var byteCount = 0
    func endRangeReturningHasRoom() -> Bool {
      ranges.append(range)
      range = BackupRange(start: range.end)
      return ranges.count < Self.countPerBatchMax && byteCount < Self.batchByteCountThreshold
    }
    try SnapshotOutline.forEach(in: snapshot, after: cursor) { outline in
      let encoded = outline.item.encoded()
      if BackupCutter.isBehindBlocks(encoded), let last = range.outlines.last, !BackupCutter.isBehindBlocks(last) {
        guard endRangeReturningHasRoom() else { return false }
      }
      byteCount += encoded.count
      return range.addReturningIsComplete(outline, encoded) ? endRangeReturningHasRoom() : true
    }
    return ranges
  }

  private mutating func addReturningIsComplete(_ outline: SnapshotOutline, _ encoded: [UInt8]) -> Bool {
    let itemByteCount = encoded.count + outline.blockByteCount
    self.outlines.append(encoded)
    self.end = outline.item.cursor
    self.blockByteCount += outline.blockByteCount
    self.pageByteCount += outline.pageByteCount
    self.pieceByteCount += MemoryLayout<UInt32>.size + itemByteCount
    if case .blocks(let key, _) = self.end, key.inode != self.inodesWithBlocks.last {
      self.inodesWithBlocks.append(key.inode)
    }
    if case .end(let counts) = outline.item { self.counts = counts }
    return self.counts != nil
      || BackupCutter.endsPiece(encoded, itemByteCount: itemByteCount, pieceByteCount: self.pieceByteCount)
  }
}
