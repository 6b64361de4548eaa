// SPDX-License-Identifier: Apache-2.0

/// How a group chooses the member that gets a message.
package enum GroupBalance: Hashable, Sendable {
  /// Each member in turn.
  case roundRobin
  /// The less loaded of two random members.
  case fewestWaitingOfTwo
}

/// Actors that offer the same service. Each message goes to one of them.
@usableFromInline package final class BalancedActorGroup<Message: Sendable>: Sendable {
  private let group: GroupMembers

  package init(in runtime: ActorRuntime, balance: GroupBalance = .fewestWaitingOfTwo) {
    self.group = GroupMembers(in: runtime, balance: balance)
  }

  /// The members, in the order in which they joined.
  package var members: [ActorRef<Message>] { self.group.cells.map(Self.member) }

  /// The cast is safe: `join` accepts only members of this type.
  private static func member(_ cell: ActorCell) -> ActorRef<Message> {
    ActorRef(cell: unsafeDowncast(cell, to: TypedActorCell<Message>.self))
  }

  /// Adds an actor until it ends or leaves. Does nothing if it is a member already.
  package func join(_ member: ActorRef<Message>) throws(GroupError) { try self.group.addIfAbsent(member.cell) }

  /// Removes a member. It still handles the messages that it has.
  package func leave(_ member: ActorRef<Message>) { self.group.leave(member.cell) }

  /// The members in the order in which to offer them the next message, for callers that choose themselves.
  package var membersInOfferOrder: [ActorRef<Message>] { self.group.membersInOfferOrder().map(Self.member) }

  /// The member that gets the next question.
  @usableFromInline var memberForNextAsk: ActorRef<Message>? { self.group.cellForNextAsk.map(Self.member) }

  /// Sends to a member that has room. Never waits.
  ///
  /// - Returns: `full` if all mailboxes are full, `stopped` if the group has no members.
  package func offer(_ message: Message) -> OfferResult {
    switch self.offer(TypedEnvelope(message, .tell)) {
    case nil: .accepted
    case .mailboxFull?: .full
    case .stopped?, .cancelled?, .noMember?: .stopped
    }
  }

  func offer(_ envelope: TypedEnvelope<Message>) -> SendError? { self.group.offer(envelope) }

  /// Sends to a member. If all mailboxes are full, chooses one member, and waits for room there.
  ///
  /// - Throws: `SendError`; then the message was not sent.
  package func sendToOneMember(_ message: Message) async throws(SendError) {
    while true {
      let envelope = TypedEnvelope(message, .tell)
      switch self.offer(envelope) {
      case nil: return
      case .mailboxFull?:
        guard let member = self.group.membersInOfferOrder().first.map(Self.member) else { continue }
        do throws(SendError) {
          try await member.send(message)
          return
        } catch {
          // The member has ended. Remove it, so that each retry has one member fewer to try.
          guard error == .stopped else { throw error }
          self.leave(member)
        }
      case .stopped?, .cancelled?, .noMember?: throw .noMember
      }
    }
  }

  /// Asks a member, and waits for the answer.
  ///
  /// - Parameters: see `ActorRef.ask`.
  /// - Throws: `AskError`.
  package func ask<Request: Sendable, Reply: Sendable>(
    _ request: Request, within patience: Duration = ActorLimits.defaultAskTimeout,
    as message: (Ask<Request, Reply>) -> Message
  ) async throws(AskError) -> Reply {
    guard let member = self.memberForNextAsk else { throw .noMember }
    return try await member.ask(request, within: patience, as: message)
  }
}
