// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
private import Glibc
internal import HTTPTypes
internal import HummingbirdCore
internal import Logging
internal import NIOCore
internal import NIOPosix
internal import ServiceLifecycle
internal import Support
private import Synchronization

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
  private static let connectionCountMax = 256
  /// How long an idle connection remains open.
  private static let idleTimeout = TimeAmount.seconds(120)
  private static let headerByteCountMax = 64 << 10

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
    let site = Mutex<WebSite?>(nil)
    let jobs = Jobs()
    let configuration = HTTP1Channel.Configuration(
      idleTimeout: Self.idleTimeout,
      httpDecoderConfiguration: .init(
        maxHeaderFieldSize: Self.headerByteCountMax, maxHeaderListSize: Self.headerByteCountMax))
    var logger = Logger(label: "web")
    // Log critical errors only: the client that sent the request is told about all others.
    logger.logLevel = .critical
    let server = try HTTPServerBuilder {
      FramedHTTPChannel(HTTP1Channel(responder: $0, configuration: configuration))
    }.buildServer(
      configuration: ServerConfiguration(
        address: .hostname(Self.host, port: self.port),
        availableConnectionsDelegate: MaximumAvailableConnections(Self.connectionCountMax, logger: logger)),
      eventLoopGroup: MultiThreadedEventLoopGroup.singleton, logger: logger
    ) { request, writer, channel in
      guard let site = site.withLock({ $0 }) else { return }
      var answer: RequestHeadResult
      if let head = RequestHead(request.head) {
        answer = await site.answer(head) { PeerOwner.isTrusted(channel) }
      } else {
        answer = .response(.plain(.badRequest, "The request is malformed."))
      }
      if case .body(let read) = answer {
        if request.headers[.expect]?.lowercased() == "100-continue" {
          try await writer.writeInformationalHead(HTTPResponse(status: .continue))
        }
        answer = .response(await read(RequestContent(request)))
      }
      guard case .response(var response) = answer else { return }
      response.headers[.date] = HTTPDate.text(.now)
      if request.method == .head {
        return try await writer.writeResponse(response.head)
      }
      try await writer.write(response: response.head, body: response.body)
    } onServerRunning: { channel in
      let port = channel.localAddress?.port ?? self.port
      let access = AccessGuard(port: port, password: self.presetWebDAVPassword)
      site.withLock {
        $0 = WebSite(
          trees: self.trees, profileDirectory: self.profileDirectory, access: access, start: start,
          isReadOnly: self.isReadOnly,
          jobs: jobs)
      }
      let origin = "http://\(Self.host):\(port)"
      ready(
        Addresses(
          page: "\(origin)/?token=\(access.oneTimeToken)", webDAV: "\(origin)/dav/", user: AccessGuard.webDAVUser,
          password: access.webDAVPassword))
    }
    try await race {
      await jobs.run()
    } against: {
      do {
        try await server.run()
      } catch let error as IOError {
        throw ListenFailure(reason: String(cString: strerror(error.errnoCode)))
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

/// The body of a request, checked for completeness.
struct RequestContent: Sendable {
  struct Incomplete: Error {}
  struct TooLong: Error {}

  private let body: RequestBody
  /// Nil if the body is sent in chunks, which mark its end themselves.
  let byteCount: UInt64?

  init(_ request: Request) {
    self.body = request.body
    self.byteCount = request.headers[.contentLength].flatMap { UInt64($0) }
  }

  /// - Throws: `Incomplete` if the connection ended before the body.
  func forEach(_ take: (ByteBuffer) async throws -> Void) async throws {
    var byteCount: UInt64 = 0
    for try await part in self.body {
      byteCount += UInt64(part.readableBytes)
      try await take(part)
    }
    // The sequence ends without an error when the connection breaks.
    guard self.byteCount == nil || self.byteCount == byteCount else { throw Incomplete() }
  }

  /// Reads the whole body, up to a limit.
  func bytes(limit: Int) async throws -> [UInt8] {
    guard self.byteCount ?? 0 <= UInt64(limit) else { throw TooLong() }
    var bytes: [UInt8] = []
    try await self.forEach { part in
      guard bytes.count + part.readableBytes <= limit else { throw TooLong() }
      bytes += part.readableBytesView
    }
    return bytes
  }
}
