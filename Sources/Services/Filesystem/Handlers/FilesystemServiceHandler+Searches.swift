// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
package import GRPCCore
internal import Inodes
internal import Transport
internal import Trust

extension FilesystemServiceHandler {
  package func listShares(
    request: Blocktree_V1_ListSharesRequest, context: ServerContext
  ) async throws -> Blocktree_V1_ListSharesResponse {
    let scope: TreePath = request.path.isEmpty ? .root : try TreePath(request: request.path)
    let last: FileID? = request.hasAfter ? try? FileID(request.after) : nil
    guard last != nil || !request.hasAfter else { throw FilesystemError.invalid(field: "after") }
    return try await self.performMultiCommitCall(context) { caller async throws(FilesystemError) in
      try await ShareListing(core: self.filesystem, caller: caller).page(below: scope, after: last)
    }
  }

  package func findEntries(
    request: Blocktree_V1_FindEntriesRequest, context: ServerContext
  ) async throws -> Blocktree_V1_FindEntriesResponse {
    try await self.performCall(request, context) { request, caller async throws(FilesystemError) in
      var search: EntrySearch = try await EntrySearch(
        request, self.parts.listings, for: caller, abandonment: context.abandonment)
      return try await search.page()
    }
  }
}
