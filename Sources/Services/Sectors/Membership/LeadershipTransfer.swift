// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
package import GRPCProtobuf
internal import Raft
internal import Replication
internal import Transport
package import Trust

/// Hands the leadership of a cluster to another member.
package struct LeadershipTransfer: Sendable {
  private let cluster: SectorCluster
  private let cause: TransferCause

  /// - Parameter isManual: whether an operator has asked, so that the new leader stays even in a bad place.
  package init(_ cluster: SectorCluster, isManual: Bool = false) {
    (self.cluster, self.cause) = (cluster, isManual ? .manual : .unfit)
  }

  /// Transfers leadership. Returns when another member is known to lead: usually the target, but another voter may win
  /// the election.
  ///
  /// - Parameter path: the process that should lead; nil for the voter with the longest log. If `path` is the present
  ///   leader, nothing changes.
  /// - Returns: the new leader and its term.
  package func transferLeadership(
    to path: TreePath?
  ) async throws -> (leader: ClusterStatus.Member, term: UInt64) {
    try await self.cluster.requireLeadingTerm()
    var target: MemberID?
    if let path {
      guard let member = self.cluster.members.member(at: path) else {
        throw LeadershipTransferError.unknownMember(path)
      }
      if member == self.cluster.replica.member, let present = self.currentLeaderAndTerm { return present }
      target = member
    }
    // The replica allows one transfer at a time, but would answer `impossible` here too, so check first.
    guard self.cluster.replica.status.transferTarget == nil else { throw LeadershipTransferError.failed(.underWay) }
    try await self.handOverLeadership(to: target)
    // Wait for the new leader's first heartbeat, which tells who leads.
    await self.cluster.replica.waitForLeader(Self.newLeaderTimeout)
    guard let present = self.currentLeaderAndTerm, present.leader.id != self.cluster.replica.member else {
      throw LeadershipTransferError.failed(.leadershipLost)
    }
    return present
  }

  /// Tries the transfer a few times: a target that has just started or is busy may need longer than the one election
  /// timeout that the replica waits. The cluster accepts no writes meanwhile, so there are few attempts.
  private func handOverLeadership(to target: MemberID?) async throws(LeadershipTransferError) {
    for _ in 0..<Self.handoverAttemptsMax {
      switch await self.cluster.replica.transferLeadership(to: target, cause: self.cause) {
      case .impossible: throw .failed(.unfit)
      case .timeout: continue
      case .handedOver, .leadershipLost: return
      }
    }
    throw .failed(.timeout)
  }

  private static let handoverAttemptsMax = 3
  /// How long to wait for the new leader. Enough for the election, and for a second one if the first fails.
  private static let newLeaderTimeout = Duration.seconds(1)

  private var currentLeaderAndTerm: (leader: ClusterStatus.Member, term: UInt64)? {
    let status = ClusterStatus(of: self.cluster)
    return status.leader.map { ($0, status.replica.leadership.term.rawValue) }
  }
}

/// Reasons why leadership was not transferred.
package enum LeadershipTransferError: Error, Hashable, Sendable {
  /// No member of the cluster has this path.
  case unknownMember(TreePath)
  case failed(Cause)

  package enum Cause: String, Hashable, Sendable {
    /// Another transfer is still running.
    case underWay = "UNDER_WAY"
    /// The target has no vote or cannot write. Without a target: no other voter can write and was heard from recently.
    case unfit = "UNFIT"
    /// The target did not take over in time. This member still leads.
    case timeout = "TIMEOUT"
    /// This member no longer leads, and the new leader is not known yet.
    case leadershipLost = "LEADERSHIP_LOST"
  }
}

extension LeadershipTransferError: StatusConvertible {
  package var status: GoogleRPCStatus {
    switch self {
    case .unknownMember(let path):
      .init(.notFound, "The path is not a member of the cluster.", reason: "NOT_FOUND", ["path": "\(path)"])
    case .failed(let cause):
      .init(
        .failedPrecondition, "Leadership was not handed over.", reason: "TRANSFER_FAILED",
        ["cause": cause.rawValue])
    }
  }
}
