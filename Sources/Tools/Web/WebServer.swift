// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
internal import HummingbirdCore
internal import NIOCore
internal import Support

/// Serves the page, and WebDAV, on the loopback interface.
package struct WebServer: Sendable {
  /// The addresses of the running server.
  package struct Addresses: Sendable {
    /// Opens the page, once.
    package var page: String
    /// The address for file managers, which need this user and password.
    package var webDAV: String
    package var user: String
    package var password: String
  }

  /// The port is in use, or this user may not use it.
  package struct ListenFailure: Error {
    /// The system's error message.
    package let reason: String
  }

  private static let host = "127.0.0.1"

  private let trees: WebTrees
  private let profileDirectory: String
  private let port: Int
  private let presetWebDAVPassword: String?
  private let isReadOnly: Bool

  /// - Parameters:
  ///   - port: 0 for any free port.
  ///   - password: the password for file managers; nil for a new one.
  ///   - isReadOnly: whether to refuse all changes.
  ///   - note: logs a remark about a move that has succeeded.
  package init(
    _ client: Client, profileDirectory: String, port: Int = 0, password: String? = nil,
    isReadOnly: Bool = false, note: @escaping @Sendable (String) -> Void
  ) {
    (self.trees, self.profileDirectory, self.port) = (WebTrees(client: client, note: note), profileDirectory, port)
    (self.presetWebDAVPassword, self.isReadOnly) = (password, isReadOnly)
  }

  /// Serves until the task is cancelled.
  ///
  /// - Parameters:
  ///   - start: the file or directory that the page's one-time address opens.
  ///   - ready: called once, when the server accepts requests.
  /// - Throws: ``ListenFailure``.
  package func run(from start: WebPath = .root, ready: @escaping @Sendable (Addresses) -> Void) async throws {
    let accessGuard = Mutex<AccessGuard?>(nil)
    let peers: TrustedPeers = TrustedPeers()
    let site = WebSite(
      trees: self.trees, profileDirectory: self.profileDirectory, start: start, isReadOnly: self.isReadOnly,
      jobs: Jobs())
    try await race {
      async let uploads: Void = site.uploads.run()
      await site.jobs.run()
      await uploads
    } against: {
      try await HTTPListener(host: Self.host, port: self.port).run { request, connection in
        let verdict =
          accessGuard.withLock { $0 }?.authorize(request) { peers.contains(connection.channel) }
          ?? .refused(.noSession)
        if verdict == .page || verdict == .webDAV { connection.assign(to: AccessGuard.webDAVUser) }
        return await site.answer(request, verdict)
      } ready: { port in
        let access = AccessGuard(port: port, password: self.presetWebDAVPassword)
        accessGuard.withLock { $0 = access }
        let origin = "http://\(Self.host):\(port)"
        ready(
          Addresses(
            page: "\(origin)/?token=\(access.oneTimeToken)", webDAV: "\(origin)/dav/", user: AccessGuard.webDAVUser,
            password: access.webDAVPassword))
      }
    }
  }
}

/// The result of handling a request's head.
enum RequestHeadResult: Sendable {
  case response(Response)
  /// The handler needs the body first.
  case body(@Sendable (RequestContent) async -> Response)
}
