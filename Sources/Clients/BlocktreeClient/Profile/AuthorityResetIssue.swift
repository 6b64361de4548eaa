// SPDX-License-Identifier: Apache-2.0

internal import Support
internal import Trust

/// Lists the domain's nodes, and stores a CA reset that keeps them valid.
///
/// This runs after the owner's recovery. Retired authorities can add no nodes by then, so the list stays complete.
struct AuthorityResetIssue: Sendable {
  let root: CertificateAuthority
  /// The key id of the new authority.
  let authority: Digest32
  /// A client of the new owner.
  let client: Client

  private struct Listing: Sendable {
    var nodes: [AuthorityReset.Node] = []
    var unlistedSites: [TreePath] = []
  }

  private static let siteTimeout: Duration = .seconds(15)
  private static let attemptCountMax: Int = 6
  private static let retryPause: Duration = .milliseconds(500)

  /// - Parameter now: milliseconds since 1970.
  func run(at now: UInt64) async throws -> AuthorityReset {
    let top: (nodes: [AuthorityReset.Node], sites: [TreePath]) = try await self.ask(.root)
    let below: Listing = await self.list(top.sites)
    let nodes: [AuthorityReset.Node] = (top.nodes + below.nodes).sorted { $0.path < $1.path }
    let cluster: ClusterClient = try await self.client.cluster(serving: "/")
    let statements: [TrustStatement] = try await cluster.addStatements(signedBy: self.root) { (known: NodeTrust) in
      let last: UInt64 = min(known.reset?.serial ?? 0, UInt64.max - 1)
      let reset: AuthorityReset = AuthorityReset(
        serial: max(now, last + 1), authority: self.authority, nodes: nodes,
        unlistedSites: below.unlistedSites.sorted())
      return [TrustStatement.Content.reset(reset)]
    }
    await self.client.adopt(statements)
    guard let reset = statements.first?.reset else { throw BlocktreeError.malformedAnswer("statements") }
    return reset
  }

  /// Asks the sites at the same time, and then their sites.
  private func list(_ sites: [TreePath]) async -> Listing {
    await withTaskGroup(of: Listing.self, returning: Listing.self) { tasks in
      for site in sites { tasks.addTask { await self.list(site: site) } }
      var all: Listing = Listing()
      for await listing in tasks {
        all.nodes += listing.nodes
        all.unlistedSites += listing.unlistedSites
      }
      return all
    }
  }

  private func list(site: TreePath) async -> Listing {
    let found: (nodes: [AuthorityReset.Node], sites: [TreePath])? = try? await withTimeout(Self.siteTimeout) {
      try await self.ask(site)
    }
    guard let found else { return Listing(nodes: [], unlistedSites: [site]) }
    var listing: Listing = await self.list(found.sites)
    listing.nodes += found.nodes
    return listing
  }

  /// Retries refusals, because followers and sites need a moment to learn of the new owner.
  private func ask(_ home: TreePath) async throws -> (nodes: [AuthorityReset.Node], sites: [TreePath]) {
    var attemptCount: Int = 1
    while true {
      do {
        let cluster: ClusterClient = try await self.client.cluster(serving: home.description)
        guard cluster.home == home else { throw BlocktreeError.malformedAnswer("directory") }
        let nodes: [AuthorityReset.Node] = try await cluster.storedNodes()
        let sites: [TreePath] = try await cluster.sites().map(\.path)
        return (nodes, sites.filter { home.isAncestor(of: $0) })
      } catch let error as BlocktreeError
        where attemptCount < Self.attemptCountMax
        && (error.code == .permissionDenied || error.reason == .credentialRefused)
      {
        attemptCount += 1
        try await Task.sleep(for: Self.retryPause)
      }
    }
  }
}
