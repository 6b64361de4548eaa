// SPDX-License-Identifier: Apache-2.0

public import BlocktreeSchema
internal import GRPCCore
internal import SwiftProtobuf
internal import Transport

extension ClusterClient {
  /// Makes a member verify all its stored data, and repair damage with data from other members. Returns when this has
  /// started; ``status(of:)`` reports the progress.
  ///
  /// - Parameters:
  ///   - member: a member from ``ClusterOverview``.
  ///   - rate: bytes per second; 0 for the process's own setting.
  /// - Returns: the number of this pass. It is done when the last finished pass has this number or a higher one.
  public func beginScrub(of member: Blocktree_V1_ClusterMember, rate: UInt64 = 0) async throws -> UInt64 {
    let request = Blocktree_V1_ScrubRequest.with { $0.rate = rate }
    return try await self.core.shared.members.call(member, of: self.cluster, timeout: self.timeout) {
      try await $0.cluster.scrub(request)
    }.pass
  }

  /// The status of a process, even if its store was replaced and it is a different member now.
  public func status(
    of member: Blocktree_V1_ClusterMember
  ) async throws -> Blocktree_V1_ClusterServiceGetStatusResponse {
    try await self.status(of: member, isThorough: false)
  }
}
