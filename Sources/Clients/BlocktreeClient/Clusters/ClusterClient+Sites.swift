// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import SwiftProtobuf
internal import Transport
package import Trust

/// A directory with a cluster of its own, as its parent cluster lists it.
package struct ListedSite: Hashable, Sendable {
  package let path: TreePath
  package let generation: UInt64
}

extension ClusterClient {
  private static let listedSitesMax: Int = 65_536

  /// The sites whose top directories this cluster stores, sorted by path. Only for callers who may back up the cluster.
  package func sites() async throws -> [ListedSite] {
    var sites: [ListedSite] = []
    while true {
      let page: Blocktree_V1_ClusterServiceGetStatusResponse = try await self.sitePage(after: sites.last?.path)
      for site in page.sites {
        guard let path = try? TreePath(parsing: site.path), sites.count < Self.listedSitesMax else {
          throw BlocktreeError.malformedAnswer("sites")
        }
        sites.append(ListedSite(path: path, generation: site.generation))
      }
      if !page.omitsSites { return sites }
      if page.sites.isEmpty { throw BlocktreeError.malformedAnswer("sites") }
    }
  }

  /// Prefers the leader's answer, because a follower may not know a new site yet.
  private func sitePage(after last: TreePath?) async throws -> Blocktree_V1_ClusterServiceGetStatusResponse {
    let request: Blocktree_V1_ClusterServiceGetStatusRequest = .with {
      $0.listsSites = true
      $0.sitesAfter = last?.description ?? ""
    }
    let first: Blocktree_V1_ClusterServiceGetStatusResponse = try await self.cluster.call(timeout: self.timeout) {
      connection, options in
      try await connection.cluster.getStatus(request, options: options)
    }
    guard first.role != .leader, let leader = first.members.first(where: { $0.member == first.leader.member }) else {
      return first
    }
    let current: Blocktree_V1_ClusterServiceGetStatusResponse? = try? await self.core.shared.members.call(
      leader, of: self.cluster, timeout: self.timeout
    ) { try await $0.cluster.getStatus(request) }
    return current ?? first
  }
}
