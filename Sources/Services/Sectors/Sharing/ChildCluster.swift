// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
package import Inodes
internal import SwiftProtobuf
package import Trust

/// The cluster of a delegated directory, as its parent cluster knows it.
package struct ChildCluster: Hashable, Sendable {
  package let generation: Generation
  package let path: TreePath
  package let directory: FileID

  /// The child clusters that a filesystem service may know of.
  static func all(in cluster: SectorCluster, below service: VerifiedCredential) async throws(SectorError)
    -> [ChildCluster]
  {
    try await self.all(below: cluster).filter { service.directory.isAncestor(of: $0.path) }
  }

  /// The clusters of the directories that a cluster stores, sorted by path.
  package static func all(below cluster: SectorCluster) async throws(SectorError) -> [ChildCluster] {
    let (log, credentials): (ClusterLog, CredentialIndex) = (cluster.log, cluster.credentials)
    var children: [ChildCluster] = []
    for path in credentials.sectorHostDirectories.sorted() where path != log.home.path {
      guard let directory = credentials.processes(in: path).first?.directory, directory.generation == log.generation,
        let generation = try await log.possiblyStaleRecord(directory)?.attributes.part.servedByGeneration
      else { continue }
      children.append(ChildCluster(generation: generation, path: path, directory: directory))
    }
    return children
  }
}

extension ChildCluster {
  package init?(_ message: Blocktree_V1_FindSharesResponse.Child) {
    guard let path = try? TreePath(parsing: message.path), let id = try? FileID(message.fileID) else { return nil }
    self.init(generation: Generation(message.generation), path: path, directory: id)
  }

  var message: Blocktree_V1_FindSharesResponse.Child {
    .with { ($0.generation, $0.path, $0.fileID) = (self.generation.rawValue, "\(self.path)", self.directory.message) }
  }
}
