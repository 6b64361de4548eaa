// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import SwiftProtobuf
internal import Transport
package import Trust

/// Lets the clients of several profiles share what they know of the clusters from which they start.
extension Client {
  /// The directories of the clusters that the profile names. Empty if the user has named other addresses or another DNS
  /// name, because these may lead to a restored copy of the domain.
  package var startingDirectories: Set<TreePath> { self.core.shared.memory?.directories ?? [] }

  private var startingClusters: [ClusterCaller] {
    self.core.clusters.filter { self.startingDirectories.contains($0.home) }
  }

  /// The known nodes of ``startingDirectories``, with one entry for each address.
  package var startingNodes: [KnownProcess] {
    self.startingClusters.flatMap(\.endpoints).compactMap { endpoint in
      endpoint.path.map { KnownProcess(path: $0, addresses: [endpoint.address]) }
    }
  }

  /// Adds nodes, which are tried after the known ones. Ignores those outside of ``startingDirectories``.
  package func addStartingNodes(_ nodes: [KnownProcess]) {
    for cluster in self.startingClusters {
      for node in nodes { cluster.learn(node) }
    }
  }

  /// Asks one node of a starting directory for the members of its cluster.
  ///
  /// - Returns: `isCurrent` is false if that node has no leader, or was removed. The next call then asks another one.
  package func readMembers(of directory: TreePath) async throws -> (nodes: [KnownProcess], isCurrent: Bool) {
    guard let cluster = self.startingClusters.first(where: { $0.home == directory }) else { return ([], false) }
    let (status, asked): (Blocktree_V1_ClusterServiceGetStatusResponse, NodeConnection) = try await cluster.call(
      timeout: self.timeout
    ) { connection, options in (try await connection.cluster.getStatus(.init(), options: options), connection) }
    let nodes: [KnownProcess] = cluster.learnMembers(status.members).filter { $0.path.parent == directory }
    let isCurrent: Bool = !status.leader.process.isEmpty && nodes.contains { $0.path == asked.peer.path }
    if !isCurrent { cluster.avoid(asked) }
    return (nodes, isCurrent)
  }
}
