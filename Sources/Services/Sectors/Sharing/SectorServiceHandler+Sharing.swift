// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
package import GRPCCore
internal import Inodes
internal import SwiftProtobuf
internal import Trust

extension SectorServiceHandler {
  package func findShares(
    request: Blocktree_V1_FindSharesRequest, context: ServerContext
  ) async throws -> Blocktree_V1_FindSharesResponse {
    let caller: VerifiedCredential = try self.cluster.roles.caller(context)
    let person: TreePath? = try? TreePath(parsing: request.person)
    guard person != nil || request.person.isEmpty else { throw SectorError.invalid(field: "person") }
    let found: ShareIndex.Found = try await ShareIndex(self.cluster).find(
      of: person, onlyHandovers: request.onlyHandovers, for: caller)
    return .with { ($0.folders, $0.children) = (found.folders.map(\.message), found.children.map(\.message)) }
  }

  package func reportRemoval(
    request: Blocktree_V1_ReportRemovalRequest, context: ServerContext
  ) async throws -> Blocktree_V1_ReportRemovalResponse {
    let caller: VerifiedCredential = try self.cluster.roles.caller(context)
    try await ReportedRemoval(request).store(in: self.cluster, by: caller)
    return Blocktree_V1_ReportRemovalResponse()
  }

  package func findKeyUse(
    request: Blocktree_V1_FindKeyUseRequest, context: ServerContext
  ) async throws -> Blocktree_V1_FindKeyUseResponse {
    let caller: VerifiedCredential = try self.cluster.roles.caller(context)
    let key: Digest32? = Digest32(bytes: request.keyID)
    guard key != nil || request.keyID.isEmpty else { throw SectorError.invalid(field: "key_id") }
    let use: KeyUse = try await KeyUse.page(of: key, from: request.firstInode, in: self.cluster, for: caller)
    return .with {
      ($0.mayBeUsed, $0.nextInode, $0.children) = (use.mayBeUsed, use.nextInode ?? 0, use.children.map(\.message))
    }
  }
}
