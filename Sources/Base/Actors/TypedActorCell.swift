// SPDX-License-Identifier: Apache-2.0

/// A cell with its message type.
@usableFromInline class TypedActorCell<Message: Sendable>: ActorCell, @unchecked Sendable {
  // Unchecked: it adds no state.

  func receive(_ message: Message) async throws {}

  final override func handle(_ envelope: Envelope) async throws {
    // The cast is safe: only `ActorRef<Message>` sends to this cell. Debug builds check it.
    try await self.receive(unsafeDowncast(envelope, to: TypedEnvelope<Message>.self).message)
  }

  @usableFromInline final func post(_ message: Message, asking token: ReplyToken) {
    switch self.post(TypedEnvelope(message, token: token)) {
    case .accepted: break
    case .full: token.refuse(.mailboxFull)
    case .stopped: token.refuse(.stopped)
    }
  }
}

/// A cell with the actor's own state.
final class BehaviourCell<Behaviour: ActorBehaviour>: TypedActorCell<Behaviour.Message>, @unchecked Sendable {
  // Unchecked: only the holder of the turn accesses the state, and the turn changes hands under the lock.
  private var behaviour: Behaviour?

  init(_ behaviour: Behaviour, number: UInt64, runtime: ActorRuntime, options: ActorOptions) {
    self.behaviour = behaviour
    super.init(number: number, runtime: runtime, options: options)
  }

  override func dropState() {
    self.behaviour?.end()
    self.behaviour = nil
  }

  override func receive(_ message: Behaviour.Message) async throws {
    try await self.behaviour?.receive(message, in: ActorContext(cell: self))
  }
}
