// SPDX-License-Identifier: Apache-2.0

/// A message between members. The driver transports it, and takes the sender's id from the authenticated connection.
///
/// Messages may be lost, repeated, delayed and reordered. All except ``Body/append(after:entries:commit:)`` are a few
/// bytes long.
public struct Message: Hashable, Sendable {
  public var incarnation: GroupIncarnation
  /// The sender's term. It is durable before the message is sent.
  public var term: Term
  public var body: Body
  /// In a heartbeat: how many nanoseconds later than usual the next one comes. In its reply: how much longer the sender
  /// can wait. Zero in all other messages.
  public var pause: UInt64
  package var report: LinkReport = LinkReport()

  public init(incarnation: GroupIncarnation, term: Term, body: Body, pause: UInt64 = 0) {
    self.incarnation = incarnation
    self.term = term
    self.body = body
    self.pause = pause
  }

  public enum Body: Hashable, Sendable {
    /// Asks whether the receiver would vote for the sender in its next term. Binds neither side (dissertation, 9.6).
    case preVoteRequest(last: LogPosition)
    /// The reply to `preVoteRequest`, for the term that the request asked about.
    case preVoteReply(for: Term, granted: Bool)
    /// Asks for a vote (3.4). `isTransfer` if the leader ordered the election, to transfer its leadership (3.10).
    case voteRequest(last: LogPosition, isTransfer: Bool)
    case voteReply(granted: Bool)

    /// Keeps followers from campaigning, and asks whether they still follow. Send it ahead of bulk data: see
    /// ``isUrgent``.
    ///
    /// `isLeased` means that the leader may answer reads alone, because its followers promise to elect no other leader
    /// for a while.
    case heartbeat(round: HeartbeatRound, commit: LogIndex, isLeased: Bool = false)
    case heartbeatReply(round: HeartbeatRound, isWritable: Bool)

    /// The entries after a position (3.5). The driver adds the payloads of commands.
    case append(after: LogPosition, entries: [EntryHeader], commit: LogIndex)
    case appendReply(AppendResult)

    /// Orders the receiver to campaign now, without pre-vote (3.10).
    case timeoutNow

    /// A follower's question: which index must it have applied to serve a read now (6.4)? It is sent after its reads
    /// have begun, so it also proves that the follower had not voted in a later term by then.
    case readRequest(ReadNonce)
    /// The reply to `readRequest`. The index is nil if the receiver does not lead, or does not know the index.
    case readReply(ReadNonce, index: LogIndex?)

    /// Tells a leader of an earlier term that its term is over. Contains only the new term.
    case termNotice
  }

  public enum AppendResult: Hashable, Sendable {
    /// All entries through this index match the leader's, and are durable.
    case matched(LogIndex)
    /// The entry at `after` is missing or different. The logs agree at most up to `hint`.
    case mismatched(after: LogIndex, hint: LogPosition)
    /// The member cannot write now.
    case unwritable
  }

  /// Whether a driver should send the message ahead of bulk data, on a separate stream. True for all messages except
  /// entries and the replies to them.
  public var isUrgent: Bool {
    switch self.body {
    case .append, .appendReply: false
    default: true
    }
  }
}

/// Fixed limits. A message that exceeds them is a violation.
public enum Limits {
  /// The highest index and term. 2^60 is enough for a million entries per second for thirty thousand years.
  public static let indexMax = LogIndex(1 << 60)
  public static let termMax = Term(1 << 60)
  public static let entriesPerAppendMax = 1 << 16
  /// The largest payload of an entry: 1 TiB.
  public static let entryByteCountMax = 1 << 40
}

/// A message that no correct member sends, an action that no correct driver takes, or a sign that this member's disk
/// has lost entries. Report it to an operator. Except for ``Kind/commitBeyondLog``, the message or action was ignored.
public struct Violation: Hashable, Sendable {
  public enum Kind: Hashable, Sendable {
    case termBeyondLimit
    case indexBeyondLimit
    case tooManyEntries
    case entryTooLarge
    /// An entry's term is zero, later than the sender's, or earlier than the previous entry's.
    case termOutOfOrder
    /// A different entry is already committed at this index.
    case committedEntryContradicted
    /// According to a leader, this member has acknowledged committed entries that it lacks. Its disk has lost them. See
    /// ``Replica/firstForgotten``.
    case commitBeyondLog
    /// A member claims to have more entries than the leader.
    case matchBeyondLog
    /// A reply to a heartbeat that was not sent.
    case unknownRound
    /// Two leaders in one term.
    case secondLeader
    /// A snapshot is invalid or contradicts the log, or a compaction point lies beyond the commit index.
    case snapshotOutOfPlace
  }
  public var kind: Kind
  /// The sender; nil for this member's own driver.
  public var member: MemberID?

  public init(kind: Kind, member: MemberID?) {
    self.kind = kind
    self.member = member
  }
}
