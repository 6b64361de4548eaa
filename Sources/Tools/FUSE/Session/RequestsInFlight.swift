// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

/// The state of the requests in progress. It makes decisions, but performs no action.
struct RequestsInFlight {
  private struct RequestState {
    /// Nil for a request that waits for a lock.
    var deadline: NIODeadline?
    let byteCount: Int
    let request: FUSERequest
    /// The last progress number of the filesystem.
    var progress: UInt64 = 0
    var task: Task<Void, Never>?
    /// When to check again whether the program is being killed, after a signal.
    var nextSignalCheck: NIODeadline?
    /// Whether the request was answered. Its task may still be running.
    var isAnswered = false
  }

  private var limits: FUSERequestLimits
  private var requestStates: [UInt64: RequestState] = [:]
  /// Unanswered requests that do not wait for locks.
  private var activeCount = 0
  private var activeByteCount = 0
  private var waitingLockCount = 0

  init(_ limits: FUSERequestLimits) {
    self.limits = limits
    // Limit the timeout to a year, to avoid an overflow.
    self.limits.timeout = min(limits.timeout, .seconds(31_536_000))
  }

  /// Whether to stop reading messages. Waiting for locks does not count, or no unlock would get through.
  var shouldPauseReading: Bool {
    self.activeCount >= self.limits.requestCountMax || self.activeByteCount >= self.limits.activeByteCountMax
  }

  /// When the next check is due.
  var nextCheckTime: NIODeadline? {
    self.requestStates.values.lazy.compactMap { flight in
      guard !flight.isAnswered else { return nil }
      return [flight.deadline, flight.nextSignalCheck].compactMap(\.self).min()
    }.min()
  }

  enum LimitCheckResult {
    case accepted
    /// Too many requests wait for locks.
    case tooManyLockWaits
    /// Too many timed-out requests are still running.
    case tooManyTimedOut
  }

  mutating func begin(_ request: FUSERequest, now: NIODeadline) -> LimitCheckResult {
    let isWaiting = request.operation.mayWaitForever
    if isWaiting, self.waitingLockCount >= self.limits.waitingLockCountMax { return .tooManyLockWaits }
    let lateCount = self.requestStates.count - self.activeCount - self.waitingLockCount
    // Always accept a release. The kernel sends it only once, and the file would stay open and locked.
    guard lateCount < self.limits.requestCountMax || request.operation.isRelease else { return .tooManyTimedOut }
    let flight = RequestState(
      deadline: isWaiting ? nil : now + TimeAmount(self.limits.timeout), byteCount: request.operation.dataByteCount,
      request: request)
    self.requestStates[request.unique] = flight
    self.adjustCounts(flight, 1)
    return .accepted
  }

  /// Stores the task of a request, so that it can be cancelled.
  mutating func attach(_ task: Task<Void, Never>, to unique: UInt64) { self.requestStates[unique]?.task = task }

  /// Marks a request as answered.
  ///
  /// - Returns: whether the program still waits for the answer.
  mutating func markAnswered(_ unique: UInt64) -> Bool {
    guard let flight = self.requestStates[unique], !flight.isAnswered else { return false }
    self.adjustCounts(flight, -1)
    self.requestStates[unique]?.isAnswered = true
    return true
  }

  /// Removes a request when its task has ended.
  mutating func end(_ unique: UInt64) { self.requestStates[unique] = nil }

  /// The thread that waits for a request, to check whether a signal is ending its program.
  func thread(waitingFor unique: UInt64) -> UInt32? { self.requestStates[unique]?.request.callingThreadID }

  /// Handles a signal to a program that waits for an answer.
  ///
  /// Programs expect that waiting for a lock can be interrupted, but no other file operation. So other requests
  /// continue, unless the signal ends the program, which cannot happen before the answer.
  ///
  /// - Returns: the task to cancel.
  mutating func handleSignal(_ unique: UInt64, isFatal: Bool, now: NIODeadline) -> Task<Void, Never>? {
    guard let flight = self.requestStates[unique], !flight.isAnswered else { return nil }
    let isCancelled = isFatal || flight.deadline == nil
    // The kernel reports only the first signal, and a later one may end the program.
    self.requestStates[unique]?.nextSignalCheck = isCancelled ? nil : now + .milliseconds(100)
    return isCancelled ? flight.task : nil
  }

  /// The requests whose threads must be checked again; see ``handleSignal(_:isFatal:now:)``.
  func dueSignalChecks(at now: NIODeadline) -> [UInt64] {
    self.requestStates.filter { !$0.value.isAnswered && $0.value.nextSignalCheck.map { $0 <= now } ?? false }.map(\.key)
  }

  /// Extends all deadlines by the time for which this program was stopped.
  mutating func extendDeadlines(by duration: TimeAmount, now: NIODeadline) {
    // Requests that arrived after the pause must not get more than the full timeout.
    let latest = now + TimeAmount(self.limits.timeout)
    for (unique, flight) in self.requestStates {
      self.requestStates[unique]?.deadline = flight.deadline.map { min($0 + duration, latest) }
    }
  }

  /// The requests that have a deadline.
  var requestsWithDeadline: [UInt64] {
    self.requestStates.filter { !$0.value.isAnswered && $0.value.deadline != nil }.map(\.key)
  }

  /// Restarts the timeout of all requests that have made progress since the last call.
  ///
  /// - Parameter progress: a number for each request, which changes with its progress.
  mutating func recordProgress(_ progress: [UInt64: UInt64], now: NIODeadline) {
    for (unique, progress) in progress where self.requestStates[unique]?.progress != progress {
      self.requestStates[unique]?.progress = progress
      if self.requestStates[unique]?.deadline != nil {
        self.requestStates[unique]?.deadline = now + TimeAmount(self.limits.timeout)
      }
    }
  }

  /// Marks timed-out requests as answered. The caller must answer and cancel them.
  mutating func markTimeoutsAnswered(
    at now: NIODeadline
  ) -> [(unique: UInt64, request: FUSERequest, task: Task<Void, Never>?)] {
    let late = self.requestStates.filter { !$0.value.isAnswered && $0.value.deadline.map { $0 <= now } ?? false }
    for unique in late.keys { _ = self.markAnswered(unique) }
    return late.map { ($0.key, $0.value.request, $0.value.task) }
  }

  /// All running tasks.
  var tasks: [Task<Void, Never>] { self.requestStates.values.compactMap(\.task) }

  private mutating func adjustCounts(_ flight: RequestState, _ change: Int) {
    if flight.deadline == nil {
      self.waitingLockCount += change
    } else {
      self.activeCount += change
      self.activeByteCount += change * flight.byteCount
    }
  }
}

extension FUSEOperation {
  fileprivate var mayWaitForever: Bool {
    if case .setlk(_, _, waits: true) = self { true } else { false }
  }

  fileprivate var isRelease: Bool {
    switch self {
    case .release, .releasedir: true
    default: false
    }
  }

  /// Size of the operation's data, without the fixed overhead of a request.
  fileprivate var dataByteCount: Int {
    switch self {
    case .read(_, _, let byteCount, _, _): byteCount
    case .write(let write): write.bytes.count
    case .readdir(_, _, let form): form.byteCountMax
    default: 0
    }
  }
}
