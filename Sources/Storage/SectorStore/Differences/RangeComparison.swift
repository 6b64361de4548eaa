// SPDX-License-Identifier: Apache-2.0

/// The receiver's side of comparing one window of rows. Performs no I/O.
struct RangeComparison: Sendable {
  /// The rows of both stores with one key. At least one exists.
  struct Pair: Sendable {
    var own: IndexRow?
    var wanted: SnapshotItem?

    var ownGroup: BlockGroup { if case .group(_, let group) = self.own { group } else { .empty } }
  }

  private let start: SnapshotCursor?
  private var ranges: [(through: SnapshotCursor, rows: ArraySlice<IndexRow>)] = []

  /// A changed row costs this many bytes, because the sender lists its whole range.
  private static let rangeBytes: Int = 8 << 10

  init(_ window: RowWindow, after start: SnapshotCursor?) {
    self.start = start
    var (first, byteCount) = (0, 0)
    for (number, row) in window.rows.enumerated().dropLast() {
      byteCount += row.byteCount
      guard byteCount >= Self.rangeBytes else { continue }
      self.ranges.append((row.cursor, window.rows[first...number]))
      (first, byteCount) = (number + 1, 0)
    }
    self.ranges.append((window.through, window.rows[first...]))
  }

  var request: DifferenceRequest {
    let digests = self.ranges.map { range in
      var hasher = DifferenceHasher()
      for row in range.rows { hasher.add(row.comparedItem.encoded()[...]) }
      return DifferenceRequest.RangeDigest(through: range.through, digest: hasher.digest)
    }
    return .compare(after: self.start, digests)
  }

  /// Divides the rows that the answer covers into equal and different ones. Wanted rows are in the order of their keys.
  func evaluate(_ answer: ComparisonAnswer) throws(SnapshotImportError) -> (equal: [IndexRow], different: [Pair]) {
    guard answer.reached.follows(self.start),
      self.ranges.firstIndex(where: { answer.reached <= $0.through }) == answer.ranges.count - 1
    else { throw .invalid(.messageMalformed) }
    var (equal, different): ([IndexRow], [Pair]) = ([], [])
    var last = self.start
    for (range, listed) in zip(self.ranges, answer.ranges) {
      let end = min(range.through, answer.reached)
      defer { last = end }
      guard let listed else {
        equal += range.rows
        continue
      }
      var own = range.rows.prefix { $0.cursor <= end }
      for encoded in listed {
        let (item, cursor) = try Self.decode(encoded)
        guard cursor.follows(last), cursor <= end else { throw .invalid(.orderWrong) }
        last = cursor
        while let row = own.first, row.cursor < cursor { different.append(Pair(own: own.removeFirst())) }
        let row = own.first?.cursor == cursor ? own.popFirst() : nil
        if let row, row.comparedItem == item {
          equal.append(row)
        } else {
          different.append(Pair(own: row, wanted: item))
        }
      }
      different += own.map { Pair(own: $0) }
    }
    return (equal, different)
  }

  private static func decode(_ encoded: [UInt8]) throws(SnapshotImportError) -> (SnapshotItem, SnapshotCursor) {
    guard let item = SnapshotItem(encoded: encoded), item.cursor != .end else { throw .invalid(.itemOutOfRange) }
    guard case .blocks(let blocks) = item else { return (item, item.cursor) }
    guard blocks.earlierGroupBlockCount == 0, blocks.isLast else { throw .invalid(.groupIncomplete) }
    return (item, blocks.key.rowCursor)
  }
}
