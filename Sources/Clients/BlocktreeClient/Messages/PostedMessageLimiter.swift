// SPDX-License-Identifier: Apache-2.0

private import Support

/// A message whose sender does not wait for the outcome.
final class PostedMessage: Sendable {
  let destination: MessageSession.TargetService
  let request: MessageStream.MessageRequest

  init(_ operation: MessageStream.MessageRequest, to destination: MessageSession.TargetService) {
    self.request = operation
    self.destination = destination
  }

  /// Memory used by the message until its program has received it.
  var memoryByteCount: Int { Self.byteCount(of: self.request.payload) }

  static func byteCount(of payload: MessagePayload) -> Int { payload.bytes.count + 256 }
}

/// Counts and limits a session's posted messages that programs have not received yet.
final class PostedMessageLimiter: Sendable {
  private enum WaitCondition {
    /// Room for another message.
    case room
    /// An outcome for every message.
    case end
  }

  private struct Waiter {
    let id: UInt64
    let condition: WaitCondition
    let continuation: CheckedContinuation<Void, Never>
  }

  private struct State {
    var count = 0
    var byteCount = 0
    /// Number of messages that are being sent again.
    var resentCount = 0
    /// The first error that ``PostedMessageLimiter/flush()`` has not thrown yet.
    var failure: BlocktreeError?
    var waiters: [Waiter] = []
    var lastWaiterID: UInt64 = 0

    /// Whether new messages must wait. They also wait while messages are being sent again.
    var isFull: Bool {
      self.resentCount > 0 || self.count >= PostedMessageLimiter.countMax
        || self.byteCount >= PostedMessageLimiter.byteCountMax
    }

    func isMet(_ condition: WaitCondition) -> Bool {
      switch condition {
      case .room: !self.isFull
      case .end: self.count == 0
      }
    }

    mutating func removeReadyWaiters() -> [Waiter] {
      guard !self.waiters.isEmpty else { return [] }
      let all = self.waiters
      self.waiters = all.filter { !self.isMet($0.condition) }
      return self.waiters.count == all.count ? [] : all.filter { self.isMet($0.condition) }
    }
  }

  /// The maximum number of posted messages without an outcome: half as many as a process allows for one stream.
  private static let countMax = 2_048
  private static let byteCountMax = 4 << 20

  private let state = Mutex(State())

  /// Counts a message. Returns false if it must wait for room.
  func add(byteCount: Int) -> Bool {
    self.state.withLock { state in
      guard !state.isFull else { return false }
      state.count += 1
      state.byteCount += byteCount
      return true
    }
  }

  /// Notes that messages have an outcome.
  ///
  /// - Parameter failure: why they were not received, or may not have been.
  func recordOutcome(count: Int, byteCount: Int, _ failure: BlocktreeError? = nil) {
    self.change { state in
      state.count -= count
      state.byteCount -= byteCount
      if state.failure == nil { state.failure = failure }
    }
  }

  func beginResending() { self.change { $0.resentCount += 1 } }
  func endResending() { self.change { $0.resentCount -= 1 } }

  private func change(_ body: (inout State) -> Void) {
    let waiters = self.state.withLock { state in
      body(&state)
      return state.removeReadyWaiters()
    }
    for waiter in waiters { waiter.continuation.resume() }
  }

  /// - Throws: `CancellationError`.
  func waitForRoom() async throws { try await self.wait(for: .room) }

  /// Waits until all messages have an outcome.
  ///
  /// - Throws: the first error since the last call; `CancellationError`.
  func flush() async throws {
    try await self.wait(for: .end)
    if let failure = self.state.withLock({ $0.failure.take() }) { throw failure }
  }

  private func wait(for condition: WaitCondition) async throws {
    let id = self.state.withLock { state in
      state.lastWaiterID += 1
      return state.lastWaiterID
    }
    await withTaskCancellationHandler {
      await withCheckedContinuation { continuation in
        let waits = self.state.withLock { state in
          guard !state.isMet(condition), !Task.isCancelled else { return false }
          state.waiters.append(Waiter(id: id, condition: condition, continuation: continuation))
          return true
        }
        if !waits { continuation.resume() }
      }
    } onCancel: {
      let waiter = self.state.withLock { state in
        state.waiters.firstIndex { $0.id == id }.map { state.waiters.remove(at: $0) }
      }
      waiter?.continuation.resume()
    }
    try Task.checkCancellation()
  }
}
