// SPDX-License-Identifier: Apache-2.0

/// An item of a snapshot without the bytes of its blocks, as the index alone describes it.
package struct SnapshotOutline: Sendable {
  package let item: SnapshotItem
  /// The number of bytes that were left out.
  package let blockByteCount: Int

  /// The size of the whole item, as counted for the `byteCountMax` of a page.
  package var pageByteCount: Int { self.item.byteCount + self.blockByteCount }

  /// Calls `body` for the items after a cursor, until it returns false. Reads no block. `body` must not use the
  /// snapshot.
  ///
  /// - Throws: as ``StoreSnapshot/items(after:byteCountMax:lostGroups:)``.
  package static func forEach(
    in snapshot: StoreSnapshot, after cursor: SnapshotCursor?, _ body: (SnapshotOutline) -> Bool
  ) throws(StoreError) {
    do throws(StoreError) {
      try snapshot.storeState.throwIfFailed()
      var continues = cursor != .end
      try snapshot.rows.forEachRow(after: cursor) { row throws(StoreError) in
        continues = try self.outlines(of: row, after: cursor, sectorSize: snapshot.sectorSize).allSatisfy(body)
        return continues
      }
      if continues { _ = body(SnapshotOutline(item: .end(try snapshot.rows.rowCounts()), blockByteCount: 0)) }
    } catch {
      snapshot.storeState.reportDamage(error)
      throw error
    }
  }

  /// The range digest that members compare, extended by the content ids of the files with blocks in the range. Within
  /// one incarnation of a cluster, equal digests mean equal items.
  ///
  /// - Parameter outlines: the encoded outlines of the range.
  package static func rangeDigest(
    of outlines: [[UInt8]], inodesWithBlocks: [UInt64], in snapshot: StoreSnapshot, contentID: ContentIDReader
  ) throws(StoreError) -> [UInt8] {
    var hasher = DifferenceHasher()
    for outline in outlines { hasher.add(outline[...]) }
    var remaining: ArraySlice<UInt64> = inodesWithBlocks[...]
    while var inode = remaining.popFirst() {
      try self.forEach(in: snapshot, after: .record(inode &- 1)) { outline in
        guard case .record(let record) = outline.item, record.inode == inode else { return false }
        hasher.add(contentID(record)[...])
        // Consecutive inodes share one query, which costs more than a row.
        guard remaining.first == inode &+ 1 else { return false }
        inode = remaining.removeFirst()
        return true
      }
    }
    return hasher.digest
  }

  /// Divides a group among items as the snapshot does.
  static func outlines(
    of row: IndexRow, after cursor: SnapshotCursor?, sectorSize: Int
  ) throws(StoreError) -> [SnapshotOutline] {
    let item = row.comparedItem
    guard case .blocks(let group) = item else { return [SnapshotOutline(item: item, blockByteCount: 0)] }
    let key = group.key
    if group.checksums.isEmpty { throw .damaged(.blockMap(inode: key.inode, level: key.level, group: key.group)) }
    let blockSize = key.level == 0 ? sectorSize : StoreConfiguration.nodeSize
    let countMax = max(SnapshotItem.blockBytesMax / blockSize, 1)
    let first = if case .blocks(key, let covered) = cursor { covered } else { 0 }
    return stride(from: first, to: group.checksums.count, by: countMax).map { skipped in
      var part = group
      part.earlierGroupBlockCount = skipped
      part.checksums = Array(group.checksums[skipped...].prefix(countMax))
      return SnapshotOutline(item: .blocks(part), blockByteCount: part.checksums.count * blockSize)
    }
  }
}
