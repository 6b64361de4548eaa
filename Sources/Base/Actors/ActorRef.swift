// SPDX-License-Identifier: Apache-2.0

/// A reference for sending messages to an actor. It stays valid after the actor's end, but then no message is handled.
///
/// Messages from one sender are handled in the order in which they were sent, each at most once.
@usableFromInline package struct ActorRef<Message: Sendable>: Hashable, Sendable {
  @usableFromInline let cell: TypedActorCell<Message>

  @usableFromInline package static func == (left: Self, right: Self) -> Bool { left.cell === right.cell }
  @usableFromInline package func hash(into hasher: inout Hasher) { hasher.combine(ObjectIdentifier(self.cell)) }

  package var address: ActorAddress { self.cell.address }

  /// Sends without waiting. The message is dropped if the mailbox is full, or the actor has ended.
  package func tell(_ message: Message) { _ = self.offer(message) }

  /// Sends if the mailbox has room.
  package func offer(_ message: Message) -> OfferResult { self.cell.post(TypedEnvelope(message, token: nil)) }

  /// Runs `body` with exclusive access if the actor is idle. Messages that arrive meanwhile are handled afterwards.
  /// This saves starting a task when the sender can do the actor's work itself.
  ///
  /// - Parameter body: must not block, and must not send to this actor.
  /// - Returns: the result of `body`; false if the actor was busy.
  package func runIfIdle(_ body: () -> Bool) -> Bool { self.cell.runIfIdle(body) }

  /// Asks, and waits for the answer. Also waits for room in the mailbox.
  ///
  /// - Parameters:
  ///   - request: the question's content.
  ///   - patience: the timeout.
  ///   - message: wraps the question into a message. Usually the name of an enum case.
  /// - Throws: `AskError`.
  @inlinable  // Like all code that questions pass through: specialised for its types, it is six times as fast.
  package func ask<Request: Sendable, Reply: Sendable>(
    _ request: Request, within patience: Duration,
    as message: (Ask<Request, Reply>) -> Message
  ) async throws(AskError) -> Reply {
    if Task.isCancelled { throw .cancelled }
    guard patience > .zero else { throw .expired }
    let waiter = ReplyWaiter<Reply>(runtime: self.cell.runtime)
    self.post(request, as: message, replyingTo: waiter)
    return try await waiter.waitForReply(within: patience)
  }

  @inlinable func post<Request: Sendable, Reply: Sendable>(
    _ request: Request, as message: (Ask<Request, Reply>) -> Message, replyingTo sink: ReplySink<Reply>
  ) {
    let ask = Ask(request, replyingTo: sink)
    self.cell.post(message(ask), asking: ask.token)
  }

  /// Number of waiting messages, including the current one.
  package var pendingMessageCount: Int { self.cell.pendingMessageCount }

  /// Whether the actor accepts no more messages.
  package var isEndingOrEnded: Bool { self.cell.isEndingOrEnded }

  /// Stops the actor after the current message, before all waiting ones. Returns at once.
  package func stop() { self.cell.stop() }

  /// Waits for the actor's end.
  package func waitForEnd() async throws(CancellationError) { try await AnyActorRef(cell: self.cell).waitForEnd() }
}

/// A reference to an actor without its message type.
package struct AnyActorRef: Sendable {
  let cell: ActorCell

  /// A reference for sending messages of this type; nil if the actor takes messages of another type.
  package func taking<Message: Sendable>(_ type: Message.Type) -> ActorRef<Message>? {
    (self.cell as? TypedActorCell<Message>).map(ActorRef.init(cell:))
  }

  /// Waits for the actor's end.
  package func waitForEnd() async throws(CancellationError) {
    let waiter = EndWaiter()
    self.cell.observe(waiter)
    defer { self.cell.stopObserving(waiter) }
    guard await waiter.wait() else { throw CancellationError() }
  }
}
