// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema

/// Findings about members that have missed changes of their cluster's membership.
extension Diagnosis {
  static func outdatedMemberships(_ facts: DomainFacts, _ clusters: [DomainFacts.Cluster]) -> [Finding] {
    clusters.flatMap { (cluster: DomainFacts.Cluster) -> [Finding] in
      facts.processes.compactMap { self.outdatedMembership(of: $0, in: cluster) }
    }
  }

  /// Members that have stopped serving because of a restore. One finding for each directory.
  static func leftOutNodes(_ facts: DomainFacts) -> [Finding] {
    let nodes: [DomainFacts.Process] = facts.processes.filter { $0.leftOutRefusal != nil }
    let groups: [String: [DomainFacts.Process]] = Dictionary(grouping: nodes, by: \.directory)
    return groups.keys.sorted().map { (directory: String) -> Finding in
      let names: [String] = (groups[directory] ?? []).map(\.name)
      let metadata: [String: String] = groups[directory]?.first?.leftOutRefusal?.metadata ?? [:]
      let restored: String = metadata["restored"] ?? "another node"
      let it: String = names.count == 1 ? "it" : "each"
      let problem: String =
        "the restore of \(restored) has left out \(self.list(names)): \(it) keeps its store, which may have newer "
        + "files, and does not serve"
      let remedy: String =
        "to give up the restore, stop \(restored) and the nodes that have rejoined it for good, delete the file "
        + "DIR/warrant-\(metadata["generation"] ?? "1") on each node that was left out, and restart it; "
        + "delete lives.json in each profile that has used the restored node, and mount its folders again; "
        + "then remove the stopped nodes with 'btrpc node remove', and add new ones; to accept the "
        + "restore, stop \(it), run this, and start it again"
      return Finding(.critical, names, problem, remedy, self.rejoinCommand)
    }
  }

  /// Members that have not heard of a restore or recovery. Together, they may still accept changes.
  static func formerIncarnations(_ facts: DomainFacts, _ clusters: [DomainFacts.Cluster]) -> [Finding] {
    // Warrants tell the sides apart more reliably, but nodes behind NAT cannot be asked for them.
    let explained: [String] = facts.splits.flatMap { $0.former + $0.restored }
    return clusters.flatMap { (cluster: DomainFacts.Cluster) -> [Finding] in
      let names: [String] = facts.processes.filter { process in
        process.directory.utf8.elementsEqual(cluster.directory.utf8)
          && !explained.contains(process.name)
          && process.status.map { self.isOfOtherHistory($0, than: cluster.view) } == true
      }.map(\.name)
      let others: [String] = names.filter { !facts.revokedNodes.contains($0) }
      var findings: [Finding] = names.filter { facts.revokedNodes.contains($0) }.map { self.removedNode($0) }
      if !others.isEmpty { findings.append(self.formerIncarnation(others, restored: [cluster.view.process])) }
      return findings
    } + facts.splits.map { $0.finding(profileDirectory: facts.profileDirectory) }
  }

  private static func removedNode(_ name: String) -> Finding {
    Finding(
      .critical, [name], "\(name) was removed, but still runs with its revoked key and old data",
      "stop it on its machine, and do not start it again")
  }

  static func formerIncarnation(_ names: [String], restored: [String]) -> Finding {
    Finding(
      .critical, names,
      "\(self.list(names)) still \(names.count == 1 ? "serves" : "serve") the data from before the restore or recovery of "
        + "\(self.list(restored)), and changes made there will be lost",
      "save any newer files, and stop \(names.count == 1 ? "it" : "them"); set up a removed node anew, and for any other, "
        + "run this and start it again", self.rejoinCommand
    )
  }

  /// A restore on a new machine does not know later recoveries, so two histories can have the same incarnation.
  private static func isOfOtherHistory(
    _ status: Blocktree_V1_ClusterServiceGetStatusResponse, than view: Blocktree_V1_ClusterServiceGetStatusResponse
  ) -> Bool {
    guard status.generation == view.generation else { return false }
    let hasOwnLeader: Bool = status.leader.member != 0 && !status.members.isEmpty
    return status.incarnation < view.incarnation
      || hasOwnLeader && Set(status.members.map(\.member)).isDisjoint(with: view.members.map(\.member))
  }

  static let rejoinCommand: String = "btnode rejoin --dir DIR"

  private static func outdatedMembership(of process: DomainFacts.Process, in cluster: DomainFacts.Cluster) -> Finding? {
    guard let status = process.status, process.directory.utf8.elementsEqual(cluster.directory.utf8),
      status.leader.member == 0,
      status.incarnation == cluster.view.incarnation, status.membershipIndex < cluster.view.membershipIndex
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
    return Finding(
      .warning, [process.name], problem, remedy + "stop it, run this, and start it again", self.rejoinCommand)
  }
}
