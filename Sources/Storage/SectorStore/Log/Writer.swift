// SPDX-License-Identifier: Apache-2.0

internal import Support

/// The state of the writing thread: the log's end and the free slots.
///
/// An entry is *written* first: its blocks get free slots, and the entry with the slot numbers goes to the log. When
/// the ``Applier`` later *applies* the entry, it checks the entry's conditions against the result of all entries before
/// it. So replicas that apply the same entries reach the same state, although their slots differ.
struct Writer: Sendable {
  private let live: LiveState
  private let sectors: DataFiles
  private let nodes: DataFiles
  /// Nil once the header has the present format.
  private var headerToRaise: StoreHeaderFile?
  private let configuration: StoreConfiguration
  var log: SegmentedLog
  private(set) var sectorPool = SlotPool()
  private(set) var nodePool = SlotPool()
  /// Slots with blocks of a ``StoreFromDifferencesBuilder``. They count as used, but are not in the block map.
  private(set) var lentSlots: SlotNumbers = SlotNumbers()
  /// Holds the slots that this store shares with the store that replaces it.
  var successorSnapshot: StoreSnapshot?
  /// Repeats an attempt until it returns true, or the store ends. Nil during recovery, when the free slots are unknown.
  var waitForSpace: (@Sendable (_ attempt: () -> Bool) -> Void)?

  /// Entries that were accepted but are not in the log yet.
  private var staged: [Staged] = []
  private var stagedHardState: LogTermAndVote?
  /// Blocks that are in the log but not in their slots yet.
  private var blocksOnlyInLog: [(level: UInt8, runs: [SlotRun], bytes: ArraySlice<UInt8>)] = []
  /// Receives the entries that are in the log.
  private let applier: SharedApplier
  private var sectorWriter: SlotWriter
  private var nodeWriter: SlotWriter
  /// Frees slots by writing a checkpoint. Returns whether another attempt is worthwhile. As the last resort, also drops
  /// the log entries that are kept for the receiver of a snapshot.
  private let freeSlotsByCheckpoint: @Sendable (_ isLastResort: Bool) -> Bool
  private let reserve: DiskReserve

  private struct Staged: Sendable {
    var entry: Applier.Entry
    var payload: [UInt8]
  }

  /// The result of a batch.
  struct BatchOutcome: Sendable {
    /// Changes that were refused before they were logged.
    var refused: [(pending: PendingChange, error: StoreError)] = []
    /// The last write of the log's owner that is durable now.
    var persisted: UInt64?
    /// Writes of the log's owner that found no disk space. They must wait, because they cannot be refused.
    var unwritten: [QueuedWork] = []
  }

  init(
    live: LiveState, applying: SharedApplier, log: SegmentedLog, sectors: DataFiles, nodes: DataFiles,
    headerFile: StoreHeaderFile, configuration: StoreConfiguration, reserve: DiskReserve,
    makeRoom: @escaping @Sendable (Bool) -> Bool
  ) {
    self.live = live
    self.applier = applying
    self.log = log
    self.sectors = sectors
    self.nodes = nodes
    self.headerToRaise = headerFile
    self.configuration = configuration
    self.sectorWriter = SlotWriter(files: sectors)
    self.nodeWriter = SlotWriter(files: nodes)
    self.freeSlotsByCheckpoint = makeRoom
    self.reserve = reserve
  }

  // MARK: Recovery

  private mutating func readBlockMap() throws(StoreError) {
    self.sectorPool.grow(to: self.sectors.totalSlotCount)
    self.nodePool.grow(to: self.nodes.totalSlotCount)
    var failure: StoreError?
    try self.live.index.forEachBlockGroup { key, group in
      for pointer in group.pointers {
        guard let slot = pointer.slot else { continue }
        let isTaken = key.level == 0 ? self.sectorPool.markUsed(slot) : self.nodePool.markUsed(slot)
        if !isTaken { failure = .damaged(.blockMap(inode: key.inode, level: key.level, group: key.group)) }
      }
    }
    if let failure { throw failure }
  }

  /// Finds the used slots, and the log entries that the index does not have.
  ///
  /// - Parameters:
  ///   - appliesLog: whether to apply these entries at once, which is right if the log has no owner.
  ///   - keepsImport: whether the store has an ``ImportSavepoint``.
  /// - Returns: the applied entries that other members can still get.
  mutating func recover(from saved: ClosingState?, appliesLog: Bool, keepsImport: Bool) throws(StoreError)
    -> RetainedLog
  {
    if let saved {
      (self.sectorPool, self.nodePool) = (saved.sectorPool, saved.nodePool)
      self.live.state.withLock { $0.directoryMarks = saved.marks }
    } else {
      try self.readBlockMap()
    }
    self.live.state.withLock { $0.mappedSlotCount = self.sectorPool.usedCount + self.nodePool.usedCount }
    if keepsImport {
      guard let imported = try self.live.index.importProgress().flatMap(SnapshotImportProgress.init(encoded:)) else {
        throw .damaged(.index("import"))
      }
      self.sectorPool.firstUsableSlot = Int(clamping: imported.nextSectorSlot)
      self.nodePool.firstUsableSlot = Int(clamping: imported.nextNodeSlot)
    }

    let applied = self.live.state.withLock { $0.appliedIndex }
    guard self.log.lastIndex >= applied else {
      let tail = self.log.segments[self.log.segments.count - 1]
      throw .damaged(.log(segment: tail.sequence, offset: UInt64(self.log.end)))
    }
    guard self.log.firstIndex <= applied.next else { throw .damaged(.index("older than the log reaches back")) }
    var index = applied.next
    while index <= self.log.lastIndex {
      try self.requeueLoggedEntry(self.log.entry(index))
      // Apply entries one at a time, because a log can be long.
      if appliesLog {
        try self.applier.state.withLock { applier throws(StoreError) in
          var applied = Applier.ApplyResult()
          try applier.applyEntries(through: index, refusesDamaged: true, mayWait: true, into: &applied)
        }
      }
      index = index.next
    }
    if let violation = self.live.state.withLock({ $0.slotViolation }) { throw violation }
    var retained: RetainedLog = RetainedLog()
    if !appliesLog, let first = saved?.entriesRetainedAfter {
      retained = RetainedLog(self.log, after: first, through: applied, self.configuration)
      self.reserveSupersededSlots(of: retained)
    }
    // Withdraw free slots that have no disk space. Only now is it known which slots are free.
    for level: UInt8 in [0, 1] {
      let files = self.files(level)
      self.withSlotPool(level) { $0.indexFreeRuns() }
      for slots in files.slotsOfSparseFiles {
        _ = self.withSlotPool(level) {
          $0.withdrawFreeSlots(.max, from: slots, length: files.slotsPerDeallocation) {
            !files.isAllocatedElseDeallocate($0)
          }
        }
      }
    }
    return retained
  }

  private mutating func reserveSupersededSlots(of retained: RetainedLog) {
    var slots: SlotNumbers = SlotNumbers()
    for block in retained.blocks {
      self.withSlotPool(block.level) { pool in
        for run in block.runs {
          for slot in run.first..<run.first + UInt64(run.count) where pool.markUsed(slot) {
            slots.append(slot, level: block.level)
          }
        }
      }
    }
    self.live.state.withLock { $0.restore(retained, supersededSlots: slots) }
  }

  private mutating func requeueLoggedEntry(_ entry: LogEntry) throws(StoreError) {
    guard let content = LogContent(encoded: entry.payload), content.hasValidBlockLengths(self.configuration) else {
      throw .damaged(.logEntry(entry.index))
    }
    for block in content.blocks {
      for run in block.runs {
        for slot in run.first..<run.first + UInt64(run.count) {
          let isTaken = block.level == 0 ? self.sectorPool.markUsed(slot) : self.nodePool.markUsed(slot)
          if !isTaken { throw .damaged(.logEntry(entry.index)) }
        }
      }
    }
    self.passToApplier(
      Applier.Entry(
        index: entry.index, term: entry.term, content: content,
        logBytes: SegmentedLog.frameBytes(payload: entry.payload.count), pending: nil))
    try self.copyBlocksFromLog()
  }

  /// Passes an entry that is in the log to the applier, and keeps its blocks until they are in their slots.
  private mutating func passToApplier(_ entry: Applier.Entry) {
    var entry = entry
    if case .change(var body) = entry.content, !body.inlinedBlockBytes.isEmpty {
      for (placed, bytes) in zip(body.blocks, body.inlinedBlockBytes) {
        self.blocksOnlyInLog.append((placed.level, placed.runs, bytes))
      }
      body.inlinedBlockBytes = []
      entry.content = .change(body)
    }
    self.applier.state.withLock { applier in
      applier.append(CollectionOfOne(entry))
      if self.blocksOnlyInLog.isEmpty { applier.markBlocksWritten(through: entry.index) }
    }
  }

  /// Writes blocks that only the log contains to their slots, without a sync. Their entries are applied only after
  /// that.
  mutating func copyBlocksFromLog() throws(StoreError) {
    guard !self.blocksOnlyInLog.isEmpty else { return }
    try self.finishDespiteFullDisk { writer throws(FileError) in
      for item in writer.blocksOnlyInLog {
        if item.level == 0 {
          try writer.sectorWriter.add(item.bytes, runs: item.runs)
        } else {
          try writer.nodeWriter.add(item.bytes, runs: item.runs)
        }
      }
      try writer.sectorWriter.flushWithoutSync()
      try writer.nodeWriter.flushWithoutSync()
    }
    self.blocksOnlyInLog.removeAll(keepingCapacity: true)
    let index = self.log.lastIndex
    self.applier.state.withLock { $0.markBlocksWritten(through: index) }
  }

  /// The last entry that is in the log.
  var writtenIndex: LogIndex { self.log.lastIndex }

  // MARK: Writing

  /// Makes a batch durable. Throws if the store cannot continue.
  mutating func write(_ batch: [QueuedWork]) throws(StoreError) -> BatchOutcome {
    try self.reclaimFreedSlots()
    var outcome = BatchOutcome()
    var unflushed: [QueuedWork] = []
    for (number, work) in batch.enumerated() {
      do throws(StoreError) {
        switch work.work {
        case .change(let change, let pending): try self.stage(change, pending: pending)
        case .write(let write):
          if let truncation = write.truncationStart {
            // Everything before the truncation must be durable first.
            self.stagedHardState = write.hardState ?? self.stagedHardState
            guard try self.flushAndRecordResults(&unflushed, &outcome) else { throw .noSpace }
            // Write all logged blocks to their slots now. Otherwise, blocks of removed entries could later be written
            // to slots that are in use again.
            try self.copyBlocksFromLog()
            try self.truncate(from: truncation)
          }
          try self.stage(write)
        }
        unflushed.append(work)
      } catch {
        switch (error, work.pending) {
        case (.failed, _), (.io, _), (.damaged, _): throw error
        case (_, let pending?): outcome.refused.append((pending, error))
        case (.noSpace, nil):
          _ = try self.flushAndRecordResults(&unflushed, &outcome)
          outcome.unwritten += batch[number...]
          return outcome
        case (_, nil): throw .failed("a log entry: \(error)")
        }
      }
    }
    _ = try self.flushAndRecordResults(&unflushed, &outcome)
    return outcome
  }

  /// Makes the staged entries durable and notes the results of their work items, `unflushed`. Returns false if the disk
  /// had no space; all items were then refused, or wait.
  private mutating func flushAndRecordResults(
    _ unflushed: inout [QueuedWork], _ outcome: inout BatchOutcome
  ) throws(StoreError) -> Bool {
    defer { unflushed.removeAll(keepingCapacity: true) }
    guard try self.flushUnlessDiskFull() else {
      for work in unflushed {
        if let pending = work.pending {
          outcome.refused.append((pending, .noSpace))
        } else {
          outcome.unwritten.append(work)
        }
      }
      return false
    }
    for case .write(let write) in unflushed.map(\.work) { outcome.persisted = write.id ?? outcome.persisted }
    return true
  }

  /// Makes all staged entries durable together. If the disk has no space, drops them and returns false.
  private mutating func flushUnlessDiskFull() throws(StoreError) -> Bool {
    guard !self.staged.isEmpty || self.stagedHardState != nil else { return true }
    do throws(FileError) {
      // Older programs must refuse the store before its log has an entry that they could misread. Until the first
      // entry, which needs a leader of this release, the node can still go back.
      if !self.staged.isEmpty {
        try self.headerToRaise?.raiseFormat()
        self.headerToRaise = nil
      }
      try self.sectorWriter.flushAndSync()
      try self.nodeWriter.flushAndSync()
      let bytes = self.staged.reduce(SegmentedLog.hardStateBytes) { $0 + $1.entry.logBytes }
      try self.log.ensureSpace(byteCount: bytes)
    } catch {
      guard error == .noSpace else { throw .failed("\(error)") }
      for item in self.staged { try self.release(item.entry.content.blocks) }
      self.resetStaging()
      return false
    }
    if let hardState = self.stagedHardState { self.log.setHardState(hardState) }
    for item in self.staged {
      try self.log.append(LogEntry(index: item.entry.index, term: item.entry.term, payload: item.payload))
    }
    try self.syncLog()
    for item in self.staged { self.passToApplier(item.entry) }
    self.resetStaging()
    return true
  }

  /// Makes the appended frames durable. Throws if the store cannot continue.
  mutating func syncLog() throws(StoreError) {
    try self.finishDespiteFullDisk { writer throws(FileError) in try writer.log.sync() }
  }

  /// Repeats a write that cannot be taken back until the disk has space for it. With copy-on-write, even a write to
  /// allocated space can find the disk full.
  private mutating func finishDespiteFullDisk(_ write: (inout Writer) throws(FileError) -> Void) throws(StoreError) {
    var failure: FileError?
    do throws(FileError) { return try write(&self) } catch { failure = error }
    if failure == .noSpace, let waitForSpace = self.waitForSpace {
      waitForSpace {
        // The store may have filled the disk itself, and only this thread can release its space.
        _ = self.releaseFreeSlotSpace(self.configuration.logSegmentBytes)
        failure = nil
        do throws(FileError) { try write(&self) } catch { failure = error }
        return failure != .noSpace
      }
    }
    if let failure { throw .failed("\(failure)") }
  }

  private mutating func resetStaging() {
    self.staged.removeAll(keepingCapacity: true)
    self.stagedHardState = nil
    self.sectorWriter.reset()
    self.nodeWriter.reset()
  }

  private mutating func truncate(from index: LogIndex) throws(StoreError) {
    guard index < self.log.nextIndex else { return }
    guard index > self.live.state.withLock({ $0.appliedIndex }) else {
      throw .failed("applied entries were taken back")
    }
    do throws(FileError) { try self.log.truncate(from: index) } catch {
      guard error == .noSpace else { throw .failed("\(error)") }
      try self.syncLog()
      // Unless the log had no space for a new segment, that has completed the truncation.
      if index < self.log.nextIndex { throw .noSpace }
    }
    // Release the slots only now: the log must never refer to slots with other contents.
    try self.release(self.applier.state.withLock { $0.truncate(from: index) })
  }

  private var nextIndex: LogIndex { LogIndex(self.log.nextIndex.rawValue + UInt64(self.staged.count)) }

  private mutating func stage(_ write: LogWrite) throws(StoreError) {
    let stagedBefore = self.staged.count
    let hardStateBefore = self.stagedHardState
    guard write.entries.isEmpty || write.firstIndex == self.nextIndex else {
      throw .failed("entry \(write.firstIndex.rawValue) does not follow the log")
    }
    if let hardState = write.hardState { self.stagedHardState = hardState }
    do throws(StoreError) {
      for entry in write.entries {
        switch entry.payload {
        case .change(let change):
          if let fault = change.fault(self.configuration) { throw .invalidChange(fault) }
          try self.stage(change, term: entry.term, pending: nil, bypassesCache: write.bypassesCache)
        case .noop: self.stage(.noop, term: entry.term, pending: nil)
        case .membership(let bytes): self.stage(.membership(bytes), term: entry.term, pending: nil)
        }
      }
    } catch {
      // Undo all entries of this write. Their blocks may still be written to the released slots, but before those of
      // any later change that uses the slots.
      for item in self.staged[stagedBefore...] { try self.release(item.entry.content.blocks) }
      self.staged.removeSubrange(stagedBefore...)
      self.stagedHardState = hardStateBefore
      throw error
    }
  }

  private mutating func stage(_ change: Change, pending: PendingChange) throws(StoreError) {
    try self.stage(change, term: change.term, pending: pending)
  }

  private mutating func stage(
    _ change: Change, term: UInt64, pending: PendingChange?, bypassesCache: Bool = false
  ) throws(StoreError) {
    var body = LoggedChange(change, blocks: [])
    do throws(StoreError) {
      // An entry of the cluster's log cannot be refused any more, and all later entries wait for it. So it may use
      // reserved space.
      try self.assignSlots(change.blocks, in: &body, isFirm: pending == nil || change.isAllowedOnFullDisk)
      if LoggedChange.inlinesBlocks(change, self.configuration) {
        body.inlinedBlockBytes = change.blocks.map(\.bytes)
        return self.stage(.change(body), term: term, pending: pending)
      }
      for (block, placed) in zip(change.blocks, body.blocks) {
        do throws(FileError) {
          if block.level == 0 {
            try self.sectorWriter.add(block.bytes, runs: placed.runs, bypassesCache: bypassesCache)
          } else {
            try self.nodeWriter.add(block.bytes, runs: placed.runs)
          }
        } catch {
          throw .init(error)
        }
      }
    } catch {
      try self.release(body.blocks)
      throw error
    }
    self.stage(.change(body), term: term, pending: pending)
  }

  private mutating func stage(_ content: LogContent, term: UInt64, pending: PendingChange?) {
    let payload = content.encoded()
    let logBytes = SegmentedLog.frameBytes(payload: payload.count)
    self.staged.append(
      Staged(
        entry: Applier.Entry(
          index: self.nextIndex, term: term, content: content, logBytes: logBytes, pending: pending),
        payload: payload))
  }

  // MARK: Slots

  private mutating func assignSlots(
    _ blocks: [BlockRangeWrite], in body: inout LoggedChange, isFirm: Bool
  ) throws(StoreError) {
    for block in blocks {
      let runs = try self.allocate(block.count, level: block.level, isFirm: isFirm)
      body.blocks.append(
        .init(inode: block.inode, level: block.level, index: block.firstIndex, runs: runs, checksums: block.checksums))
    }
  }

  /// - Parameter isFirm: whether the blocks may use the space for log and index, and the reserve, as a last resort.
  private mutating func allocate(_ count: Int, level: UInt8, isFirm: Bool) throws(StoreError) -> [SlotRun] {
    var runs: [SlotRun] = []
    if self.withSlotPool(level, { $0.allocate(count, mayScatter: false, into: &runs) }) { return runs }
    if self.prefersGrowthToScattering(count, level: level) {
      let ample: Int = Self.ampleGrowthSteps * self.configuration.dataFileGrowthBytes
      let free: Int = self.withSlotPool(level) { $0.freeCount }
      try self.growDataFilesIfSpaceAllows(
        level, for: free + count, reserved: self.configuration.bytesLeftForLog + ample)
    }
    for attempt in 0..<3 {
      if self.withSlotPool(level, { $0.allocate(count, into: &runs) }) { return runs }
      try self.growDataFilesIfSpaceAllows(level, for: count, reserved: self.configuration.bytesLeftForLog)
      if self.withSlotPool(level, { $0.allocate(count, into: &runs) }) { return runs }
      if attempt < 2 {
        guard self.freeSlotsByCheckpoint(attempt == 1) else { break }
        try self.reclaimFreedSlots()
      }
    }
    guard isFirm else { throw .noSpace }
    repeat {
      // Take only the slots needed now: log and index need the same space, and a quota may allow no more.
      try self.growDataFilesIfSpaceAllows(level, for: count, reserved: 0, isMinimal: true)
      if self.withSlotPool(level, { $0.allocate(count, into: &runs) }) { return runs }
    } while self.reserve.releasePart()
    throw .noSpace
  }

  /// The disk has ample room while the data files could grow by this many further steps.
  private static let ampleGrowthSteps: Int = 16

  /// Whether a write for which only short runs are free should get new slots, if the disk has ample room. The holes
  /// may reach a quarter of the used slots, or four growth steps in a small store. That bounds the files under churn.
  private mutating func prefersGrowthToScattering(_ count: Int, level: UInt8) -> Bool {
    // An incomplete reserve shows that a disk quota is exhausted, even if the disk has room.
    guard count >= SlotPool.longRunLength / 4, self.reserve.isFull else { return false }
    let stepSlots: Int = self.configuration.dataFileGrowthBytes / self.files(level).slotBytes
    return self.withSlotPool(level) { $0.freeCount <= max($0.usedCount / 4, 4 * stepSlots) }
  }

  /// Grows the data files until `count` slots are free, if that leaves `reserved` bytes of the disk free. Otherwise,
  /// fewer slots may be free.
  private mutating func growDataFilesIfSpaceAllows(
    _ level: UInt8, for count: Int, reserved: Int, isMinimal: Bool = false
  ) throws(StoreError) {
    let files = self.files(level)
    do throws(FileError) {
      // It is unknown how many of the free slots a savepoint keeps.
      let count: Int = count + self.withSlotPool(level) { $0.firstUsableSlot > 0 ? $0.freeCount : 0 }
      var missing = count - self.withSlotPool(level) { $0.freeCount }
      if missing > 0, self.withSlotPool(level, { !$0.withdrawn.isEmpty }) {
        let runCount = try files.allocateSparseRuns(
          lastOf: self.withSlotPool(level) { $0.withdrawn }, missing: missing, reserved: UInt64(reserved),
          isMinimal: isMinimal)
        self.withSlotPool(level) { for _ in 0..<runCount { $0.restoreLastWithdrawnRun() } }
        missing = count - self.withSlotPool(level) { $0.freeCount }
      }
      defer { self.withSlotPool(level) { $0.grow(to: files.totalSlotCount) } }
      try files.grow(by: missing, reserved: UInt64(reserved), isMinimal: isMinimal)
    } catch {
      guard error == .noSpace else { throw .failed("\(error)") }
    }
  }

  private func files(_ level: UInt8) -> DataFiles { level == 0 ? self.sectors : self.nodes }

  var freeSlotBytes: Int {
    self.sectorPool.freeCount * self.sectors.slotBytes + self.nodePool.freeCount * self.nodes.slotBytes
  }

  /// Releases at least `byteCount` bytes of disk space of free slots, or as much as possible. The slots get disk space
  /// again when they are needed and the disk has it.
  ///
  /// - Returns: whether all of `byteCount` was released.
  mutating func releaseFreeSlotSpace(_ byteCount: Int) -> Bool {
    var missing = byteCount
    var isPossible = true
    for level: UInt8 in [0, 1] where missing > 0 {
      let files = self.files(level)
      let count = self.withSlotPool(level) { pool in
        pool.withdrawFreeSlots(
          (missing + files.slotBytes - 1) / files.slotBytes, from: 0..<pool.capacity, length: files.slotsPerDeallocation
        ) { run in
          isPossible = isPossible && files.releaseDiskSpace(run)
          return isPossible
        }
      }
      missing -= count * files.slotBytes
    }
    return missing <= 0
  }

  private mutating func withSlotPool<Result>(_ level: UInt8, _ body: (inout SlotPool) -> Result) -> Result {
    level == 0 ? body(&self.sectorPool) : body(&self.nodePool)
  }

  private mutating func release(_ blocks: [LoggedChange.BlockPlacement]) throws(StoreError) {
    for block in blocks {
      if block.level == 0 { try self.sectorPool.release(block.runs) } else { try self.nodePool.release(block.runs) }
    }
  }

  /// Adds free slots to ``lentSlots``. Leaves only the disk space that the borrower needs for its log and last rows.
  mutating func lend(_ count: Int, level: UInt8) throws(StoreError) -> [SlotRun] {
    try self.reclaimFreedSlots()
    let reserved = self.configuration.logSegmentBytes * 3 / 2
    try self.growDataFilesIfSpaceAllows(level, for: count, reserved: reserved, isMinimal: true)
    var runs: [SlotRun] = []
    guard self.withSlotPool(level, { $0.allocate(count, into: &runs) }) else { throw .noSpace }
    for run in runs {
      for slot in run.first..<run.first + UInt64(run.count) { self.lentSlots.append(slot, level: level) }
    }
    return runs
  }

  /// Adds a slot to ``lentSlots``. Returns false if it is not free.
  mutating func lendIfFree(_ slot: UInt64, level: UInt8) -> Bool {
    guard self.withSlotPool(level, { $0.markUsed(slot) }) else { return false }
    self.lentSlots.append(slot, level: level)
    return true
  }

  /// Frees those of the slots that were lent.
  mutating func takeBack(_ slots: SlotNumbers) throws(StoreError) {
    let (returned, rest) = self.lentSlots.divided(by: slots)
    self.lentSlots = rest
    try self.sectorPool.release(returned.sectors)
    try self.nodePool.release(returned.nodes)
  }

  /// Takes back the slots that are no longer used. Throws if the store cannot continue.
  mutating func reclaimFreedSlots() throws(StoreError) {
    let freed = try self.live.state.withLock { state throws(StoreError) in try state.takeFreedSlots() }
    // A slot that is free in its pool could get a new block before a checkpoint releases it once more.
    guard self.sectorPool.isUsed(freed.new.sectors), self.nodePool.isUsed(freed.new.nodes) else {
      throw .slotFreedTwice
    }
    try self.sectorPool.release(freed.reusable.sectors)
    try self.nodePool.release(freed.reusable.nodes)
  }
}
