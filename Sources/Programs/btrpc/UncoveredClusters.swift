// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Trees
internal import Trust

/// Tells the user about the sites that a command for one cluster has left out.
enum UncoveredClusters {
  private static let timeout: Duration = .seconds(2)
  private static let namedCountMax: Int = 5

  /// Names the clusters below some directories, on standard error. Says nothing if they cannot be found.
  ///
  /// - Parameter advice: how to run the command for one of them.
  static func printNote(below directories: [TreePath], _ client: Client, advice: String) async {
    var client: Client = client
    client.timeout = min(client.timeout ?? Self.timeout, Self.timeout)
    let search: TreeSearch = TreeSearch(client, for: .credentials, within: Self.timeout)
    var sites: Set<TreePath> = []
    for directory in directories {
      sites.formUnion((try? await search.runInOneCluster(from: directory))?.delegated ?? [])
    }
    sites.subtract(directories)
    if sites.isEmpty { return }
    let nested: Set<TreePath> = (try? await search.run(from: sites.sorted()))?.delegated ?? []
    sites.formUnion(nested.subtracting(directories))
    let names: String = sites.sorted().prefix(Self.namedCountMax).map(\.description).joined(separator: ", ")
    let rest: String = sites.count > Self.namedCountMax ? " and \(sites.count - Self.namedCountMax) more" : ""
    CommandOutput.printNote("this does not cover the \(sites.count == 1 ? "site" : "sites") \(names)\(rest); \(advice)")
  }

  static func printNote(below cluster: ClusterClient, _ client: Client) async {
    await self.printNote(
      below: [cluster.home], client, advice: "each site has a cluster of its own: choose it with --path")
  }
}
