// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema

/// Findings about keys and authorities that the nodes refuse, but that clients still trust.
enum MissingStatements {
  private static let namedPathCountMax: Int = 5

  static func revocations(in clusters: [DomainFacts.Cluster]) -> [Finding] {
    clusters.filter { !$0.view.unrevokedKeys.isEmpty }.map { (cluster: DomainFacts.Cluster) -> Finding in
      let paths: [String] = cluster.view.unrevokedKeys.map(\.path)
      let named: String = paths.prefix(Self.namedPathCountMax).joined(separator: ", ")
      let rest: String = paths.count > Self.namedPathCountMax ? " and other nodes" : ""
      let argument: String = cluster.directory == "/" ? "" : " \(ShellWord.quoted(cluster.directory))"
      return Finding(
        .warning, [cluster.directory], "clients still accept the former keys of \(named)\(rest)",
        "revoke them with a profile that has an intermediate CA", "btrpc node revoke\(argument)")
    }
  }

  static func resets(in clusters: [DomainFacts.Cluster]) -> [Finding] {
    clusters.filter(\.view.lacksCaReset).map { (cluster: DomainFacts.Cluster) -> Finding in
      Finding(
        .warning, [cluster.directory], "clients still trust nodes that the owner's previous profile certifies",
        "recover the owner's profile once more, while all sites are reachable",
        "btrpc profile recover --root-key - NEW-PROFILE")
    }
  }
}
