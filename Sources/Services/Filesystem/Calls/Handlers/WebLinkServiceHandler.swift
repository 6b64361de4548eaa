// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import SwiftProtobuf
internal import Trust

/// The implementations of the web link service's rows in the ``OperationTable``.
struct WebLinkServiceHandler: Sendable {
  let core: Filesystem

  private var links: WebLinks { WebLinks(self.core) }

  func make(_ request: Blocktree_V1_MakeWebLinkRequest, _ call: Invocation)
    async throws(FilesystemError) -> Blocktree_V1_MakeWebLinkResponse
  {
    let link: Blocktree_V1_WebLink = try await self.links.make(request, by: Self.user(call))
    return .with { $0.link = link }
  }

  func list(_ request: Blocktree_V1_ListWebLinksRequest, _ call: Invocation)
    async throws(FilesystemError) -> Blocktree_V1_ListWebLinksResponse
  {
    let user: VerifiedCredential = try Self.user(call)
    let links: [Blocktree_V1_WebLink] = try await self.core.role.confirmingReads { () async throws(FilesystemError) in
      try await self.links.list(around: TreePath(request: request.path), for: user)
    }
    return .with { $0.links = links }
  }

  func withdraw(_ request: Blocktree_V1_WithdrawWebLinkRequest, _ call: Invocation)
    async throws(FilesystemError) -> Blocktree_V1_WithdrawWebLinkResponse
  {
    try await self.links.withdraw(request.id, by: Self.user(call))
    return Blocktree_V1_WithdrawWebLinkResponse()
  }

  func open(_ request: Blocktree_V1_OpenWebLinkRequest, _ call: Invocation)
    async throws(FilesystemError) -> Blocktree_V1_OpenWebLinkResponse
  {
    try await self.core.role.confirmingReads { () async throws(FilesystemError) in
      try await self.links.open(request, for: Self.user(call))
    }
  }

  private static func user(_ call: Invocation) throws(FilesystemError) -> VerifiedCredential {
    guard let user = call.credential, user.kind == .user else { throw .permissionDenied }
    return user
  }
}
