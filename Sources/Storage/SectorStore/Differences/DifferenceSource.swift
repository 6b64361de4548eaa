// SPDX-License-Identifier: Apache-2.0

/// Answers the requests of a ``StoreFromDifferencesBuilder`` from a snapshot. Keeps no state between requests.
package struct DifferenceSource: Sendable {
  private let snapshot: StoreSnapshot

  /// An answer ends with the row that exceeds this size. The largest row still fits into the message.
  private static let rowBytesMax: Int = 896 << 10

  package init(_ snapshot: StoreSnapshot) { self.snapshot = snapshot }

  /// Returns the answer, of at most ``SnapshotItem/encodedBytesMax`` bytes; nil if the request is malformed. Blocks the
  /// thread, and treats damage and `lostGroups` like ``StoreSnapshot/items(after:byteCountMax:lostGroups:)``.
  package func answer(_ request: [UInt8], lostGroups: Set<BlockGroupKey> = []) throws(StoreError) -> [UInt8]? {
    let envelope = DifferenceEnvelope(index: self.snapshot.index)
    guard var reader = envelope.unwrap(request), let request = try? DifferenceRequest(from: &reader) else { return nil }
    do throws(StoreError) {
      let body: [UInt8]?
      switch request {
      case .keepAlive: body = []
      case .compare(let after, let ranges): body = try self.compare(ranges, after: after).encoded()
      case .fetch(let pieces): body = try self.read(pieces, lostGroups: lostGroups)
      }
      // If the store was closed during the read, slots may have been reused.
      try self.snapshot.storeState.throwIfFailed()
      return body.map { envelope.wrap($0) }
    } catch {
      // The caller repairs damaged blocks.
      if case .damaged(.block) = error { throw error }
      self.snapshot.storeState.reportDamage(error)
      throw error
    }
  }

  private func compare(
    _ ranges: [DifferenceRequest.RangeDigest], after start: SnapshotCursor?
  ) throws(StoreError) -> ComparisonAnswer {
    var answer = ComparisonAnswer(reached: ranges.last?.through ?? .end)
    var rest = ranges[...]
    var rows: [[UInt8]] = []
    var (listedBytes, rangeBytes) = (0, 0)
    func endRange() {
      var hasher = DifferenceHasher()
      for row in rows { hasher.add(row[...]) }
      let isEqual = hasher.digest == rest.popFirst()?.digest
      answer.ranges.append(isEqual ? nil : rows)
      if !isEqual { listedBytes += rangeBytes }
      (rows, rangeBytes) = ([], 0)
    }
    try self.snapshot.rows.forEachRow(after: start) { row in
      let cursor = row.cursor
      if cursor == start { return true }
      while let range = rest.first, range.through < cursor { endRange() }
      if rest.isEmpty { return false }
      let encoded = row.comparedItem.encoded()
      rows.append(encoded)
      rangeBytes += encoded.count + 4
      answer.rowCount += 1
      if listedBytes + rangeBytes < Self.rowBytesMax { return true }
      answer.ranges.append(rows)
      answer.reached = cursor
      rest = []
      return false
    }
    while !rest.isEmpty { endRange() }
    return answer
  }

  /// Returns nil if a piece does not exist, or if the pieces are too large for one answer.
  private func read(
    _ pieces: [DifferenceRequest.Piece], lostGroups: Set<BlockGroupKey>
  ) throws(StoreError) -> [UInt8]? {
    var rest = pieces[...]
    var writer = ByteWriter()
    writer.bytes.reserveCapacity(SnapshotItem.encodedBytesMax)
    var readBytes = 0
    try self.snapshot.rows.forEachRow(after: pieces.first?.key.rowCursor) { row throws(StoreError) in
      guard case .group(let key, let group) = row else { return false }
      while let piece = rest.first, piece.key == key {
        var page = StoreSnapshot.Page(byteCountMax: 1)
        try self.snapshot.appendBlocks(
          group, key: key, after: .blocks(key, covered: piece.earlierGroupBlockCount),
          mayLackBlocks: lostGroups.contains(key), to: &page)
        guard case .blocks(let blocks) = page.items.first else { return false }
        readBytes += blocks.bytes.count
        guard readBytes <= SnapshotItem.blockBytesMax else { return false }
        Self.append(blocks, for: piece, to: &writer)
        rest.removeFirst()
      }
      return rest.first?.key.rowCursor.follows(row.cursor) ?? false
    }
    return rest.isEmpty ? writer.bytes : nil
  }

  /// Appends whether the offered blocks are right, and then the blocks that the receiver lacks.
  private static func append(_ blocks: SnapshotBlocks, for piece: DifferenceRequest.Piece, to writer: inout ByteWriter)
  {
    let size = blocks.bytes.count / blocks.checksums.count
    func block(_ number: Int) -> ArraySlice<UInt8> { blocks.bytes[number * size..<(number + 1) * size] }
    var isOfferRight = false
    if piece.offeredMask != 0 {
      var hasher = DifferenceHasher()
      for number in blocks.checksums.indices where piece.offers(number) { hasher.add(block(number)) }
      isOfferRight = hasher.digest == piece.offeredDigest
    }
    writer.append(UInt8(isOfferRight ? 1 : 0))
    for number in blocks.checksums.indices where !isOfferRight || !piece.offers(number) {
      writer.append(raw: block(number))
    }
  }
}
