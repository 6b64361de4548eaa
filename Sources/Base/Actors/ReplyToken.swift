// SPDX-License-Identifier: Apache-2.0

private import Synchronization

/// The reply side of a question, without its type. Only messages retain it, so that its
/// end means that no answer can come.
///
/// The decisions are made here, without generic types: generic code that is not specialised looks up type metadata
/// again and again, which took most of the time of a question.
@usableFromInline class AnyReplyToken: @unchecked Sendable {
  // Unchecked: all state is in the mutex.
  private enum Stage {
    /// The asker has not begun to wait.
    case open
    /// An answer is being written. The asker may be waiting already.
    case answering(AnyReplySink?)
    /// The answer is ready, and the asker has not begun to wait.
    case answered
    case awaited(AnyReplySink)
    case closed
  }

  private struct State {
    var stage: Stage
    var fallback = AskError.unanswered
  }

  private let state: Mutex<State>

  @usableFromInline init() { self.state = Mutex(State(stage: .open)) }

  /// Sends the answer to `sink`.
  @usableFromInline init(to sink: AnyReplySink) { self.state = Mutex(State(stage: .awaited(sink))) }

  deinit {
    let (stage, fallback) = self.state.withLock { ($0.stage, $0.fallback) }
    if case .awaited(let sink) = stage { sink.fail(fallback) }
  }

  /// Whether an answer would be ignored: the asker has given up, or there is an answer already.
  @usableFromInline var isAnsweredOrAbandoned: Bool {
    let (sink, isClosed) = self.state.withLock { state -> (AnyReplySink?, Bool) in
      switch state.stage {
      case .open: (nil, false)
      case .awaited(let sink): (sink, false)
      case .answering, .answered, .closed: (nil, true)
      }
    }
    return isClosed || sink?.isCompleted ?? false
  }

  /// Sets the error that the asker gets if no answer comes.
  @usableFromInline func setFallbackError(_ error: AskError) { self.state.withLock { $0.fallback = error } }

  /// Answers with an error, unless there is an answer already.
  @usableFromInline func refuse(_ error: AskError) {}

  @usableFromInline enum AnswerDelivery: Sendable {
    case none
    /// Store the answer, then call `markAnswerStored`.
    case store
    case send(AnyReplySink)
  }

  /// Decides how to deliver an answer. Only the first caller gets something to do.
  @usableFromInline final func claimAnswer() -> AnswerDelivery {
    self.state.withLock { state in
      switch state.stage {
      case .open:
        state.stage = .answering(nil)
        return .store
      case .awaited(let sink):
        state.stage = .closed
        return .send(sink)
      case .answering, .answered, .closed: return .none
      }
    }
  }

  /// Records that the answer is stored.
  ///
  /// - Returns: the sink to send the answer to, if the asker has begun to wait meanwhile.
  @usableFromInline final func markAnswerStored() -> AnyReplySink? {
    self.state.withLock { state in
      guard case .answering(let sink) = state.stage else { return nil }
      state.stage = sink == nil ? .answered : .closed
      return sink
    }
  }

  /// Whether the answer is stored. The asker checks this once before it waits.
  @usableFromInline final var isAnswerStored: Bool {
    self.state.withLock { state in
      if case .answered = state.stage { true } else { false }
    }
  }

  /// Registers where the asker waits.
  ///
  /// - Returns: false if the answer is stored already.
  @usableFromInline final func startWaiting(at sink: AnyReplySink) -> Bool {
    self.state.withLock { state in
      switch state.stage {
      case .open: state.stage = .awaited(sink)
      case .answering: state.stage = .answering(sink)
      case .answered, .awaited, .closed: return false
      }
      return true
    }
  }
}

@usableFromInline final class ReplyToken<Reply: Sendable>: AnyReplyToken, @unchecked Sendable {
  // Unchecked: written once, by the holder of the claim, before the stage becomes `answered`; only read after that.
  @usableFromInline var result: Result<Reply, AskError>?

  @inlinable override init() {
    self.result = nil
    super.init()
  }

  @inlinable init(to sink: ReplySink<Reply>) {
    self.result = nil
    super.init(to: sink)
  }

  /// - Returns: false if the asker has given up, or the question was answered already.
  @inlinable func answer(_ result: Result<Reply, AskError>) -> Bool {
    switch self.claimAnswer() {
    case .none: return false
    case .store:
      self.result = result
      guard let sink = self.markAnswerStored() else { return true }
      return Self.typed(sink).complete(result)
    case .send(let sink): return Self.typed(sink).complete(result)
    }
  }

  /// The cast is safe: `init(to:)` and `answerOrWaiter` accept only sinks of this type.
  @inlinable static func typed(_ sink: AnyReplySink) -> ReplySink<Reply> {
    unsafeDowncast(sink, to: ReplySink<Reply>.self)
  }

  @usableFromInline override func refuse(_ error: AskError) { _ = self.answer(.failure(error)) }

  @usableFromInline enum AnswerOrWaiter {
    case done(Result<Reply, AskError>)
    case waiting(ReplyWaiter<Reply>)
  }

  /// Returns the answer if it is ready, otherwise the waiter for it. Call it once.
  @inlinable func answerOrWaiter(in runtime: ActorRuntime) -> AnswerOrWaiter {
    if !self.isAnswerStored {
      let waiter = ReplyWaiter<Reply>(runtime: runtime)
      if self.startWaiting(at: waiter) { return .waiting(waiter) }
    }
    return .done(self.result ?? .failure(.unanswered))
  }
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
