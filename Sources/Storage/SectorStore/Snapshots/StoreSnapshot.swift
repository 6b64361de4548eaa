// SPDX-License-Identifier: Apache-2.0

internal import Support

/// The contents of a store as of one entry of the log, to be read in pieces while the store is in use.
///
/// Reads block, so call them with ``SectorStore/runOnReaderThread(_:)``; they run one at a time. An open snapshot costs
/// disk space: the slots of its own blocks are not reused, and SQLite's log grows with each checkpoint.
package final class StoreSnapshot: Sendable {
  /// The last entry that the snapshot contains, and its term.
  package let index: LogIndex
  package let term: UInt64
  let sectorSize: Int
  let rows: any StoreIndexSnapshot
  let storeState: LiveState
  private let sectors: DataFiles
  private let nodes: DataFiles
  private let isOpen = Mutex(true)
  private let hold: SnapshotHolds.ID

  /// - Parameter hold: begun before `rows` were created. ``close()`` ends it. If this throws, the caller must end it.
  fileprivate init(_ store: SectorStore, rows: any StoreIndexSnapshot, hold: SnapshotHolds.ID) throws(StoreError) {
    (self.index, self.term) = try rows.lastApplied()
    self.sectorSize = store.configuration.sectorSize
    self.rows = rows
    self.hold = hold
    self.storeState = store.live
    self.sectors = store.sectors
    self.nodes = store.nodes
  }

  deinit { self.close() }

  /// Releases slots and read transaction, after waiting for a running read. May be called more than once.
  package func close() {
    let wasOpen = self.isOpen.withLock { exchange(&$0, with: false) }
    guard wasOpen else { return }
    self.rows.close()
    self.storeState.state.withLock { $0.endSnapshotHold(self.hold) }
  }

  /// Leaves out damaged rows instead of failing, except for certificates and facts. Call it before the first read.
  package func omitDamagedRows() { self.rows.omitDamagedRows() }

  /// The inodes of which rows were left out. Adds the rows to ``SectorStore/knownDamage``.
  package func inodesOfOmittedRows() throws(StoreError) -> [UInt64] {
    try self.rows.omittedRows().compactMap { place in
      self.storeState.reportDamage(.damaged(place))
      switch place {
      case .record(let inode), .blockMap(let inode, _, _): return inode
      default: return nil
      }
    }
  }

  /// Reads the items after a cursor, or from the start. Returns them in the order of their cursors: at least one, and
  /// then more until they take `byteCountMax` bytes, which the last one may exceed. `next` is the cursor to continue
  /// after; nil if the last item is ``SnapshotItem/end(_:)``.
  ///
  /// Throws `damaged` with the place of a damaged row or block, and `closed` if the snapshot or the store was closed.
  /// Adds a damaged row to ``SectorStore/knownDamage``.
  ///
  /// - Parameter lostGroups: groups whose damaged blocks cannot be repaired. These blocks do not end the read: the
  ///   items contain a ``LostBlockPlaceholder`` for each.
  package func items(
    after cursor: SnapshotCursor? = nil, byteCountMax: Int, lostGroups: Set<BlockGroupKey> = []
  ) throws(StoreError) -> (items: [SnapshotItem], next: SnapshotCursor?) {
    do throws(StoreError) {
      return try self.readItems(after: cursor, byteCountMax: byteCountMax, lostGroups: lostGroups)
    } catch {
      // The caller repairs damaged blocks.
      if case .damaged(.block) = error { throw error }
      self.storeState.reportDamage(error)
      throw error
    }
  }

  private func readItems(
    after cursor: SnapshotCursor?, byteCountMax: Int, lostGroups: Set<BlockGroupKey>
  ) throws(StoreError) -> (items: [SnapshotItem], next: SnapshotCursor?) {
    try self.storeState.throwIfFailed()
    if cursor == .end { return ([], nil) }
    var page = Page(byteCountMax: byteCountMax)
    try self.rows.forEachRow(after: cursor) { row throws(StoreError) in
      switch row {
      case .record(let record): page.append(.record(record))
      case .group(let key, let group):
        try self.appendBlocks(group, key: key, after: cursor, mayLackBlocks: lostGroups.contains(key), to: &page)
      case .session(let session, let header): page.append(.session(session, header))
      case .result(let session, let sequence, let bytes):
        page.append(.result(session, sequence: sequence, bytes: bytes))
      case .certificate(let digest, let bytes): page.append(.certificate(digest, bytes: bytes))
      case .fact(let key, let value): page.append(.fact(key: key, value: value))
      }
      return !page.isFull
    }
    if !page.isFull { page.append(.end(try self.rows.rowCounts())) }
    // Check again: if the store was closed during the read, slots may have been reused.
    try self.storeState.throwIfFailed()
    let last = page.items.last?.cursor
    return (page.items, last == .end ? nil : last)
  }

  struct Page {
    let byteCountMax: Int
    private(set) var items: [SnapshotItem] = []
    private var byteCount = 0

    init(byteCountMax: Int) { self.byteCountMax = byteCountMax }

    var isFull: Bool { !self.items.isEmpty && self.byteCount >= self.byteCountMax }

    mutating func append(_ item: SnapshotItem) {
      self.byteCount += item.byteCount
      self.items.append(item)
    }
  }

  /// Adds the blocks of a group that are behind the cursor, until the page is full.
  func appendBlocks(
    _ group: BlockGroup, key: BlockGroupKey, after cursor: SnapshotCursor?, mayLackBlocks: Bool, to page: inout Page
  ) throws(StoreError) {
    var mask: UInt64 = 0
    var pointers: [BlockPointer] = []
    var positions: [Int] = []
    for (position, pointer) in group.pointers.enumerated() where pointer.slot != nil {
      mask |= 1 << UInt64(position)
      pointers.append(pointer)
      positions.append(position)
    }
    guard mask != 0 else { throw .damaged(.blockMap(inode: key.inode, level: key.level, group: key.group)) }
    let files = key.level == 0 ? self.sectors : self.nodes
    let countMax = max(SnapshotItem.blockBytesMax / files.slotBytes, 1)
    var skipped = 0
    if case .blocks(key, let covered) = cursor { skipped = covered }
    while skipped < pointers.count, !page.isFull {
      let piece = pointers[skipped..<min(skipped + countMax, pointers.count)]
      let byteCount = piece.count * files.slotBytes
      var damaged: Int?
      var checksums = piece.map(\.checksum)
      var bytes = [UInt8](unsafeUninitializedCapacity: byteCount) { buffer, initialized in
        damaged = files.readUntilDamage(
          piece, into: UnsafeMutableRawBufferPointer(rebasing: UnsafeMutableRawBufferPointer(buffer)[..<byteCount]))
        if damaged == nil { initialized = byteCount }
      }
      if let damaged {
        guard mayLackBlocks else { throw self.damage(key, position: positions[damaged]) }
        (bytes, checksums) = self.readReplacingDamaged(piece, key, positions: positions[piece.indices])
      }
      page.append(
        .blocks(
          SnapshotBlocks(
            key: key, version: group.version, mask: mask, skipped: skipped, checksums: checksums, bytes: bytes)))
      skipped += piece.count
    }
  }

  private func damage(_ key: BlockGroupKey, position: Int) -> StoreError {
    .damaged(.block(inode: key.inode, level: key.level, index: key.firstIndex + UInt64(position)))
  }

  /// Reads blocks one at a time, because an unreadable block also fails the reads of its neighbours. Returns a
  /// placeholder for each damaged one.
  private func readReplacingDamaged(
    _ pointers: ArraySlice<BlockPointer>, _ key: BlockGroupKey, positions: ArraySlice<Int>
  ) -> (bytes: [UInt8], checksums: [UInt32]) {
    let files = key.level == 0 ? self.sectors : self.nodes
    var bytes: [UInt8] = []
    bytes.reserveCapacity(pointers.count * files.slotBytes)
    var checksums: [UInt32] = []
    for (pointer, position) in zip(pointers, positions) {
      var block = [UInt8](repeating: 0, count: files.slotBytes)
      if block.withUnsafeMutableBytes({ files.readUntilDamage([pointer], into: $0) }) != nil {
        self.storeState.reportDamage(self.damage(key, position: position))
        block = LostBlockPlaceholder.bytes(
          checksum: pointer.intactChecksum(damaged: block), byteCount: files.slotBytes)
      }
      checksums.append(block.withUnsafeBytes { Checksum.ofBlock($0) })
      bytes += block
    }
    return (bytes, checksums)
  }
}

extension SectorStore {
  /// Makes a snapshot of at least everything applied by now. Writes a checkpoint first, and throws its error if that
  /// fails. Several snapshots may be open at a time.
  ///
  /// - Parameter keepsLog: whether to keep all later log entries with their blocks while the disk has room, for a
  ///   member that continues with them.
  package func snapshot(keepsLog: Bool = false) async throws(StoreError) -> StoreSnapshot {
    try await self.checkpoint()
    return try await self.runOnReaderThread { () throws(StoreError) in
      try self.live.throwIfFailed()
      // Hold the slots before reading the index, so that the blocks that it refers to are not overwritten.
      let hold = self.live.state.withLock { $0.beginSnapshotHold(keepsLog: keepsLog) }
      do throws(StoreError) {
        let rows = try self.live.index.snapshot()
        do throws(StoreError) {
          let snapshot = try StoreSnapshot(self, rows: rows, hold: hold)
          self.live.state.withLock { $0.noteSnapshotRowsFixed(hold) }
          return snapshot
        } catch {
          rows.close()
          throw error
        }
      } catch {
        self.live.state.withLock { $0.endSnapshotHold(hold) }
        throw error
      }
    }
  }
}
