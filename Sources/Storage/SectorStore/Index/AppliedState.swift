// SPDX-License-Identifier: Apache-2.0

internal import Support

/// The result of all applied entries, and the data needed to read it: layers over the index, pinned versions,
/// superseded blocks. Protected by the store's lock; performs no I/O.
struct AppliedState: Sendable {
  /// The layer that receives the changes of newly applied entries.
  private(set) var active = ChangeLayer()
  /// The layer that a checkpoint is writing to the index.
  private(set) var frozen: ChangeLayer?
  /// The layer that was written to the index last, kept as a cache of recent changes.
  private(set) var lastCheckpointedLayer = ChangeLayer()
  private var recordCache: ApproximateLRUCache<UInt64, StoredRecord>
  private var blockGroupCache: ApproximateLRUCache<BlockGroupKey, BlockGroup>
  private(set) var sessions: SessionHeaderTable
  /// For sessions with results in the active layer: lower layers and the index have no result with a higher number.
  private var highestSequenceBelow: [SessionID: UInt64] = [:]
  /// The last sessions that this store has lost: at least 65,536 of them. Other replicas may remember others, so this
  /// must not influence how entries are applied.
  private var lostSessions = ApproximateLRUCache<SessionID, Void>(bytesMax: 2 * 65_536 * Self.lostSessionByteCount)
  private static let lostSessionByteCount = 32
  /// Whether rows of sessions were damaged when the store was opened. `sessions` lacks these sessions.
  var hasDamagedSessions = false
  private(set) var facts: [String: [UInt8]]
  /// The limits on space that `facts` contains.
  private(set) var quotas: QuotaTable

  private(set) var appliedIndex: LogIndex
  private(set) var appliedTerm: UInt64
  private(set) var checkpointIndex: LogIndex
  /// Incremented by each checkpoint, after which earlier reads from the index may be stale.
  private(set) var checkpointCount: UInt64 = 0
  /// No inode above this number has rows in the index, which saves a lookup for each new inode.
  private(set) var indexInodeMax: UInt64
  private var inodeMax: UInt64

  private var pins: [UInt64: [UInt64: PinCount]] = [:]
  private var supersededBlockGroups: [UInt64: [BlockGroupKey: [SupersededBlockGroup]]] = [:]
  /// For each inode in `supersededBlockGroups`: no kept group ended at a later version than this one.
  private var lastSupersedingVersions: [UInt64: UInt64] = [:]

  /// Truncations by inode whose groups are still stored; see ``BlockTruncation``.
  private var truncations: [UInt64: PendingTruncations]

  /// Slots that only the index still refers to. The next checkpoint frees them, or keeps their blocks for other
  /// members.
  private(set) var slotsFreedByNextCheckpoint = SlotNumbers()
  private var slotsFreedByRunningCheckpoint = SlotNumbers()
  /// Entries that earlier checkpoints have moved to the index, by checkpoint, oldest first. They are retained so that
  /// members that lag can get them instead of a snapshot. Dropped when space is short.
  private var checkpointedEntriesRetainedForMembers: [RetainedEntries] = []
  /// Whether other members of a cluster may ask for entries.
  var retainsEntriesForMembers = false
  /// How much of the log to keep for other members; see `StoreConfiguration`.
  private let retainedLogEntriesMin: UInt64
  private let retainedLogBytesMin: Int
  private let slotsRetainedForMembersMax: Int
  /// Entries after this one can be read whole, including their blocks.
  private(set) var entriesReadableAfter: LogIndex
  /// Slots that are free for reuse, until the writer takes them.
  private var reusableSlots = SlotNumbers()
  /// All freed slots that the writer has not taken yet, at any stage. Its only purpose is ``slotViolation``.
  private var freedSlots: SlotNumbers = SlotNumbers()
  /// The part of `freedSlots` that the writer has not compared with its pools yet.
  private var newlyFreedSlots: SlotNumbers = SlotNumbers()
  private var snapshotHolds: SnapshotHolds = SnapshotHolds()
  /// The number of slots to which the block map refers; nil if unknown, because a damaged group was removed.
  var mappedSlotCount: Int?
  var directoryMarks = DirectoryMarks()

  /// Whether the next checkpoint is written even if the index has all entries; see ``scheduleSessionAndFactRewrite()``
  /// and ``removeIfTruncated(_:row:)``.
  private var isCheckpointForced = false

  /// The error that every call throws, if the store has failed.
  var failure: StoreError?
  /// The error that must stop the store if a slot was freed twice. Salvage ignores it, because it reuses no slots.
  var slotViolation: StoreError? { self.freedSlots.hasDuplicate ? .slotFreedTwice : nil }

  /// An earlier state of a group, valid from its version to before `until`.
  private struct SupersededBlockGroup {
    var group: BlockGroup
    var supersededAtVersion: UInt64
    /// Whether the group is known to have had this state since its version. False for holes: they have no row with a
    /// version, so the state may have begun later.
    var isStartVersionKnown: Bool
    /// Slots, with their positions, for which this is the newest kept group that uses them.
    var last: [(slot: UInt64, position: Int)]
  }

  private struct PendingTruncations {
    /// Oldest first.
    var items: [BlockTruncation]
    /// All affected groups up to this one were removed. Nil at the start.
    var removedThrough: BlockGroupKey?
  }

  private struct PinCount {
    var count = 0
    /// Whether all data of the version has been kept since it was the newest.
    var isWhole: Bool
  }

  /// The entries that a checkpoint has moved to the index.
  private struct RetainedEntries {
    var lastIndex: LogIndex
    /// Size of the entries in the log.
    var logBytes: Int
    /// Slots to which only entries through `lastIndex` refer.
    var slots: SlotNumbers
  }

  /// The effects of an entry, computed before they are applied.
  struct PlannedEntryEffects: Sendable {
    var index: LogIndex
    var term: UInt64
    var logBytes: Int
    var body: LoggedChange
    var groups: [BlockGroupEdit] = []
    /// Truncations by inode that affect more groups than are in `groups`.
    var truncations: [UInt64: BlockTruncation] = [:]
    var quotas: [QuotaUpdate] = []
  }

  struct BlockGroupEdit: Sendable {
    var key: BlockGroupKey
    /// The group before the change; nil if it did not exist, or if its row is damaged.
    var base: BlockGroup?
    var new: BlockGroup
  }

  init(
    appliedIndex: LogIndex, appliedTerm: UInt64, inodeMax: UInt64, sessions: SessionHeaderTable,
    facts: [String: [UInt8]], quotas: QuotaTable, truncations: [UInt64: [BlockTruncation]] = [:],
    cacheBytesMax: Int, retainedEntriesMin: UInt64 = 0, retainedLogBytesMin: Int = .max, retainedSlotsMax: Int = .max
  ) {
    self.retainedLogEntriesMin = retainedEntriesMin
    self.retainedLogBytesMin = retainedLogBytesMin
    self.slotsRetainedForMembersMax = retainedSlotsMax
    self.appliedIndex = appliedIndex
    self.appliedTerm = appliedTerm
    self.checkpointIndex = appliedIndex
    self.entriesReadableAfter = appliedIndex
    self.indexInodeMax = inodeMax
    self.inodeMax = inodeMax
    self.sessions = sessions
    self.facts = facts
    self.quotas = quotas
    self.truncations = truncations.mapValues { PendingTruncations(items: $0) }
    self.recordCache = ApproximateLRUCache(bytesMax: cacheBytesMax)
    self.blockGroupCache = ApproximateLRUCache(bytesMax: cacheBytesMax)
    self.active.lastIndex = appliedIndex
    self.active.lastTerm = appliedTerm
  }

  // MARK: Looking up

  enum MemoryLookup<Value> {
    case value(Value?)
    /// Only the index has the answer.
    case inIndex
  }

  mutating func record(_ inode: UInt64) -> MemoryLookup<StoredRecord> {
    if let state = self.active.records[inode] ?? self.frozen?.records[inode]
      ?? self.lastCheckpointedLayer.records[inode]
    {
      return .value(state.record)
    }
    if inode > self.indexInodeMax { return .value(nil) }
    if let record = self.recordCache.value(for: inode) { return .value(record) }
    return .inIndex
  }

  /// The newest version of a group, after pending truncations up to this version of the inode.
  mutating func blockGroup(_ key: BlockGroupKey, truncatedThrough version: UInt64 = .max) -> MemoryLookup<BlockGroup> {
    guard case .value(let group) = self.storedBlockGroup(key) else { return .inIndex }
    return .value(self.truncated(group, key: key, through: version))
  }

  /// The newest version of a group, given its row in the index. `inIndex` if a checkpoint was written since that was
  /// read.
  mutating func blockGroup(
    _ key: BlockGroupKey, row: BlockGroup?, checkpointCount: UInt64
  ) -> MemoryLookup<BlockGroup> {
    guard checkpointCount == self.checkpointCount else { return .inIndex }
    if case .value(let newer) = self.blockGroup(key) { return .value(newer) }
    if let row { self.blockGroupCache.insert(row, for: key, byteCount: row.pointers.count * 16 + 96) }
    return .value(self.truncated(row, key: key, through: .max))
  }

  /// The newest version of a group, before pending truncations.
  mutating func storedBlockGroup(_ key: BlockGroupKey) -> MemoryLookup<BlockGroup> {
    if let group = self.active.groups[key] ?? self.frozen?.groups[key] ?? self.lastCheckpointedLayer.groups[key] {
      return .value(group)
    }
    if key.inode > self.indexInodeMax { return .value(nil) }
    if let group = self.blockGroupCache.value(for: key) { return .value(group) }
    return .inIndex
  }

  /// Caches a record that was read from the index. Ignored if a checkpoint was written since then.
  mutating func cacheIfCurrent(_ record: StoredRecord, checkpointCount: UInt64) {
    guard checkpointCount == self.checkpointCount, case .inIndex = self.record(record.inode) else { return }
    self.recordCache.insert(record, for: record.inode, byteCount: record.bytes.count + 128)
  }

  /// The state of a group at a version, if it was superseded since and kept. `isWhole`: see
  /// ``isFullyPinned(_:version:)``.
  func pastBlockGroup(_ key: BlockGroupKey, version: UInt64, isWhole: Bool) -> BlockGroup? {
    guard let chain = self.supersededBlockGroups[key.inode]?[key] else { return nil }
    let item = chain.last { $0.group.version <= version && version < $0.supersededAtVersion }
    return item.flatMap { isWhole || $0.isStartVersionKnown ? $0.group : nil }
  }

  /// The groups in the layers that a truncation of their inode affects.
  func blockGroupKeysInLayers(inode: UInt64, affectedBy truncation: BlockTruncation) -> Set<BlockGroupKey> {
    var keys: Set<BlockGroupKey> = []
    for layer in [self.lastCheckpointedLayer, self.frozen, self.active] {
      guard let layer else { continue }
      for key in layer.groupsOfInode[inode] ?? [] where truncation.affects(key) {
        if layer.groups[key]?.isEmpty == false { keys.insert(key) } else { keys.remove(key) }
      }
    }
    return keys
  }

  /// The status of an operation; nil if only the index has the answer.
  func operationStatusInMemory(_ session: SessionID, sequence: UInt64) -> OperationStatus? {
    guard let header = self.sessions[session] else { return .unknownSession }
    if sequence > header.highestSequence { return .new }
    if header.highestSequence - sequence >= StoreConfiguration.resultsPerSessionMax { return .tooOld }
    if let result = self.active.results[session]?[sequence] { return .applied(result: result) }
    if let highest = self.highestSequenceBelow[session], sequence > highest { return .new }
    // Results in lower layers belong to an earlier session with the same identifier.
    if self.active.evicted.contains(session) { return .new }
    if let result = self.frozen?.results[session]?[sequence] { return .applied(result: result) }
    if self.frozen?.evicted.contains(session) == true { return .new }
    return nil
  }

  /// Records that a session was evicted, or is damaged.
  mutating func noteLost(_ session: SessionID) {
    self.lostSessions.insert((), for: session, byteCount: Self.lostSessionByteCount)
  }

  mutating func wasLost(_ session: SessionID) -> Bool { self.lostSessions.value(for: session) != nil }

  func certificateInLayers(_ digest: Digest) -> [UInt8]? {
    self.active.certificates[digest] ?? self.frozen?.certificates[digest]
      ?? self.lastCheckpointedLayer.certificates[digest]
  }

  func overlay(_ inodes: inout Set<UInt64>, parent: UInt64) {
    self.lastCheckpointedLayer.overlay(&inodes, parent: parent)
    self.frozen?.overlay(&inodes, parent: parent)
    self.active.overlay(&inodes, parent: parent)
  }

  func overlay(_ inodes: inout Set<UInt64>, _ selection: InodeSelection) {
    self.lastCheckpointedLayer.overlay(&inodes, selection)
    self.frozen?.overlay(&inodes, selection)
    self.active.overlay(&inodes, selection)
  }

  func overlay(_ inodes: inout Set<UInt64>, flag: RecordFlags) {
    self.lastCheckpointedLayer.overlay(&inodes, flag: flag)
    self.frozen?.overlay(&inodes, flag: flag)
    self.active.overlay(&inodes, flag: flag)
  }

  // MARK: Applying

  mutating func apply(_ effects: PlannedEntryEffects) {
    let body = effects.body
    for change in body.records {
      switch change {
      case .put(let record): self.active.put(.put(record), inode: record.inode)
      case .remove(let inode): self.active.put(.removed, inode: inode)
      }
      self.recordCache.remove(change.inode)
      self.directoryMarks.note(change, at: effects.index)
      self.inodeMax = max(self.inodeMax, change.inode)
    }
    self.snapshotHolds.noteFilled(body.blocks)
    for edit in effects.groups { self.replace(edit) }
    for (inode, truncation) in effects.truncations { self.add(truncation, of: inode) }
    for opening in body.sessionsOpened {
      for session in self.sessions.openEvictingOldest(opening, at: effects.index) {
        self.active.sessions[session] = nil
        self.active.results[session] = nil
        self.active.evicted.insert(session)
        self.noteLost(session)
      }
      self.active.sessions[opening.session] = self.sessions[opening.session]
    }
    for operation in body.operations {
      if self.active.results[operation.session] == nil {
        self.highestSequenceBelow[operation.session] = self.sessions[operation.session]?.highestSequence
      }
      self.sessions.apply(operation, at: effects.index)
      self.active.sessions[operation.session] = self.sessions[operation.session]
      self.active.results[operation.session, default: [:]][operation.sequence] = operation.result
    }
    for certificate in body.certificates { self.active.certificates[certificate.digest] = certificate.bytes }
    for fact in body.facts where fact.key != QuotaCommand.factKey { self.setFact(fact.key, fact.value) }
    for update in effects.quotas { self.apply(update) }
    self.advance(to: effects.index, term: effects.term, logBytes: effects.logBytes)
  }

  /// Applies an entry that changes nothing, such as a refused change. The next checkpoint frees the slots of its
  /// blocks.
  mutating func applyWithoutEffects(
    index: LogIndex, term: UInt64, logBytes: Int, blocks: [LoggedChange.BlockPlacement]
  ) {
    // The index never refers to these slots, so no snapshot needs them.
    self.slotsFreedByNextCheckpoint.append(blocks)
    self.freedSlots.append(blocks)
    self.newlyFreedSlots.append(blocks)
    self.advance(to: index, term: term, logBytes: logBytes)
  }

  /// Sets a fact. An empty value removes it.
  mutating func setFact(_ key: String, _ value: [UInt8]) {
    self.active.facts[key] = value
    self.facts[key] = value.isEmpty ? nil : value
  }

  private mutating func apply(_ update: QuotaUpdate) {
    switch update {
    case .put(let quota):
      self.quotas[quota.scope] = quota
      self.setFact(quota.factKey, quota.bytes)
    case .remove(let quota):
      self.quotas[quota.scope] = nil
      self.setFact(quota.factKey, [])
    }
  }

  private mutating func advance(to index: LogIndex, term: UInt64, logBytes: Int) {
    self.appliedIndex = index
    self.appliedTerm = term
    self.active.lastIndex = index
    self.active.lastTerm = term
    self.active.entryCount += 1
    self.active.logBytes += logBytes
  }

  private mutating func replace(_ edit: BlockGroupEdit) {
    self.supersede(edit)
    self.mappedSlotCount? += edit.new.pointers.count { $0.slot != nil }
    self.mappedSlotCount? -= edit.base?.pointers.count { $0.slot != nil } ?? 0
    self.active.put(edit.new, key: edit.key)
    self.blockGroupCache.remove(edit.key)
  }

  /// Keeps the previous group if a pin needs it. The next checkpoint frees slots that no kept group uses.
  private mutating func supersede(_ edit: BlockGroupEdit) {
    let base = edit.base ?? .empty
    var died: [(slot: UInt64, position: Int)] = []
    for (position, pointer) in base.pointers.enumerated() {
      if let slot = pointer.slot, edit.new[position].slot != slot { died.append((slot, position)) }
    }
    let inode = edit.key.inode
    guard let pins = self.pins[inode] else {
      for item in died { self.free(item.slot, level: edit.key.level) }
      return
    }
    var chain = self.supersededBlockGroups[inode]?[edit.key] ?? []
    var old = base
    // A hole has no row with a version. So assume that it began when the last kept state ended.
    if edit.base == nil { old.version = chain.last?.supersededAtVersion ?? 0 }
    if pins.keys.contains(where: { $0 >= old.version && $0 < edit.new.version }) {
      chain.append(
        SupersededBlockGroup(
          group: old, supersededAtVersion: edit.new.version, isStartVersionKnown: edit.base != nil, last: died))
      self.lastSupersedingVersions[inode] = max(self.lastSupersedingVersions[inode] ?? 0, edit.new.version)
    } else {
      self.transferSlotOwnership(died, to: &chain, level: edit.key.level)
    }
    if !chain.isEmpty { self.supersededBlockGroups[inode, default: [:]][edit.key] = chain }
  }

  /// Assigns each slot to the newest kept group that uses it, or to the slots that the next checkpoint frees.
  private mutating func transferSlotOwnership(
    _ slots: [(slot: UInt64, position: Int)], to chain: inout [SupersededBlockGroup], level: UInt8
  ) {
    for item in slots {
      if let heir = chain.lastIndex(where: { $0.group[item.position].slot == item.slot }) {
        chain[heir].last.append(item)
      } else {
        self.free(item.slot, level: level)
      }
    }
  }

  private mutating func free(_ slot: UInt64, level: UInt8) {
    self.slotsFreedByNextCheckpoint.append(slot, level: level)
    self.freedSlots.append(slot, level: level)
    self.newlyFreedSlots.append(slot, level: level)
    self.snapshotHolds.noteFreed(slot, level: level)
  }

  // MARK: Truncations of very many groups

  private mutating func add(_ truncation: BlockTruncation, of inode: UInt64) {
    var items = self.truncations[inode]?.items ?? []
    let pins = self.pins[inode] ?? [:]
    // An earlier truncation only matters for versions between the two.
    items.removeAll { earlier in
      truncation.includes(earlier)
        && !pins.keys.contains { $0 >= earlier.version && $0 < truncation.version }
    }
    items.append(truncation)
    self.truncations[inode] = PendingTruncations(items: items)
    self.active.truncations[inode] = items
  }

  /// The first pending truncation that removed a group with this version.
  private func truncation(removing key: BlockGroupKey, version: UInt64) -> BlockTruncation? {
    if self.truncations.isEmpty { return nil }
    return self.truncations[key.inode]?.items.first { $0.removes(key, version: version) }
  }

  private func truncated(_ group: BlockGroup?, key: BlockGroupKey, through version: UInt64) -> BlockGroup? {
    guard let group, !group.isEmpty, let truncation = self.truncation(removing: key, version: group.version),
      truncation.version <= version
    else { return group }
    return BlockGroup(version: truncation.version, pointers: [])
  }

  /// Whether groups of an inode with this version or a higher one may count as truncated.
  func hasTruncation(of inode: UInt64, after version: UInt64 = 0) -> Bool {
    if self.truncations.isEmpty { return false }
    return self.truncations[inode]?.items.last.map { $0.version > version } ?? false
  }

  /// Whether the index has pending truncations, or will have them after the next checkpoint.
  var hasTruncations: Bool {
    !self.truncations.isEmpty || !self.active.truncations.isEmpty || self.frozen?.truncations.isEmpty == false
  }

  /// Where to continue to remove truncated groups from the index; nil if nothing can be done now. The index must have
  /// the truncation first, because it then has all groups that this affects. Pinned versions may need the groups.
  var nextRemovableTruncatedGroups: (inode: UInt64, after: BlockGroupKey?)? {
    guard !self.truncations.isEmpty, self.frozen == nil else { return nil }
    let next = self.truncations.first { inode, pending in
      self.active.truncations[inode] == nil && !self.arePinned(pending, of: inode)
    }
    return next.map { ($0.key, $0.value.removedThrough) }
  }

  /// Whether a checkpoint would begin or continue to remove truncated groups.
  var canRemoveTruncatedGroups: Bool { !self.active.truncations.isEmpty || self.nextRemovableTruncatedGroups != nil }

  /// Whether the next checkpoints are sure to free slots of truncated groups. An open snapshot may hold these.
  var isRemovingTruncatedGroups: Bool {
    self.snapshotHolds.isEmpty && self.truncations.contains { !self.arePinned($0.value, of: $0.key) }
  }

  /// Whether a pinned version may need the groups that these truncations affect.
  private func arePinned(_ truncations: PendingTruncations, of inode: UInt64) -> Bool {
    guard let pins = self.pins[inode], let last = truncations.items.last else { return false }
    return pins.keys.contains { $0 < last.version }
  }

  /// Removes those of the next groups in the index that were truncated. A damaged group is nil.
  mutating func removeTruncatedGroups(
    _ rows: [(key: BlockGroupKey, group: BlockGroup?)], of inode: UInt64, isAtEnd: Bool
  ) {
    // If there is another truncation since the groups were read, the index must get that first.
    guard self.active.truncations[inode] == nil else { return }
    for row in rows { self.removeIfTruncated(row.key, row: row.group) }
    self.active.removesTruncatedGroups = true
    if isAtEnd {
      self.endTruncations(of: inode)
    } else {
      self.truncations[inode]?.removedThrough = rows.last?.key
    }
  }

  /// Removes a group if it was truncated. This does not change what the state contains, so it needs no entry.
  ///
  /// - Parameter row: the group in the index, read since the last checkpoint; nil if it is damaged.
  mutating func removeIfTruncated(_ key: BlockGroupKey, row: BlockGroup?) {
    var base = row
    if case .value(let newer) = self.storedBlockGroup(key) {
      guard let newer else { return }
      base = newer
    }
    guard base?.isEmpty != true, let truncation = self.truncation(removing: key, version: base?.version ?? 0) else {
      return
    }
    // The version of a damaged group is unknown. So remove it only if the inode was removed. The slots of its blocks
    // are freed when the store is opened the next time.
    guard base != nil || truncation.keptCounts.isEmpty else { return }
    if base == nil { self.mappedSlotCount = nil }
    self.replace(
      BlockGroupEdit(key: key, base: base, new: BlockGroup(version: truncation.version, pointers: [])))
    self.isCheckpointForced = true
  }

  /// Forgets the truncations of an inode, after all groups that they affect were removed.
  mutating func endTruncations(of inode: UInt64) {
    self.truncations[inode] = nil
    self.active.truncations[inode] = []
    self.isCheckpointForced = true
  }

  // MARK: Pins

  /// Whether this version is pinned and was the newest when it was first pinned, so that all of its data is kept.
  func isFullyPinned(_ inode: UInt64, version: UInt64) -> Bool { self.pins[inode]?[version]?.isWhole == true }

  mutating func pin(_ inode: UInt64, version: UInt64, isWhole: Bool) {
    self.pins[inode, default: [:]][version, default: PinCount(isWhole: isWhole)].count += 1
  }

  mutating func unpin(_ inode: UInt64, version: UInt64) {
    guard let pin = self.pins[inode]?[version] else { return }
    if pin.count > 1 {
      self.pins[inode]?[version]?.count -= 1
      return
    }
    self.pins[inode]?[version] = nil
    if self.pins[inode]?.isEmpty == true { self.pins[inode] = nil }
    // A group that ended with this version or before was not kept for this pin. Usually that is true for all groups,
    // because each read pins the newest version for a moment.
    guard let chains = self.supersededBlockGroups[inode], version < self.lastSupersedingVersions[inode] ?? 0 else {
      return
    }
    let pins = self.pins[inode] ?? [:]
    var kept: [BlockGroupKey: [SupersededBlockGroup]] = [:]
    for (key, chain) in chains {
      var remaining: [SupersededBlockGroup] = []
      // Oldest first, so that the group that inherits a slot is already known to stay.
      for item in chain {
        if pins.keys.contains(where: { $0 >= item.group.version && $0 < item.supersededAtVersion }) {
          remaining.append(item)
        } else {
          self.transferSlotOwnership(item.last, to: &remaining, level: key.level)
        }
      }
      if !remaining.isEmpty { kept[key] = remaining }
    }
    self.supersededBlockGroups[inode] = kept.isEmpty ? nil : kept
    if kept.isEmpty { self.lastSupersedingVersions[inode] = nil }
    if self.isCheckpointed {
      if !self.slotsFreedByNextCheckpoint.isEmpty {
        self.retainForMembers(self.slotsFreedByNextCheckpoint, logBytes: 0)
        self.slotsFreedByNextCheckpoint = SlotNumbers()
      }
      if !self.retainsEntriesForMembers { self.releaseSlotsRetainedForMembers() }
    }
  }

  var pinCount: Int { self.pins.values.reduce(0) { $0 + $1.values.reduce(0) { $0 + $1.count } } }

  // MARK: Checkpoints

  /// Whether the index needs no further checkpoint.
  var isCheckpointed: Bool {
    self.frozen == nil && self.checkpointIndex == self.appliedIndex && !self.isCheckpointForced
  }

  /// The layer to write to the index; nil if the index is up to date.
  mutating func freezeActiveLayer() -> ChangeLayer? {
    if let frozen = self.frozen { return frozen }
    guard !self.isCheckpointed else { return nil }
    self.isCheckpointForced = false
    let frozen = self.active
    self.frozen = frozen
    self.active = ChangeLayer()
    self.highestSequenceBelow = [:]
    self.active.lastIndex = frozen.lastIndex
    self.active.lastTerm = frozen.lastTerm
    self.slotsFreedByRunningCheckpoint = self.slotsFreedByNextCheckpoint
    self.slotsFreedByNextCheckpoint = SlotNumbers()
    return frozen
  }

  /// Makes the next checkpoint write all sessions and facts to the index again. All of them are in memory.
  mutating func scheduleSessionAndFactRewrite() {
    self.active.sessions = self.sessions.headers
    // Facts that were removed since the last checkpoint stay removed.
    self.active.facts.merge(self.facts) { _, new in new }
    self.isCheckpointForced = true
  }

  /// Notes that the frozen layer is in the index. Returns a layer that the caller should release outside of the lock.
  mutating func finishCheckpointReturningUnused() -> ChangeLayer? {
    guard let frozen = self.frozen else { return nil }
    defer { self.lastCheckpointedLayer = frozen }
    if let index = self.lastDispensableIndex(before: frozen) { self.releaseSlotsRetainedForMembers(through: index) }
    self.checkpointIndex = frozen.lastIndex
    self.checkpointCount += 1
    self.indexInodeMax = self.inodeMax
    self.frozen = nil
    self.retainForMembers(self.slotsFreedByRunningCheckpoint, logBytes: frozen.logBytes)
    self.slotsFreedByRunningCheckpoint = SlotNumbers()
    if !self.retainsEntriesForMembers { self.releaseSlotsRetainedForMembers() }
    return self.lastCheckpointedLayer
  }

  /// The last entry that need not be kept for other members once this layer is in the index; nil if all must be kept.
  private func lastDispensableIndex(before layer: ChangeLayer) -> LogIndex? {
    let retained = self.checkpointedEntriesRetainedForMembers
    let slotCount = retained.reduce(0) { $0 + $1.slots.sectors.count + $1.slots.nodes.count }
    // Removing a very large file takes many checkpoints. Do not drop the entries before each of them.
    guard self.retainsEntriesForMembers,
      slotCount < self.slotsRetainedForMembersMax || layer.removesTruncatedGroups
    else {
      return self.checkpointIndex
    }
    // Add up several checkpoints, because each may have too few entries.
    var logBytes = layer.logBytes
    for checkpoint in retained.reversed() {
      let entryCount = layer.lastIndex.rawValue - checkpoint.lastIndex.rawValue
      if entryCount >= self.retainedLogEntriesMin || logBytes >= self.retainedLogBytesMin {
        return checkpoint.lastIndex
      }
      logBytes += checkpoint.logBytes
    }
    return nil
  }

  /// Entries after this one stay readable through an orderly close.
  var entriesKeptAtCloseAfter: LogIndex {
    self.retainsEntriesForMembers ? self.entriesReadableAfter : self.checkpointIndex
  }

  /// Makes the entries before the checkpoint readable again, when the store is opened.
  mutating func restore(_ retained: RetainedLog, supersededSlots: SlotNumbers) {
    self.retainsEntriesForMembers = true
    self.entriesReadableAfter = LogIndex(self.checkpointIndex.rawValue - UInt64(retained.headers.count))
    self.freedSlots.append(supersededSlots)
    self.retainForMembers(supersededSlots, logBytes: retained.logBytes)
  }

  /// Notes slots to which only entries through the present checkpoint refer, and the size of more of these entries.
  private mutating func retainForMembers(_ slots: SlotNumbers, logBytes: Int) {
    let last = self.checkpointedEntriesRetainedForMembers.count - 1
    if last >= 0, self.checkpointedEntriesRetainedForMembers[last].lastIndex == self.checkpointIndex {
      self.checkpointedEntriesRetainedForMembers[last].logBytes += logBytes
      self.checkpointedEntriesRetainedForMembers[last].slots.append(slots)
    } else {
      self.checkpointedEntriesRetainedForMembers.append(
        RetainedEntries(lastIndex: self.checkpointIndex, logBytes: logBytes, slots: slots))
    }
  }

  /// Frees the slots that were retained for other replicas, which can then no longer get earlier entries. Keeps the
  /// entries that the receiver of an open snapshot will ask for.
  mutating func releaseSlotsRetainedForMembers() { self.releaseSlotsRetainedForMembers(through: self.checkpointIndex) }

  /// Frees all retained slots that can be reused, as the last resort on a full disk. The receiver of an open snapshot
  /// may then need another snapshot.
  mutating func releaseSlotsForFullDisk() {
    self.releaseSlotsRetainedForMembers()
    let holds = self.snapshotHolds
    if self.checkpointedEntriesRetainedForMembers.allSatisfy({ holds.unheld(of: $0.slots).isEmpty }) { return }
    self.snapshotHolds.giveUpLog()
    self.releaseSlotsRetainedForMembers()
  }

  private mutating func releaseSlotsRetainedForMembers(through wanted: LogIndex) {
    let index = min(wanted, self.snapshotHolds.logKeptAfter ?? wanted)
    let count = self.checkpointedEntriesRetainedForMembers.prefix { $0.lastIndex <= index }.count
    for checkpoint in self.checkpointedEntriesRetainedForMembers.prefix(count) {
      self.reusableSlots.append(self.snapshotHolds.withholdReturningRest(checkpoint.slots))
    }
    self.checkpointedEntriesRetainedForMembers.removeFirst(count)
    self.entriesReadableAfter = index
  }

  /// Whether a checkpoint would free slots for the writer.
  var checkpointWouldFreeSlots: Bool { self.reclaimableSlots != (0, 0) }

  /// Freed slots that no snapshot holds. The next checkpoints make them reusable.
  var reclaimableSlots: (sectors: Int, nodes: Int) {
    let parts =
      [self.slotsFreedByNextCheckpoint, self.slotsFreedByRunningCheckpoint, self.reusableSlots]
      + self.checkpointedEntriesRetainedForMembers.map(\.slots)
    let held = self.snapshotHolds.pendingCounts
    let sectors: Int = parts.reduce(0) { $0 + $1.sectors.count }
    let nodes: Int = parts.reduce(0) { $0 + $1.nodes.count }
    return (sectors - held.sectors, nodes - held.nodes)
  }

  /// The slots that have left the block map, and that the writer has not taken back yet.
  var unmappedSlots: [SlotNumbers] {
    var pinned = SlotNumbers()
    for (key, chain) in self.supersededBlockGroups.values.joined() {
      for item in chain.flatMap(\.last) { pinned.append(item.slot, level: key.level) }
    }
    return [
      pinned, self.slotsFreedByNextCheckpoint, self.slotsFreedByRunningCheckpoint, self.reusableSlots,
      self.snapshotHolds.withheld,
    ] + self.checkpointedEntriesRetainedForMembers.map(\.slots)
  }

  /// The slots that were freed since the last call, and those that have become reusable.
  mutating func takeFreedSlots() throws(StoreError) -> (new: SlotNumbers, reusable: SlotNumbers) {
    if let violation = self.slotViolation { throw violation }
    self.freedSlots.subtract(self.reusableSlots)
    defer { (self.newlyFreedSlots, self.reusableSlots) = (SlotNumbers(), SlotNumbers()) }
    return (self.newlyFreedSlots, self.reusableSlots)
  }

  // MARK: Snapshots

  var hasOpenSnapshot: Bool { !self.snapshotHolds.isEmpty }

  /// Prevents the reuse of slots that the index refers to, now or before ``noteSnapshotRowsFixed(_:)``.
  mutating func beginSnapshotHold(keepsLog: Bool) -> SnapshotHolds.ID {
    var slots = self.slotsFreedByNextCheckpoint
    slots.append(self.slotsFreedByRunningCheckpoint)
    return self.snapshotHolds.begin(holding: slots, logAfter: keepsLog ? self.checkpointIndex : nil)
  }

  mutating func noteSnapshotRowsFixed(_ hold: SnapshotHolds.ID) { self.snapshotHolds.noteRowsFixed(hold) }

  mutating func endSnapshotHold(_ hold: SnapshotHolds.ID) {
    self.reusableSlots.append(self.snapshotHolds.endReturningReusable(hold))
    if !self.retainsEntriesForMembers, self.isCheckpointed { self.releaseSlotsRetainedForMembers() }
  }
}
