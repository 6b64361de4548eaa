// SPDX-License-Identifier: Apache-2.0

internal import Sectors
internal import Support

private import struct Synchronization.Atomic

/// All retries of the filesystem service. Each cause is retried where the data is known that must be read again. The
/// retries of one operation share a `RetryBudget`. Only the waits for locks and handovers are limited by time alone.
enum Retry {
  /// Runs `body`, and runs it again while it returns nil, because another change has interfered.
  ///
  /// The first retries need no pause, because each one means that another change has completed. When the budget is used
  /// up, this throws `contended`, and the client must retry.
  static func whileNil<Result>(
    _ body: () async throws(FilesystemError) -> Result?
  ) async throws(FilesystemError) -> Result {
    // Nearly all operations end here, and need no budget.
    if let result = try await body() { return result }
    return try await Self.sharingBudget { budget async throws(FilesystemError) -> Result in
      while await budget.beginRetry() {
        if let result = try await body() { return result }
      }
      throw .contended
    }
  }

  /// Runs `body`, and runs it again while it returns nil or throws a conflict.
  ///
  /// Use this for conflicts with other writers, in this process or another one. The sector service reports a conflict
  /// once the other change can be read. Retry here: this layer knows what the change depends on, so the path need not
  /// be resolved again.
  static func onConflict<Result>(
    _ body: () async throws(FilesystemError) -> Result?
  ) async throws(FilesystemError) -> Result {
    try await Retry.whileNil { () async throws(FilesystemError) -> Result? in
      do throws(FilesystemError) { return try await body() } catch {
        guard error.isConflict else { throw error }
        return nil
      }
    }
  }

  /// Runs `body`, a change to an open file, and runs it again while it meets other changes or a change of leaders. The
  /// client cannot use another process for an open file, and a program in a mounted folder would get EBUSY.
  static func whileBusy<Value>(
    _ body: () async throws(FilesystemError) -> Value
  ) async throws(FilesystemError) -> Value {
    try await Call.step(RetryBudget(retriesMax: RetryBudget.openFileRetriesMax)) { () async throws(FilesystemError) in
      try await Self.retrying(with: .whileBusy, body) { $0.isTemporary }
    }
  }

  /// Runs `body`, which stores a piece of an upload, and runs it again for some seconds while no process can be reached
  /// that stores it, for example because the only one restarts. The client may be unable to send its data again.
  static func whileUnreachable<Value>(
    _ body: () async throws(FilesystemError) -> Value
  ) async throws(FilesystemError) -> Value {
    try await Self.retrying(with: .whileUnreachable, body) { error in
      switch error {
      case .sector(.unreachable): true
      // The leader's log may be full of other uploads. But after stale reads, the whole operation must be retried.
      case .sector(.busy): ReadConfirmation.currentDeferred?.hasPossiblyStaleReads != true
      default: false
      }
    }
  }

  /// Runs `body`, a commit, and runs it again while `makeRoom` returns true for its error. An error of
  /// `makeRoom` replaces that of the commit.
  ///
  /// Retry here, because some callers do not retry, such as a long upload.
  static func withRoom<Value>(
    _ body: () async throws(FilesystemError) -> Value, makeRoom: (FilesystemError) async throws(FilesystemError) -> Bool
  ) async throws(FilesystemError) -> Value {
    try await Self.sharingBudget { budget async throws(FilesystemError) in
      while true {
        do throws(FilesystemError) { return try await body() } catch {
          guard try await makeRoom(error), await budget.beginRetry() else { throw error }
        }
      }
    }
  }

  /// Runs `body`, a read that needs the leader, and runs it again until an election has ended, if this task waits for
  /// elections.
  ///
  /// The whole wait takes one retry from the budget. If each poll took one, an election would leave none for conflicts.
  static func duringElection<Value>(
    _ body: () async throws(SectorError) -> Value
  ) async throws(SectorError) -> Value {
    var pauses = RetryPauses.duringElection
    var hasTakenRetry = false
    var firstFailure: ContinuousClock.Instant?
    return try await Self.repeating(body) { error in
      // A distant member needs seconds to notice that its leader is gone.
      let start: ContinuousClock.Instant = firstFailure ?? .now
      firstFailure = start
      guard case .notLeader = error, Call.current.waitsForLeader,
        let pause = pauses.next(elapsed: .now - start)
      else { return false }
      defer { hasTakenRetry = true }
      if !hasTakenRetry, let budget = Call.current.retryBudget { return await budget.beginRetry(after: pause) }
      return (try? await Task.sleep(for: pause)) != nil
    }
  }

  /// Runs `body`, a whole call, and runs it again while it needs the leader, and that is a storage-only node.
  ///
  /// - Throws: `leaderWithoutKeys` if that node does not hand over in time.
  static func untilLeaderHasKeys<Value>(
    _ body: () async throws(FilesystemError) -> Value
  ) async throws(FilesystemError) -> Value {
    do throws(FilesystemError) {
      return try await Self.waiting(with: .untilHandover, body) { $0.keylessLeader != nil }
    } catch {
      throw error.keylessLeader.map { .leaderWithoutKeys($0) } ?? error
    }
  }

  /// Runs `body`, and runs it again while it throws an error that `isBlocked` accepts. Throws the last error.
  ///
  /// This takes nothing from the budget: the caller has asked to wait for a certain time.
  ///
  /// - Parameters:
  ///   - now: the clock for the timeout of `pauses`.
  ///   - sleep: makes one pause, and may end it early.
  static func waiting<Value, Failure: Error>(
    with pauses: RetryPauses, now: () -> ContinuousClock.Instant = { .now },
    sleep: (Duration) async throws -> Void = { try await Task.sleep(for: $0) },
    _ body: () async throws(Failure) -> Value,
    while isBlocked: (Failure) -> Bool
  ) async throws(Failure) -> Value {
    var pauses = pauses
    let start = now()
    return try await Self.repeating(body) { error in
      guard isBlocked(error), let pause = pauses.next(elapsed: now() - start) else { return false }
      return (try? await sleep(pause)) != nil
    }
  }

  /// Runs `body` again after growing pauses while it throws an error that `isTemporary` accepts. Throws the last error.
  private static func retrying<Value>(
    with pauses: RetryPauses, _ body: () async throws(FilesystemError) -> Value,
    while isTemporary: (FilesystemError) -> Bool
  ) async throws(FilesystemError) -> Value {
    try await Self.sharingBudget { budget async throws(FilesystemError) in
      var pauses = pauses
      let start = ContinuousClock.now
      return try await Self.repeating(body) { error in
        guard isTemporary(error), let pause = pauses.next(elapsed: .now - start) else { return false }
        return await budget.beginRetry(after: pause)
      }
    }
  }

  /// Runs `body` with the budget of the present operation. Outside of one, `body` is a step of its own.
  private static func sharingBudget<Value>(
    _ body: (RetryBudget) async throws(FilesystemError) -> Value
  ) async throws(FilesystemError) -> Value {
    if let budget = Call.current.retryBudget { return try await body(budget) }
    let budget: RetryBudget = RetryBudget()
    return try await Call.step(budget) { () async throws(FilesystemError) in try await body(budget) }
  }

  /// Runs `body` until it succeeds, or until `prepareRetry` returns false for its error. Throws that error.
  private static func repeating<Value, Failure: Error>(
    _ body: () async throws(Failure) -> Value, while prepareRetry: (Failure) async -> Bool
  ) async throws(Failure) -> Value {
    while true {
      do throws(Failure) { return try await body() } catch {
        guard await prepareRetry(error) else { throw error }
      }
    }
  }
}

/// The pauses between attempts that wait for another process. Each one is twice as long as the one before, up to
/// a limit.
struct RetryPauses: Sendable {
  private var backoff: Backoff
  private let timeout: Duration

  /// For changes to open files. A change of leaders takes less than a second.
  static let whileBusy = RetryPauses(
    backoff: Backoff(from: .milliseconds(10), to: .milliseconds(160)), timeout: .seconds(5))

  /// For pieces of uploads: at most 8 attempts, so that a process has about ten seconds to restart.
  static let whileUnreachable = RetryPauses(
    backoff: Backoff(from: .milliseconds(250), to: .seconds(2)), timeout: .seconds(10))

  /// For reads. An election takes less than a second. If it takes longer, this process or most of its cluster is
  /// disconnected.
  static let duringElection = RetryPauses(
    backoff: Backoff(from: .milliseconds(10), to: .milliseconds(10)), timeout: .seconds(3))

  /// For calls that need a leader with keys. A storage-only leader hands over within a second if it can. The caller
  /// must learn of a failure before a short deadline, such as the doctor's three seconds.
  static let untilHandover: RetryPauses = RetryPauses(
    backoff: Backoff(from: .milliseconds(10), to: .milliseconds(160)), timeout: .milliseconds(2_500))

  /// For retiring a frozen cluster, which must wait until its locks have expired: their lease, plus some time to retry.
  static let untilLocksExpire = RetryPauses(
    backoff: Backoff(from: .milliseconds(200), to: .milliseconds(200)), timeout: LockLimits.lease + .seconds(5))

  /// For a caller that waits for a conflicting lock to be released.
  static func whileLocked(timeout: Duration) -> RetryPauses {
    RetryPauses(backoff: Backoff(from: .milliseconds(10), to: .milliseconds(160)), timeout: timeout)
  }

  /// The next pause; nil if the next attempt would begin after the timeout.
  ///
  /// - Parameter elapsed: the time since the first attempt began.
  mutating func next(elapsed: Duration) -> Duration? {
    elapsed + self.backoff.pause < self.timeout ? self.backoff.next() : nil
  }
}

extension FilesystemError {
  /// Whether nothing was done, and a retry may succeed soon.
  fileprivate var isTemporary: Bool {
    switch self {
    case .contended, .keyOutdated, .keyStandsElsewhere, .sector(.busy), .sector(.conflict): true
    default: false
    }
  }
}

/// Limits how often the steps of one operation are retried.
///
/// All loops of an operation share its budget, also a loop inside of another one. With a limit for each loop, the
/// limits would multiply. The loops are in `Retry.swift`.
final class RetryBudget: Sendable {
  /// The most retries of one operation. After that, the client can repeat the operation.
  static let retriesMax = 64
  /// The most retries of a change to an open file. Programs treat an error there as final.
  static let openFileRetriesMax = 256

  /// The most retries without a pause. An operation that loses more often against others slows down, to outlast them.
  private static let immediateRetriesMax = 32
  private static let pause = Duration.milliseconds(20)

  private let retriesMax: Int
  private let retryCount = Atomic(0)
  private let isOver = Atomic(false)

  init(retriesMax: Int = RetryBudget.retriesMax) { self.retriesMax = retriesMax }

  var hasEnded: Bool { self.isOver.load(ordering: .relaxed) }

  func end() { self.isOver.store(true, ordering: .relaxed) }

  /// Takes one retry from the budget, and waits until it may begin.
  ///
  /// - Parameter pause: the shortest time to wait.
  /// - Returns: false if no retry is left, or the task was cancelled while it waited.
  func beginRetry(after pause: Duration = .zero) async -> Bool {
    let count = self.retryCount.add(1, ordering: .relaxed).newValue
    guard count <= self.retriesMax else { return false }
    let pause = count <= Self.immediateRetriesMax ? pause : max(pause, Self.pause)
    return pause == .zero ? true : (try? await Task.sleep(for: pause)) != nil
  }
}
