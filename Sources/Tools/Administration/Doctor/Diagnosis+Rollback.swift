// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema

/// Findings about members that do not vote, because their disks were rolled back.
extension Diagnosis {
  static func rolledBackMembers(_ clusters: [DomainFacts.Cluster]) -> [Finding] {
    clusters.filter { !$0.lacksQuorumAfterRollback }.flatMap(\.rolledBackMembers).map { status -> Finding in
      Finding(
        .warning, [status.process], "\(status.process) does not vote, because its disk was rolled back",
        "it copies the data again by itself once all other nodes run; if it does not, stop it, run this, and start it "
          + "again", self.rejoinCommand)
    }
  }

  /// Nil unless the cluster has no leader, and too few voters answer besides the rolled-back ones.
  static func quorumLostByRollback(_ cluster: DomainFacts.Cluster) -> Finding? {
    guard cluster.lacksQuorumAfterRollback else { return nil }
    let names: [String] = cluster.rolledBackMembers.map(\.process)
    let intact: [Blocktree_V1_ClusterMember] = cluster.voters.filter { !cluster.isRolledBack($0.member) }
    let missing: [String] = intact.filter { !cluster.answeringMemberIDs.contains($0.member) }.map(\.process)
    let survivor: Blocktree_V1_ClusterMember? =
      intact.first { cluster.answeringMemberIDs.contains($0.member) } ?? intact.first
    let recover: String = "see which node can continue alone"
    let remedy: String
    if intact.count >= cluster.majority {
      remedy = "start \(self.list(missing)); only if \(missing.count == 1 ? "it is" : "they are") lost for good, "
    } else {
      remedy = missing.isEmpty ? "too few nodes are left, so " : "start \(self.list(missing)), and then "
    }
    let cause: String =
      names.count == 1 ? "does not vote, because its disk was" : "do not vote, because their disks were"
    var finding: Finding = Finding(
      .critical, [cluster.directory] + names,
      "\(cluster.directory) can be neither read nor changed: \(self.list(names)) \(cause) rolled back",
      remedy + recover, "btrpc --address \(survivor?.addresses.first ?? "HOST:PORT") cluster recover")
    finding.manual = "docs/recovery.md#a-node-was-rolled-back"
    return finding
  }
}

extension DomainFacts.Cluster {
  func isRolledBack(_ member: UInt64) -> Bool { self.rolledBackMembers.contains { $0.member == member } }

  fileprivate var lacksQuorumAfterRollback: Bool {
    let votingCount: Int = self.reachableVoters.count { !self.isRolledBack($0.member) }
    return !self.hasLeader && votingCount < self.reachableVoters.count && votingCount < self.majority
  }
}
