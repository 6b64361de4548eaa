// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema

/// Findings about members that were away while others joined. They refuse the members that they do not know.
extension Diagnosis {
  static func outdatedMemberships(_ facts: DomainFacts, _ clusters: [DomainFacts.Cluster]) -> [Finding] {
    clusters.flatMap { (cluster: DomainFacts.Cluster) -> [Finding] in
      facts.processes.compactMap { self.outdatedMembership(of: $0, in: cluster) }
    }
  }

  private static func outdatedMembership(of process: DomainFacts.Process, in cluster: DomainFacts.Cluster) -> Finding? {
    guard let status = process.status, process.directory.utf8.elementsEqual(cluster.directory.utf8),
      status.leader.member == 0,
      (status.incarnation, status.membershipIndex) < (cluster.view.incarnation, cluster.view.membershipIndex)
    else { return nil }
    let known: Set<UInt64> = Set(status.members.map(\.member)).subtracting([status.member])
    guard !known.isEmpty, !known.contains(cluster.view.member) else { return nil }
    let problem: String = "\(process.name) refuses \(cluster.view.process), which joined while it was away"
    let remedy: String = "start a member that \(process.name) knows; if all of those are lost for good, "
    guard cluster.hasLeader else {
      guard cluster.voters.contains(where: { $0.member == status.member }) else { return nil }
      return Finding(.critical, [process.name], problem, remedy + "keep all stores, and recover the cluster")
    }
    // The leader hands over to a running member that the process knows.
    guard process.services.contains("sector"), cluster.view.role == .leader, cluster.spareCount >= 0,
      known.isDisjoint(with: cluster.reachableVoters.map(\.member))
    else { return nil }
    return Finding(.warning, [process.name], problem, remedy + "stop it, move its store away, and start it again")
  }
}
