// SPDX-License-Identifier: Apache-2.0

/// The inputs of a replica.
public enum Event: Hashable, Sendable {
  /// The time in ``Replica/wakeAt`` has come.
  case wake
  /// A message from a member has arrived, with its payloads.
  case received(Message, from: MemberID)
  /// This write and all earlier ones are durable.
  case persisted(WriteID)

  /// Proposes a command with this many bytes. Answered at once by ``Effect/accepted(_:at:)`` or
  /// ``Effect/rejected(_:_:)``.
  case propose(ProposalID, byteCount: Int)
  /// Requests a linearizable read. Answered, maybe later, by ``Effect/readReady(_:at:)`` or
  /// ``Effect/readFailed(_:_:)``.
  case read(ReadID)
  /// Proposes another membership, provided that the present one is from index `expecting`. Answered like a proposal.
  case changeMembership(ProposalID, to: Membership, expecting: LogIndex)
  /// Transfers leadership to a member, or to the one with the longest log if none is named. Ends with
  /// ``Effect/transferEnded(to:_:)``.
  case transferLeadership(to: MemberID?)

  /// A snapshot requested by ``Effect/sendSnapshot(to:atLeast:)`` was sent, and is durable on the member.
  case snapshotSent(to: MemberID, SnapshotMetadata)
  case snapshotFailed(to: MemberID)
  /// The driver has received this snapshot from the leader and made it durable. The log on disk is unchanged.
  case snapshotInstalled(SnapshotMetadata)
  /// The driver no longer needs the headers up to this index, because a durable snapshot of its own covers them.
  case compacted(through: LogIndex)

  /// Whether the disk has free space. If not, this member appends nothing and does not campaign, but still votes.
  case setWritable(Bool)
  /// Whether the disk has stopped answering, if the driver knows this earlier than by the age of a write.
  case storageStalled(Bool)
  /// The connection to a member broke. Messages in transit may be lost.
  case unreachable(MemberID)
  /// A member's process has ended: its connections broke, and its address refuses new ones. A false report causes at
  /// most one unnecessary election, see `Replica+Ends`.
  case ended(MemberID)
}

/// The actions that the driver must take. See the module's page for their order.
public enum Effect: Hashable, Sendable {
  case send(Message, to: MemberID)
  case persist(Write)
  /// All entries through this index are committed, and durable on this member.
  case apply(through: LogIndex)

  /// The proposal is in the log, but not committed. It is committed when an entry with this position is applied. It has
  /// failed for good when an entry of another term is applied at its index.
  case accepted(ProposalID, at: LogPosition)
  /// The proposal did not enter the log.
  case rejected(ProposalID, ProposalRejection)
  /// Serve the read once this index is applied.
  case readReady(ReadID, at: LogIndex)
  case readFailed(ReadID, ReadFailure)

  /// The member needs entries that are no longer in this log. Send it a snapshot of at least this index, then report
  /// ``Event/snapshotSent(to:_:)`` or ``Event/snapshotFailed(to:)``.
  case sendSnapshot(to: MemberID, atLeast: LogIndex)
  /// Another membership is in force. Until its entry is committed, the former one may return.
  case membershipChanged(Membership, at: LogIndex)
  case leadershipChanged(Leadership)
  case transferEnded(to: MemberID?, TransferResult)
  case violation(Violation)
}

/// Data to make durable. Perform writes in the order of their ids, and the parts of a write in the order of its fields.
/// A crash may leave any prefix of this sequence, and nothing else.
public struct Write: Hashable, Sendable {
  public var id: WriteID
  /// Replaces the stored term and vote.
  public var hardState: HardState?
  /// Removes the log entries at this index and after it.
  public var truncation: LogIndex?
  /// The index of the first of `entries`.
  public var firstIndex: LogIndex
  /// Appended to the log, with their payloads.
  public var entries: [EntryHeader]

  public init(
    id: WriteID, hardState: HardState?, truncation: LogIndex?, firstIndex: LogIndex, entries: [EntryHeader]
  ) {
    self.id = id
    self.hardState = hardState
    self.truncation = truncation
    self.firstIndex = firstIndex
    self.entries = entries
  }
}

/// The state that a member must never lose (dissertation, figure 3.1).
public struct HardState: Hashable, Sendable {
  public var term: Term
  /// The candidate that this member voted for in that term.
  public var vote: MemberID?
  public static let initial = HardState(term: .zero, vote: nil)

  public init(term: Term, vote: MemberID?) {
    self.term = term
    self.vote = vote
  }
}

/// The present term, this member's role in it, and the leader, as far as this member knows.
public struct Leadership: Hashable, Sendable {
  public var term: Term
  public var role: Role
  public var leader: MemberID?

  public init(term: Term, role: Role, leader: MemberID?) {
    self.term = term
    self.role = role
    self.leader = leader
  }
}

public enum Role: Hashable, Sendable {
  case follower
  /// Asks whether a campaign could succeed (dissertation, 9.6).
  case preCandidate
  case candidate
  case leader
}

public enum ProposalRejection: Hashable, Sendable {
  case notLeader(leader: MemberID?)
  /// Leadership is being transferred.
  case transferring(to: MemberID)
  /// Too many entries are not committed yet. A retry may succeed.
  case tooMuchInFlight
  /// The payload exceeds ``Limits/entryByteCountMax`` or has a negative length, or the joint membership would have too
  /// many members.
  case tooLarge
  /// This member's disk is full or does not answer.
  case unwritable
  /// The present membership is not the expected one. Contains the index of the present one's entry.
  case membershipConflict(current: LogIndex)
  /// The previous change is not complete, or this leader has not committed an entry yet. A retry may succeed.
  case membershipPending
}

public enum ReadFailure: Hashable, Sendable {
  /// No leader is known.
  case noLeader
  /// Leadership ended before it was confirmed for this read.
  case leadershipLost
  /// The leader did not answer within an election timeout.
  case timeout
  /// Too many reads are waiting.
  case tooManyReads
}

public enum TransferResult: Hashable, Sendable {
  /// The target was told to campaign. ``Effect/leadershipChanged(_:)`` tells whether it wins.
  case handedOver
  /// The target was not ready within an election timeout, or did not take over. This member still leads.
  case timeout
  /// No suitable voter exists, the target is not a voter or cannot write, or this member does not lead.
  case impossible
  /// Leadership ended for another reason.
  case leadershipLost
}
