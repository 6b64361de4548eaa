// SPDX-License-Identifier: Apache-2.0

internal import Crypto
internal import Support

/// Applies log entries: holds the entries that are in the log but not applied yet, and the state that they change.
///
/// It has its own lock, so that applying an entry never waits while later entries are synced to the disk.
struct Applier: Sendable {
  private let live: LiveState
  private let configuration: StoreConfiguration
  /// The entries to apply, oldest first. Those before `unappliedStart` have been applied already.
  private var unappliedEntries: [Entry] = []
  private var unappliedStart = 0
  /// The blocks of entries through this index are in their slots.
  private var blocksWrittenThrough: LogIndex

  struct Entry: Sendable {
    var index: LogIndex
    var term: UInt64
    var content: LogContent
    var logBytes: Int
    /// The caller that waits for the entry, if the store numbered the entry itself.
    var pending: PendingChange?
  }

  /// The results of applied entries.
  struct ApplyResult: Sendable {
    var entries: [AppliedEntry] = []
    var pending: [(pending: PendingChange, result: Result<LogIndex, StoreError>)] = []
    /// Whether an entry changed data that a member needs to find the other members; see
    /// ``SectorStore/clusterMemberFactPrefix``.
    var changedMembersOrCredentials = false
    /// Whether damage on this disk kept a change from being applied. Replicas that are added later would apply it, so
    /// they must get a snapshot instead of these entries.
    var wasDamaged = false
    /// Whether all requested entries that are in the log were applied.
    var isComplete = true
  }

  init(live: LiveState, configuration: StoreConfiguration) {
    self.live = live
    self.configuration = configuration
    self.blocksWrittenThrough = live.state.withLock { $0.appliedIndex }
  }

  // MARK: Entries not applied yet

  /// Adds entries that follow the present ones.
  mutating func append(_ entries: some Sequence<Entry>) {
    if self.unappliedStart > self.unappliedEntries.count / 2 {
      self.unappliedEntries.removeSubrange(..<self.unappliedStart)
      self.unappliedStart = 0
    }
    self.unappliedEntries.append(contentsOf: entries)
  }

  /// Notes that the blocks of all entries through this one are in their slots.
  mutating func markBlocksWritten(through index: LogIndex) {
    self.blocksWrittenThrough = max(self.blocksWrittenThrough, index)
  }

  /// Removes the entries from `index` on, and returns the slots of their blocks.
  mutating func truncate(from index: LogIndex) -> [LoggedChange.BlockPlacement] {
    var blocks: [LoggedChange.BlockPlacement] = []
    while self.unappliedEntries.count > self.unappliedStart, let last = self.unappliedEntries.last, last.index >= index
    {
      blocks += last.content.blocks
      self.unappliedEntries.removeLast()
    }
    // New entries will have these indexes. Their blocks are not in the slots yet.
    self.blocksWrittenThrough = min(self.blocksWrittenThrough, LogIndex(index.rawValue - 1))
    return blocks
  }

  /// Callers that wait for entries not applied yet, for when the store has failed.
  var awaitedChanges: [PendingChange] { self.unappliedEntries[self.unappliedStart...].compactMap(\.pending) }

  /// The slots of the entries that are in the log and not applied yet.
  var unappliedSlots: SlotNumbers {
    self.unappliedEntries[self.unappliedStart...].reduce(into: SlotNumbers()) { $0.append($1.content.blocks) }
  }

  /// Headers of the entries that are in the log and not applied yet.
  var unappliedHeaders: [LogEntryHeader] {
    self.unappliedEntries[self.unappliedStart...].map { entry in
      entry.content.header(term: entry.term, logBytes: entry.logBytes, self.configuration)
    }
  }

  // MARK: Applying

  /// Applies entries through this one, in order. If it throws, `applied` has the results up to there.
  ///
  /// - Parameters:
  ///   - refusesDamaged: whether a change that needs damaged data is refused; otherwise, the error is thrown. With
  ///     other replicas, which would apply the change, the store must stop instead of refusing it.
  ///   - mayWait: whether the index may be read. If not, this stops with `isComplete` false at an entry that needs the
  ///     index, or whose blocks are not in their slots yet.
  mutating func applyEntries(
    through index: LogIndex, refusesDamaged: Bool, mayWait: Bool, into applied: inout ApplyResult
  ) throws(StoreError) {
    while self.unappliedStart < self.unappliedEntries.count, self.unappliedEntries[self.unappliedStart].index <= index {
      let entry = self.unappliedEntries[self.unappliedStart]
      guard entry.index <= self.blocksWrittenThrough, mayWait || self.canApplyWithoutDisk(entry.content) else {
        applied.isComplete = false
        break
      }
      guard entry.index == self.live.state.withLock({ $0.appliedIndex.next }) else {
        throw .damaged(.logEntry(entry.index))
      }
      var result: Result<Void, StoreError> = .success(())
      var records: [RecordChange] = []
      var facts: [Change.Fact] = []
      switch entry.content {
      case .noop:
        self.live.state.withLock {
          $0.applyWithoutEffects(index: entry.index, term: entry.term, logBytes: entry.logBytes, blocks: [])
        }
      case .membership(let bytes):
        applied.changedMembersOrCredentials = true
        self.live.state.withLock {
          $0.setFact(SectorStore.membershipFactKey, SectorStore.membershipFactValue(bytes, at: entry.index))
          $0.applyWithoutEffects(index: entry.index, term: entry.term, logBytes: entry.logBytes, blocks: [])
        }
      case .change(let body):
        do throws(StoreError) {
          let effects = try self.effects(of: body, entry, refusesDamaged: refusesDamaged)
          self.live.state.withLock { $0.apply(effects) }
          records = body.records
          facts = body.facts
          if body.changesMembersOrCredentials { applied.changedMembersOrCredentials = true }
        } catch {
          switch error {
          case .failed, .io, .noSpace: throw error
          case .damaged:
            guard refusesDamaged else { throw error }
            applied.wasDamaged = true
          case .unknownSession(let session):
            // It may be a session whose row is damaged here. Other replicas know it, and apply the change.
            if !refusesDamaged, self.live.state.withLock({ $0.hasDamagedSessions }) {
              throw .damaged(.session(session))
            }
          default: break
          }
          self.live.state.withLock {
            $0.applyWithoutEffects(index: entry.index, term: entry.term, logBytes: entry.logBytes, blocks: body.blocks)
          }
          result = .failure(error)
        }
      }
      if let pending = entry.pending { applied.pending.append((pending, result.map { entry.index })) }
      applied.entries.append(
        AppliedEntry(index: entry.index, term: entry.term, result: result, records: records, facts: facts))
      self.unappliedStart += 1
    }
    if self.unappliedStart == self.unappliedEntries.count {
      self.unappliedEntries.removeAll(keepingCapacity: true)
      self.unappliedStart = 0
    }
  }

  /// Whether all data needed to apply this entry is in memory. If a checkpoint changes that, the index is read.
  private func canApplyWithoutDisk(_ content: LogContent) -> Bool {
    guard case .change(let body) = content else { return true }
    return self.live.state.withLock { state in
      func isRecordStateInMemory(_ inode: UInt64) -> Bool {
        if case .value = state.record(inode) { true } else { false }
      }
      func isNewerThanIndex(_ inode: UInt64) -> Bool { inode > state.indexInodeMax }
      return state.canUpdateQuotasWithoutDisk(for: body)
        && body.conditions.allSatisfy { isRecordStateInMemory($0.inode) }
        && body.records.allSatisfy { change in
          switch change {
          case .remove(let inode): isNewerThanIndex(inode)
          case .put(let record):
            isRecordStateInMemory(record.inode) && !state.hasTruncation(of: record.inode, after: record.version)
          }
        }
        && body.truncations.allSatisfy { isNewerThanIndex($0.inode) }
        && body.operations.allSatisfy { state.operationStatusInMemory($0.session, sequence: $0.sequence) != nil }
        && body.blocks.allSatisfy { blocks in
          let last = blocks.index + UInt64(max(blocks.checksums.count, 1) - 1)
          return (blocks.index >> 6...last >> 6).allSatisfy { number in
            let key = BlockGroupKey(inode: blocks.inode, level: blocks.level, group: number)
            return if case .value = state.blockGroup(key) { true } else { false }
          }
        }
    }
  }

  /// The effects of a change on the present state. Throws the reason if the change must not be applied.
  private func effects(
    of body: LoggedChange, _ entry: Entry, refusesDamaged: Bool
  ) throws(StoreError) -> AppliedState.PlannedEntryEffects {
    var damagedVersions: [UInt64: UInt64] = [:]
    do throws(StoreError) { try self.checkConditions(body, damagedVersions) } catch {
      guard case .damaged(.record) = error, refusesDamaged else { throw error }
      // The change may have been applied before, with the record from memory. Then it must not be refused now.
      damagedVersions = try self.damagedRecordVersions(expectedBy: body)
      try self.checkConditions(body, damagedVersions)
    }
    try self.checkOperationsAreNew(body)
    let quotas = try self.live.quotaUpdates(for: body, refusesDamaged: refusesDamaged)
    let edits = try self.blockMapEdits(body, damagedVersions)
    return AppliedState.PlannedEntryEffects(
      index: entry.index, term: entry.term, logBytes: entry.logBytes, body: body, groups: edits.items,
      truncations: edits.truncations, quotas: quotas)
  }

  /// The versions of damaged records, by inode, if a change expects these versions. It needs nothing else of them.
  ///
  /// A row that has the expected version although its checksum is wrong is damaged in another place.
  private func damagedRecordVersions(expectedBy body: LoggedChange) throws(StoreError) -> [UInt64: UInt64] {
    var versions: [UInt64: UInt64] = [:]
    for condition in body.conditions where condition.digest == nil {
      do throws(StoreError) { _ = try self.live.record(condition.inode) } catch {
        guard case .damaged(.record) = error else { throw error }
        let version = try self.live.index.unverifiedRecordVersion(condition.inode)
        if version == condition.version { versions[condition.inode] = version }
      }
    }
    return versions
  }

  private func checkConditions(_ body: LoggedChange, _ damagedVersions: [UInt64: UInt64]) throws(StoreError) {
    for condition in body.conditions where damagedVersions[condition.inode] == nil {
      let current = try self.live.record(condition.inode)
      guard current?.version == condition.version,
        condition.digest == nil || current.map({ Self.digest($0.bytes) }) == condition.digest
      else { throw .conditionFailed(inode: condition.inode, current: current?.version) }
    }
    for case .put(let record) in body.records {
      if let current = try self.version(record.inode, damagedVersions), current >= record.version {
        throw .invalidChange(.versionNotHigher)
      }
    }
  }

  private func version(_ inode: UInt64, _ damagedVersions: [UInt64: UInt64]) throws(StoreError) -> UInt64? {
    if let version = damagedVersions[inode] { return version }
    return try self.live.record(inode)?.version
  }

  private static func digest(_ bytes: [UInt8]) -> Digest? { Digest(Array(SHA256.hash(data: bytes))) }

  private func checkOperationsAreNew(_ body: LoggedChange) throws(StoreError) {
    for operation in body.operations {
      let (session, sequence) = (operation.session, operation.sequence)
      switch try self.live.operationStatus(session, sequence: sequence) {
      case .new: break
      case .applied: throw .alreadyApplied(session, sequence: sequence)
      case .tooOld: throw .operationTooOld(session, sequence: sequence)
      case .unknownSession:
        guard body.sessionsOpened.contains(where: { $0.session == session }) else { throw .unknownSession(session) }
      }
    }
  }

  // MARK: Block map

  /// The edits of the block map that an entry makes, based on the state before it.
  private func blockMapEdits(
    _ body: LoggedChange, _ damagedVersions: [UInt64: UInt64]
  ) throws(StoreError) -> BlockGroupEdits {
    try self.purgeBlocksOfReusedInodes(before: body)
    var edits = BlockGroupEdits()
    for case .remove(let inode) in body.records {
      // Give the removal a version that is later than any pinned one.
      let version = (try self.version(inode, damagedVersions) ?? 0) + 1
      try self.addTruncationEdits(inode, keptCounts: [], version: version, in: &edits)
    }
    guard !body.blocks.isEmpty || !body.truncations.isEmpty else { return edits }
    var versions: [UInt64: UInt64] = [:]
    for case .put(let record) in body.records { versions[record.inode] = record.version }
    for truncation in body.truncations {
      guard let version = versions[truncation.inode] else { throw .invalidChange(.blocksWithoutRecord) }
      try self.addTruncationEdits(truncation.inode, keptCounts: truncation.keptCounts, version: version, in: &edits)
    }
    for blocks in body.blocks {
      guard let version = versions[blocks.inode] else { throw .invalidChange(.blocksWithoutRecord) }
      try self.addBlockEdits(blocks, version: version, in: &edits)
    }
    return edits
  }

  /// If a change uses the number of a removed inode again, removes the rest of that inode's blocks first. Otherwise,
  /// they could not be told from blocks of the new inode, which may have the same versions.
  private func purgeBlocksOfReusedInodes(before body: LoggedChange) throws(StoreError) {
    let inodes = self.live.state.withLock { state in
      body.records.compactMap { change -> UInt64? in
        guard case .put(let record) = change, state.hasTruncation(of: record.inode, after: record.version) else {
          return nil
        }
        return record.inode
      }
    }
    for inode in inodes {
      try self.live.removeAllTruncatedGroups(
        inode: inode, countMax: self.configuration.removedBlockGroupsPerStepMax)
    }
  }

  private func addTruncationEdits(
    _ inode: UInt64, keptCounts: [UInt64], version: UInt64, in edits: inout BlockGroupEdits
  ) throws(StoreError) {
    let truncation = BlockTruncation(version: version, keptCounts: keptCounts)
    let countMax = max(self.configuration.removedBlockGroupsPerStepMax - edits.items.count, 0)
    var keys = try self.live.blockGroupKeys(inode: inode, affectedBy: truncation, countMax: countMax)
    if keys.count > countMax {
      // Edit only the groups that keep some of their blocks.
      edits.truncations[inode] = truncation
      keys = []
      for (level, kept) in keptCounts.enumerated() where kept & 63 != 0 {
        keys.insert(BlockGroupKey(inode: inode, level: UInt8(level), group: kept >> 6))
      }
    }
    for key in keys {
      let kept = truncation.keptCount(level: key.level)
      let base: BlockGroup
      do throws(StoreError) {
        guard let stored = try self.live.blockGroup(key), !stored.isEmpty else { continue }
        base = stored
      } catch {
        guard case .damaged = error, kept <= key.firstIndex else { throw error }
        // The group's row is damaged, so the slots of its blocks are unknown. They are freed when the store is opened
        // the next time.
        edits.append(.init(key: key, base: nil, new: BlockGroup(version: version, pointers: [])))
        continue
      }
      var new = base
      new.version = version
      new.truncate(to: kept > key.firstIndex ? Int(kept - key.firstIndex) : 0)
      if new.pointers != base.pointers { edits.append(.init(key: key, base: base, new: new)) }
    }
  }

  private func addBlockEdits(
    _ blocks: LoggedChange.BlockPlacement, version: UInt64, in edits: inout BlockGroupEdits
  ) throws(StoreError) {
    let truncation = edits.truncations[blocks.inode]
    let wasTruncated = self.live.state.withLock { $0.hasTruncation(of: blocks.inode) }
    var index = blocks.index
    var number = 0
    var item = -1
    for run in blocks.runs {
      for slot in run.first..<run.first + UInt64(run.count) {
        let key = BlockGroupKey(inode: blocks.inode, level: blocks.level, group: index >> 6)
        if item < 0 || index & 63 == 0 {
          if let known = edits.find(key) {
            item = known
          } else {
            if wasTruncated { try self.live.removeIfTruncated(key) }
            let base = try self.live.blockGroup(key)
            // The change itself may truncate the inode.
            var new = truncation?.removes(key, version: 0) == true ? .empty : base ?? .empty
            new.version = version
            item = edits.append(.init(key: key, base: base, new: new))
          }
        }
        edits.items[item].new[Int(index & 63)] = BlockPointer(slot: slot, checksum: blocks.checksums[number])
        index += 1
        number += 1
      }
    }
  }

  /// The edits of one entry, at most one for each group.
  private struct BlockGroupEdits {
    var items: [AppliedState.BlockGroupEdit] = []
    /// Truncations by inode that affect too many groups to edit all of them.
    var truncations: [UInt64: BlockTruncation] = [:]
    private var itemIndexByKey: [BlockGroupKey: Int] = [:]

    func find(_ key: BlockGroupKey) -> Int? {
      if self.items.count <= 8 { return self.items.firstIndex { $0.key == key } }
      return self.itemIndexByKey[key]
    }

    @discardableResult
    mutating func append(_ edit: AppliedState.BlockGroupEdit) -> Int {
      self.items.append(edit)
      if self.items.count == 9 {
        for (place, item) in self.items.enumerated() { self.itemIndexByKey[item.key] = place }
      } else if self.items.count > 9 {
        self.itemIndexByKey[edit.key] = self.items.count - 1
      }
      return self.items.count - 1
    }
  }
}

/// The applier behind a lock, shared by all threads.
final class SharedApplier: Sendable {
  let state: Mutex<Applier>

  init(_ applier: Applier) { self.state = Mutex(applier) }
}

extension LoggedChange {
  /// Whether the entry changes the members of a cluster or the credentials of callers.
  fileprivate var changesMembersOrCredentials: Bool {
    self.facts.contains { $0.key.hasPrefix(SectorStore.clusterMemberFactPrefix) }
      || self.records.contains { change in
        if case .put(let record) = change { record.flags.contains(.credential) } else { false }
      }
  }
}
