// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// A reference for sending messages to an actor. It stays valid after the actor's end, but then no message is handled.
///
/// Messages from one sender are handled in the order in which they were sent, each at most once.
@usableFromInline package struct ActorRef<Message: Sendable>: Hashable, Sendable {
  @usableFromInline let cell: TypedActorCell<Message>

  @usableFromInline package static func == (left: Self, right: Self) -> Bool { left.cell === right.cell }
  @usableFromInline package func hash(into hasher: inout Hasher) { hasher.combine(ObjectIdentifier(self.cell)) }

  package var address: ActorAddress { self.cell.address }

  /// A reference without the message type.
  package var any: AnyActorRef { AnyActorRef(cell: self.cell) }

  /// Sends without waiting. A message that is not accepted becomes a dead letter.
  package func tell(_ message: Message) {
    let envelope = TypedEnvelope(message, .tell)
    if let error = self.cell.post(envelope, waits: false) {
      self.cell.runtime.deadLetters.add(
        to: self.address, typeName: envelope.typeName, reason: error == .mailboxFull ? .mailboxFull : .stopped)
    }
  }

  /// Sends if the mailbox has room. A rejected message does not become a dead letter, because the caller learns of it.
  package func offer(_ message: Message) -> OfferResult { self.offer(TypedEnvelope(message, .tell)) }

  func offer(_ envelope: Envelope) -> OfferResult {
    switch self.cell.post(envelope, waits: false) {
    case nil: .accepted
    case .mailboxFull?: .full
    case .stopped?, .cancelled?, .noMember?: .stopped
    }
  }

  /// Runs `body` with exclusive access if the actor is idle. Messages that arrive meanwhile are handled afterwards.
  /// This saves starting a task when the sender can do the actor's work itself.
  ///
  /// - Parameter body: must not block, and must not send to this actor.
  /// - Returns: the result of `body`; false if the actor was busy.
  package func runIfIdle(_ body: () -> Bool) -> Bool { self.cell.runIfIdle(body) }

  /// Sends, and waits for room if the mailbox is full. Waiting senders are served in order.
  ///
  /// - Throws: `SendError`; then the message was not sent.
  package func send(_ message: Message) async throws(SendError) {
    if Task.isCancelled { throw .cancelled }
    let error = self.cell.post(TypedEnvelope(message, .tell), waits: false)
    guard let error else { return }
    guard error == .mailboxFull else { throw error }
    let waiter = SendWaiter()
    if let error = self.cell.post(TypedEnvelope(message, .waiting(waiter)), waits: true) { throw error }
    if case .refused(let error) = await waiter.outcome() { throw error }
  }

  /// Asks, and waits for the answer. Also waits for room in the mailbox.
  ///
  /// - Parameters:
  ///   - request: the question's content.
  ///   - patience: the timeout. An answer that is being written at that moment may still arrive a little later.
  ///   - message: wraps the question into a message. Usually the name of an enum case.
  /// - Throws: `AskError`.
  @inlinable  // Like all code that questions pass through: specialised for its types, it is six times as fast.
  package func ask<Request: Sendable, Reply: Sendable>(
    _ request: Request, within patience: Duration = ActorLimits.defaultAskTimeout,
    as message: (Ask<Request, Reply>) -> Message
  ) async throws(AskError) -> Reply {
    if Task.isCancelled { throw .cancelled }
    guard patience > .zero else { throw .expired }
    switch self.cell.runOrPostAsk(request, message) {
    case .done(let result): return try result.get()
    case .waiting(let waiter):
      return try await waiter.waitForReply(within: patience)
    }
  }

  /// Asks an actor whose only message is this question.
  @inlinable
  package func ask<Request: Sendable, Reply: Sendable>(
    _ request: Request, within patience: Duration = ActorLimits.defaultAskTimeout
  ) async throws(AskError) -> Reply where Message == Ask<Request, Reply> {
    try await self.ask(request, within: patience) { $0 }
  }

  /// Number of waiting messages, including the current one.
  package var pendingMessageCount: Int { self.cell.pendingMessageCount }

  /// Whether the actor accepts no more messages.
  package var isEndingOrEnded: Bool { self.cell.isEndingOrEnded }

  /// Stops the actor after the current message, before all waiting ones. Returns at once.
  package func stop() { self.cell.stop(.stopped) }

  /// Waits for the actor's end.
  package func waitForEnd() async throws(CancellationError) -> EndReason { try await self.any.waitForEnd() }
}

/// A reference to an actor without its message type.
package struct AnyActorRef: Hashable, Sendable {
  let cell: ActorCell

  package static func == (left: Self, right: Self) -> Bool { left.cell === right.cell }
  package func hash(into hasher: inout Hasher) { hasher.combine(ObjectIdentifier(self.cell)) }

  package var address: ActorAddress { self.cell.address }

  /// A reference for sending messages of this type; nil if the actor takes messages of another type.
  package func taking<Message: Sendable>(_ type: Message.Type) -> ActorRef<Message>? {
    (self.cell as? TypedActorCell<Message>).map(ActorRef.init(cell:))
  }

  /// Stops the actor after the current message, before all waiting ones. Returns at once.
  package func stop() { self.cell.stop(.stopped) }

  /// Waits for the actor's end.
  package func waitForEnd() async throws(CancellationError) -> EndReason {
    let waiter = EndWaiter()
    self.cell.observe(waiter)
    defer { self.cell.stopObserving(waiter) }
    guard let reason = await waiter.reason() else { throw CancellationError() }
    return reason
  }
}
