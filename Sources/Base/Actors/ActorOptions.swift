// SPDX-License-Identifier: Apache-2.0

/// Settings of an actor. Immutable, so that any number of actors can share one object.
package final class ActorOptions: Sendable {
  /// Messages that may wait in the mailbox, not counting the current one. Notices from
  /// watches are accepted beyond this limit.
  package let mailboxMessageCountMax: Int
  /// Senders that may wait for room in a full mailbox. A sender that was cancelled or timed out still counts until the
  /// mailbox has room for its message.
  package let waitingSenderCountMax: Int
  /// How the actor's failures are handled.
  package let supervision: Supervision

  /// - Parameters: counts below 1 are raised to 1.
  package init(
    mailboxCountMax: Int = 1_024, waitingSenderCountMax: Int = 1_024, supervision: Supervision = .stop
  ) {
    self.mailboxMessageCountMax = max(1, mailboxCountMax)
    self.waitingSenderCountMax = max(1, waitingSenderCountMax)
    self.supervision = supervision
  }

  /// A mailbox of 1,024 messages; an actor that fails is stopped.
  package static let standard = ActorOptions()
}
