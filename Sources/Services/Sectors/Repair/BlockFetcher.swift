// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
package import SectorStore
internal import SwiftProtobuf
package import Transport

/// Fetches blocks from another member, over a new connection.
package struct BlockFetcher: Sendable {
  private let generation: UInt64
  private let dialer: Dialer

  package init(generation: UInt64, dialer: Dialer) {
    self.generation = generation
    self.dialer = dialer
  }

  /// The member's copies of these blocks, in the same order; nil for a block that it does not have in this version.
  /// Does not verify the blocks: the store compares the checksums.
  ///
  /// - Throws: the error of the last attempt if no address answers correctly: `ConnectionError`, `StatusDetails` or
  ///   `MemberError`.
  package func fetch(_ blocks: [DamagedBlock], from peer: MemberPeer) async throws -> [[UInt8]?] {
    var failure: any Error = ConnectionError.closed
    for address in peer.addresses {
      do {
        return try await self.dialer.withConnection(to: address, expecting: peer.path) { connection in
          try await self.fetch(blocks, over: connection)
        }
      } catch {
        try Task.checkCancellation()
        failure = error
      }
    }
    throw failure
  }

  private func fetch(_ blocks: [DamagedBlock], over connection: NodeConnection) async throws -> [[UInt8]?] {
    let client = Blocktree_V1_RepairService.Client(wrapping: connection.client)
    var options = CallOptions.defaults
    options.timeout = RepairLimits.timeout
    var found: [[UInt8]?] = []
    while found.count < blocks.count {
      let part = blocks[found.count...].prefix(RepairLimits.blocksMax)
      let request = Blocktree_V1_FetchBlocksRequest.with {
        $0.generation = self.generation
        $0.blocks = part.map(Blocktree_V1_WantedBlock.init)
      }
      do {
        let response = try await client.fetchBlocks(request, options: options)
        guard response.blocks.count == part.count else { throw MemberError.invalid(field: "blocks") }
        found += response.blocks.map { $0.bytes.isEmpty ? nil : [UInt8]($0.bytes) }
      } catch let error as MemberError {
        throw error
      } catch {
        throw StatusDetails(describing: error)
      }
    }
    return found
  }
}
