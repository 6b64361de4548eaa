// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// A cell with its message type.
@usableFromInline class TypedActorCell<Message: Sendable>: ActorCell, @unchecked Sendable {
  // Unchecked: it adds no state.

  @usableFromInline func receive(_ message: Message) throws {}
  func receiveAsync(_ message: Message) async throws {}

  private func message(of envelope: Envelope) -> Message {
    // The cast is safe: only `ActorRef<Message>` and watches of this type create envelopes for this cell. Debug builds
    // check it.
    unsafeDowncast(envelope, to: TypedEnvelope<Message>.self).message
  }

  final override func handle(_ envelope: Envelope) throws { try self.receive(self.message(of: envelope)) }

  final override func handleAsync(_ envelope: Envelope) async throws {
    try await self.receiveAsync(self.message(of: envelope))
  }

  /// Asks a question without waiting for the answer.
  ///
  /// If the actor is idle and its handler is not async, runs the handler at once, on this thread.
  ///
  /// - Returns: the answer if it is ready, otherwise the waiter for it.
  @inlinable final func runOrPostAsk<Request: Sendable, Reply: Sendable>(
    _ request: Request, _ message: (Ask<Request, Reply>) -> Message
  ) -> ReplyToken<Reply>.AnswerOrWaiter {
    // Only the message retains the token, so that dropping the message tells the asker that there will be no answer.
    let token = ReplyToken<Reply>()
    if self.takeTurnIfIdle() {
      do {
        try self.receive(message(Ask(request, token)))
      } catch {
        self.recordHandlerError(error, at: token)
      }
      self.releaseTurn()
    } else {
      self.post(message(Ask(request, token)), asking: token)
    }
    return token.answerOrWaiter(in: self.runtime)
  }

  @usableFromInline final func post(_ message: Message, asking token: AnyReplyToken) {
    if let error = self.post(TypedEnvelope(message, .ask(token)), waits: true) { token.refuse(AskError(error)) }
  }
}

/// An actor whose handler is not async.
final class SyncActorCell<Behaviour: ActorBehaviour>: TypedActorCell<Behaviour.Message>, @unchecked Sendable {
  // Unchecked: only the holder of the turn accesses the state, and the turn changes hands under the lock.
  private let makeBehaviour: @Sendable (ActorContext<Behaviour.Message>) throws -> sending Behaviour
  private var behaviour: Behaviour?

  init(
    number: UInt64, runtime: ActorRuntime, parent: ActorCell?, options: ActorOptions,
    make: @escaping @Sendable (ActorContext<Behaviour.Message>) throws -> sending Behaviour
  ) {
    self.makeBehaviour = make
    super.init(number: number, runtime: runtime, parent: parent, options: options)
  }

  override func makeState() throws { self.behaviour = try self.makeBehaviour(ActorContext(cell: self)) }

  override func dropState(_ reason: EndReason) {
    self.behaviour?.end(reason)
    self.behaviour = nil
  }

  override func receive(_ message: Behaviour.Message) throws {
    try self.behaviour?.receive(message, in: ActorContext(cell: self))
  }
}

/// An actor whose handler is async.
final class AsyncActorCell<Behaviour: AsyncActorBehaviour>: TypedActorCell<Behaviour.Message>, @unchecked Sendable {
  // Unchecked: only the holder of the turn accesses the state, and the turn changes hands under the lock.
  private let makeBehaviour: @Sendable (ActorContext<Behaviour.Message>) throws -> sending Behaviour
  private var behaviour: Behaviour?

  init(
    number: UInt64, runtime: ActorRuntime, parent: ActorCell?, options: ActorOptions,
    make: @escaping @Sendable (ActorContext<Behaviour.Message>) throws -> sending Behaviour
  ) {
    self.makeBehaviour = make
    super.init(number: number, runtime: runtime, parent: parent, options: options)
  }

  override var isAsync: Bool { true }

  override func makeState() throws { self.behaviour = try self.makeBehaviour(ActorContext(cell: self)) }

  override func dropState(_ reason: EndReason) {
    self.behaviour?.end(reason)
    self.behaviour = nil
  }

  override func receiveAsync(_ message: Behaviour.Message) async throws {
    try await self.behaviour?.receive(message, in: ActorContext(cell: self))
  }
}
