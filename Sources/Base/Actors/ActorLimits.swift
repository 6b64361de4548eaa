// SPDX-License-Identifier: Apache-2.0

/// Limits of a runtime. `ActorOptions` has those of one actor.
package struct ActorLimits: Hashable, Sendable {
  /// Living actors.
  package var actorCountMax = 8_000_000
  /// Members of one group.
  package var groupMemberCountMax = 4_096
  /// Messages that an actor handles before it yields to other tasks.
  package var messageCountBeforeYield = 64

  package init() {}

  /// The longest path of a process, in bytes of UTF-8. Paths in the tree are shorter.
  package static let processPathByteCountMax = 4_224
}
