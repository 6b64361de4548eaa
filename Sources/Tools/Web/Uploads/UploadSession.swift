// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Support

/// Joins the bodies of several requests into the content of one write, which outlives their connections.
final class UploadSession: Sendable {
  /// The right of one request to add bytes. A request on a dead connection loses it to the next one.
  struct Turn: Equatable, Sendable {
    fileprivate var number: UInt64 = 0
  }

  private struct State: StateWithWaiters {
    var position: UInt64
    var turn: Turn = Turn()
    var pending: [UInt8] = []
    /// Whether the write may give the file its name. It cannot be stopped then.
    var isComplete: Bool = false
    var stopReason: UploadFailure?
    var outcome: Result<Void, any Error>?
    var lastUse: ContinuousClock.Instant = .now
    var waiters: [UInt64: CheckedContinuation<Void, Never>] = [:]
    var lastWaiterID: UInt64 = 0

    func require(_ turn: Turn) throws {
      try self.outcome?.get()
      if let reason = self.stopReason { throw reason }
      guard self.turn == turn else { throw UploadFailure.outOfTurn }
    }
  }

  private static let pendingByteCountMax: Int = 128 << 10

  let resumption: UploadResumption
  private let byteCount: UInt64
  private let state: Mutex<State>

  init(byteCount: UInt64, from checkpoint: UploadResumption.Checkpoint) {
    (self.byteCount, self.resumption) = (byteCount, UploadResumption(from: checkpoint))
    self.state = Mutex(State(position: checkpoint.position))
  }

  /// The number of received bytes. The last ones are not durable yet.
  var position: UInt64 { self.state.withLock { $0.position } }
  /// Nil while the write runs.
  var outcome: Result<Void, any Error>? { self.state.withLock { $0.outcome } }
  var lastUse: ContinuousClock.Instant { self.state.withLock { $0.lastUse } }

  // MARK: Requests

  /// Ends the turn of the last request, so that the position stays.
  func endTurn() { self.change { $0.turn.number += 1 } }

  func takeTurn(at offset: UInt64) throws -> Turn {
    try self.change { state in
      guard state.position == offset else { throw UploadFailure.outOfTurn }
      state.turn.number += 1
      return state.turn
    }
  }

  /// Waits until the write has room for the bytes.
  func append(_ bytes: some Collection<UInt8>, in turn: Turn) async throws {
    try await self.wait { $0.pending.count < Self.pendingByteCountMax || $0.turn != turn }
    try self.change { state in
      try state.require(turn)
      guard UInt128(state.position) + UInt128(bytes.count) <= self.byteCount else { throw UploadFailure.malformed }
      state.pending += bytes
      state.position += UInt64(bytes.count)
    }
  }

  /// Call this after a whole body. If the file is complete, waits for the outcome.
  func finish(_ turn: Turn) async throws {
    try self.change { state in
      try state.require(turn)
      state.isComplete = state.position == self.byteCount
    }
    try await self.wait { !$0.isComplete || $0.outcome != nil || $0.turn != turn }
  }

  /// Has no effect after the last byte, so that the outcome tells whether the file was stored.
  func stop(_ reason: UploadFailure) { self.change { if !$0.isComplete { $0.stopReason = $0.stopReason ?? reason } } }

  func waitForOutcome() async throws { try await self.wait { $0.outcome != nil } }

  // MARK: The write

  /// Runs the write until it ends or is stopped.
  func run(_ write: @escaping @Sendable () async throws -> Void) async {
    await withTaskGroup(of: Void.self) { group in
      group.addTask {
        do {
          try await write()
          self.end(.success(()))
        } catch {
          self.end(
            .failure(Task.isCancelled ? self.state.withLock { $0.stopReason } ?? UploadFailure.interrupted : error))
        }
      }
      try? await self.wait { $0.stopReason != nil || $0.outcome != nil }
      group.cancelAll()
    }
  }

  /// The next bytes for the write; nil at the end of the file.
  func next() async throws -> [UInt8]? {
    try await self.wait { !$0.pending.isEmpty || $0.isComplete }
    return self.change { $0.pending.isEmpty ? nil : exchange(&$0.pending, with: []) }
  }

  func end(_ outcome: Result<Void, any Error>) { self.change { ($0.outcome, $0.pending) = (outcome, []) } }

  private func wait(until condition: @Sendable (State) -> Bool) async throws {
    while !self.state.withLock({ condition($0) }), !Task.isCancelled { await self.state.wait(unless: condition) }
    try Task.checkCancellation()
  }

  private func change<Value: Sendable>(_ body: (inout State) throws -> Value) rethrows -> Value {
    let (value, waiters): (Value, [UInt64: CheckedContinuation<Void, Never>]) = try self.state.withLock { state in
      state.lastUse = .now
      return (try body(&state), exchange(&state.waiters, with: [:]))
    }
    for waiter in waiters.values { waiter.resume() }
    return value
  }
}
