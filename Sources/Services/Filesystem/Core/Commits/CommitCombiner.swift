// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
private import Support
internal import Trust

/// Sends concurrent commits of one caller as one commit, so that small changes in many directories share a log entry.
///
/// A commit waits only while others of its caller are in flight, and only briefly: those may wait for a lease to end.
final class CommitCombiner: Sendable {
  /// Nil if each part must be sent alone.
  private typealias Outcome = Result<CommitSuccess, SectorError>?

  /// The properties that all parts of a combined commit must have in common.
  private struct Key: Hashable, Sendable {
    let caller: CallerIdentity
    let leaseHolder: LeaseHolderID?
    let hasOperations: Bool
    let forwardsToLeader: Bool
    let unconfirmedTerm: UInt64?
  }

  private struct Batch: Sendable {
    var combined: CombinedCommit
    var calls: [BatchedCall]
    /// The task that began the batch sends it when this timer ends or is cancelled.
    let timer: Task<Void, Never>
    var waiters: [CheckedContinuation<Duty, Never>] = []
  }

  private struct Queue: Sendable {
    var inFlightCount: Int = 0
    var batches: [Batch] = []
  }

  private enum Duty: Sendable {
    case sendsAlone
    case sendsBatch(after: Task<Void, Never>)
    case answered(Outcome)
  }

  private static let inFlightCountTarget: Int = 2

  private let queues: Mutex<[Key: Queue]> = Mutex([:])
  private let delayMax: Duration

  init(delayMax: Duration = .milliseconds(10)) { self.delayMax = delayMax }

  /// Performs the commit of an edit, together with others if the edit permits that.
  func perform(_ commit: Commit, of edit: Edit, in volume: any Volume) async throws(SectorError) -> CommitSuccess {
    let core: Filesystem = edit.filesystem
    guard edit.mayShareCommit, volume.generation == core.sectors.generation else {
      return try await volume.perform(commit, by: core.identity)
    }
    // Changes of attributes do not queue at a directory, so many of them arrive here at once.
    return try await self.perform(commit, for: edit.caller, as: core.role, waitsForOne: edit.directories.isEmpty) {
      commit async throws(SectorError) in
      try await volume.perform(commit, by: core.identity)
    }
  }

  /// Performs a commit, with the same result as `send` gives for it alone. The receipt may contain further records.
  ///
  /// - Parameter waitsForOne: whether to wait for further parts even if only one commit is in flight.
  func perform(
    _ commit: Commit, for caller: CallerIdentity, as role: Role, waitsForOne: Bool = false,
    send: (Commit) async throws(SectorError) -> CommitSuccess
  ) async throws(SectorError) -> CommitSuccess {
    let call = BatchedCall()
    guard !call.mayBeStale, let part = CombinedCommit(commit) else { return try await send(commit) }
    let key = Key(
      caller: caller, leaseHolder: commit.leaseHolder, hasOperations: commit.isForOtherCallers,
      forwardsToLeader: call.call.forwardsCommits, unconfirmedTerm: call.confirmation?.unconfirmedTerm)
    let outcome: Outcome
    switch await self.enqueue(part, call, key, inFlightCountMax: waitsForOne ? 1 : Self.inFlightCountTarget) {
    case .answered(let shared): outcome = shared
    case .sendsAlone:
      defer { self.finish(key) }
      return try await send(commit)
    case .sendsBatch(let timer):
      await timer.value
      defer { self.finish(key) }
      guard let batch = self.takeBatch(with: timer, key), !batch.waiters.isEmpty else { return try await send(commit) }
      outcome = await Call.batch(for: batch.calls, as: role) { () async -> Outcome in
        // The cancellation of this task must not fail the other parts.
        if Task.isCancelled { return nil }
        do throws(SectorError) { return .success(try await send(batch.combined.commit)) } catch {
          if case .unreachable = error, Task.isCancelled { return nil }
          return .failure(error)
        }
      }
      for waiter in batch.waiters { waiter.resume(returning: .answered(outcome)) }
    }
    // A follower may not have applied the commit, or the conflicting one, yet.
    if key.unconfirmedTerm == nil { ReadConfirmation.requireNewConfirmation() }
    guard let outcome, part.isAnswered(by: outcome) else { return try await send(commit) }
    return try outcome.get()
  }

  private func enqueue(_ part: CombinedCommit, _ call: BatchedCall, _ key: Key, inFlightCountMax: Int) async -> Duty {
    await withCheckedContinuation { (waiter: CheckedContinuation<Duty, Never>) in
      let role: Duty? = self.queues.withLock {
        self.add(part, call, waiter, inFlightCountMax, to: &$0[key, default: Queue()])
      }
      if let role { waiter.resume(returning: role) }
    }
  }

  /// Returns nil if another task will send the commit.
  private func add(
    _ part: CombinedCommit, _ call: BatchedCall, _ waiter: CheckedContinuation<Duty, Never>, _ inFlightCountMax: Int,
    to queue: inout Queue
  ) -> Duty? {
    if let last = queue.batches.indices.last, queue.batches[last].combined.add(part) {
      queue.batches[last].calls.append(call)
      queue.batches[last].waiters.append(waiter)
      return nil
    }
    queue.batches.last?.timer.cancel()
    if queue.inFlightCount < inFlightCountMax {
      queue.inFlightCount += 1
      return .sendsAlone
    }
    let timer = Task<Void, Never>.detached { [delayMax] in try? await Task.sleep(for: delayMax) }
    queue.batches.append(Batch(combined: part, calls: [call], timer: timer))
    return .sendsBatch(after: timer)
  }

  private func takeBatch(with timer: Task<Void, Never>, _ key: Key) -> Batch? {
    self.queues.withLock { queues in
      queues[key]?.inFlightCount += 1
      guard let index = queues[key]?.batches.firstIndex(where: { $0.timer == timer }) else { return nil }
      return queues[key]?.batches.remove(at: index)
    }
  }

  private func finish(_ key: Key) {
    self.queues.withLock { queues in
      queues[key]?.inFlightCount -= 1
      guard let queue = queues[key], queue.inFlightCount < Self.inFlightCountTarget else { return }
      queue.batches.last?.timer.cancel()
      if queue.inFlightCount == 0, queue.batches.isEmpty { queues[key] = nil }
    }
  }
}

/// One or more small commits that have no inode and no operation in common, as one commit.
struct CombinedCommit: Sendable {
  private(set) var commit: Commit
  private var files: Set<FileID>
  private var operations: Set<OperationID>
  private var byteCount: Int

  private static let fileCountMax: Int = SectorLimits.commitRecordsMax / 4
  private static let byteCountMax: Int = SectorLimits.commitByteCountMax / 2

  /// Nil if the commit is large enough by itself, or has requirements that must not apply to other commits.
  init?(_ commit: Commit) {
    self.byteCount = commit.blockByteCount
    guard commit.requiredLocks.isEmpty, commit.chains.isEmpty, commit.removals.isEmpty || commit.failsOnOpenRemovals,
      commit.records.count < SectorLimits.operationsPerCommitMax, self.byteCount <= Self.byteCountMax / 4
    else { return nil }
    self.commit = commit
    self.files = Set(commit.records.map(\.fileID) + commit.conditions.map(\.fileID) + commit.removals)
    self.operations = Set(commit.operations.map(\.id))
  }

  /// Returns false, and adds nothing, if the commits overlap or are too large together.
  mutating func add(_ other: CombinedCommit) -> Bool {
    guard self.files.count + other.files.count <= Self.fileCountMax,
      self.operations.count + other.operations.count <= SectorLimits.operationsPerCommitMax,
      self.byteCount + other.byteCount <= Self.byteCountMax, self.files.isDisjoint(with: other.files),
      self.operations.isDisjoint(with: other.operations)
    else { return false }
    self.files.formUnion(other.files)
    self.operations.formUnion(other.operations)
    self.byteCount += other.byteCount
    self.commit.conditions += other.commit.conditions
    self.commit.records += other.commit.records
    self.commit.removals += other.commit.removals
    self.commit.operations += other.commit.operations
    for (file, blocks) in other.commit.blocks { self.commit.blocks[file] = blocks }
    if other.commit.failsOnOpenRemovals { self.commit.failsOnOpenRemovals = true }
    return true
  }

  /// Whether the outcome of a commit that contained this one is the outcome of this one, too. Otherwise nothing was
  /// changed, perhaps because of another part, and the caller must send this one alone.
  func isAnswered(by outcome: Result<CommitSuccess, SectorError>) -> Bool {
    switch outcome {
    case .success(.applied), .failure(.notLeader), .failure(.unreachable): true
    // The commit may have been applied.
    case .failure(.leadershipLost), .failure(.notServing), .failure(.internalFault): true
    case .failure(.conflict(let file, _)): self.files.contains(file)
    case .success(.repeated), .failure: false
    }
  }
}
