// SPDX-License-Identifier: Apache-2.0

public import Support

/// Passes the answer to a closure, so that no task must wait. Inlinable, like all code that questions pass through.
@usableFromInline final class ReplyCallback<Reply: Sendable>: ReplySink<Reply>, @unchecked Sendable {
  // Unchecked: all state is in the mutex, except the superclass's.
  @usableFromInline typealias Completion = @Sendable (Result<Reply, AskError>) -> Void

  @usableFromInline let completion: Mutex<Completion?>
  @usableFromInline let runtime: ActorRuntime

  @inlinable init(_ runtime: ActorRuntime, _ handle: @escaping Completion) {
    self.completion = Mutex(handle)
    self.runtime = runtime
  }

  @inlinable override var isCompleted: Bool { self.completion.withLock { $0 == nil } }

  @inlinable override func complete(_ result: Result<Reply, AskError>) -> Bool {
    guard let handle = self.completion.withLock({ $0.take() }) else { return false }
    self.runtime.disarm(self)
    handle(result)
    return true
  }

  override func fire() { _ = self.complete(.failure(.expired)) }
}

extension ActorRef {
  /// Asks, and passes the answer to a closure instead of waiting.
  ///
  /// - Parameters:
  ///   - request: the question's content.
  ///   - patience: the timeout.
  ///   - message: wraps the question into a message.
  ///   - handle: called once, on the thread that answers, possibly before this method returns. It must not block.
  @inlinable package func ask<Request: Sendable, Reply: Sendable>(
    _ request: Request, within patience: Duration, as message: (Ask<Request, Reply>) -> Message,
    then handle: @escaping @Sendable (Result<Reply, AskError>) -> Void
  ) {
    guard patience > .zero else { return handle(.failure(.expired)) }
    let handler = ReplyCallback(self.cell.runtime, handle)
    self.cell.runtime.arm(handler, within: patience)
    self.post(request, as: message, replyingTo: handler)
  }
}

extension ActorRuntime {
  @usableFromInline func arm(_ sink: AnyReplySink, within patience: Duration) {
    self.timers.arm(sink, at: self.clock.now.advanced(by: patience))
  }

  @usableFromInline func disarm(_ sink: AnyReplySink) { self.timers.disarm(sink) }
}
