// SPDX-License-Identifier: Apache-2.0

/// Settings of an actor. Immutable, so that any number of actors can share one object.
package final class ActorOptions: Sendable {
  /// Messages that may wait in the mailbox, not counting the current one.
  package let mailboxMessageCountMax: Int
  /// Questions that may wait beyond that limit. A question that was cancelled or timed out counts until its turn.
  package let waitingSenderCountMax: Int

  /// - Parameters: counts below 1 are raised to 1.
  package init(mailboxCountMax: Int = 1_024, waitingSenderCountMax: Int = 1_024) {
    self.mailboxMessageCountMax = max(1, mailboxCountMax)
    self.waitingSenderCountMax = max(1, waitingSenderCountMax)
  }

  /// A mailbox of 1,024 messages.
  package static let standard = ActorOptions()
}
