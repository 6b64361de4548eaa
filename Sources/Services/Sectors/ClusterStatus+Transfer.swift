// SPDX-License-Identifier: Apache-2.0

package import GRPCProtobuf
internal import GRPCCore
package import Inodes
internal import Raft
internal import Replication
internal import Transport
internal import Synchronization
package import Trust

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

extension SectorCluster {
  /// Whether a principal may transfer leadership. Owners of the home and of the root directory may, and the cluster's
  /// processes.
  func mayOperate(_ credential: VerifiedCredential) async throws(SectorError) -> Bool {
    if self.isMember(credential) { return true }
    return try await self.isOwner(credential)
  }

  /// Whether a principal owns the home or the root directory.
  func isOwner(_ credential: VerifiedCredential) async throws(SectorError) -> Bool {
    guard self.generation == .root else { return self.homeAndRootOwners.withLock { $0.contains(credential.path) } }
    return try await self.record(.rootDirectory)?.attributes.part.rules.owner == credential.path
  }

  /// Whether a principal may scrub or back up this member. The rules are those of ``mayOperate(_:)``, but the decision
  /// uses only what this member has applied, because these operations need no other member.
  func mayMaintain(_ credential: VerifiedCredential) async throws(SectorError) -> Bool {
    if self.isMember(credential) { return true }
    guard self.generation == .root else { return self.homeAndRootOwners.withLock { $0.contains(credential.path) } }
    return try await self.possiblyStaleRecord(.rootDirectory)?.attributes.part.rules.owner == credential.path
  }

  /// Updates the owners of a delegated cluster's home, and the holders of its key. The parent cluster stores the home
  /// and reports them.
  ///
  /// - Parameters:
  ///   - home: the home's record.
  ///   - root: the record of the root directory, or nil if unknown.
  package func noteHomeAttributes(_ home: AttributesPart, root: AttributesPart? = nil) {
    // The whole home was taken back. From now on the parent cluster decides which credentials are valid in it.
    if self.isRetired, home.servedByGeneration != self.generation { self.credentials.keepOnlyCopies() }
    self.homeAndRootOwners.withLock { $0 = Set([home.rules.owner, root?.rules.owner].compactMap { $0 }) }
    self.homeReaders.withLock { $0 = Set(home.readcaps.map(\.principal)) }
  }

  /// Whether a principal has a readcap for a delegated cluster's home, as far as this member knows.
  func isHomeReader(_ path: TreePath) -> Bool { self.homeReaders.withLock { $0.contains(path) } }

  /// Transfers leadership. Returns when another member is known to lead: usually the target, but another voter may win
  /// the election.
  ///
  /// - Parameter path: the process that should lead; nil for the voter with the longest log. If `path` is the present
  ///   leader, nothing changes.
  /// - Returns: the new leader and its term.
  package func transferLeadership(
    to path: TreePath?
  ) async throws -> (leader: ClusterStatus.Member, term: UInt64) {
    try await self.requireLeadingTerm()
    var target: MemberID?
    if let path {
      guard let member = self.member(at: path) else { throw LeadershipTransferError.unknownMember(path) }
      if member == self.replica.member, let present = self.currentLeaderAndTerm { return present }
      target = member
    }
    // The replica allows one transfer at a time, but would answer `impossible` here too, so check first.
    guard self.replica.status.transferTarget == nil else { throw LeadershipTransferError.failed(.underWay) }
    try await self.handOverLeadership(to: target)
    // Wait for the new leader's first heartbeat, which tells who leads.
    await self.replica.waitForLeader(Self.newLeaderTimeout)
    guard let present = self.currentLeaderAndTerm, present.leader.id != self.replica.member else {
      throw LeadershipTransferError.failed(.leadershipLost)
    }
    return present
  }

  /// Tries the transfer a few times: a target that has just started or is busy may need longer than the one election
  /// timeout that the replica waits. The cluster accepts no writes meanwhile, so there are few attempts.
  private func handOverLeadership(to target: MemberID?) async throws(LeadershipTransferError) {
    for _ in 0..<Self.handoverAttemptsMax {
      switch await self.replica.transferLeadership(to: target) {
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
    let status = self.clusterStatus()
    return status.leader.map { ($0, status.replica.leadership.term.rawValue) }
  }
}
