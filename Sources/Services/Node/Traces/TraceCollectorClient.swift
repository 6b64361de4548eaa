// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import NIOCore
internal import NIOHTTP1
internal import NIOPosix
internal import NIOSSL
internal import Support
internal import Trust

/// Posts JSON to a collector, with a new connection for each request: there is at most one a second, unless very much
/// is traced.
struct TraceCollectorClient: Sendable {
  let collector: TraceSettings.Collector
  let headers: [NamedValue]
  let eventLoops: any EventLoopGroup
  /// Nil for a collector without TLS.
  private let security: NIOSSLContext?

  init(_ settings: TraceSettings, over eventLoops: any EventLoopGroup) throws {
    self.collector = settings.collector
    self.headers = settings.headers
    self.eventLoops = eventLoops
    guard settings.collector.isSecure else {
      self.security = nil
      return
    }
    var configuration = TLSConfiguration.makeClientConfiguration()
    if let file = settings.certificateAuthorityFile { configuration.trustRoots = Self.trustRoots(in: file) }
    self.security = try NIOSSLContext(configuration: configuration)
  }

  private static func trustRoots(in path: String) -> NIOSSLTrustRoots {
    // NIOSSL also reads directories, and reports missing and malformed files.
    guard let bytes: [UInt8] = try? SavedText.normalized(OwnerOnlyFiles.read(path)), !bytes.isEmpty,
      let roots: [NIOSSLCertificate] = try? NIOSSLCertificate.fromPEMBytes(bytes)
    else { return .file(path) }
    return .certificates(roots)
  }

  /// Sends a request, and returns the status of the answer.
  ///
  /// - Parameter ignoresCancellation: whether to send it even if the task is cancelled.
  func post(_ body: Data, within timeout: TimeAmount, isLast ignoresCancellation: Bool) async throws -> Int {
    let eventLoop = self.eventLoops.next()
    let status = eventLoop.makePromise(of: Int.self)
    // The first event wins: an answer, an error, or the timeout.
    let end = eventLoop.scheduleTask(in: timeout) { status.fail(ChannelError.connectTimeout(timeout)) }
    status.futureResult.whenComplete { _ in end.cancel() }
    let connected = ClientBootstrap(group: eventLoop)
      .connectTimeout(timeout)
      .channelInitializer { channel in
        channel.eventLoop.makeCompletedFuture {
          let pipeline = channel.pipeline.syncOperations
          if let security { try pipeline.addHandler(Self.tlsHandler(security, self.collector.host)) }
          try pipeline.addHTTPClientHandlers()
          try pipeline.addHandler(CollectorResponseReader(status))
        }
      }
      .connect(host: self.collector.host, port: self.collector.port)
    connected.whenFailure { status.fail($0) }
    connected.whenSuccess { channel in
      status.futureResult.whenComplete { _ in channel.close(promise: nil) }
      channel.write(HTTPClientRequestPart.head(self.head(byteCount: body.count)), promise: nil)
      channel.write(HTTPClientRequestPart.body(.byteBuffer(ByteBuffer(bytes: body))), promise: nil)
      channel.writeAndFlush(HTTPClientRequestPart.end(nil), promise: nil)
    }
    return try await withTaskCancellationHandler {
      try await status.futureResult.get()
    } onCancel: {
      if !ignoresCancellation { status.fail(CancellationError()) }
    }
  }

  private static func tlsHandler(_ context: NIOSSLContext, _ host: String) throws -> NIOSSLClientHandler {
    // TLS allows only names here, not IP addresses.
    let isAddress = (try? SocketAddress(ipAddress: host, port: 0)) != nil
    return try NIOSSLClientHandler(context: context, serverHostname: isAddress ? nil : host)
  }

  private func head(byteCount: Int) -> HTTPRequestHead {
    var headers = HTTPHeaders(self.headers.map { ($0.name, $0.value) })
    let host = self.collector.host
    headers.replaceOrAdd(name: "host", value: "\(host.contains(":") ? "[\(host)]" : host):\(self.collector.port)")
    headers.replaceOrAdd(name: "content-type", value: "application/json")
    headers.replaceOrAdd(name: "content-length", value: "\(byteCount)")
    headers.replaceOrAdd(name: "connection", value: "close")
    return HTTPRequestHead(version: .http1_1, method: .POST, uri: self.collector.path, headers: headers)
  }
}

/// Reads the status of the first answer, and ignores the rest.
private final class CollectorResponseReader: ChannelInboundHandler {
  typealias InboundIn = HTTPClientResponsePart

  private let status: EventLoopPromise<Int>

  init(_ status: EventLoopPromise<Int>) { self.status = status }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    guard case .head(let head) = self.unwrapInboundIn(data) else { return }
    self.status.succeed(Int(head.status.code))
  }

  func errorCaught(context: ChannelHandlerContext, error: any Error) {
    self.status.fail(error)
    context.close(promise: nil)
  }

  func channelInactive(context: ChannelHandlerContext) {
    // Has no effect after an answer.
    self.status.fail(ChannelError.eof)
    context.fireChannelInactive()
  }
}
