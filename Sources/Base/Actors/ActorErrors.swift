// SPDX-License-Identifier: Apache-2.0

/// Why a question has no answer. The actor may have handled the question, unless the case says otherwise.
@usableFromInline package enum AskError: Error, Hashable, Sendable {
  /// The actor ended before it handled the question.
  case stopped
  /// The question timed out.
  case expired
  /// The asker's task was cancelled.
  case cancelled
  /// The mailbox is full, and the limit of waiting senders is reached. The question was not handled.
  case mailboxFull
  /// The actor failed while it handled the question.
  case failed
  /// The actor dropped the question without an answer.
  case unanswered
}

/// Why an actor could not be spawned.
package enum SpawnError: Error, Hashable, Sendable {
  /// `ActorLimits.actorCountMax` is reached.
  case tooManyActors
  /// The runtime is shutting down or shut down.
  case shutDown
}

/// Why an actor could not join a group.
package enum GroupError: Error, Hashable, Sendable {
  /// `ActorLimits.groupMemberCountMax` is reached.
  case tooManyMembers
}

/// The result of offering a message.
package enum OfferResult: Hashable, Sendable {
  /// The message is in the mailbox. It is handled unless the actor ends before.
  case accepted
  /// The mailbox is full.
  case full
  /// The actor has ended.
  case stopped
}
