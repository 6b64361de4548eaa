// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Support
internal import SwiftProtobuf

/// Serves `HoldLock` with the client's own locks.
final class LockCalls: Sendable {
  private struct State {
    /// Ends each running call.
    var stops: [ObjectIdentifier: AsyncStream<Never>.Continuation] = [:]
    var isStopping: Bool = false
  }

  private let state: Mutex<State> = Mutex(State())
  private let queues: LockQueues = LockQueues()

  /// Warns the holders, and then ends all calls. Returns whether any are running.
  func stop() -> Bool {
    let stops: [AsyncStream<Never>.Continuation] = self.state.withLock { state in
      state.isStopping = true
      return Array(state.stops.values)
    }
    for stop in stops { stop.finish() }
    return !stops.isEmpty
  }

  func serve(_ request: Blocktree_V1_HoldLockRequest, _ call: ByteCall, _ client: Client) async throws {
    let lock: LockCall = LockCall(call)
    let (stopped, stop) = AsyncStream.makeStream(of: Never.self)
    self.state.withLock { if $0.isStopping { stop.finish() } else { $0.stops[ObjectIdentifier(lock)] = stop } }
    defer { self.state.withLock { $0.stops[ObjectIdentifier(lock)] = nil } }
    try await withTaskCancellationHandler {
      try await race {
        try await lock.hold(request, client, self.queues)
      } against: {
        for await _ in stopped {}
      }
    } onCancel: {
      lock.callerLeaving.continuation.finish()
    }
    try Task.checkCancellation()
    if lock.wasGranted.isSet { throw OpenFile.lockLost }
    throw BlocktreeError(code: .unavailable, reason: .notServing, message: "The local endpoint is stopping.")
  }
}

/// Tells one caller for how long it has its lock.
private final class LockCall: Sendable {
  /// The time for a node's answer after the wait has ended.
  private static let answerAllowance: Duration = .seconds(5)

  let wasGranted: Flag = Flag()
  let callerLeaving: (stream: AsyncStream<Never>, continuation: AsyncStream<Never>.Continuation) =
    AsyncStream.makeStream()
  private let call: ByteCall
  private let start: ContinuousClock.Instant = .now

  init(_ call: ByteCall) { self.call = call }

  /// Returns when the caller has had the lock, and has lost it.
  func hold(_ request: Blocktree_V1_HoldLockRequest, _ client: Client, _ queues: LockQueues) async throws {
    let deadline: ContinuousClock.Instant? = request.hasWaitMs ? self.start + .milliseconds(request.waitMs) : nil
    let turn: AsyncStream<Never> = queues.enter(ObjectIdentifier(self), for: request.path)
    defer { queues.leave(ObjectIdentifier(self), for: request.path) }
    var client: Client = client
    if let deadline {
      // After the wait, one attempt gets the node's own refusal.
      try? await withTimeout(max(.zero, deadline - .now)) { for await _ in turn {} }
      let limit: Duration = max(.zero, deadline - .now) + Self.answerAllowance
      client.timeout = min(client.timeout ?? limit, limit)
    } else {
      for await _ in turn {}
    }
    // A lock that is lost before the caller knows of it is simply taken again.
    while !self.wasGranted.isSet {
      try Task.checkCancellation()
      do {
        try await client.withRenewedLock(
          request.path, request.shared ? .shared : .exclusive, creating: request.shared ? nil : 0o644, until: deadline
        ) {
          queues.leave(ObjectIdentifier(self), for: request.path)
          try await self.report($0, $1)
        }
      } catch let error as BlocktreeError where error.reason == .fenced && deadline.map({ $0 > .now }) != false {
        continue
      } catch let error as BlocktreeError where deadline == nil && error.mayMeanProcessLoss && error.reason != .busy {
        try await Task.sleep(for: .seconds(1))
      }
    }
  }

  private func report(_ token: UInt64, _ leaseEnds: AsyncStream<ContinuousClock.Instant>) async throws {
    do {
      for await leaseEnd in leaseEnds where !Task.isCancelled {
        let end: ContinuousClock.Instant = leaseEnd - Client.lockSafetyMargin
        let response: Blocktree_V1_HoldLockResponse = .with {
          $0.token = token
          $0.validMs = UInt32(clamping: (end - .now).wholeMilliseconds)
          $0.validUntilMs = UInt64(clamping: (end - self.start).wholeMilliseconds)
        }
        guard response.validMs > 0 else { continue }
        self.wasGranted.set()
        try await self.call.answered(response.serializedBytes())
      }
    } catch  where Task.isCancelled {}
    guard self.wasGranted.isSet else { return }
    // This task is cancelled, and its end releases the lock. The caller needs time to stop before that.
    await Task {
      try? await withTimeout(Client.lockSafetyMargin) {
        try await self.call.answered(Blocktree_V1_HoldLockResponse.with { $0.token = token }.serializedBytes())
        for await _ in self.callerLeaving.stream {}
      }
    }.value
  }
}
