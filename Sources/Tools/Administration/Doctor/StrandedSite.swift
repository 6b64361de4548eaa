// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import Trust

/// Nodes of a site that may know none of their parent cluster's present nodes, although that cluster works.
struct StrandedSite {
  private static let seedCountMax: Int = 3

  private let parent: DomainFacts.Cluster
  /// Whether the nodes have said themselves that they cannot reach their parent.
  private let isConfirmed: Bool

  /// A stranded node cannot confirm outside callers, so their calls fail or time out. Behind NAT, it has no relay.
  ///
  /// - Parameter nodes: nodes of one directory that do not answer because of `fault`.
  init?(
    _ nodes: [DomainFacts.Process], _ fault: ConnectionFault, _ facts: DomainFacts, _ clusters: [DomainFacts.Cluster]
  ) {
    let lacksRelay: Bool = fault.mayBeReachableByOthers && nodes.contains { $0.relayAnswer != nil }
    let failsCalls: Bool = fault != .callerRefused && nodes.contains { $0.examination != nil }
    guard lacksRelay || failsCalls, let site = nodes.first.flatMap({ try? TreePath(parsing: $0.directory) }) else {
      return nil
    }
    let above: [TreePath] = facts.processes.filter { $0.status != nil || $0.services.contains("sector") }
      .compactMap { try? TreePath(parsing: $0.directory) }.filter { $0.isAncestor(of: site) }
    guard let nearest = above.max(by: { $0.depth < $1.depth }),
      let parent = clusters.first(where: { (try? TreePath(parsing: $0.directory)) == nearest }), parent.hasLeader
    else { return nil }
    self.parent = parent
    self.isConfirmed = nodes.allSatisfy { node in
      if case .failure(let error)? = node.examination?.status { error.reason == .parentUnreachable } else { false }
    }
  }

  func addingAdvice(to finding: Finding) -> Finding {
    let addresses: [String] = self.parent.reachableVoters.compactMap(\.addresses.first)
    let seeds: [String] = (addresses.isEmpty ? ["HOST:PORT"] : addresses).prefix(Self.seedCountMax).map { "\"\($0)\"" }
    let advice: String =
      "if the nodes of \(self.parent.directory) were replaced while the site was off, set cluster.seeds to "
      + "[\(seeds.joined(separator: ", "))] in the site's node.json files, and restart its nodes"
    var finding: Finding = finding
    if self.isConfirmed {
      finding.remedy = "\(advice); if not, \(finding.remedy)"
      finding.manual = "docs/sites.md#replace-the-parents-nodes"
    } else {
      finding.addAlternative(advice)
    }
    return finding
  }
}
