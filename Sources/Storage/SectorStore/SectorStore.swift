// SPDX-License-Identifier: Apache-2.0

internal import Support

internal import struct Synchronization.Atomic

/// The durable storage of one process: inode records, versions of blocks, sessions, certificates and facts.
///
/// One thread writes all changes, and combines the waiting ones into a batch. Blocks get free slots in the data files.
/// The log entries, which contain the slot numbers, are synced. They include the blocks of small changes; large blocks
/// are written to their slots and synced just before. Then the changes are applied in memory, and all waiting callers
/// are told. A second thread moves applied changes to the index (a checkpoint), so that the log stays short. Opening a
/// store reads the index and applies later entries of the log. Format.md describes the files.
///
/// The store's threads keep it alive, so it must be ended with ``close()``.
package final class SectorStore: Sendable {
  /// Generation, sector size, data file size and member id are fixed; the limits were given on opening.
  package let configuration: StoreConfiguration
  /// Creation time in seconds since 1970.
  package let created: Int64
  let files: any FileLayer
  package let directory: String
  let live: LiveState
  let applier: SharedApplier
  let sectors: DataFiles
  let nodes: DataFiles
  let queue: ConditionLock<WriteQueue>
  let checkpoints = ConditionLock(CheckpointRequests())
  let readers: ReaderThreads
  let backgroundFlusher: BackgroundFlusher
  let reserve: DiskReserve
  let marks: DurabilityMarks
  /// Number of bytes that the index could use without growing, when last checked.
  let reusableIndexBytes = Atomic(0)
  /// Whether a change was refused for lack of disk space. After the next checkpoint, the store then releases the log
  /// entries that it keeps for other members.
  let hasRefusedForSpace = Atomic(false)
  /// Number of changes that were refused since the start because the disk had no space for them.
  let spaceRefusals = Atomic(0)
  let headerFile: StoreHeaderFile
  /// Whether free slots had as much disk space to release as was requested last.
  let hasReleasableSlotSpace = Atomic(true)
  /// Scrubs and repairs, of which one runs at a time.
  let scrubs = ConditionLock(ScrubJobQueue())
  /// The component that decides the contents of the log; nil if the store does.
  let owner = Mutex<(any LogOwner)?>(nil)
  /// Whether a write of the log's owner waits for disk space. Stays true until a later write succeeds.
  let isWaitingForSpace = Atomic(false)
  /// Damage of the log that was found on opening. No data was lost, because the index had all entries of that part.
  package let harmlessDamage: DamagePlace?
  /// Whether the log had an unreadable end, which may have been acknowledged.
  package let mayHaveLostLogEnd: Bool
  /// The state of the log when the store was opened.
  let recovered: RecoveredLog
  private let lock: any FileLock
  private let writerBeforeStart: Mutex<Writer?>
  let writerAfterEnd = Mutex<Writer?>(nil)

  // MARK: Creating and opening

  /// Creates an empty store in this directory, which is created if it does not exist. The store is durable on return.
  package static func create(
    at directory: String, _ configuration: StoreConfiguration, files: any FileLayer = HostFiles()
  ) throws(StoreError) {
    guard StoreHeader.isValid(sectorSize: configuration.sectorSize) else {
      throw .invalidChange(.blockSizeWrong)
    }
    do throws(FileError) {
      try files.makeDirectory(directory)
      let lock = try files.lock(directory + "/lock")
      defer { lock.release() }
      let names = try files.list(directory)
      guard !names.contains(StoreHeader.fileName) else { throw .exists }
      for name in ["log", "data"] { try files.makeDirectory(directory + "/" + name) }
      // Remove files of an earlier creation that was interrupted before it wrote the header.
      for name in try files.list(directory + "/log") { try files.remove(directory + "/log/" + name) }
      _ = try SegmentedLog.create(
        at: directory + "/log", generation: configuration.generation, segmentBytes: configuration.logSegmentBytes,
        firstIndex: LogIndex(1), files: files)
      // Write the header last: it makes the directory a store.
      try StoreHeader(configuration).write(to: directory, files: files)
    } catch {
      throw error == .exists ? .alreadyExists : StoreError(error)
    }
  }

  /// Whether a directory contains a complete store.
  package static func exists(at directory: String, files: any FileLayer = HostFiles()) -> Bool {
    (try? files.list(directory).contains(StoreHeader.fileName)) == true
  }

  /// The name of the file whose presence makes a directory a store.
  package static var headerName: String { StoreHeader.fileName }

  /// Whether a name in a store's directory belongs to the store, and is not its header.
  package static func isContentName(_ name: String) -> Bool {
    ["log", "data", "lock", ClosingState.fileName, StoreHeader.fileName + ".new"].contains(name)
      || name.hasPrefix("index.sqlite") || name.hasPrefix(DiskReserve.prefix)
  }

  /// Opens the store in this directory and recovers its durable state.
  ///
  /// - Parameters:
  ///   - configuration: only the limits are used; generation, sector size and data file size are read from the store.
  ///   - appliesLog: whether all entries of the log are applied at once. False if the consensus of a cluster decides
  ///     which of them are committed; see ``recoveredLog`` and ``apply(through:)``.
  ///   - index: nil for SQLite in the store's directory.
  package static func open(
    at directory: String, _ configuration: StoreConfiguration = StoreConfiguration(generation: 0),
    files: any FileLayer = HostFiles(), appliesLog: Bool = true, index: (any StoreIndex)? = nil
  ) throws(StoreError) -> SectorStore {
    let (header, lock) = try Self.lockAndReadHeader(directory, files: files)
    var configuration = configuration
    configuration.generation = header.generation
    configuration.sectorSize = header.sectorSize
    configuration.dataFileBytes = header.dataFileBytes
    configuration.presetMemberID = header.memberID
    let reserve = DiskReserve(files: files, directory: directory, byteCount: configuration.diskReserveBytes)
    do throws(StoreError) {
      let marks: DurabilityMarks = DurabilityMarks(in: directory, files: files)
      let index: any StoreIndex =
        if let index { index } else { try Self.openIndex(in: directory, reserve, marks, files: files) }
      let store = try SectorStore(
        directory: directory, configuration: configuration, header: header, reserve: reserve, marks: marks,
        files: ReserveReleasingFiles(files: files, reserve: reserve), appliesLog: appliesLog, index: index, lock: lock)
      // Refill the reserve before the first write, which could otherwise be refused.
      reserve.refill(leaving: 1 << 20)
      if !reserve.isFull { store.reusableIndexBytes.store(index.trimFilesReturningReusableBytes(), ordering: .relaxed) }
      guard store.startThreadsIfPossible() else {
        store.stopWithoutCheckpoint()
        throw StoreError.failed("no thread could be started")
      }
      return store
    } catch {
      lock.release()
      throw error
    }
  }

  /// Opens the index. SQLite writes when it opens a database, which can need the reserve.
  private static func openIndex(
    in directory: String, _ reserve: DiskReserve, _ marks: DurabilityMarks, files: any FileLayer
  ) throws(StoreError) -> any StoreIndex {
    // SQLite would drop the transactions behind damage to its log, and overwrite the main file with older pages.
    if let written = marks.checkpoint?.index,
      IndexRemains.lastApplied(in: try IndexPages(in: directory))?.index ?? .zero < written
    {
      throw .damaged(.index("the last checkpoint is missing"))
    }
    while true {
      do throws(StoreError) {
        return try reserve.retryReleasingParts { () throws(StoreError) in
          try SQLiteIndex(path: directory + "/index.sqlite")
        }
      } catch {
        // The store may have no reserve yet. Free the space of an unused log segment instead.
        let names = (try? files.list(directory + "/log")) ?? []
        guard error == .noSpace, let spare = names.last(where: SegmentedLog.isSpare),
          (try? files.remove(directory + "/log/" + spare)) != nil
        else { throw error }
        try? files.syncDirectory(directory + "/log")
      }
    }
  }

  private static func lockAndReadHeader(
    _ directory: String, files: any FileLayer
  ) throws(StoreError) -> (StoreHeader, any FileLock) {
    let lock: any FileLock
    let bytes: [UInt8]
    do throws(FileError) {
      guard try files.list(directory).contains(StoreHeader.fileName) else { throw .notFound }
      lock = try files.lock(directory + "/lock")
      bytes = try files.open(directory + "/" + StoreHeader.fileName, create: false).readUpTo(count: 4_096, at: 0)
    } catch {
      throw error == .notFound ? .notAStore : StoreError(error)
    }
    do throws(StoreError) {
      return (try StoreHeader(encoded: bytes), lock)
    } catch {
      lock.release()
      throw error
    }
  }

  private init(
    directory: String, configuration: StoreConfiguration, header: StoreHeader, reserve: DiskReserve,
    marks: DurabilityMarks, files: any FileLayer, appliesLog: Bool, index: any StoreIndex, lock: any FileLock
  ) throws(StoreError) {
    self.configuration = configuration
    self.created = header.created
    self.headerFile = StoreHeaderFile(header, in: directory, files: files)
    self.directory = directory
    self.files = files
    self.reserve = reserve
    self.marks = marks
    self.lock = lock
    self.readers = ReaderThreads()
    self.queue = ConditionLock(
      WriteQueue(countMax: configuration.queueCountMax, bytesMax: StoreConfiguration.queueBytesMax))
    let applied = try index.lastApplied()
    let facts = try index.facts()
    self.live = LiveState(try AppliedState(of: index, facts: facts, applied: applied, configuration), index: index)
    // Report damaged sessions now, not when a scrub reaches them: other members still know these sessions.
    let damagedSessions = try index.damagedSessions()
    self.live.damage.withLock { report in for place in damagedSessions { report.note(place) } }
    for case .session(let session) in damagedSessions { self.live.state.withLock { $0.noteLost(session) } }
    self.live.state.withLock { $0.hasDamagedSessions = !damagedSessions.isEmpty }
    self.applier = SharedApplier(Applier(live: self.live, configuration: configuration))
    do throws(FileError) {
      self.sectors = try DataFiles(
        files: files, directory: directory + "/data", prefix: "sectors", slotBytes: configuration.sectorSize,
        fileBytes: configuration.dataFileBytes, growthBytes: configuration.dataFileGrowthBytes)
      self.nodes = try DataFiles(
        files: files, directory: directory + "/data", prefix: "nodes", slotBytes: StoreConfiguration.nodeSize,
        fileBytes: configuration.dataFileBytes, growthBytes: min(configuration.dataFileGrowthBytes, 32 << 20))
    } catch {
      throw StoreError(error)
    }
    self.backgroundFlusher = BackgroundFlusher(
      [self.sectors, self.nodes], stepBytes: configuration.flushThresholdBytes)
    let log = try SegmentedLog.open(
      at: directory + "/log", generation: configuration.generation, segmentBytes: configuration.logSegmentBytes,
      covered: applied.index, marks: marks, wasClosed: ClosingState.exists(in: directory, files: files), files: files)
    self.harmlessDamage = log.harmlessDamage
    self.mayHaveLostLogEnd = log.mayHaveLostEnd
    let (live, checkpoints) = (self.live, self.checkpoints)
    var writer = Writer(
      live: live, applying: self.applier, log: log, sectors: self.sectors, nodes: self.nodes,
      headerFile: self.headerFile, configuration: configuration, reserve: reserve,
      makeRoom: { isLastResort in
        // A checkpoint frees the slots of superseded blocks.
        let (frees, isRemoving) = live.state.withLock { ($0.checkpointWouldFreeSlots, $0.isRemovingTruncatedGroups) }
        guard frees || isRemoving else { return false }
        Self.requestCheckpoint(checkpoints, waits: true)
        // The first checkpoint after the removal of a very large file frees none of its slots yet.
        if isRemoving { Self.requestCheckpoint(checkpoints, waits: true) }
        live.state.withLock { isLastResort ? $0.releaseSlotsForFullDisk() : $0.releaseSlotsRetainedForMembers() }
        return true
      })
    let stamp = ClosingState.Stamp(
      appliedIndex: applied.index, appliedTerm: applied.term, logChecksum: log.previousChecksum,
      sectorCapacity: self.sectors.totalSlotCount, nodeCapacity: self.nodes.totalSlotCount)
    let retained: RetainedLog = try writer.recover(
      from: ClosingState.take(from: directory, stamp, files: reserve.files), appliesLog: appliesLog,
      keepsImport: try ImportSavepoint(in: directory, files: files).exists())
    let (index, term) = live.state.withLock { ($0.appliedIndex, $0.appliedTerm) }
    self.recovered = RecoveredLog(
      hardState: log.hardState, applied: index, appliedTerm: term,
      entries: self.applier.state.withLock { $0.unappliedHeaders }
    ).preceded(by: retained)
    self.writerBeforeStart = Mutex(writer)
  }

  private func startThreadsIfPossible() -> Bool {
    // Set the status that is valid until the first write.
    self.writerBeforeStart.withLock { writer in if let writer { self.updateStoreDiskUsage(writer) } }
    guard
      WorkerThread.start({
        guard let writer = self.writerBeforeStart.withLock({ $0.take() }) else { return }
        self.runWriter(writer)
      })
    else {
      self.queue.withLock { $0.isWriterRunning = false }
      return false
    }
    self.checkpoints.withLock { $0.isThreadRunning = true }
    guard WorkerThread.start({ self.runCheckpoints() }) else {
      self.checkpoints.withLock { $0.isThreadRunning = false }
      return false
    }
    guard self.backgroundFlusher.startThread() else { return false }
    for _ in 0..<max(self.configuration.readerThreadCount, 1) {
      guard self.readers.startThread() else { return false }
    }
    return true
  }

  // MARK: Changing

  /// Queues a change. Changes are logged and applied in the order of calls. Never waits, so it may be called while the
  /// caller holds a lock. If it throws `queueFull` or `invalidChange`, nothing has changed.
  package func enqueue(_ change: Change) throws(StoreError) -> PendingChange {
    if let fault = change.fault(self.configuration) { throw .invalidChange(fault) }
    let pending = PendingChange()
    let queued = QueuedWork(change: change, pending: pending, self.configuration)
    let wakes = try self.queue.withLock { queue throws(StoreError) in try queue.append(queued) }
    if wakes { self.queue.wakeAll() }
    return pending
  }

  /// Suspends until the queue has space for another change. Another caller may take that space first.
  package func waitForQueueSpace() async {
    await withCheckedContinuation { (continuation: CheckedContinuation<Void, Never>) in
      let isReady = self.queue.withLock { queue in
        if queue.isFull {
          queue.queueSpaceWaiters.append(continuation)
          return false
        }
        return true
      }
      if isReady { continuation.resume() }
    }
  }

  /// Waits for space in the queue, enqueues the change, and returns when it is durable and applied.
  package func commit(_ change: Change) async throws(StoreError) -> LogIndex {
    while true {
      do throws(StoreError) {
        return try await self.enqueue(change).waitUntilApplied()
      } catch .queueFull {
        await self.waitForQueueSpace()
      }
    }
  }

  // MARK: Ending

  /// Refuses further changes, finishes those in the queue, writes a checkpoint, and releases the directory. Throws the
  /// error that had stopped the store before, or that kept the checkpoint from being written. Always releases the
  /// directory.
  package func close() async throws(StoreError) {
    try await WorkerThread.run { self.end(.closing) }.get()
  }

  /// Stops like a crash, without a checkpoint. Changes in the queue are refused. Blocks until all threads have ended.
  package func stopWithoutCheckpoint() {
    _ = self.end(.stopped(.closed))
  }

  private func end(_ phase: WriteQueue.Phase) -> Result<Void, StoreError> {
    let refused = self.queue.withLock { $0.end(phase) }
    for pending in refused { pending.complete(.failure(.closed)) }
    self.queue.wakeAll()
    self.checkpoints.wakeAll()
    self.stopScrubThread()
    self.queue.wait { $0.isWriterRunning ? nil : () }
    let failure = self.live.state.withLock { state -> StoreError? in
      let failure = state.failure
      if state.failure == nil, phase != .closing { state.failure = .closed }
      return failure
    }
    var result: Result<Void, StoreError> = .success(())
    if let failure {
      result = failure == .closed ? .success(()) : .failure(failure)
    } else if phase == .closing {
      repeat {
        Self.requestCheckpoint(self.checkpoints, waits: true)
        if let error = self.checkpoints.withLock({ $0.lastError }) { result = .failure(error) }
        // Finish the removal of very large files, which a `ClosingState` needs. While another checkpoint is being
        // written, it is unknown whether something is left.
      } while (try? result.get()) != nil
        && self.live.state.withLock({ $0.canRemoveTruncatedGroups || $0.frozen != nil })
      self.live.state.withLock { $0.failure = .closed }
    }
    self.checkpoints.withLock { $0.isStopped = true }
    self.checkpoints.wakeAll()
    self.checkpoints.wait { $0.isThreadRunning ? nil : () }
    self.backgroundFlusher.stop()
    // Wait for repairs that still use the data files.
    self.readers.finishJobsAndStop()
    if var writer = self.writerAfterEnd.withLock({ $0.take() }), phase == .closing, failure == nil,
      case .success = result
    {
      // Opening reads all segments, so keep only those that other members may need. A failure only costs time.
      let covered = self.live.state.withLock { $0.entriesKeptAtCloseAfter }
      _ = try? writer.log.recycle(through: covered)
      ClosingState.save(self, writer)
    }
    self.live.index.close()
    self.lock.release()
    self.owner.withLock { $0.take() }?.stopped(.closed)
    return result
  }

  /// Makes the store refuse all further calls with this error.
  func fail(_ error: StoreError) {
    if case .damaged(let place) = error { self.live.fatalDamage.withLock { if $0 == nil { $0 = place } } }
    let error =
      switch error {
      case .failed: error
      default: StoreError.failed("\(error)")
      }
    self.live.state.withLock { if $0.failure == nil { $0.failure = error } }
    let refused = self.queue.withLock { $0.end(.stopped(error)) }
    for pending in refused { pending.complete(.failure(error)) }
    self.queue.wakeAll()
    self.checkpoints.wakeAll()
    self.owner.withLock { $0 }?.stopped(error)
  }
}
