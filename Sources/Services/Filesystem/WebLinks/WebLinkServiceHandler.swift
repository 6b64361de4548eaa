// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
package import GRPCCore
internal import GRPCProtobuf
internal import SectorStore
internal import Sectors
internal import SwiftProtobuf
internal import Transport
internal import Trust

/// The gRPC handlers for ``WebLinks``.
package struct WebLinkServiceHandler: Blocktree_V1_WebLinkService.SimpleServiceProtocol {
  private let files: FilesystemServiceHandler
  private let links: WebLinks

  package init(_ files: FilesystemServiceHandler) {
    self.files = files
    self.links = WebLinks(files.filesystem)
  }

  package func makeWebLink(
    request: Blocktree_V1_MakeWebLinkRequest, context: ServerContext
  ) async throws -> Blocktree_V1_MakeWebLinkResponse {
    let link = try await self.perform(context) { caller async throws(FilesystemError) in
      try await self.links.make(request, by: caller)
    }
    return .with { $0.link = link }
  }

  package func listWebLinks(
    request: Blocktree_V1_ListWebLinksRequest, context: ServerContext
  ) async throws -> Blocktree_V1_ListWebLinksResponse {
    let links = try await self.perform(context) { caller async throws(FilesystemError) in
      try await self.files.filesystem.role.confirmingReads { () async throws(FilesystemError) in
        try await self.links.list(around: TreePath(request: request.path), for: caller)
      }
    }
    return .with { $0.links = links }
  }

  package func withdrawWebLink(
    request: Blocktree_V1_WithdrawWebLinkRequest, context: ServerContext
  ) async throws -> Blocktree_V1_WithdrawWebLinkResponse {
    try await self.perform(context) { caller async throws(FilesystemError) in
      try await self.links.withdraw(request.id, by: caller)
    }
    return Blocktree_V1_WithdrawWebLinkResponse()
  }

  package func openWebLink(
    request: Blocktree_V1_OpenWebLinkRequest, context: ServerContext
  ) async throws -> Blocktree_V1_OpenWebLinkResponse {
    try await self.perform(context) { caller async throws(FilesystemError) in
      try await self.files.filesystem.role.confirmingReads { () async throws(FilesystemError) in
        try await self.links.open(request, for: caller)
      }
    }
  }

  private func perform<Answer>(
    _ context: ServerContext, _ body: (VerifiedCredential) async throws(FilesystemError) -> Answer
  ) async throws(FilesystemError) -> Answer {
    guard let caller = context.caller.credential, caller.kind == .user else { throw .permissionDenied }
    return try await self.files.performMultiCommitCall(context) { _ async throws(FilesystemError) in
      try await body(caller)
    }
  }
}
