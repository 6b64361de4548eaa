// SPDX-License-Identifier: Apache-2.0

package import Inodes
package import Raft
internal import Replication
package import SectorStore
package import Trust

/// The state of a cluster at one moment, as seen by one of its members.
package struct ClusterStatus: Sendable {
  /// A member and, if the process that reports this status leads the cluster, the member's replication progress.
  package struct Member: Hashable, Sendable {
    package enum Vote: Hashable, Sendable {
      /// Votes both before and after the present change of members, if there is one.
      case voter
      /// Votes already, and was added by the present change.
      case incomingVoter
      /// Votes until the present change is complete.
      case outgoingVoter
      case learner
    }

    package var id: MemberID
    /// The path of the member's process; nil if unknown.
    package var process: TreePath?
    package var addresses: [NetworkAddress]
    package var vote: Vote
    /// Nil unless the process that reports this status leads the cluster.
    package var progress: Progress?
  }

  package struct Progress: Hashable, Sendable {
    /// The last entry known to be durable on the member.
    package var match: Raft.LogIndex
    /// The next entry to send.
    package var next: Raft.LogIndex
    /// Entries of the leader's log that are not known to be durable on the member.
    package var lag: UInt64
    /// Time since the leader last heard from the member.
    package var silence: Duration
    package var replication: ReplicaStatus.Member.Replication
    package var isWritable: Bool
  }

  package let generation: Generation
  package let incarnation: ClusterIncarnation
  /// The path of this member.
  package let process: TreePath
  /// The state of this member's replica.
  package let replica: ReplicaStatus
  /// The last entry that this member has applied.
  package let appliedIndex: UInt64
  /// The leader and its addresses, if known.
  package let leader: Member?
  /// Sorted by path, then by id.
  package let members: [Member]
  /// The disk of this member.
  package let disk: SectorStatus
  /// Why this member's store refuses every call; nil if it does not.
  package let failure: StoreError?
  /// A member that should lead instead of this one.
  let nearerMember: NearerMember?
}

extension ClusterStatus.Member.Vote {
  /// Returns nil if the process is not a member.
  package init?(of member: MemberID, in membership: Membership) {
    let isComing = membership.voters.contains(member)
    let isFormer = membership.outgoing.contains(member)
    switch (isComing, isFormer) {
    case (true, true): self = .voter
    case (true, false): self = membership.isJoint ? .incomingVoter : .voter
    case (false, true): self = .outgoingVoter
    case (false, false):
      guard membership.learners.contains(member) else { return nil }
      self = .learner
    }
  }
}

extension ClusterStatus {
  /// The state of the cluster, as seen by a member. Also works after the store has failed.
  ///
  /// - Parameter now: by ``MonotonicClock``.
  package init(of cluster: SectorCluster, at now: Raft.Instant = MonotonicClock.now) {
    let replica = cluster.replica.status
    let members = replica.membership.members.compactMap { id -> Member? in
      guard let vote = Member.Vote(of: id, in: replica.membership) else { return nil }
      return Self.makeMemberStatus(id, of: cluster, vote, progress: Progress(of: id, in: replica, at: now))
    }
    let leader = replica.leadership.leader.map { id in
      // A member that is being removed may still lead until the removal is complete.
      members.first { $0.id == id } ?? Self.makeMemberStatus(id, of: cluster, .outgoingVoter, progress: nil)
    }
    self.init(
      generation: cluster.generation, incarnation: cluster.incarnation, process: cluster.memberPath, replica: replica,
      appliedIndex: cluster.replica.appliedIndex, leader: leader,
      members: members.sorted { left, right in
        if let left = left.process, let right = right.process, left != right { return left < right }
        if (left.process == nil) != (right.process == nil) { return right.process == nil }
        return left.id < right.id
      }, disk: cluster.status(), failure: cluster.store.status().failure,
      nearerMember: cluster.replica.nearerMember)
  }

  private static func makeMemberStatus(
    _ id: MemberID, of cluster: SectorCluster, _ vote: Member.Vote, progress: Progress?
  ) -> Member {
    let process = cluster.members.path(of: id)
    return Member(
      id: id, process: process, addresses: process.map { cluster.members.addresses(of: $0) } ?? [], vote: vote,
      progress: progress)
  }
}

extension ClusterStatus.Progress {
  /// Nil unless the replica leads.
  init?(of member: MemberID, in status: ReplicaStatus, at now: Raft.Instant) {
    guard status.leadership.role == .leader else { return nil }
    let last = status.last.index
    if member == status.member {
      self.init(
        match: status.persisted, next: last.next, lag: Self.entryCount(from: status.persisted, through: last),
        silence: .zero, replication: .replicating, isWritable: status.isWritable)
      return
    }
    guard let other = status.members.first(where: { $0.member == member }) else { return nil }
    let silence = now > other.lastHeard ? now.nanoseconds - other.lastHeard.nanoseconds : 0
    self.init(
      match: other.match, next: other.next, lag: Self.entryCount(from: other.match, through: last),
      silence: .nanoseconds(Int64(clamping: silence)), replication: other.replication, isWritable: other.isWritable)
  }

  private static func entryCount(from match: Raft.LogIndex, through last: Raft.LogIndex) -> UInt64 {
    last > match ? last.rawValue - match.rawValue : 0
  }
}
