// SPDX-License-Identifier: Apache-2.0

internal import Support

/// The requests to the checkpointing thread, and its results.
struct CheckpointRequests: Sendable {
  /// The number of the last checkpoint request.
  private(set) var lastRequest: UInt64 = 0
  /// The number of the last request that a checkpoint has begun for.
  private(set) var lastBegunRequest: UInt64 = 0
  /// The number of the last request that was fulfilled, or has failed.
  private(set) var lastCompletedRequest: UInt64 = 0
  var isStopped = false
  var isThreadRunning = false
  /// Why the last checkpoint was not written.
  var lastError: StoreError?
  var storeDiskUsage = StoreDiskUsage()

  /// The size of the log, and the numbers of used and free slots, as last reported by the writing thread.
  struct StoreDiskUsage: Sendable {
    var logBytes = 0
    var sectorSlotsUsed = 0
    var sectorSlotsFree = 0
    var nodeSlotsUsed = 0
    var nodeSlotsFree = 0
  }

  /// Requests a checkpoint of everything applied by now. Returns the number of the request.
  mutating func request() -> UInt64 {
    // A checkpoint that has begun may lack the last changes. One that has not begun covers them.
    if self.lastRequest == self.lastBegunRequest { self.lastRequest += 1 }
    return self.lastRequest
  }

  /// Begins a checkpoint for all requests so far. Returns false if there are none.
  mutating func beginIfRequested() -> Bool {
    guard self.lastRequest > self.lastBegunRequest else { return false }
    self.lastBegunRequest = self.lastRequest
    return true
  }

  /// Ends the checkpoint that was begun last.
  mutating func end(_ error: StoreError?) {
    self.lastCompletedRequest = self.lastBegunRequest
    self.lastError = error
  }
}

extension SectorStore {
  /// Requests a checkpoint of everything applied by now. With `waits`, returns when it was written or has failed.
  static func requestCheckpoint(_ checkpoints: ConditionLock<CheckpointRequests>, waits: Bool) {
    let ticket = checkpoints.withLock { $0.isThreadRunning ? $0.request() : nil }
    guard let ticket else { return }
    checkpoints.wakeAll()
    if waits { checkpoints.wait { $0.lastCompletedRequest >= ticket || !$0.isThreadRunning ? () : nil } }
  }

  /// Writes a checkpoint of everything applied by now.
  package func checkpoint() async throws(StoreError) {
    try await self.runOnReaderThread { () throws(StoreError) in
      try self.live.throwIfFailed()
      Self.requestCheckpoint(self.checkpoints, waits: true)
      if let error = self.checkpoints.withLock({ $0.lastError }) { throw error }
    }
  }

  /// The main function of the checkpointing thread.
  func runCheckpoints() {
    while true {
      let isStopped = self.checkpoints.wait { $0.isStopped ? true : $0.beginIfRequested() ? false : nil }
      if isStopped { break }
      let error = self.writeCheckpoint()
      self.refillReserve()
      // Continue to remove very large files.
      if error == nil { self.requestRemovalOfTruncatedGroups() }
      self.checkpoints.withLock { $0.end(error) }
      self.checkpoints.wakeAll()
    }
    self.checkpoints.withLock { $0.isThreadRunning = false }
    self.checkpoints.wakeAll()
  }

  /// Requests a checkpoint if it can remove groups of very large files that were removed or truncated. Each checkpoint
  /// removes some of them.
  func requestRemovalOfTruncatedGroups() {
    guard self.live.state.withLock({ $0.canRemoveTruncatedGroups }) else { return }
    Self.requestCheckpoint(self.checkpoints, waits: false)
  }

  /// Returns why not everything was written. If the store has failed since the request, this is its failure.
  private func writeCheckpoint() -> StoreError? {
    // If an earlier checkpoint failed, write its layer first, and then the newer changes.
    let (hadFrozen, failure) = self.live.state.withLock { ($0.frozen != nil, $0.failure) }
    if let failure { return failure }
    do throws(StoreError) {
      try self.live.removeTruncatedGroups(countMax: self.configuration.removedBlockGroupsPerStepMax)
    } catch {
      self.fail(error)
      return error
    }
    for _ in 0..<(hadFrozen ? 2 : 1) {
      let (layer, failure, violation) = self.live.state.withLock { state in
        (state.failure == nil ? state.freezeActiveLayer() : nil, state.failure, state.slotViolation)
      }
      if let failure { return failure }
      if let violation {
        self.fail(violation)
        return violation
      }
      guard let layer else { break }
      do throws(StoreError) {
        do throws(FileError) {
          // The log's copies of these blocks can be recycled after the checkpoint, so the slots must be durable first.
          try self.sectors.syncWritten()
          try self.nodes.syncWritten()
        } catch {
          throw .failed("\(error)")
        }
        try self.reserve.retryReleasingParts { () throws(StoreError) in try self.live.index.write(layer) }
        self.marks.noteCheckpoint(layer.lastIndex, term: layer.lastTerm)
      } catch {
        // If the disk is full, the layer stays in memory and the log is kept, so the next attempt may succeed. After
        // any other error, the index cannot be trusted.
        if error != .noSpace { self.fail(error) }
        return error
      }
      // Release the old layer outside of the lock, because freeing a large one takes a while.
      let (old, retainedAfter) = self.live.state.withLock {
        ($0.finishCheckpointReturningUnused(), $0.entriesReadableAfter)
      }
      withExtendedLifetime(old) {}
      self.queue.withLock {
        $0.recycleThrough = retainedAfter
        _ = $0.allowWritesAgain()
      }
      self.queue.wakeAll()
    }
    return nil
  }
}
