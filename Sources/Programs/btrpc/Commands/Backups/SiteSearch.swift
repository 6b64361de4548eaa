// SPDX-License-Identifier: Apache-2.0

internal import Backups
internal import BlocktreeClient
internal import BlocktreeSchema
internal import Trees
internal import Trust

/// The sites below a cluster, at any depth, as each cluster lists its children.
struct SiteSearch: Sendable {
  struct Site: Sendable {
    let path: TreePath
    let generation: UInt64
    /// The site's cluster, or the reason why it has not listed its children.
    let cluster: Result<ClusterClient, any Error>
  }

  /// The sites to back up. A site comes before those below it.
  private(set) var sites: [Site] = []
  /// The sites that have not listed their children, including excluded ones.
  private(set) var unlisted: [TreePath] = []

  private static let siteCountMax: Int = 4_096
  /// An excluded site may be offline for long, and must not delay each run by the whole timeout.
  private static let excludedSiteTimeout: Duration = .seconds(5)

  /// - Parameter exceptions: the sites to leave out. The sites below them are still included.
  /// - Throws: if `top` itself does not list its children.
  init(below top: ClusterClient, except exceptions: [TreePath], _ client: Client) async throws {
    var pending: [ListedSite] = try await top.sites()
    var seen: Set<TreePath> = []
    while !pending.isEmpty {
      let site: ListedSite = pending.removeFirst()
      guard seen.insert(site.path).inserted else { continue }
      guard seen.count <= Self.siteCountMax else {
        throw CommandFailure("there are more than \(Self.siteCountMax) sites; back them up separately, with --path")
      }
      let isExcluded: Bool = exceptions.contains(site.path)
      var asking: Client = client
      if isExcluded { asking.timeout = min(client.timeout ?? Self.excludedSiteTimeout, Self.excludedSiteTimeout) }
      let result: Result<ClusterClient, any Error>
      do {
        let cluster: ClusterClient = try await Self.cluster(of: site, asking)
        pending += try await cluster.sites()
        result = .success(cluster)
      } catch {
        try Task.checkCancellation()
        self.unlisted.append(site.path)
        result = .failure(error)
      }
      if !isExcluded { self.sites.append(Site(path: site.path, generation: site.generation, cluster: result)) }
    }
  }

  /// The sites that have backups in a store, but that the search has missed, because an excluded site above them does
  /// not answer. Sorted by path.
  func hiddenSites(in store: BackupStore, of domain: String, except exceptions: [TreePath]) async throws -> [TreePath] {
    let silent: [TreePath] = self.unlisted.filter { exceptions.contains($0) }
    if silent.isEmpty { return [] }
    var homes: Set<TreePath> = []
    for (_, backup) in try await store.readableBackups() where backup.summary.domain == domain {
      if let home = (try? TreePath(parsing: backup.summary.process))?.parent { homes.insert(home) }
    }
    homes.subtract(exceptions + self.sites.map(\.path))
    return homes.filter { home in silent.contains { $0.isAncestor(of: home) } }.sorted()
  }

  /// Checks the generation, so that another cluster's backup never counts for this site.
  private static func cluster(of site: ListedSite, _ client: Client) async throws -> ClusterClient {
    let cluster: ClusterClient = try await client.cluster(serving: site.path.description)
    guard try await cluster.status().generation == site.generation else {
      throw CommandFailure("another cluster answers for this site; see 'btrpc doctor'")
    }
    return cluster
  }
}
