// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Pacing

private import struct Synchronization.Atomic

/// Buffers the writes of a program through one opening of a file, with attributes that are set meanwhile, and stores
/// them in order, in few steps.
///
/// While some batches of steps are in progress, the next one is buffered; beyond that, writers wait. Each step names
/// its predecessor, and is stored directly after it or not at all. If a step fails, the steps that depend on it fail,
/// too, and the buffer is dropped, so that no gap is left in the middle. The next write throws the error; after that,
/// writes are accepted again. ``flushReportingFailure(forgets:)`` throws the error even if a write has reported it.
actor WriteQueue {
  /// Stores one step.
  ///
  /// - Parameters:
  ///   - change: identifies the step, so that it is stored once, even if this is called again.
  ///   - former: the previous step, which may still be in progress; nil if all previous steps have ended. If this
  ///     throws `BlocktreeError.Reason.outOfOrder`, it is called again. The last attempt has no `former`.
  typealias Store =
    @Sendable (
      _ bytes: PendingWrite, _ change: OpenFileChange, _ former: OpenFileChange?
    ) async throws -> Void

  private let store: Store
  private let backgroundWork: BackgroundWork
  private let bufferedByteCount: MemoryUsage
  private let budget: WriteBatch.Budget
  /// Shared by all openings of the mount. Each may have one batch in progress even if the window is full.
  private let pacer: Pacer
  private let writesOrFailurePending = Atomic(false)
  /// Progress of all steps, because a caller that waits for one also waits for those before it.
  private let progress = AwaitedTransferProgress()

  private var buffer: WriteBatch?
  private var failure: (any Error)?
  /// The failure, until a write or a flush has thrown it.
  private(set) var unreportedFailure: (any Error)?
  /// Whether the next write must throw `failure`, because no write has thrown it yet.
  private var mustFailNextWrite = false
  /// When a write threw `failure`; nil if a later write was accepted.
  private var writeFailedAt: ContinuousClock.Instant?
  /// The errors of awaited steps by their numbers, until their writers have thrown them.
  private var awaitedFailures: [Int: any Error] = [:]
  /// Number of steps that have begun.
  private var startedStepCount = 0
  /// Number of steps that have ended. Steps end in the order in which they began.
  private var endedStepCount = 0
  private var runningBatchCount: Int = 0
  /// How often steps were sent again because they came out of order.
  private var resendCount: Int = 0
  /// For steps in progress, by their numbers: `resendCount` when they were last sent again.
  private var lastResends: [Int: Int] = [:]
  /// The step that was begun last.
  private var predecessorOfNextStep: OpenFileChange?
  /// Whether a step has failed and later steps that depend on it are still in progress. New writes wait until these
  /// have ended.
  private var isDrainingAfterFailure = false
  private var waiters: [CheckedContinuation<Void, Never>] = []

  /// Maximum number of batches in progress: three full ones that the node stores in one commit, and two on their way.
  private static let runningBatchCountMax: Int = 5
  /// How often a step is sent again while its predecessor is in progress.
  private static let overlappingResendCountMax: Int = 4

  init(
    _ backgroundWork: BackgroundWork, _ held: MemoryUsage, _ budget: WriteBatch.Budget, _ pacer: Pacer,
    store: @escaping Store
  ) {
    self.backgroundWork = backgroundWork
    self.bufferedByteCount = held
    self.budget = budget
    self.pacer = pacer
    self.store = store
  }

  /// Whether there are unstored bytes, or an error that ``flushReportingFailure(forgets:)`` must still report.
  nonisolated var hasWritesOrFailure: Bool { self.writesOrFailurePending.load(ordering: .acquiring) }

  /// Writes bytes.
  ///
  /// - Parameters:
  ///   - offset: nil for the end of the file.
  ///   - isPastEnd: whether the offset is greater than the stored size.
  ///   - waits: whether to store the bytes before returning. Their error then concerns no other call.
  /// - Throws: the error of an earlier write, once, and again for a prompt retry that would leave zeros in place of the
  ///   lost bytes. These bytes are not written then.
  func write(
    _ bytes: [UInt8], at offset: UInt64?, clearsSetID: Bool = false, isPastEnd: Bool = false, waits: Bool = false
  ) async throws {
    while true {
      if waits, self.buffer != nil || self.startedStepCount != self.endedStepCount {
        await self.waitForWrites()
        continue
      }
      if self.isDrainingAfterFailure {
        await self.waitForStepEnd()
        continue
      }
      if let failure, self.mustFailNextWrite {
        (self.mustFailNextWrite, self.unreportedFailure) = (false, nil)
        self.writeFailedAt = ContinuousClock.now
        throw failure
      }
      if isPastEnd, let failure, let writeFailedAt, ContinuousClock.now - writeFailedAt < MountLimits.gapRefusalTime {
        throw failure
      }
      self.writeFailedAt = nil
      guard let count = self.buffer?.byteCount else {
        self.buffer = WriteBatch(PendingWrite(bytes, at: offset, clearsSetID: clearsSetID))
        self.bufferedByteCount.add(bytes.count)
        break
      }
      // A single write stays whole, so that it is stored atomically.
      if count + bytes.count <= self.pacer.windowByteCount,
        self.buffer?.add(bytes, at: offset, clearsSetID: clearsSetID, self.budget) == true
      {
        self.bufferedByteCount.add((self.buffer?.byteCount ?? 0) - count)
        break
      }
      await self.startStepsThrough(self.startedStepCount + 1)
    }
    self.updatePendingFlag()
    if waits {
      self.buffer?.markAwaited()
      let number: Int = self.startedStepCount + 1
      await self.waitForWrites()
      if let failure = self.awaitedFailures.removeValue(forKey: number) { throw failure }
    } else if self.bufferedByteCount.isFull {
      await self.waitForWrites()
    } else if self.buffer?.isFull == true {
      await self.startStepsThrough(self.startedStepCount + 1)
    }
  }

  /// Adds attributes to the buffered bytes, to be stored together.
  ///
  /// - Returns: everything that is buffered. Nil unless that is one step; then the attributes were not added.
  func set(_ attributes: WrittenAttributes) async -> PendingWrite? {
    // Until a step has ended, the resulting state of the file is unknown.
    while self.startedStepCount != self.endedStepCount { await self.waitForStepEnd() }
    return self.buffer?.set(attributes)
  }

  /// Returns when all earlier writes are stored or have failed.
  func waitForWrites() async {
    await self.startStepsThrough(self.startedStepCount + 1)
    // Use the actual number: if an earlier step has failed, the buffer was dropped, and no step was begun.
    await self.waitForSteps(through: self.startedStepCount)
  }

  /// Waits like ``waitForWrites()``, but keeps the buffer if it only has bytes outside this range.
  ///
  /// - Returns: the end of the bytes that were kept; nil if all earlier writes are stored or have failed.
  func waitForWrites(overlapping range: Range<UInt64>) async -> UInt64? {
    if let end = self.buffer?.end(ifOutside: range) {
      await self.waitForSteps(through: self.startedStepCount)
      if self.failure == nil { return end }
    }
    await self.waitForWrites()
    return nil
  }

  /// Waits like ``waitForWrites()``, and throws the error if a write has failed.
  ///
  /// - Parameter forgets: whether to forget the error then. If not, the next call throws it again.
  func flushReportingFailure(forgets: Bool = true) async throws {
    await self.waitForWrites()
    guard let failure else { return }
    self.unreportedFailure = nil
    if forgets {
      self.failure = nil
      self.updatePendingFlag()
    }
    throw failure
  }

  /// Starts to store the buffered bytes, and throws an error that is already known.
  func flushInBackground() throws {
    self.startStoringIfIdle()
    if let failure { throw failure }
  }

  /// Starts to store the buffered bytes, unless a step is in progress.
  func startStoringIfIdle() {
    if self.startedStepCount == self.endedStepCount { self.startBatch() }
  }

  /// Returns when the step with this number has begun, or nothing is buffered.
  private func startStepsThrough(_ stepNumber: Int) async {
    while self.startedStepCount < stepNumber, let byteCount = self.buffer?.byteCount {
      // A full step cannot grow with the window. If it waited until two fit, the window could never grow that far.
      let room: Int = self.buffer?.isFull == true ? 1 : byteCount
      // Steps that wait to be sent again have no operation id yet, which the next one would need.
      let mayOverlap: Bool = self.runningBatchCount < Self.runningBatchCountMax && self.lastResends.isEmpty
      if self.runningBatchCount == 0 || mayOverlap && self.pacer.hasRoom(for: room) {
        self.startBatch()
      } else {
        await self.waitForStepEnd()
      }
    }
  }

  private func startBatch() {
    guard let batch = self.buffer.take() else { return }
    self.runningBatchCount += 1
    let transfer: Pacer.Transfer = self.pacer.begin(batch.byteCount)
    let lastNumber: Int = self.startedStepCount + batch.steps.count
    for bytes in batch.steps {
      let (change, former): (OpenFileChange, OpenFileChange?) = (OpenFileChange(), self.predecessorOfNextStep)
      self.predecessorOfNextStep = change
      change.holdSuccessors()
      self.startedStepCount += 1
      let number: Int = self.startedStepCount
      let ending: (WriteBatch, Pacer.Transfer)? = number == lastNumber ? (batch, transfer) : nil
      self.backgroundWork.start {
        await AwaitedTransferProgress.$current.withValue(self.progress) {
          await self.performStep(number, bytes, change, after: former, ending: ending)
        }
      }
    }
  }

  /// Stores a step, and returns its error when all earlier steps have ended.
  private func storeInOrder(
    _ number: Int, _ bytes: PendingWrite, _ change: OpenFileChange, after former: OpenFileChange?
  ) async -> (any Error)? {
    var failure: (any Error)? = await self.attempt(bytes, change, after: former)
    for _ in 0..<Self.overlappingResendCountMax where former != nil && Self.isOutOfOrder(failure) {
      // Follow the predecessor's next attempt at once. Otherwise, each later step would need a commit of its own.
      while self.endedStepCount < number - 1,
        self.lastResends[number - 1, default: 0] <= self.lastResends[number, default: 0]
      { await self.waitForStepEnd() }
      guard self.endedStepCount < number - 1, !self.isDrainingAfterFailure else { break }
      self.recordResending(number, change)
      failure = await self.attempt(bytes, change, after: former)
    }
    await self.waitForSteps(through: number - 1)
    guard former != nil, !self.isDrainingAfterFailure, Self.isOutOfOrder(failure) else { return failure }
    self.recordResending(number, change)
    return await self.attempt(bytes, change, after: nil)
  }

  private func attempt(
    _ bytes: PendingWrite, _ change: OpenFileChange, after former: OpenFileChange?
  ) async -> (any Error)? {
    defer { change.releaseSuccessors() }
    do { try await self.store(bytes, change, former) } catch { return error }
    return nil
  }

  private static func isOutOfOrder(_ failure: (any Error)?) -> Bool {
    (failure as? BlocktreeError)?.reason == .outOfOrder
  }

  private func recordResending(_ number: Int, _ change: OpenFileChange) {
    change.holdSuccessors()
    self.resendCount += 1
    self.lastResends[number] = self.resendCount
    self.resumeWaiters()
  }

  /// - Parameter ending: the batch and its transfer, if this is their last step.
  private func performStep(
    _ number: Int, _ bytes: PendingWrite, _ change: OpenFileChange, after former: OpenFileChange?,
    ending: (WriteBatch, Pacer.Transfer)?
  ) async {
    let failure: (any Error)? = await self.storeInOrder(number, bytes, change, after: former)
    if let (batch, transfer) = ending {
      self.pacer.end(transfer, wasDelivered: failure == nil)
      self.runningBatchCount -= 1
      self.release(batch)
    }
    if bytes.isAwaited {
      self.awaitedFailures[number] = failure
    } else if let failure, !self.isDrainingAfterFailure {
      // Failures of steps that depend on a failed one are not reported.
      (self.failure, self.mustFailNextWrite) = (self.failure ?? failure, true)
      self.unreportedFailure = failure
      if let dropped = self.buffer.take() { self.release(dropped) }
      self.isDrainingAfterFailure = true
    }
    self.endedStepCount = number
    self.lastResends[number] = nil
    if self.endedStepCount == self.startedStepCount {
      (self.isDrainingAfterFailure, self.predecessorOfNextStep) = (false, nil)
    }
    self.updatePendingFlag()
    self.resumeWaiters()
  }

  private func release(_ batch: WriteBatch) {
    self.bufferedByteCount.add(-batch.byteCount)
    self.budget.release(batch)
  }

  private func updatePendingFlag() {
    let isIdle = self.buffer == nil && self.startedStepCount == self.endedStepCount && self.failure == nil
    self.writesOrFailurePending.store(!isIdle, ordering: .releasing)
  }

  private func resumeWaiters() {
    for waiter in exchange(&self.waiters, with: []) { waiter.resume() }
  }

  private func waitForSteps(through number: Int) async {
    while self.endedStepCount < number { await self.waitForStepEnd() }
  }

  /// Returns when a step has ended, or is sent again.
  private func waitForStepEnd() async {
    let wait = AwaitedTransferProgress.beginWaitingIfMeasured(self.progress)
    defer { wait?.end() }
    await withCheckedContinuation { self.waiters.append($0) }
  }
}
