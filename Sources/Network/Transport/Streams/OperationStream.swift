// SPDX-License-Identifier: Apache-2.0

public import Support

/// Sends many operations over one long-lived stream, with many in flight and many in one message. Each message carries
/// all operations that are waiting when the stream takes the next batch. The other end is a ``SessionStream``.
///
/// It numbers the operations, limits those in flight, assigns answers to their callers, and enforces deadlines. A
/// ``StreamReceiver`` sends the operations and passes on the answers, by ``setWakeSignal(_:)``, ``nextStep(_:)`` and
/// ``completeIfInFlight(_:_:)``. When the stream breaks, all operations in flight fail, and their callers decide
/// whether to retry.
///
/// The functions that each operation passes are inlinable, so that they are specialised.
@usableFromInline
package final class OperationStream<Operation: Sendable, Outcome: Sendable>: Sendable {
  /// Makes the error of an operation that fails because the whole stream has ended.
  @usableFromInline package typealias MakeStreamEndError = @Sendable (_ wasSent: Bool) -> any Error
  @usableFromInline package typealias Waiter = CheckedContinuation<Outcome, any Error>

  @usableFromInline struct State: Sendable {
    @usableFromInline var pendingOperations = PendingOperations<Operation, Waiter>()
    /// Makes the error for operations that the end of the stream leaves unanswered, and for later ones. The error
    /// depends on whether the operation was sent.
    @usableFromInline var failure: MakeStreamEndError
    /// Wakes the ``StreamReceiver`` that sends the operations, when there are some. Nil while there is no receiver.
    @usableFromInline var wakeSignal: WakeSignal?
  }

  @usableFromInline let state: Mutex<State>

  /// - Parameter failure: makes the error for operations that fail because the stream has ended, if ``end(_:)`` sets no
  ///   other.
  package init(_ failure: @escaping MakeStreamEndError) { self.state = Mutex(State(failure: failure)) }

  /// Whether new operations are refused.
  package var refusesOperations: Bool { self.state.withLock { $0.pendingOperations.refusesOperations } }

  /// Whether no operation is queued or in flight.
  package var isIdle: Bool { self.state.withLock { $0.pendingOperations.isIdle } }

  /// Changes the state, and wakes the ``StreamReceiver`` if it has something to do now.
  @inlinable
  func change<Result: Sendable>(_ body: (inout State) -> Result) -> Result {
    let (result, wakeSignal) = self.state.withLock { state in
      let result = body(&state)
      return (result, state.pendingOperations.hasNextStep ? state.wakeSignal : nil)
    }
    wakeSignal?.scheduleWakeup()
    return result
  }

  // MARK: Operations

  /// Sends an operation and waits for its answer.
  ///
  /// - Parameter deadline: the end of the timeout if the connection transfers nothing. Accurate to a tenth of a second,
  ///   or to a third for the first operation after a pause.
  /// - Throws: the error that the user of this stream has provided for the cause; `CancellationError`.
  @inlinable
  package func perform(_ operation: SizedOperation<Operation>, deadline: AwakeInstant?) async throws -> Outcome {
    let id = self.state.withLock { $0.pendingOperations.nextID() }
    return try await withTaskCancellationHandler {
      try await withCheckedThrowingContinuation { (waiter: Waiter) in
        let failure = self.change { state in
          state.pendingOperations.add(operation, id: id, deadline: deadline, waiter: waiter) ? nil : state.failure
        }
        if let failure {
          waiter.resume(throwing: failure(false))
        } else if Task.isCancelled {
          // If the task was cancelled before it was registered as a waiter, the handler below has found nothing to
          // cancel.
          self.cancelWaiter(id)
        }
      }
    } onCancel: {
      self.cancelWaiter(id)
    }
  }

  @usableFromInline
  func cancelWaiter(_ id: UInt64) {
    self.change { $0.pendingOperations.removeWaiter(id) }?.resume(throwing: CancellationError())
  }

  /// Refuses new operations. The stream ends when all operations have been answered.
  package func finish() { self.change { $0.pendingOperations.finish() } }

  /// Refuses new operations, and fails the present ones. Only the first reason counts.
  package func end(_ failure: @escaping MakeStreamEndError) {
    let waiters = self.change { state in
      if !state.pendingOperations.isClosed { state.failure = failure }
      return state.pendingOperations.close()
    }
    for (waiter, wasSent) in waiters { waiter.resume(throwing: failure(wasSent)) }
  }

  // MARK: The stream

  private static var deadlineCheckInterval: Duration { .milliseconds(100) }

  /// Enforces the deadlines of operations while `body` serves the stream. When `body` returns, the unanswered
  /// operations fail.
  ///
  /// - Parameters:
  ///   - makeTimeoutError: makes the error of an operation that has timed out.
  ///   - transferProgress: returns the progress of the stream's connection. Time in which it transfers data does not
  ///     count.
  package func run(
    makeTimeoutError: @escaping @Sendable () -> any Error,
    transferProgress: @escaping @Sendable () -> ConnectionProgress = { ConnectionProgress() },
    _ body: () async -> Void
  ) async {
    await withTaskGroup(of: Void.self) { group in
      group.addTask {
        while (try? await self.waitUntilDeadlineCheck()) != nil {
          let present = transferProgress()
          let late = self.change { $0.pendingOperations.removeTimedOutWaiters(.now, present) }
          for waiter in late { waiter.resume(throwing: makeTimeoutError()) }
        }
      }
      await body()
      group.cancelAll()
    }
    self.end(self.state.withLock { $0.failure })
  }

  /// Returns when the deadlines must be checked again. Sleeps longer while there are no operations.
  private func waitUntilDeadlineCheck() async throws {
    if self.isIdle { try await ProcessWideTimer.next(every: .seconds(8)) { !self.isIdle } }
    try await Task.sleep(for: Self.deadlineCheckInterval)
  }

  /// Lets the ``StreamReceiver`` with this signal send the operations, instead of the former one. Signals when there
  /// are some. Nil for no receiver.
  package func setWakeSignal(_ wakeSignal: WakeSignal?) { self.change { $0.wakeSignal = wakeSignal } }

  /// Returns the next step of the ``StreamReceiver`` with this signal: `wait` if another receiver has replaced it.
  @inlinable
  package func nextStep(_ wakeSignal: WakeSignal) -> PendingOperations<Operation, Waiter>.Step {
    self.state.withLock { $0.wakeSignal === wakeSignal ? $0.pendingOperations.nextStep() : .wait }
  }

  /// Handles an answer. Returns whether its operation was in flight.
  @inlinable
  package func completeIfInFlight(_ id: UInt64, _ outcome: Outcome) -> Bool {
    let answer = self.change { $0.pendingOperations.answered(id) }
    answer.waiter?.resume(returning: outcome)
    return answer.isKnown
  }
}
