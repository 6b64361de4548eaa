// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Support

/// No process of the domain can be reached.
struct DomainUnreachable: Error {}

/// Whether a process of the domain can be reached.
///
/// Checks this with a call: when an operation takes long, when an operation has failed for lack of a connection, and
/// after 30 seconds without an answer. While no process can be reached, repeats the check every second.
package final class DomainReachability: Sendable {
  private struct State: StateWithWaiters {
    var isReachable = true
    /// When `isReachable` changed last.
    var since = Timestamp.now
    /// The start times of the running operations.
    var operationStartTimes: [UInt64: ContinuousClock.Instant] = [:]
    var lastNumber: UInt64 = 0
    /// When a check or an operation last ended.
    var lastResultTime = ContinuousClock.now
    /// The running check, which several callers can await.
    var check: Task<Bool, Never>?
    var lastWaiterID: UInt64 = 0
    var waiters: [UInt64: CheckedContinuation<Void, Never>] = [:]
  }

  private static let interval = Duration.seconds(1)
  /// An operation that takes longer than this causes a check.
  private static let slowOperationThreshold = Duration.seconds(2)
  /// The time between checks while no operation is running.
  private static let idleInterval = Duration.seconds(30)

  private let state = Mutex(State())
  private let probe: @Sendable () async -> Bool
  /// The new value of ``isReachable`` after each change, for one reader.
  let changes: AsyncStream<Bool>
  private let changesContinuation: AsyncStream<Bool>.Continuation

  /// - Parameter probe: calls a process. Returns false if none answers within a few seconds.
  package init(probe: @escaping @Sendable () async -> Bool) {
    self.probe = probe
    (self.changes, self.changesContinuation) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(16))
  }

  package var isReachable: Bool { self.state.withLock { $0.isReachable } }
  /// When ``isReachable`` changed last.
  var since: Timestamp { self.state.withLock { $0.since } }

  /// Keeps ``isReachable`` up to date until the task is cancelled.
  package func run() async {
    while (try? await Task.sleep(for: Self.interval)) != nil {
      if self.needsCheck(at: .now) { _ = await self.check() }
    }
  }

  func needsCheck(at now: ContinuousClock.Instant) -> Bool {
    self.state.withLock { state in
      if !state.isReachable { return true }
      let elapsed = now - state.lastResultTime
      guard let oldest = state.operationStartTimes.values.min() else { return elapsed >= Self.idleInterval }
      return elapsed >= Self.slowOperationThreshold && now - oldest >= Self.slowOperationThreshold
    }
  }

  /// Checks now whether a process can be reached, or awaits the running check.
  @discardableResult
  package func check() async -> Bool {
    let check = self.state.withLock { state in
      if let check = state.check { return check }
      let check = Task {
        let isReachable = await self.probe()
        self.finishCheck(isReachable)
        return isReachable
      }
      state.check = check
      return check
    }
    return await check.value
  }

  private func finishCheck(_ isReachable: Bool) {
    let (hasChanged, waiters) = self.state.withLock { state in
      state.check = nil
      state.lastResultTime = .now
      let hasChanged = state.isReachable != isReachable
      if hasChanged { (state.isReachable, state.since) = (isReachable, .now) }
      if isReachable { return (hasChanged, [CheckedContinuation<Void, Never>]()) }
      defer { state.waiters = [:] }
      return (hasChanged, Array(state.waiters.values))
    }
    for waiter in waiters { waiter.resume() }
    if hasChanged { self.changesContinuation.yield(isReachable) }
  }

  /// Runs an operation in the domain, and cancels it as soon as no process can be reached.
  ///
  /// - Throws: `DomainUnreachable` if no process can be reached; errors of the operation.
  func whileReachable<Result: Sendable>(
    _ operation: @escaping @Sendable () async throws -> Result
  ) async throws -> Result {
    do {
      return try await self.trackingDuration {
        try await withThrowingTaskGroup(of: Result?.self) { group in
          group.addTask { try await operation() }
          group.addTask {
            await self.waitUntilUnreachable()
            return nil
          }
          defer { group.cancelAll() }
          guard let first = try await group.next(), let result = first else {
            try Task.checkCancellation()
            throw DomainUnreachable()
          }
          return result
        }
      }
    } catch let error as BlocktreeError where error.code == .unavailable || error.code == .deadlineExceeded {
      if await self.check() { throw error }
      throw DomainUnreachable()
    }
  }

  /// Runs an operation in the domain. If it takes long, ``run()`` checks whether a process can be reached.
  func trackingDuration<Result>(_ operation: () async throws -> Result) async throws -> Result {
    let number = self.state.withLock { state in
      state.lastNumber += 1
      state.operationStartTimes[state.lastNumber] = .now
      return state.lastNumber
    }
    defer {
      self.state.withLock { state in
        state.operationStartTimes[number] = nil
        if state.isReachable { state.lastResultTime = .now }
      }
    }
    return try await operation()
  }

  /// Returns when no process can be reached, or when the task is cancelled.
  private func waitUntilUnreachable() async {
    await self.state.wait { !$0.isReachable }
  }
}
