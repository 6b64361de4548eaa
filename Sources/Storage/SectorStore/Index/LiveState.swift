// SPDX-License-Identifier: Apache-2.0

internal import Support

/// The applied state and the index beneath it. It returns the newest applied data, from memory if possible.
final class LiveState: Sendable {
  let state: Mutex<AppliedState>
  /// Damage found by reads and scrubs. It has its own lock, so that recording damage does not delay access to `state`.
  let damage = Mutex(KnownDamage())
  /// The damage that made the store fail, if damage was the reason.
  let fatalDamage = Mutex<DamagePlace?>(nil)
  let index: any StoreIndex

  init(_ state: AppliedState, index: any StoreIndex) {
    self.state = Mutex(state)
    self.index = index
  }

  /// Throws the error that stopped the store, if it has failed.
  func throwIfFailed() throws(StoreError) {
    if let failure = self.state.withLock({ $0.failure }) { throw failure }
  }

  /// Records damage that a read has found.
  func reportDamage(_ error: StoreError) {
    if case .damaged(let place) = error { self.damage.withLock { $0.note(place) } }
  }

  /// Runs `body` and records damage that it throws.
  private func reportingDamage<Value>(_ body: () throws(StoreError) -> Value) throws(StoreError) -> Value {
    do throws(StoreError) { return try body() } catch {
      self.reportDamage(error)
      throw error
    }
  }

  func record(_ inode: UInt64) throws(StoreError) -> StoredRecord? {
    let (found, count) = self.state.withLock { ($0.record(inode), $0.checkpointCount) }
    if case .value(let record) = found { return record }
    let record = try self.reportingDamage { () throws(StoreError) in try self.index.record(inode) }
    if let record { self.state.withLock { $0.cacheIfCurrent(record, checkpointCount: count) } }
    return record
  }

  /// Reads the records that are not in memory in one transaction. Nil for a record that is missing or unreadable.
  func intactRecords(_ inodes: [UInt64], caches: Bool) throws(StoreError) -> [StoredRecord?] {
    var records: [StoredRecord?] = Array(repeating: nil, count: inodes.count)
    var onDisk: [Int] = []
    let count: UInt64 = self.state.withLock { state in
      for (position, inode) in inodes.enumerated() {
        if case .value(let record) = state.record(inode) { records[position] = record } else { onDisk.append(position) }
      }
      return state.checkpointCount
    }
    if onDisk.isEmpty { return records }
    let rows: [StoredRecord?] = try self.index.intactRecords(onDisk.map { inodes[$0] })
    for (position, row) in zip(onDisk, rows) { records[position] = row }
    if caches {
      self.state.withLock { state in
        for case let row? in rows { state.cacheIfCurrent(row, checkpointCount: count) }
      }
    }
    return records
  }

  func blockGroup(_ key: BlockGroupKey) throws(StoreError) -> BlockGroup? {
    while true {
      let (found, count) = self.state.withLock { ($0.blockGroup(key), $0.checkpointCount) }
      if case .value(let group) = found { return group }
      let row = try self.reportingDamage { () throws(StoreError) in try self.index.blockGroup(key) }
      let newest = self.state.withLock { $0.blockGroup(key, row: row, checkpointCount: count) }
      if case .value(let group) = newest { return group }
    }
  }

  /// Groups that a truncation of their inode may affect: all of them if they are not more than `countMax`.
  func blockGroupKeys(
    inode: UInt64, affectedBy truncation: BlockTruncation, countMax: Int
  ) throws(StoreError) -> Set<BlockGroupKey> {
    // Read the layers first: a layer that is written to the index meanwhile is then found there.
    var (keys, isInIndex) = self.state.withLock {
      ($0.blockGroupKeysInLayers(inode: inode, affectedBy: truncation), inode <= $0.indexInodeMax)
    }
    if isInIndex, keys.count <= countMax {
      keys.formUnion(try self.index.blockGroupKeys(inode: inode, affectedBy: truncation, countMax: countMax + 1))
    }
    return keys
  }

  // MARK: Truncations of very many groups

  /// Removes the next groups that were truncated from the state, so that the next checkpoint removes them from the
  /// index. Reads at most `countMax` groups. Must run on the checkpointing thread.
  func removeTruncatedGroups(countMax: Int) throws(StoreError) {
    var remaining = countMax
    while remaining > 0, let (inode, last) = self.state.withLock({ $0.nextRemovableTruncatedGroups }) {
      let rows = try self.index.blockGroups(inode: inode, after: last, countMax: remaining)
      self.state.withLock { $0.removeTruncatedGroups(rows, of: inode, isAtEnd: rows.count < remaining) }
      remaining -= max(rows.count, 1)
    }
  }

  /// Removes all truncated groups of an inode from the state, in steps of `countMax`. Must run while an entry is
  /// applied.
  func removeAllTruncatedGroups(inode: UInt64, countMax: Int) throws(StoreError) {
    self.state.withLock { state in
      let all = BlockTruncation(version: .max, keptCounts: [])
      for key in state.blockGroupKeysInLayers(inode: inode, affectedBy: all) { state.removeIfTruncated(key, row: nil) }
    }
    var last: BlockGroupKey?
    var isAtEnd = false
    while !isAtEnd {
      let count = self.state.withLock { $0.checkpointCount }
      let rows = try self.index.blockGroups(inode: inode, after: last, countMax: countMax)
      let isCurrent = self.state.withLock { state in
        guard state.checkpointCount == count else { return false }
        for row in rows { state.removeIfTruncated(row.key, row: row.group) }
        return true
      }
      guard isCurrent else { continue }
      last = rows.last?.key
      isAtEnd = rows.count < countMax
    }
    self.state.withLock { $0.endTruncations(of: inode) }
  }

  /// Removes a group from the state if it was truncated, so that a change can add blocks. Must run while an entry is
  /// applied.
  func removeIfTruncated(_ key: BlockGroupKey) throws(StoreError) {
    while true {
      let (found, count) = self.state.withLock { ($0.storedBlockGroup(key), $0.checkpointCount) }
      let group =
        switch found {
        case .value(let group): group
        case .inIndex: try self.reportingDamage { () throws(StoreError) in try self.index.blockGroup(key) }
        }
      guard let group else { return }
      let isCurrent = self.state.withLock { state in
        guard state.checkpointCount == count else { return false }
        state.removeIfTruncated(key, row: group)
        return true
      }
      if isCurrent { return }
    }
  }

  func operationStatus(_ session: SessionID, sequence: UInt64) throws(StoreError) -> OperationStatus {
    if let status = self.state.withLock({ $0.operationStatusInMemory(session, sequence: sequence) }) { return status }
    // A result leaves the layers only after it is in the index.
    let result = try self.reportingDamage { () throws(StoreError) in try self.index.result(session, sequence: sequence)
    }
    return result.map { .applied(result: $0) } ?? .new
  }

  func certificate(_ digest: Digest) throws(StoreError) -> [UInt8]? {
    if let bytes = self.state.withLock({ $0.certificateInLayers(digest) }) { return bytes }
    return try self.reportingDamage { () throws(StoreError) in try self.index.certificate(digest) }
  }

  func inodes(parent: UInt64) throws(StoreError) -> [UInt64] {
    try self.combinedInodes { () throws(StoreError) in
      try self.index.inodes(parent: parent)
    } overlay: {
      $0.overlay(&$1, parent: parent)
    }
  }

  func inodes(flag: RecordFlags) throws(StoreError) -> [UInt64] {
    try self.combinedInodes { () throws(StoreError) in
      try self.index.inodes(flag: flag)
    } overlay: {
      $0.overlay(&$1, flag: flag)
    }
  }

  func inodes(_ selection: InodeSelection) throws(StoreError) -> [UInt64] {
    try self.combinedInodes { () throws(StoreError) in
      try self.index.inodes(selection)
    } overlay: {
      $0.overlay(&$1, selection)
    }
  }

  private func combinedInodes(
    index: () throws(StoreError) -> [UInt64], overlay: (AppliedState, inout Set<UInt64>) -> Void
  ) throws(StoreError) -> [UInt64] {
    while true {
      let before = self.state.withLock { $0.checkpointCount }
      var inodes = Set(try self.reportingDamage(index))
      let isComplete = self.state.withLock { state in
        // If at most one layer was written to the index meanwhile, its changes are still in `lastCheckpointedLayer`.
        guard state.checkpointCount <= before + 1 else { return false }
        overlay(state, &inodes)
        return true
      }
      if isComplete { return inodes.sorted() }
    }
  }
}

extension AppliedState {
  /// The state that an index contains.
  init(
    of index: any StoreIndex, facts: [String: [UInt8]], applied: (index: LogIndex, term: UInt64),
    _ configuration: StoreConfiguration
  ) throws(StoreError) {
    // Refuse a version that this release does not know. The header of a restored store does not tell it.
    _ = try StoreVersion.number(inFact: facts[StoreVersion.factKey])
    self.init(
      appliedIndex: applied.index, appliedTerm: applied.term, inodeMax: try index.inodeMax(),
      sessions: SessionHeaderTable(
        countMax: configuration.sessionCountMax, ownerCountMax: configuration.sessionsPerOwnerMax,
        headers: try index.sessions()),
      facts: facts, quotas: try QuotaTable(facts: facts), truncations: try index.truncations(),
      cacheBytesMax: configuration.bytesPerCacheMax,
      retainedEntriesMin: configuration.retainedEntriesMin, retainedLogBytesMin: configuration.retainedLogBytesMin,
      retainedSlotsMax: configuration.checkpointThresholdSupersededBytes / StoreConfiguration.nodeSize)
  }
}
