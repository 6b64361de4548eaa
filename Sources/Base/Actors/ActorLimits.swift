// SPDX-License-Identifier: Apache-2.0

/// Limits of a runtime. `ActorOptions` has those of one actor.
@usableFromInline package struct ActorLimits: Hashable, Sendable {
  /// Living actors.
  package var actorCountMax = 8_000_000
  /// Stored dead letters. The oldest are dropped first.
  package var deadLetterCountMax = 1_024
  /// Actors that one actor may watch at a time. Each watch can add a notice even to a full mailbox.
  package var watchCountPerWatcherMax = 65_536
  /// Members of one group.
  package var groupMemberCountMax = 4_096
  /// Messages that an actor handles before it yields to other tasks.
  package var messageCountBeforeYield = 64

  package init() {}

  /// The default timeout of a question.
  @usableFromInline package static let defaultAskTimeout = Duration.seconds(10)
  /// The longest name of an actor, in bytes of UTF-8.
  package static let nameByteCountMax = 255
  /// The longest path of a process, in bytes of UTF-8. Paths in the tree are shorter.
  package static let processPathByteCountMax = 4_224
}
