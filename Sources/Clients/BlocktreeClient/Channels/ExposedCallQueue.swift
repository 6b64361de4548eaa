// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
internal import GRPCProtobuf
internal import Support
internal import Transport

/// Gives each call for an exposed server a stream to the chosen process. Calls wait in order while there is none.
final class ExposedCallQueue: ProxyUpstreamSource {
  private typealias Call = (id: UInt64, continuation: CheckedContinuation<ProxyRoute, any Error>)

  private struct State: StateWithWaiters {
    /// The connections to the chosen process.
    var lanes: [ProxyUpstream] = []
    var calls: [Call] = []
    var lastCallID: UInt64 = 0
    /// Why the last search has found no process; nil if it has found one.
    var failure: BlocktreeError?
    var waiters: [UInt64: CheckedContinuation<Void, Never>] = [:]
    var lastWaiterID: UInt64 = 0
  }

  /// Lives as long as a call's stream.
  private final class Slot: Sendable {
    private let queue: ExposedCallQueue

    init(_ queue: ExposedCallQueue) { self.queue = queue }

    deinit { self.queue.startWaitingCalls() }
  }

  /// Two connections hold one principal's share of an exposing program's calls.
  private static let callsPerLaneMax: Int = 224
  private static let laneCountMax: Int = 16
  private static let waitingCountMax: Int = 8_192

  private let state: Mutex<State> = Mutex(State())

  // MARK: For calls

  func knownRoute(after refusals: [ProxyRefusal]) -> ProxyRoute? {
    self.state.withLock { state in
      if let refuser = refusals.last?.upstream, state.lanes.contains(where: { $0 === refuser }) { state.lanes = [] }
      return state.calls.isEmpty ? self.freeRoute(state.lanes) : nil
    }
  }

  func route(after refusals: [ProxyRefusal], within timeLeft: Duration?) async throws -> ProxyRoute {
    guard let timeLeft, timeLeft < .seconds(3_600) else { return try await self.route(after: refusals) }
    return try await race {
      try await self.route(after: refusals)
    } against: {
      // The cause of an outage tells the caller more than an expired deadline.
      try await Task.sleep(for: timeLeft * 0.9)
      while true {
        if let failure = self.state.withLock({ $0.failure }) { throw Self.status(failure) }
        try await Task.sleep(for: .seconds(1))
      }
    }
  }

  private func route(after refusals: [ProxyRefusal]) async throws -> ProxyRoute {
    let id: UInt64 = try self.state.withLock { state in
      guard state.calls.count < Self.waitingCountMax else {
        throw RPCError(GoogleRPCStatus(.resourceExhausted, "Too many calls are waiting.", reason: "LIMIT_REACHED"))
      }
      state.lastCallID += 1
      return state.lastCallID
    }
    return try await withTaskCancellationHandler {
      try await withCheckedThrowingContinuation { continuation in
        self.state.withLock { $0.calls.insert((id, continuation), at: refusals.isEmpty ? $0.calls.count : 0) }
        if Task.isCancelled { self.cancel(id) }
        self.startWaitingCalls()
        for waiter in self.state.withLock({ exchange(&$0.waiters, with: [:]) }).values { waiter.resume() }
      }
    } onCancel: {
      self.cancel(id)
    }
  }

  private func cancel(_ id: UInt64) {
    let call: Call? = self.state.withLock { state in
      state.calls.firstIndex { $0.id == id }.map { state.calls.remove(at: $0) }
    }
    call?.continuation.resume(throwing: CancellationError())
  }

  /// The route must not be released under the lock.
  private func freeRoute(_ lanes: [ProxyUpstream]) -> ProxyRoute? {
    // Leave a stream for the checks.
    lanes.first { $0.isUsable && $0.callCount < min(Self.callsPerLaneMax, max($0.streamLimit - 1, 1)) }
      .map { ProxyRoute($0, reservation: Slot(self)) }
  }

  private func startWaitingCalls() {
    func next(_ state: inout State) -> (Call, ProxyRoute)? {
      guard !state.calls.isEmpty, let route = self.freeRoute(state.lanes) else { return nil }
      return (state.calls.removeFirst(), route)
    }
    while let (call, route) = self.state.withLock({ next(&$0) }) { call.continuation.resume(returning: route) }
  }

  private static func status(_ error: BlocktreeError) -> RPCError {
    let code: RPCError.Code = Status.Code(rawValue: error.code.rawValue).flatMap { RPCError.Code($0) } ?? .unavailable
    guard let reason = error.reason else { return RPCError(code: code, message: error.message) }
    return RPCError(GoogleRPCStatus(code, error.message, reason: reason.rawValue, error.metadata))
  }

  // MARK: For the search

  /// Returns when a call waits, or the task is cancelled.
  func waitForCall() async { await self.state.wait { !$0.calls.isEmpty } }

  /// Sends new calls to the process of this connection.
  ///
  /// - Returns: the number of a further connection to the process, if calls need one.
  func choose(_ upstream: ProxyUpstream) -> Int? {
    self.state.withLock { state in
      state.lanes = Array((state.lanes.first === upstream ? state.lanes : [upstream]).prefix(while: \.isUsable))
      state.failure = nil
    }
    self.startWaitingCalls()
    return self.state.withLock {
      !$0.calls.isEmpty && (1..<Self.laneCountMax).contains($0.lanes.count) ? $0.lanes.count : nil
    }
  }

  /// Adds a connection to the chosen process, unless that has refused a call meanwhile.
  func addLane(_ upstream: ProxyUpstream) {
    self.state.withLock { if !$0.lanes.isEmpty { $0.lanes.append(upstream) } }
    self.startWaitingCalls()
  }

  /// Records that no process takes calls. Running calls continue.
  func suspend(because failure: BlocktreeError, keepsWaitingCalls: Bool) {
    let failed: [Call] = self.state.withLock { state in
      (state.lanes, state.failure) = ([], failure)
      return keepsWaitingCalls ? [] : exchange(&state.calls, with: [])
    }
    for call in failed { call.continuation.resume(throwing: Self.status(failure)) }
  }
}
