// SPDX-License-Identifier: Apache-2.0

internal import Trust

/// Finds the cluster that stores new files of a directory: the nearest nodes at or above it with the sector service.
///
/// A query for those nodes is usually enough. But a gateway does not report clusters above its own directory, and a
/// storage-only node declines the query, because it cannot check the caller's permission.
struct ClusterLookup {
  let client: Client
  let directory: TreePath

  private static let service: String = Service.sector.name

  /// Ignores cached results, because the directory may have got its own cluster since.
  ///
  /// - Parameter file: the cluster that stores this file is an acceptable result, too.
  func run(orStoring file: FileID? = nil) async throws -> ClusterCaller {
    do {
      return try self.cluster(of: try await self.findAcrossGateway())
    } catch let declined as DeclinedQuery {
      let sectors: SectorClient = SectorClient(cluster: declined.cluster, timeout: self.client.timeout)
      if let file, (try? await sectors.generationUnlessDeclined()) == file.generation { return declined.cluster }
      if (try? await self.isNearestSite(declined.cluster.home)) == true { return declined.cluster }
    }
    // The nodes may only be starting, so wait for them. Never guess: a backup would save the wrong cluster.
    return try self.cluster(
      of: try await self.client.find(.nearest, service: Self.service, scope: "\(self.directory)", refresh: true).found)
  }

  private func findAcrossGateway() async throws -> FoundProcesses {
    let first: FindResult = try await self.findNearest()
    guard first.found.processes.isEmpty, let node = first.steps.last?.process,
      let above = (try? TreePath(parsing: node))?.parent?.parent
    else { return first.found }
    // The gateway redirects this query to its parent cluster. With that route, the search goes on there.
    _ = try? await self.client.findUnlessDeclined(.contained, service: Self.service, scope: above)
    return try await self.findNearest().found
  }

  private func findNearest() async throws -> FindResult {
    try await self.client.findUnlessDeclined(.nearest, service: Self.service, scope: self.directory)
  }

  /// Whether `top` has a cluster of its own, and no deeper directory on the way has one. Does not follow links, because
  /// queries do not.
  private func isNearestSite(_ top: TreePath) async throws -> Bool {
    guard top.isSameOrAncestor(of: self.directory),
      try await self.client.stat("\(top)", followsLink: false).servedByGeneration != nil
    else { return false }
    for place in self.directory.ancestors + [self.directory] where top.isAncestor(of: place) {
      do {
        let info: FileInfo = try await self.client.stat("\(place)", followsLink: false)
        if info.servedByGeneration != nil { return false }
        if info.type != .directory { break }
      } catch let error as BlocktreeError where error.reason == .notFound {
        break
      }
    }
    return true
  }

  private func cluster(of found: FoundProcesses) throws(BlocktreeError) -> ClusterCaller {
    guard let home = found.directory.flatMap({ try? TreePath(parsing: $0) }), !found.processes.isEmpty else {
      throw BlocktreeError(
        code: .notFound, reason: .notFound, message: "No node stores what is in the directory.",
        metadata: ["path": "\(self.directory)"])
    }
    let cluster: ClusterCaller = ClusterCaller(home, [], self.client.core.shared)
    let known: [Profile.StartingPoint] = self.client.core.clusters.flatMap(\.endpoints)
    for process in found.processes {
      guard let path = try? TreePath(parsing: process.path) else { continue }
      for point in Profile.StartingPoint.all(of: path, published: process.addresses, known: known) {
        cluster.learn(KnownProcess(path: path, addresses: [point.address]))
      }
    }
    return cluster
  }
}
