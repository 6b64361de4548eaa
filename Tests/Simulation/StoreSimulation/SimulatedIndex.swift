// SPDX-License-Identifier: Apache-2.0

package import SectorStore
internal import SnapshotItems
import Synchronization

/// An index in memory with atomic transactions. It loses power together with a simulated disk.
package final class SimulatedIndex: StoreIndex, Sendable {
  fileprivate struct State {
    var applied: (index: LogIndex, term: UInt64) = (.zero, 0)
    var records: [UInt64: StoredRecord] = [:]
    var groups: [BlockGroupKey: BlockGroup] = [:]
    var truncations: [UInt64: [BlockTruncation]] = [:]
    /// The most groups that one call has read or written, except ``forEachBlockGroup(_:)``.
    var groupsPerCallMax = 0
    /// Number of groups that were read one by one.
    var singleGroupReadCount = 0
    var mapReadCount = 0
    var sessions: [SessionID: SessionHeader] = [:]
    var results: [SessionID: [UInt64: [UInt8]]] = [:]
    var certificates: [Digest: [UInt8]] = [:]
    var facts: [String: [UInt8]] = [:]
    var importMark: [UInt8]?
    var hasNoSpace = false
  }

  private let disk: SimulatedDisk
  private let state = Mutex(State())

  package init(disk: SimulatedDisk) { self.disk = disk }

  /// The most groups that the store has read or written in one call, and the number that it has read one by one, since
  /// the last call of this function. Does not count the calls that open a store.
  package func takeGroupCounts() -> (perCallMax: Int, singleReads: Int) {
    self.state.withLock { state in
      defer { (state.groupsPerCallMax, state.singleGroupReadCount) = (0, 0) }
      return (state.groupsPerCallMax, state.singleGroupReadCount)
    }
  }

  /// How often the whole block map was read.
  package var mapReadCount: Int { self.state.withLock { $0.mapReadCount } }

  package func refuseWrites(_ isOn: Bool) { self.state.withLock { $0.hasNoSpace = isOn } }

  package func lastApplied() -> (index: LogIndex, term: UInt64) { self.state.withLock { $0.applied } }
  package func record(_ inode: UInt64) -> StoredRecord? { self.state.withLock { $0.records[inode] } }
  package func intactRecords(_ inodes: [UInt64]) -> [StoredRecord?] {
    self.state.withLock { state in inodes.map { state.records[$0] } }
  }
  package func unverifiedRecordVersion(_ inode: UInt64) -> UInt64? { self.record(inode)?.version }
  package func blockGroup(_ key: BlockGroupKey) -> BlockGroup? {
    self.state.withLock { state in
      state.singleGroupReadCount += 1
      return state.groups[key]
    }
  }
  package func blockGroupKeys(
    inode: UInt64, affectedBy truncation: BlockTruncation, countMax: Int
  ) -> [BlockGroupKey] {
    self.state.withLock { state in
      let keys = state.groups.keys.filter { $0.inode == inode && truncation.affects($0) }.prefix(countMax)
      state.groupsPerCallMax = max(state.groupsPerCallMax, keys.count)
      return Array(keys)
    }
  }
  package func blockGroups(
    inode: UInt64, after last: BlockGroupKey?, countMax: Int
  ) -> [(key: BlockGroupKey, group: BlockGroup?)] {
    self.state.withLock { state in
      let rows = state.groups.filter { key, _ in
        key.inode == inode && (last.map { ($0.level, $0.group) < (key.level, key.group) } ?? true)
      }
      let next = rows.sorted { ($0.key.level, $0.key.group) < ($1.key.level, $1.key.group) }.prefix(countMax)
      state.groupsPerCallMax = max(state.groupsPerCallMax, next.count)
      return next.map { ($0.key, $0.value) }
    }
  }
  package func truncations() -> [UInt64: [BlockTruncation]] { self.state.withLock { $0.truncations } }
  package func forEachBlockGroup(_ body: (BlockGroupKey, BlockGroup) -> Void) {
    self.state.withLock { $0.mapReadCount += 1 }
    for (key, group) in self.state.withLock({ $0.groups }) { body(key, group) }
  }
  package func inodes(parent: UInt64) -> [UInt64] {
    self.state.withLock { $0.records.values.filter { $0.parents.contains(parent) }.map(\.inode) }
  }
  package func inodes(_ selection: InodeSelection) -> [UInt64] {
    self.state.withLock { $0.records.values.filter(selection.contains).map(\.inode) }
  }
  package func parentInodes() -> [UInt64] { self.state.withLock { Set($0.records.values.flatMap(\.parents)).sorted() } }
  package func inodes(flag: RecordFlags) -> [UInt64] {
    self.state.withLock { $0.records.values.filter { $0.flags.isSuperset(of: flag) }.map(\.inode) }
  }
  package func inodeMax() -> UInt64 {
    self.state.withLock { max($0.records.keys.max() ?? 0, $0.groups.keys.map(\.inode).max() ?? 0) }
  }
  package func sessions() -> [SessionID: SessionHeader] { self.state.withLock { $0.sessions } }
  package func result(_ session: SessionID, sequence: UInt64) -> [UInt8]? {
    self.state.withLock { $0.results[session]?[sequence] }
  }
  package func certificate(_ digest: Digest) -> [UInt8]? { self.state.withLock { $0.certificates[digest] } }
  package func facts() -> [String: [UInt8]] { self.state.withLock { $0.facts } }

  package func importProgress() -> [UInt8]? { self.state.withLock { $0.importMark } }
  package func snapshot() -> any StoreIndexSnapshot { SimulatedIndexSnapshot(self.state.withLock { $0 }) }

  package func write(_ layer: ChangeLayer) throws(StoreError) { try self.write(layer, mark: nil) }
  package func write(_ layer: ChangeLayer, importMark: [UInt8]) throws(StoreError) {
    try self.write(layer, mark: importMark)
  }

  private func write(_ layer: ChangeLayer, mark: [UInt8]?) throws(StoreError) {
    if self.state.withLock({ $0.hasNoSpace }) { throw .noSpace }
    do throws(FileError) {
      try self.disk.withPower { self.take(layer, mark) }
    } catch {
      // The power failed during the transaction, which may or may not have become durable.
      if self.disk.coin(), self.disk.isOff { self.take(layer, mark) }
      throw .failed("\(error)")
    }
  }

  package func close() {}

  // The structure is plain Swift data, so it cannot be damaged.
  package func checkStructure() -> StructureCheckResult { StructureCheckResult(damaged: [], byteCount: 0) }
  package func damagedSessions() -> [DamagePlace] { [] }
  package func interruptStructureCheck() {}
  package func dropKernelPageCache() {}
  package func rebuildIfRecordsIntact(_ part: DerivedIndexPart) -> Bool { true }
  package func byteCount() -> Int { 0 }
  package func trimFilesReturningReusableBytes() -> Int { 0 }

  private func take(_ layer: ChangeLayer, _ mark: [UInt8]?) {
    self.state.withLock { state in
      if let mark { state.importMark = mark }
      for (inode, change) in layer.records { state.records[inode] = change.record }
      for (key, group) in layer.groups { state.groups[key] = group.isEmpty ? nil : group }
      state.groupsPerCallMax = max(state.groupsPerCallMax, layer.groups.count)
      for (inode, items) in layer.truncations { state.truncations[inode] = items.isEmpty ? nil : items }
      for session in layer.evicted {
        state.sessions[session] = nil
        state.results[session] = nil
      }
      for (session, results) in layer.results { state.results[session, default: [:]].merge(results) { $1 } }
      for (session, header) in layer.sessions {
        state.sessions[session] = header
        state.results[session] = state.results[session]?
          .filter { $0.key > header.highestSequence || header.highestSequence - $0.key < 1_024 }
      }
      for (session, sequence) in layer.removedResults { state.results[session]?[sequence] = nil }
      for digest in layer.removedCertificates { state.certificates[digest] = nil }
      state.certificates.merge(layer.certificates) { $1 }
      state.facts.merge(layer.facts) { $1 }
      state.facts = state.facts.filter { !$0.value.isEmpty }
      state.applied = (layer.lastIndex, layer.lastTerm)
    }
  }
}

private final class SimulatedIndexSnapshot: StoreIndexSnapshot {
  private let state: SimulatedIndex.State
  private let isClosed = Mutex(false)
  private let rows: [(cursor: SnapshotCursor, row: IndexRow)]

  init(_ state: SimulatedIndex.State) {
    self.state = state
    var rows: [(cursor: SnapshotCursor, row: IndexRow)] = []
    for (inode, record) in state.records { rows.append((.record(inode), .record(record))) }
    // The row is at the end of its group, so that it follows every cursor within the group and the one after it.
    for (key, group) in state.groups
    where state.truncations[key.inode]?.contains(where: { $0.removes(key, version: group.version) }) != true {
      rows.append((.blocks(key, covered: 64), .group(key, group)))
    }
    for (session, header) in state.sessions { rows.append((.session(session), .session(session, header))) }
    for (session, results) in state.results {
      for (sequence, bytes) in results where sequence <= state.sessions[session]?.highestSequence ?? 0 {
        rows.append(
          (.result(session, sequence: sequence), .result(session, sequence: sequence, bytes: bytes)))
      }
    }
    for (digest, bytes) in state.certificates {
      rows.append((.certificate(digest), .certificate(digest, bytes: bytes)))
    }
    for (key, value) in state.facts { rows.append((.fact(key), .fact(key: key, value: value))) }
    self.rows = rows.sorted { $0.cursor < $1.cursor }
  }

  func lastApplied() -> (index: LogIndex, term: UInt64) { self.state.applied }

  func rowCounts() -> SnapshotCounts {
    var counts = SnapshotCounts()
    for (_, row) in self.rows {
      switch row {
      case .record: counts.records += 1
      case .group: counts.blockGroups += 1
      case .session: counts.sessions += 1
      case .result: counts.results += 1
      case .certificate: counts.certificates += 1
      case .fact: counts.facts += 1
      }
    }
    return counts
  }

  func forEachRow(
    after cursor: SnapshotCursor?, _ body: (IndexRow) throws(StoreError) -> Bool
  ) throws(StoreError) {
    if self.isClosed.withLock({ $0 }) { throw .closed }
    for (place, row) in self.rows {
      if let cursor, place < cursor { continue }
      if let cursor, place == cursor {
        guard case .group = row else { continue }
      }
      guard try body(row) else { return }
    }
  }

  func scanIncludingDamaged(
    _ kind: SnapshotItemKind, after cursor: SnapshotCursor?, _ body: (ScannedRow) -> Bool
  ) throws(StoreError) {
    try self.forEachRow(after: cursor) { row throws(StoreError) in row.cursor.kind != kind || body(.whole(row)) }
  }

  func verifyParentTable(after row: ParentRow?, countMax: Int) -> ParentTableScan {
    ParentTableScan(next: nil, rowCount: 0, isWrong: false)
  }

  func close() { self.isClosed.withLock { $0 = true } }
}
