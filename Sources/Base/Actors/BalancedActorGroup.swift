// SPDX-License-Identifier: Apache-2.0

/// Actors that offer the same service. Each message goes to one of them.
package final class BalancedActorGroup<Message: Sendable>: Sendable {
  private let group: GroupMembers

  package init(in runtime: ActorRuntime) { self.group = GroupMembers(in: runtime) }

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

  /// The members in the order in which to offer them the next message. The first is the less loaded of two random ones.
  package var membersInOfferOrder: [ActorRef<Message>] { self.group.membersInOfferOrder().map(Self.member) }
}
