// SPDX-License-Identifier: Apache-2.0

/// The state of a replica, for operators.
public struct ReplicaStatus: Hashable, Sendable {
  /// A leader's view of another member.
  public struct Member: Hashable, Sendable {
    public enum Replication: Hashable, Sendable { case probing, replicating, snapshot }
    public var member: MemberID
    /// The last entry known to be durable on the member.
    public var match: LogIndex
    /// The next entry to send.
    public var next: LogIndex
    public var replication: Replication
    /// When the member was last heard from, by this member's clock.
    public var lastHeard: Instant
    /// When a heartbeat was sent that the member has answered since. The member was present at that time.
    public var presentAt: Instant
    public var isWritable: Bool
  }

  public var member: MemberID
  public var leadership: Leadership
  public var vote: MemberID?
  public var last: LogPosition
  public var commit: LogIndex
  /// The last entry that is durable on this member.
  public var persisted: LogIndex
  /// The last index reported with ``Effect/apply(through:)``.
  public var applying: LogIndex
  public var compacted: LogPosition
  public var membership: Membership
  /// The index of the membership's entry, for ``Event/changeMembership(_:to:expecting:)``.
  public var membershipIndex: LogIndex
  /// Whether a change of the membership is in progress.
  public var membershipIsPending: Bool
  /// The other members, sorted; empty unless this member leads.
  public var members: [Member]
  public var holdsLease: Bool
  public var transferTarget: MemberID?
  /// Whether this member's disk accepts entries. False if the disk is full.
  public var isWritable: Bool
  /// Whether this member's disk does not answer.
  public var isStalled: Bool
}

extension Replica {
  public var status: ReplicaStatus {
    let membership = self.log.membership
    return ReplicaStatus(
      member: self.id, leadership: Leadership(term: self.term, role: self.role, leader: self.leader),
      vote: self.hardState.vote, last: self.log.last, commit: self.commit, persisted: self.writeTracker.persisted,
      applying: self.applyRequestedThrough, compacted: self.log.compactedThrough, membership: membership.membership,
      membershipIndex: membership.index,
      membershipIsPending: membership.index > self.commit || membership.membership.isJoint,
      members: self.peers.map(ReplicaStatus.Member.init), holdsLease: self.role == .leader && self.holdsLease,
      transferTarget: self.transfer?.target, isWritable: self.isWritable, isStalled: self.isStorageStalled)
  }

  /// The first entry of this leader's term. Once it is applied, so is everything that was committed before. Nil unless
  /// this member leads.
  public var leadershipStart: LogIndex? { self.role == .leader ? self.termStartIndex : nil }

  /// A leader's view of another member; nil if this member does not lead, or the other one does not exist. Cheaper than
  /// ``status``. A learner can be promoted when its `match` is close to this replica's ``commit``.
  public func progress(of member: MemberID) -> ReplicaStatus.Member? {
    self.peer(member).map(ReplicaStatus.Member.init)
  }

  /// The term of the entry at an index; nil before the compaction point and after the end.
  public func term(at index: LogIndex) -> Term? { self.log.term(at: index) }

  /// The first entry that this member has acknowledged but lacks; nil if there is none.
  ///
  /// Its disk has lost confirmed data, or was reset to an earlier state. It may have lost votes, too, so treat the
  /// member like one that lost its disk. While it lacks these entries, it does not campaign, and votes only for members
  /// that have them. The leader that has its acknowledgement does not send it these entries again, but a later leader
  /// does.
  public var firstForgotten: LogIndex? {
    self.isRolledBack || self.requiredLastIndex > self.log.lastIndex ? self.log.lastIndex.next : nil
  }

  /// The last entry of the log, committed or not.
  public var last: LogPosition { self.log.last }
}

extension ReplicaStatus.Member {
  /// A member gets this many entries within a few round trips.
  package static let caughtUpLagMax: UInt64 = 128

  /// Whether the member follows the leader's log closely enough to get a vote, or to take over.
  package func isCaughtUp(with lastIndex: LogIndex) -> Bool {
    self.replication == .replicating && self.match > .zero
      && self.match.rawValue + Self.caughtUpLagMax >= lastIndex.rawValue
  }

  init(_ progress: ReplicationProgress) {
    let replication: Replication =
      switch progress.state {
      case .probe: .probing
      case .replicate: .replicating
      case .snapshot: .snapshot
      }
    self.init(
      member: progress.member, match: progress.match, next: progress.next, replication: replication,
      lastHeard: progress.lastHeard, presentAt: progress.answeredHeartbeatSentAt, isWritable: progress.hasWritableDisk)
  }
}
