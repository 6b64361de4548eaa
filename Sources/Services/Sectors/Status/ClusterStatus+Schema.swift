// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import Inodes
internal import Raft
internal import SectorStore
internal import SwiftProtobuf
internal import Trust

extension Blocktree_V1_ClusterServiceGetStatusResponse {
  package init(_ status: ClusterStatus) {
    self.init()
    let replica = status.replica
    self.generation = status.generation.rawValue
    self.member = replica.member.rawValue
    self.process = status.process.description
    self.role = .init(replica.leadership.role)
    self.term = replica.leadership.term.rawValue
    if let leader = status.leader { self.leader = .init(leader) }
    self.commitIndex = replica.commit.rawValue
    self.appliedIndex = status.appliedIndex
    self.lastLogIndex = replica.last.index.rawValue
    self.persistedIndex = replica.persisted.rawValue
    self.members = status.members.map(Blocktree_V1_ClusterMember.init)
    self.membershipIndex = replica.membershipIndex.rawValue
    self.membershipIsChanging = replica.membershipIsPending
    self.disk = .with {
      $0.usedBytes = status.disk.usedBytes
      $0.allocatedBytes = status.disk.allocatedBytes
      $0.freeBytes = status.disk.bytesAvailableForData
      $0.logBytes = status.disk.logBytes
    }
    self.isWritable = replica.isWritable && !replica.isStalled && status.failure == nil
    self.storeFailure = status.failure?.summaryForOperators ?? ""
    self.transferTarget = replica.transferTarget?.rawValue ?? 0
    self.incarnation = status.incarnation.number.rawValue
    self.lastLogTerm = replica.last.term.rawValue
    if let nearer = status.nearerMember {
      self.nearerMember = .with {
        ($0.member, $0.isLeaderHeld) = (nearer.member.rawValue, nearer.isLeaderHeld)
        ($0.roundTripUs, $0.leaderRoundTripUs) = (nearer.roundTrip / 1_000, nearer.leaderRoundTrip / 1_000)
      }
    }
  }
}

extension Blocktree_V1_ClusterRole {
  init(_ role: Role) {
    switch role {
    case .follower: self = .follower
    case .preCandidate, .candidate: self = .candidate
    case .leader: self = .leader
    }
  }
}

extension Blocktree_V1_ClusterLeader {
  init(_ member: ClusterStatus.Member) {
    self.init()
    self.member = member.id.rawValue
    self.process = member.process?.description ?? ""
    self.addresses = member.addresses.map(\.description)
  }
}

extension Blocktree_V1_ClusterMember {
  init(_ member: ClusterStatus.Member) {
    self.init()
    self.member = member.id.rawValue
    self.process = member.process?.description ?? ""
    self.addresses = member.addresses.map(\.description)
    switch member.vote {
    case .voter: self.vote = .voter
    case .incomingVoter: self.vote = .coming
    case .outgoingVoter: self.vote = .going
    case .learner: self.vote = .learner
    }
    if let progress = member.progress { self.progress = .init(progress) }
  }
}

extension Blocktree_V1_ClusterProgress {
  init(_ progress: ClusterStatus.Progress) {
    self.init()
    self.matchIndex = progress.match.rawValue
    self.nextIndex = progress.next.rawValue
    self.lag = progress.lag
    self.silenceMs = UInt64(clamping: Int64(progress.silence / .milliseconds(1)))
    switch progress.replication {
    case .probing: self.replication = .probing
    case .replicating: self.replication = .replicating
    case .snapshot: self.replication = .snapshot
    }
    self.isWritable = progress.isWritable
  }
}

extension StoreError {
  /// Tells operators why a store refuses every call. Contains no path and no stored data; at most 200 bytes.
  fileprivate var summaryForOperators: String {
    switch self {
    case .damaged: "the data on the disk is damaged"
    case .noSpace: "the disk is full"
    case .closed: "it was closed"
    default: "a write or sync failed"
    }
  }
}
