// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
internal import Trees
internal import Trust

/// `btrpc node revoke`
struct ProcessRevoke: ClientCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "revoke",
    abstract: "Make clients refuse the keys of nodes that were removed earlier.",
    discussion: """
      EXAMPLES:
        btrpc node revoke
        btrpc node revoke --dry-run

      See docs/clusters.md#revoke-a-removed-node.
      """)

  @OptionGroup var options: GlobalOptions

  @Flag(help: "Only list the keys.")
  var dryRun: Bool = false

  @Argument(
    help: "The directory of a site (default: /).", completion: RemotePath.completion, transform: RemotePath.parse)
  var directory: RemotePath?

  /// A cluster remembers about this many former credentials.
  private static let keyCountMax: Int = 8_192

  private struct Row: Encodable {
    let path: String
    let keyID: String
    let removed: String
  }

  func run(_ client: Client) async throws {
    var pending: [String] = [self.directory?.text ?? "/"]
    var visited: Set<TreePath> = []
    var rows: [Row] = []
    var failureCount: Int = 0
    while let directory = pending.popLast() {
      do {
        let cluster: ClusterClient = try await client.cluster(serving: directory)
        guard visited.insert(cluster.home).inserted else { continue }
        // Only owners may list the sites. Other callers would see no keys, and conclude that all is well.
        let sites: [ListedSite] = try await cluster.sites()
        pending += sites.map(\.path.description).reversed()
        try await self.revokeAll(in: cluster, noting: &rows)
      } catch let error as BlocktreeError {
        CommandOutput.printNote(ErrorText.sentence(for: error), about: directory)
        failureCount += 1
      }
    }
    if self.options.json {
      try JSONOutput.print(rows)
    } else {
      for row in rows {
        let verb: String = self.dryRun ? "would revoke" : "revoked"
        try CommandOutput.printLine("\(verb) \(Terminal.escaped(row.path)), key \(row.keyID), removed \(row.removed)")
      }
      if rows.isEmpty, failureCount == 0 { try CommandOutput.printLine("no former key needs a revocation") }
    }
    if failureCount > 0 { throw CommandFailure("some former keys may still be valid; run the command again") }
  }

  /// A status has a limited number of keys, so this asks until no new ones appear.
  private func revokeAll(in cluster: ClusterClient, noting rows: inout [Row]) async throws {
    var done: Set<UnrevokedKey> = []
    while done.count < Self.keyCountMax {
      let keys: [UnrevokedKey] = try await cluster.unrevokedKeys().filter { !done.contains($0) }
      if keys.isEmpty { return }
      if !self.dryRun { try await cluster.revoke(keys) }
      done.formUnion(keys)
      rows += keys.map { Row(path: $0.path.description, keyID: $0.keyID.description, removed: $0.removed.description) }
    }
  }
}
