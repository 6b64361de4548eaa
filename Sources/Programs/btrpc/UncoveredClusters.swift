// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Trees
internal import Trust

/// Tells the user about the sites that a command for one cluster has left out.
enum UncoveredClusters {
  private static let timeout: Duration = .seconds(2)
  private static let namedCountMax: Int = 5

  /// Names the clusters below some directories, on standard error. Also says if the search for them is incomplete.
  ///
  /// - Parameter advice: how to run the command for one of them.
  static func printNote(below directories: [TreePath], _ client: Client, advice: String) async {
    var client: Client = client
    client.timeout = min(client.timeout ?? Self.timeout, Self.timeout)
    let search: TreeSearch = TreeSearch(client, for: .credentials, within: Self.timeout)
    var searches: [TreeSearch.Findings] = []
    do {
      for directory in directories { searches.append(try await search.runInOneCluster(from: directory)) }
      searches.append(try await search.run(from: Set(searches.flatMap(\.skipped)).subtracting(directories).sorted()))
    } catch {
      return CommandOutput.printNote("this may not cover all sites: \(ErrorText.text(for: error))")
    }
    for note in self.notes(searches, below: directories, advice: advice) { CommandOutput.printNote(note) }
  }

  static func notes(_ searches: [TreeSearch.Findings], below directories: [TreePath], advice: String) -> [String] {
    var notes: [String] = []
    let sites: Set<TreePath> = Set(searches.flatMap(\.delegated)).subtracting(directories)
    if !sites.isEmpty {
      notes.append("this does not cover the \(sites.count == 1 ? "site" : "sites") \(self.list(sites)); \(advice)")
    }
    let gaps: [TreePath: String] = self.gaps(in: searches)
    if let reason = gaps.min(by: { $0.key < $1.key })?.value {
      notes.append(
        "this may not cover all sites, because the search for sites below \(self.list(Set(gaps.keys))) is incomplete: "
          + reason)
    }
    return notes
  }

  /// The directories that may have further sites, each with the reason. Private directories do not count: the caller
  /// could not run the command for a site in them.
  private static func gaps(in searches: [TreeSearch.Findings]) -> [TreePath: String] {
    var gaps: [TreePath: String] = [:]
    for found in searches {
      for (path, error) in found.failures where LookupFailure(error) == .unknown || error.reason == .noKey {
        gaps[path] = error.code == .deadlineExceeded ? "it timed out; see 'btrpc doctor'" : ErrorText.text(for: error)
      }
    }
    return gaps
  }

  private static func list(_ paths: Set<TreePath>) -> String {
    let names: String = paths.sorted().prefix(Self.namedCountMax).map(\.description).joined(separator: ", ")
    return paths.count > Self.namedCountMax ? "\(names) and \(paths.count - Self.namedCountMax) more" : names
  }

  static func printNote(below cluster: ClusterClient, _ client: Client) async {
    await self.printNote(
      below: [cluster.home], client, advice: "each site has a cluster of its own: choose it with --path")
  }
}
