// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
internal import SwiftProtobuf
internal import Transport
internal import Trust

extension Client {
  /// Makes a read-only link. The domain stores only a hash of the token, so the token cannot be shown again.
  ///
  /// - Parameter lifetime: in seconds.
  package func makeWebLink(
    to path: String, lifetime: UInt32, password: String? = nil
  ) async throws -> (link: WebLink, token: WebLinkToken) {
    let token = WebLinkToken(maker: self.profile.person ?? "")
    var request = Blocktree_V1_MakeWebLinkRequest()
    request.path = try self.treePath(path)
    request.tokenDigest = Data(token.digest.bytes)
    request.lifetimeSeconds = lifetime
    if let password {
      guard (1...WebLinkToken.passwordByteCountMax).contains(password.utf8.count) else {
        throw BlocktreeError(
          code: .invalidArgument, message: "The password must have 1 to \(WebLinkToken.passwordByteCountMax) bytes.")
      }
      request.passwordHash = Data(try await token.hash(ofPassword: password))
    }
    do {
      let response = try await self.callWebLinks { [request] in try await $0.makeWebLink(request, options: $1) }
      return (WebLink(response.link), token)
    } catch let error as BlocktreeError where error.reason == .wrongType {
      throw BlocktreeError(
        code: error.code, message: "A link needs the path of a file or folder, without symbolic links.")
    } catch let error as BlocktreeError where error.reason == .noKey {
      throw BlocktreeError(
        code: error.code, reason: .noKey,
        message:
          "a public link cannot open a key-isolated directory; copy the file to another folder, and link to that",
        metadata: error.metadata.merging(["path": request.path]) { _, path in path })
    }
  }

  /// The links at, above and below a path that the caller may know, oldest first.
  package func webLinks(around path: String = "/") async throws -> [WebLink] {
    let path: String = try self.treePath(path)
    return try await self.callWebLinks { service, options in
      try await service.listWebLinks(.with { $0.path = path }, options: options).links.map(WebLink.init)
    }
  }

  /// Ends a link, and returns it. Throws if the caller knows no link with this id.
  @discardableResult
  package func withdrawWebLink(_ id: String) async throws -> WebLink {
    // The call itself succeeds for an unknown id, so that it can be retried.
    guard let link = try await self.webLinks().first(where: { $0.id == id }) else {
      throw BlocktreeError(code: .notFound, message: "The link does not exist, has ended, or is not yours.")
    }
    _ = try await self.callWebLinks { service, options in
      try await service.withdrawWebLink(.with { $0.id = id }, options: options)
    }
    return link
  }

  /// Finds a file through one of the caller's own links.
  ///
  /// - Parameter innerPath: a path within the link, where `/` is its target.
  package func openWebLink(_ token: WebLinkToken, innerPath: String = "/") async throws -> LinkedFile {
    let request = Blocktree_V1_OpenWebLinkRequest.with {
      $0.tokenDigest = Data(token.digest.bytes)
      $0.innerPath = innerPath
    }
    let response = try await self.callWebLinks { try await $0.openWebLink(request, options: $1) }
    let path = try TreePath(TreePath(parsing: response.link.path).components + TreePath(parsing: innerPath).components)
    return LinkedFile(
      link: WebLink(response.link), passwordHash: Array(response.passwordHash),
      reference: PathAndFileID(path, PathAndFileID.KnownFileID(try FileID(response.fileID))))
  }

  /// Calls the root cluster. All calls of the service can be repeated.
  private func callWebLinks<Response: Sendable>(
    _ body: (any Blocktree_V1_WebLinkService.ClientProtocol, CallOptions) async throws -> Response
  ) async throws -> Response {
    try await self.core.performRouted("/", timeout: self.timeout, isMutation: false) { attempt in
      try await attempt.call { connection, options in
        try await body(Blocktree_V1_WebLinkService.Client(wrapping: connection.client), options)
      }
    }
  }
}
