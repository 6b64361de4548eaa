// SPDX-License-Identifier: Apache-2.0

private import Support

/// The reply side of a question, without its type. Only messages retain it, so that its
/// end means that no answer can come.
///
/// The decisions are made here, without generic types: generic code that is not specialised looks up type metadata
/// again and again, which took most of the time of a question.
@usableFromInline final class ReplyToken: Sendable {
  private struct State {
    /// nil after the first answer.
    var sink: AnyReplySink?
    var fallback: AskError = .unanswered
  }

  private let state: Mutex<State>

  @usableFromInline init(to sink: AnyReplySink) { self.state = Mutex(State(sink: sink)) }

  deinit {
    let (sink, fallback) = self.state.withLock { ($0.sink, $0.fallback) }
    sink?.fail(fallback)
  }

  /// Whether an answer would be ignored: the asker has given up, or there is an answer already.
  var isAnsweredOrAbandoned: Bool { self.state.withLock { $0.sink }?.isCompleted ?? true }

  /// Sets the error that the asker gets if no answer comes.
  func setFallbackError(_ error: AskError) { self.state.withLock { $0.fallback = error } }

  /// Answers with an error, unless there is an answer already.
  func refuse(_ error: AskError) { self.takeSink()?.fail(error) }

  /// Returns the receiver of the answer, to the first caller only.
  @usableFromInline func takeSink() -> AnyReplySink? { self.state.withLock { $0.sink.take() } }
}

/// Receives the answer to a question. This base class does not know the answer's type.
@usableFromInline class AnyReplySink: TimerEntry, @unchecked Sendable {
  // Unchecked: it adds no state to its superclass. Subclasses say why they are safe.
  @usableFromInline var isCompleted: Bool { false }
  func fail(_ error: AskError) {}
}

@usableFromInline class ReplySink<Reply: Sendable>: AnyReplySink, @unchecked Sendable {
  // Unchecked: it adds no state to its superclass. Subclasses say why they are safe.

  /// - Returns: false if the result was set before.
  @usableFromInline func complete(_ result: Result<Reply, AskError>) -> Bool { false }

  override final func fail(_ error: AskError) { _ = self.complete(.failure(error)) }
}

/// An asker that waits. It gets exactly one result: an answer, a timeout, or cancellation.
@usableFromInline final class ReplyWaiter<Reply: Sendable>: ReplySink<Reply>, @unchecked Sendable {
  // Unchecked: all state is in the mutex, except the superclass's.
  private enum State {
    case undecided
    case suspended(UnsafeContinuation<Result<Reply, AskError>, Never>)
    case decided(Result<Reply, AskError>)
  }

  private let state = Mutex(State.undecided)
  private let runtime: ActorRuntime

  @usableFromInline init(runtime: ActorRuntime) { self.runtime = runtime }

  override var isCompleted: Bool {
    self.state.withLock { state in
      if case .decided = state { true } else { false }
    }
  }

  @usableFromInline override func complete(_ result: Result<Reply, AskError>) -> Bool {
    let (isFirst, continuation) = self.state.withLock {
      state -> (Bool, UnsafeContinuation<Result<Reply, AskError>, Never>?) in
      switch state {
      case .decided: return (false, nil)
      case .undecided:
        state = .decided(result)
        return (true, nil)
      case .suspended(let continuation):
        state = .decided(result)
        return (true, continuation)
      }
    }
    continuation?.resume(returning: result)
    return isFirst
  }

  override func fire() { _ = self.complete(.failure(.expired)) }

  /// Waits for the answer, up to the timeout `patience`.
  @usableFromInline func waitForReply(within patience: Duration) async throws(AskError) -> Reply {
    self.runtime.timers.arm(self, at: self.runtime.clock.now.advanced(by: patience))
    let result = await withTaskCancellationHandler {
      await withUnsafeContinuation { continuation in
        let decided = self.state.withLock { state -> Result<Reply, AskError>? in
          if case .decided(let result) = state { return result }
          state = .suspended(continuation)
          return nil
        }
        if let decided { continuation.resume(returning: decided) }
      }
    } onCancel: {
      _ = self.complete(.failure(.cancelled))
    }
    self.runtime.timers.disarm(self)
    return try result.get()
  }
}
