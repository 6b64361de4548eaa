// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Filesystem
internal import GRPCCore
internal import Inodes
internal import Sectors
internal import SwiftProtobuf
internal import Transport
internal import Trust

extension RemoteVolumes {
  /// How long a site waits for its member to leave, before it refuses.
  private static let departureTime: Duration = .seconds(13)

  /// Asks the leader of a site to make a node leave its cluster.
  ///
  /// - Returns: whether the site still has the node's credential, so that the node can join again.
  func removeSiteMember(
    _ node: TreePath, of generation: Generation, directory: Inodes.FileID
  ) async throws(SectorError) -> Bool {
    guard let site = node.parent else { throw .invalid(field: "process") }
    let volume: any Volume = try await self.volume(generation, serving: site, directory)
    guard let remote = volume as? RemoteVolume else { throw .unreachable(generation) }
    let request: Blocktree_V1_RemoveMemberRequest = .with { $0.process = node.description }
    let response: Blocktree_V1_RemoveMemberResponse = try await remote.cluster.call(
      .change, workTime: Self.departureTime
    ) { context in
      try await Blocktree_V1_ClusterService.Client(wrapping: context.stream.connection.client)
        .removeMember(request, options: context.options)
    }
    return response.mayReturn
  }
}
