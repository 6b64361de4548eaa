// SPDX-License-Identifier: Apache-2.0

internal import Support

internal import struct Synchronization.Atomic

extension SectorStore {
  /// The main function of the writing thread.
  func runWriter(_ writer: Writer) {
    var writer = writer
    writer.waitForSpace = { [weak self] attempt in self?.waitForSpace(attempt) }
    let logBytes = self.configuration.logSegmentBytes / 4
    loop: while true {
      switch self.queue.wait({ $0.next(batchBytes: self.configuration.batchBytesMax, logBytes: logBytes) }) {
      case .stop: break loop
      case .recycle(let index):
        do throws(FileError) {
          // Recycle one segment at a time: each needs a sync, and changes may be waiting. On a full disk, recycle all.
          let countMax = self.isReserveLow() || self.isWaitingForSpace.load(ordering: .relaxed) ? Int.max : 1
          let isDone = try writer.log.recycle(through: index, sparesMax: self.spareSegmentsMax, countMax: countMax)
          guard isDone else {
            self.queue.withLock { $0.requestRecycling(through: index) }
            continue loop
          }
        } catch {
          // If the disk has no space for a directory entry, the next checkpoint tries again.
          if error != .noSpace { self.fail(.failed("\(error)")) }
        }
        do throws(StoreError) { try writer.reclaimFreedSlots() } catch { self.fail(error) }
        self.updateStoreDiskUsage(writer)
        self.owner.withLock { $0 }?.compacted(through: index)
      case .lookups(let lookups):
        for lookup in lookups { lookup.continuation.resume(returning: writer.log.entryLocations(lookup.range)) }
      case .jobs(let jobs):
        // A job can stop the store, and later ones must not write then.
        for job in jobs { if self.fatalDamage == nil { job.body(&writer) } else { job.refuse() } }
        self.updateStoreDiskUsage(writer)
      case .apply(let index): self.apply(through: index, mayWait: true)
      case .batch(let batch, let room):
        for waiter in room { waiter.resume() }
        self.write(batch, with: &writer)
      }
    }
    self.writerAfterEnd.withLock { [writer] in $0 = writer }
    self.queue.withLock { $0.isWriterRunning = false }
    self.queue.wakeAll()
  }

  private func write(_ batch: [QueuedWork], with writer: inout Writer) {
    guard self.reduceCheckpointBacklog() else {
      self.putBack(batch.filter { $0.pending == nil })
      for work in batch { work.pending?.complete(.failure(.noSpace)) }
      return
    }
    do throws(StoreError) {
      let outcome = try writer.write(batch)
      // Update the status before the owner is told of the write.
      self.updateStoreDiskUsage(writer)
      if !outcome.unwritten.isEmpty { self.putBack(outcome.unwritten) }
      let owner = self.owner.withLock { $0 }
      if let persisted = outcome.persisted {
        if outcome.unwritten.isEmpty, self.isWaitingForSpace.exchange(false, ordering: .relaxed) { owner?.foundSpace() }
        owner?.persisted(through: persisted)
      }
      // Notify the owner first, so that it need not wait for this: the blocks are already durable in the log.
      try writer.copyBlocksFromLog()
      self.backgroundFlusher.wakeIfFlushThresholdReached()
      if let spare = writer.log.claimSpareToCreate() { self.backgroundFlusher.perform { self.make(spare) } }
      // Without an owner, the store applies entries as soon as they are durable.
      if owner == nil { self.apply(through: writer.writtenIndex, mayWait: true) }
      for refused in outcome.refused { refused.pending.complete(.failure(refused.error)) }
    } catch {
      self.fail(error)
      let failure = self.live.state.withLock { $0.failure } ?? error
      for work in batch { work.pending?.complete(.failure(failure)) }
      for pending in self.applier.state.withLock({ $0.awaitedChanges }) { pending.complete(.failure(failure)) }
    }
  }

  /// Number of unused segments that the log may keep. If disk space is short, the reserve gets theirs.
  private var spareSegmentsMax: Int {
    if self.isReserveLow() { return 0 }
    let free = (try? self.files.freeBytes(self.directory)) ?? 0
    // Also require a full reserve: the free disk space does not show that a quota is nearly exceeded.
    let isAmple = self.reserve.isFull && free >= UInt64(2 * self.configuration.bytesLeftForLog)
    return isAmple ? self.configuration.spareSegmentsMax : SegmentedLog.sparesMax
  }

  /// Creates a spare file for the log in advance, if the disk has enough space. Runs on the thread for early writing.
  private func make(_ spare: SpareSegmentFile) {
    let free = (try? self.files.freeBytes(self.directory)) ?? 0
    guard free >= UInt64(self.configuration.bytesLeftForLog + spare.byteCount), !self.isReserveLow() else { return }
    var spare = spare
    // The file is not needed yet, so it must not use the reserve.
    spare.files = self.reserve.files
    do throws(FileError) { try spare.writeZerosInSteps(isUrgent: false) } catch {
      // Other errors do not matter yet: the writing thread reports them if it needs a spare.
      if case .failed("fdatasync", _) = error { self.fail(.failed("\(error)")) }
      return
    }
    // If the store is closing, the next opening finds the file.
    let job = BetweenBatchesJob(body: { [spare] in $0.log.addSpare(spare) }, refuse: {})
    if (try? self.queue.withLock { queue throws(StoreError) in try queue.append(job) }) == true { self.queue.wakeAll() }
  }

  /// Returns writes that found no disk space to the queue, and tells the owner.
  private func putBack(_ work: [QueuedWork]) {
    guard !work.isEmpty else { return }
    self.isWaitingForSpace.store(true, ordering: .relaxed)
    self.queue.withLock { $0.putBack(work) }
    self.owner.withLock { $0 }?.ranOutOfSpace()
  }

  /// Blocks the writing thread until an attempt returns true, or the store ends. Tells the owner of the wait.
  private func waitForSpace(_ attempt: () -> Bool) {
    let owner: (any LogOwner)? = self.owner.withLock { $0 }
    let wasWaiting: Bool = self.isWaitingForSpace.exchange(true, ordering: .relaxed)
    owner?.ranOutOfSpace()
    while !attempt() {
      guard self.queue.withLock({ $0.phase == .open }) else { return }
      self.queue.wait(nanoseconds: Self.spaceRetryNanoseconds) { $0.phase != .open }
    }
    // Writes that were put back end their wait when they are durable.
    guard !wasWaiting else { return }
    self.isWaitingForSpace.store(false, ordering: .relaxed)
    owner?.foundSpace()
  }

  private static let spaceRetryNanoseconds: UInt64 = 250_000_000

  /// Applies entries that are in the log. Returns false if this would have to wait and `mayWait` is false.
  @discardableResult
  func apply(through index: LogIndex, mayWait: Bool) -> Bool {
    if mayWait { return self.applier.state.withLock { self.apply(through: index, with: &$0, mayWait: true) } }
    return self.applier.state.withLockIfAvailable { self.apply(through: index, with: &$0, mayWait: false) } ?? false
  }

  /// Applies entries that are in the log. Notifies callers and the owner while the lock is held, so that all
  /// notifications come in the order of the log.
  private func apply(through index: LogIndex, with applier: inout Applier, mayWait: Bool) -> Bool {
    let (stopped, refusesDamaged) = self.live.state.withLock { ($0.failure, !$0.retainsEntriesForMembers) }
    if let stopped {
      // These changes are in the log, and take effect when the store is opened again.
      for pending in applier.awaitedChanges { pending.complete(.failure(stopped)) }
      return true
    }
    let owner = self.owner.withLock { $0 }
    var applied = Applier.ApplyResult()
    var failure: StoreError?
    do throws(StoreError) {
      try applier.applyEntries(through: index, refusesDamaged: refusesDamaged, mayWait: mayWait, into: &applied)
      failure = self.live.state.withLock { $0.slotViolation }
    } catch {
      failure = error
    }
    if failure == nil, applied.wasDamaged { Self.requestCheckpoint(self.checkpoints, waits: true) }
    // Write this data to the index soon. A starting member needs it to find a leader, and applies no log entries
    // before.
    if applied.changedMembersOrCredentials { Self.requestCheckpoint(self.checkpoints, waits: false) }
    for item in applied.pending { item.pending.complete(item.result) }
    if !applied.entries.isEmpty { owner?.applied(applied.entries) }
    if let failure {
      self.fail(failure)
      for pending in applier.awaitedChanges { pending.complete(.failure(failure)) }
    } else {
      self.requestCheckpointIfDue()
    }
    return applied.isComplete
  }

  /// Blocks the writing thread while checkpoints fall behind, which limits memory use and log size. Returns false if
  /// checkpoints fail for lack of space.
  private func reduceCheckpointBacklog() -> Bool {
    func areCheckpointsFarBehind() -> Bool {
      self.live.state.withLock { state in
        state.active.logBytes > 2 * self.configuration.checkpointThresholdBytes
          || state.active.entryCount > 2 * self.configuration.checkpointThresholdEntries
      }
    }
    guard areCheckpointsFarBehind() else { return true }
    // Try twice: the first checkpoint may have begun before this call.
    for _ in 0..<2 where areCheckpointsFarBehind() { Self.requestCheckpoint(self.checkpoints, waits: true) }
    return !areCheckpointsFarBehind()
  }

  private func requestCheckpointIfDue() {
    let isDue = self.live.state.withLock { state in
      state.active.logBytes >= self.configuration.checkpointThresholdBytes
        || state.active.entryCount >= self.configuration.checkpointThresholdEntries
        // Begin to remove the groups of a very large file.
        || !state.active.truncations.isEmpty
        // While the reserve is incomplete, checkpoint earlier, so that the log releases segments.
        || (!self.reserve.isFull
          && (state.active.logBytes >= self.configuration.logSegmentBytes
            || state.slotsFreedByNextCheckpoint.sectors.count * self.configuration.sectorSize
              >= Self.reclaimableBytesForCheckpoint))
        || state.slotsFreedByNextCheckpoint.sectors.count * self.configuration.sectorSize
          + state.slotsFreedByNextCheckpoint.nodes.count * StoreConfiguration.nodeSize
          >= self.configuration.checkpointThresholdSupersededBytes
    }
    if isDue { Self.requestCheckpoint(self.checkpoints, waits: false) }
  }

  /// While the reserve is incomplete, a checkpoint begins when it can free this many bytes of removed files.
  private static let reclaimableBytesForCheckpoint = 1 << 20

  func updateStoreDiskUsage(_ writer: Writer) {
    self.checkpoints.withLock { queue in
      queue.storeDiskUsage = .init(
        logBytes: writer.log.byteCount, sectorSlotsUsed: writer.sectorPool.usedCount,
        sectorSlotsFree: writer.sectorPool.freeCount, nodeSlotsUsed: writer.nodePool.usedCount,
        nodeSlotsFree: writer.nodePool.freeCount)
    }
  }
}
