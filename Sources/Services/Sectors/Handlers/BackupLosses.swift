// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
private import Support

/// Finds the files of which a backup lacks data, while it is sent.
final class BackupLosses: Sendable {
  private let census: Mutex<BlockCensus> = Mutex(BlockCensus())
  private let inodesWithLostBlocks: Mutex<Set<UInt64>> = Mutex([])

  /// Call it once for each page, in order.
  func add(_ page: BackupPage) {
    self.inodesWithLostBlocks.withLock { $0.formUnion(page.damagedInodes) }
    self.census.withLock { for item in page.items { $0.add(item) } }
  }

  /// The inodes in ascending order. Call it after the last page.
  ///
  /// - Parameter readItem: reads the item after a cursor.
  func inodes(
    in snapshot: StoreSnapshot, of store: SectorStore, readItem: (SnapshotCursor) async throws -> BackupPage
  ) async throws -> [UInt64] {
    let census: BlockCensus = self.census.withLock { $0 }
    var inodes: Set<UInt64> = self.inodesWithLostBlocks.withLock { $0.union(census.incompleteInodes) }
    inodes.formUnion(try await store.runOnReaderThread { () throws(StoreError) in try snapshot.inodesOfOmittedRows() })
    // A backup by differences has not read the tree nodes of unchanged files.
    for inode in census.undecidedInodes where !inodes.contains(inode) {
      var (file, nodes): (BlockCensus, [SnapshotCursor]) = try await store.runOnReaderThread { () throws(StoreError) in
        try Self.censusWithoutNodes(of: inode, in: snapshot)
      }
      while let cursor = nodes.popLast() { for item in try await readItem(cursor).items { file.add(item) } }
      file.finishFiles(before: .max)
      inodes.formUnion(file.incompleteInodes)
    }
    return inodes.sorted()
  }

  /// Also returns the positions before the items with the file's tree nodes.
  private static func censusWithoutNodes(
    of inode: UInt64, in snapshot: StoreSnapshot
  ) throws(StoreError) -> (BlockCensus, [SnapshotCursor]) {
    var (census, nodes): (BlockCensus, [SnapshotCursor]) = (BlockCensus(), [])
    try SnapshotOutline.forEach(in: snapshot, after: .record(inode &- 1)) { outline in
      census.add(outline.item.encoded())
      return false
    }
    let start: SnapshotCursor = .blocks(BlockGroupKey(inode: inode, level: 0, group: 0), covered: 0)
    try SnapshotOutline.forEach(in: snapshot, after: start) { outline in
      guard case .blocks(let blocks) = outline.item, blocks.key.inode == inode else { return false }
      if blocks.key.level == 0 {
        census.add(outline.item.encoded())
      } else {
        nodes.append(.blocks(blocks.key, covered: blocks.earlierGroupBlockCount))
      }
      return true
    }
    return (census, nodes)
  }
}
