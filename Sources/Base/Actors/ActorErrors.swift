// SPDX-License-Identifier: Apache-2.0

/// Why a message was not sent. The actor will not handle it.
package enum SendError: Error, Hashable, Sendable {
  /// The actor had ended, or ended before its mailbox had room.
  case stopped
  /// The mailbox is full, and the limit of waiting senders is reached.
  case mailboxFull
  /// The sender's task was cancelled while it waited for room.
  case cancelled
  /// The group has no members.
  case noMember
}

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
  /// The group has no members. The question was not handled.
  case noMember
  /// The actor refused to answer.
  case refused

  init(_ error: SendError) {
    switch error {
    case .stopped: self = .stopped
    case .mailboxFull: self = .mailboxFull
    case .cancelled: self = .cancelled
    case .noMember: self = .noMember
    }
  }
}

/// Why an actor could not be spawned.
package enum SpawnError: Error, Hashable, Sendable {
  /// A living actor has this name.
  case nameTaken
  /// A name has 1 to 255 bytes and neither `/` nor NUL.
  case nameInvalid
  /// `ActorLimits.actorCountMax` is reached.
  case tooManyActors
  /// The parent is ending, has ended, or is about to restart.
  case parentEnded
  /// The runtime is shutting down or shut down.
  case shutDown
  /// The actor's first state could not be made.
  case failed(ActorFailure)
}

/// Why an actor cannot be watched.
package enum WatchError: Error, Hashable, Sendable {
  /// `ActorLimits.watchCountPerWatcherMax` is reached.
  case tooManyWatches
  /// The watching actor is ending, has ended, or is about to restart.
  case watcherEnded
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
