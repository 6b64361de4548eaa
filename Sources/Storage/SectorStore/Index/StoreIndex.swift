// SPDX-License-Identifier: Apache-2.0

package import SnapshotItems

/// The state as of the last checkpoint, with lookup tables. ``SQLiteIndex`` is the real one; the power loss simulation
/// has one in memory. All calls block, and may come from several threads.
///
/// Rows are verified when they are read. A damaged row throws `damaged` with its place.
package protocol StoreIndex: AnyObject, Sendable {
  /// The last entry that the state contains.
  func lastApplied() throws(StoreError) -> (index: LogIndex, term: UInt64)
  func record(_ inode: UInt64) throws(StoreError) -> StoredRecord?
  /// Reads several records in one transaction. Nil for a row that is missing or unreadable; ``record(_:)`` tells which.
  func intactRecords(_ inodes: [UInt64]) throws(StoreError) -> [StoredRecord?]
  /// The version of a record, even if its row is damaged. So the version itself may be wrong.
  func unverifiedRecordVersion(_ inode: UInt64) throws(StoreError) -> UInt64?
  func blockGroup(_ key: BlockGroupKey) throws(StoreError) -> BlockGroup?
  /// Groups of an inode that a truncation affects, at most `countMax`.
  func blockGroupKeys(
    inode: UInt64, affectedBy truncation: BlockTruncation, countMax: Int
  ) throws(StoreError) -> [BlockGroupKey]
  /// The next groups of an inode, in the order of level and number, at most `countMax`. Nil for a damaged group.
  func blockGroups(
    inode: UInt64, after last: BlockGroupKey?, countMax: Int
  ) throws(StoreError) -> [(key: BlockGroupKey, group: BlockGroup?)]
  /// Truncations, by inode, whose groups are still here.
  func truncations() throws(StoreError) -> [UInt64: [BlockTruncation]]
  /// Calls `body` for each group. Damaged rows are skipped: their blocks are lost in any case.
  func forEachBlockGroup(_ body: (BlockGroupKey, BlockGroup) -> Void) throws(StoreError)
  func inodes(parent: UInt64) throws(StoreError) -> [UInt64]
  func inodes(_ selection: InodeSelection) throws(StoreError) -> [UInt64]
  /// The inodes that are the parent of a record.
  func parentInodes() throws(StoreError) -> [UInt64]
  func inodes(flag: RecordFlags) throws(StoreError) -> [UInt64]
  /// At least the highest inode number with rows here; 0 for none.
  func inodeMax() throws(StoreError) -> UInt64
  /// Skips damaged rows, which ``damagedSessions()`` reports.
  func sessions() throws(StoreError) -> [SessionID: SessionHeader]
  /// Sessions whose rows are damaged, at most 64. They are treated as unknown; their operations are not applied again.
  func damagedSessions() throws(StoreError) -> [DamagePlace]
  func result(_ session: SessionID, sequence: UInt64) throws(StoreError) -> [UInt8]?
  func certificate(_ digest: Digest) throws(StoreError) -> [UInt8]?
  func facts() throws(StoreError) -> [String: [UInt8]]
  /// Writes a layer as a whole or not at all. It is durable on return.
  func write(_ layer: ChangeLayer) throws(StoreError)
  /// Writes a layer together with the progress of an import, for ``StoreFromSnapshotBuilder``.
  func write(_ layer: ChangeLayer, importMark: [UInt8]) throws(StoreError)
  /// The progress written with the last layer of an import; nil without an import.
  func importProgress() throws(StoreError) -> [UInt8]?
  /// The present state, readable as long as the snapshot is held. Layers can be written meanwhile.
  func snapshot() throws(StoreError) -> any StoreIndexSnapshot
  /// Verifies the structure of the index on the disk, and the row with the last entry, but not the contents of other
  /// rows. Reads the whole index, and blocks no other call. Throws `closed` if ``interruptStructureCheck()`` ended it.
  func checkStructure() throws(StoreError) -> StructureCheckResult
  /// Ends a running structure check.
  func interruptStructureCheck()
  /// Drops cached copies of the index, as far as the system supports that, so that the next new snapshot reads from the
  /// disk.
  func dropKernelPageCache()
  /// Rebuilds a part that is derived from records. Returns false, without any change, if a record is damaged.
  func rebuildIfRecordsIntact(_ part: DerivedIndexPart) throws(StoreError) -> Bool
  /// Releases disk space that is only kept for speed. Returns how many bytes of new rows fit without growth.
  func trimFilesReturningReusableBytes() -> Int
  /// Size of the index on the disk in bytes.
  func byteCount() -> Int
  /// Closes the index and all of its snapshots.
  func close()
}

/// The result of a structure check.
package struct StructureCheckResult: Hashable, Sendable {
  package var damaged: [DamagePlace]
  /// Bytes that were read.
  package var byteCount: Int

  package init(damaged: [DamagePlace], byteCount: Int) {
    self.damaged = damaged
    self.byteCount = byteCount
  }
}

/// Parts of the index that are derived from records.
package enum DerivedIndexPart: String, Hashable, CaseIterable, Sendable {
  /// The table from parents to children.
  case parents
  /// SQLite's index over the records' flags.
  case flags = "records_by_flags"

  package var place: DamagePlace { .index(self.rawValue) }
}

/// The state of an index at one moment. Calls block, and run one at a time.
package protocol StoreIndexSnapshot: AnyObject, Sendable {
  func lastApplied() throws(StoreError) -> (index: LogIndex, term: UInt64)
  /// The number of rows that ``forEachRow(after:_:)`` passes.
  func rowCounts() throws(StoreError) -> SnapshotCounts
  /// Calls `body` for the rows behind the cursor, in the order of cursors, until it returns false. Skips groups that a
  /// ``BlockTruncation`` has removed. If the cursor is in a group or at its end, that group is passed again. Throws
  /// `damaged` for a damaged row, and `closed`.
  func forEachRow(
    after cursor: SnapshotCursor?, _ body: (IndexRow) throws(StoreError) -> Bool
  ) throws(StoreError)
  /// Calls `body` for the rows of one kind behind the cursor, like ``forEachRow(after:_:)``, but continues after
  /// damaged rows. `cursor` must be of this kind, or nil. Includes all results, because one without a session may
  /// itself be damaged. For a record that is missing in the table of children, `body` also gets the place
  /// ``DerivedIndexPart/parents``.
  func scanIncludingDamaged(
    _ kind: SnapshotItemKind, after cursor: SnapshotCursor?, _ body: (ScannedRow) -> Bool
  ) throws(StoreError)
  /// Compares up to `countMax` rows of the table of children with the records. The next call must continue after the
  /// row `resumeAfter` of the result, which is nil at the end.
  func verifyParentTable(after row: ParentRow?, countMax: Int) throws(StoreError) -> ParentTableScan
  /// Makes ``forEachRow(after:_:)`` leave out damaged rows where it can. Call it before the first read.
  func omitDamagedRows()
  /// The rows that reads have left out, and records that are known to be missing.
  func omittedRows() throws(StoreError) -> Set<DamagePlace>
  /// Closes the snapshot, after waiting for a running call. May be called more than once.
  func close()
}

extension StoreIndexSnapshot {
  package func omitDamagedRows() {}
  package func omittedRows() -> Set<DamagePlace> { [] }
}

/// A row found by a scan.
package enum ScannedRow: Sendable {
  case whole(IndexRow)
  case damaged(DamagePlace)
}

package struct ParentTableScan: Sendable {
  package var resumeAfter: ParentRow?
  package var rowCount: Int
  /// Whether a row was found that does not match the records.
  package var hasWrongRow: Bool

  package init(next: ParentRow?, rowCount: Int, isWrong: Bool) {
    self.resumeAfter = next
    self.rowCount = rowCount
    self.hasWrongRow = isWrong
  }
}

/// A row of the index. ``StoreIndexSnapshot/forEachRow(after:_:)`` passes only results of open sessions, up to the
/// highest sequence number of each.
package enum IndexRow: Sendable {
  case record(StoredRecord)
  case group(BlockGroupKey, BlockGroup)
  case session(SessionID, SessionHeader)
  case result(SessionID, sequence: UInt64, bytes: [UInt8])
  case certificate(Digest, bytes: [UInt8])
  case fact(key: String, value: [UInt8])

  /// The position behind the row; for a group, behind all of its blocks.
  package var cursor: SnapshotCursor {
    switch self {
    case .record(let record): .record(record.inode)
    case .group(let key, _): .blocks(key, covered: BlockGroup.blockCountMax)
    case .session(let session, _): .session(session)
    case .result(let session, let sequence, _): .result(session, sequence: sequence)
    case .certificate(let digest, _): .certificate(digest)
    case .fact(let key, _): .fact(key)
    }
  }

  /// Approximate size of the row on the disk.
  var byteCount: Int {
    switch self {
    case .record(let record): record.bytes.count + record.parents.count * 24 + 48
    case .group(_, let group): group.pointers.count * 10 + 48
    case .session(_, let header): header.owner.count + 64
    case .result(_, _, let bytes): bytes.count + 48
    case .certificate(_, let bytes): bytes.count + 48
    case .fact(let key, let value): key.utf8.count + value.count + 24
    }
  }
}
