// SPDX-License-Identifier: Apache-2.0

internal import Support

/// Applies the remains of a log to the remains of an index, by the store's own rules.
///
/// An entry that builds on a lost one fails its conditions, and is refused as a whole. So the result is consistent, and
/// only the files that such entries change are outdated.
struct SalvageReplay {
  /// The inodes of the entries that were refused after a loss.
  private(set) var outdatedInodes: Set<UInt64> = []
  private let live: LiveState
  private var applier: Applier
  /// Whether the state may differ from the one that the entries met. If not, a refused entry was refused then, too.
  private var isDoubtful: Bool
  private var checksSessions: Bool
  /// Whether an entry may replace a record that is missing, because its row may be lost.
  private var replacesLostRecords: Bool
  private var removedInodes: Set<UInt64> = []

  /// - Parameter isExact: whether the index is known to be in the state just before the first entry.
  init(
    _ index: SQLiteIndex, applied: (index: LogIndex, term: UInt64), from remains: IndexRemains, isExact: Bool,
    _ configuration: StoreConfiguration
  ) throws(StoreError) {
    let facts: [String: [UInt8]] = try index.facts()
    self.live = LiveState(
      try AppliedState(of: index, facts: facts, applied: applied, configuration), index: index)
    self.applier = Applier(live: self.live, configuration: configuration)
    self.isDoubtful = !isExact || remains.mayLackRows(of: .records) || remains.mayLackRows(of: .facts)
    self.checksSessions = isExact && !remains.mayLackRows(of: .sessions) && !remains.mayLackRows(of: .results)
    self.replacesLostRecords = isExact && remains.mayLackRows(of: .records)
  }

  mutating func skipLostEntries() {
    (self.isDoubtful, self.checksSessions, self.replacesLostRecords) = (true, false, false)
  }

  /// Returns the records that the entry has written.
  mutating func apply(_ change: LoggedChange, term: UInt64) throws(StoreError) -> [StoredRecord] {
    var change: LoggedChange = change
    if !self.checksSessions { (change.operations, change.sessionsOpened) = ([], []) }
    for inode in change.conditions.filter({ $0.version != nil }).map(\.inode) where self.replacesLostRecords {
      guard !self.removedInodes.contains(inode), !self.outdatedInodes.contains(inode),
        try self.live.record(inode) == nil
      else { continue }
      change.conditions.removeAll { $0.inode == inode }
    }
    let index: LogIndex = self.live.state.withLock { $0.appliedIndex.next }
    self.applier.append([Applier.Entry(index: index, term: term, content: .change(change), logBytes: 0)])
    self.applier.markBlocksWritten(through: index)
    var applied: Applier.ApplyResult = Applier.ApplyResult()
    try self.applier.applyEntries(through: index, refusesDamaged: true, mayWait: true, into: &applied)
    guard case .success? = applied.entries.first?.result else {
      if self.isDoubtful { self.outdatedInodes.formUnion(change.records.map(\.inode)) }
      return []
    }
    for case .remove(let inode) in change.records { self.removedInodes.insert(inode) }
    return change.records.compactMap { if case .put(let record) = $0 { record } else { nil } }
  }

  /// Writes the result to the index.
  func finish() throws(StoreError) {
    guard var layer = self.live.state.withLock({ $0.freezeActiveLayer() }) ?? (self.isDoubtful ? ChangeLayer() : nil)
    else { return }
    // Quotas are counted again, because they include files that are lost.
    for quota in self.live.state.withLock({ Array($0.quotas.all) }) where self.isDoubtful {
      layer.facts[quota.factKey] = Quota(quota.scope, path: quota.path, limit: quota.limit).bytes
    }
    try self.live.index.write(layer)
  }
}
