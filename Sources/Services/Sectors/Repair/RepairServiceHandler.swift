// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import Foundation
package import GRPCCore
internal import Inodes
internal import SectorStore
internal import SwiftProtobuf
internal import Transport
internal import Trust

/// Limits for healing from the copies of other members.
package enum RepairLimits {
  /// The maximum number of blocks in one request. With the largest sectors, they take 4 MiB.
  package static let blocksMax = 64
  /// Timeout of one answer.
  package static let timeout = Duration.seconds(10)
  /// How many batches of damaged places reads may heal at the same time, each with up to ``blocksMax`` places. Further
  /// reads fail with the damage that they found.
  package static let concurrentHealBatchesMax = 16
  /// How long reads leave a damaged place alone after it could not be healed.
  package static let healRetryDelay = Duration.seconds(10)
  /// How often a snapshot or backup tries to heal a damaged block, before it continues without the block.
  static let snapshotHealAttemptsMax = 3
  /// The pause between these attempts.
  static let snapshotHealPause = Duration.seconds(1)
  /// The most places to remember that could not be healed.
  package static let unhealedPlacesMax = 1_024
}

/// Sends other members of the cluster intact copies of blocks that are damaged in their stores. All members store the
/// same blocks, but at different positions on disk.
package struct RepairServiceHandler: Blocktree_V1_RepairService.SimpleServiceProtocol {
  private let cluster: SectorCluster

  package init(_ cluster: SectorCluster) { self.cluster = cluster }

  package func fetchBlocks(
    request: Blocktree_V1_FetchBlocksRequest, context: ServerContext
  ) async throws -> Blocktree_V1_FetchBlocksResponse {
    guard case .credential(let caller) = context.caller, caller.kind == .process, self.cluster.roles.isMember(caller)
    else {
      throw MemberError.permissionDenied
    }
    let generation = self.cluster.generation.rawValue
    guard request.generation == generation else { throw MemberError.wrongGeneration(generation) }
    guard !request.blocks.isEmpty else { throw MemberError.invalid(field: "blocks") }
    guard request.blocks.count <= RepairLimits.blocksMax else {
      throw MemberError.tooLarge("blocks", limit: RepairLimits.blocksMax, found: request.blocks.count)
    }
    var response = Blocktree_V1_FetchBlocksResponse()
    response.blocks.reserveCapacity(request.blocks.count)
    for block in try request.blocks.map(DamagedBlock.init) {
      let bytes = try await self.bytes(of: block)
      response.blocks.append(.with { $0.bytes = Data(bytes) })
    }
    return response
  }

  /// Returns no bytes if this member does not have an intact copy of the block. Throws `notServing` if its store is
  /// closed or has failed.
  private func bytes(of block: DamagedBlock) async throws -> [UInt8] {
    do throws(StoreError) {
      return try await self.cluster.store.intactBytes(block) ?? []
    } catch {
      switch error {
      case .failed, .closed: throw MemberError.notServing
      // The block is damaged here, too.
      default: return []
      }
    }
  }
}

extension DamagedBlock {
  /// Throws `invalid` with the name of a malformed field.
  init(_ block: Blocktree_V1_WantedBlock) throws(MemberError) {
    guard block.inode > 0, block.inode < 1 << 63 else { throw .invalid(field: "inode") }
    guard let level = UInt8(exactly: block.level) else { throw .invalid(field: "level") }
    self.init(inode: block.inode, level: level, index: block.index, checksum: block.checksum)
  }
}

extension Blocktree_V1_WantedBlock {
  init(_ block: DamagedBlock) {
    self.init()
    self.inode = block.inode
    self.level = UInt32(block.level)
    self.index = block.index
    self.checksum = block.expectedChecksum
  }
}
