// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import NIOCore
internal import NIOHTTP1
internal import NIOPosix
internal import ServiceLifecycle
internal import Telemetry
internal import Transport

/// Answers `GET /metrics` over plain HTTP/1.1, on an address of its own.
///
/// It uses neither TLS nor authentication: every machine that reaches the address may read. So it is off by default,
/// and should listen only on loopback or a monitoring network. It reveals numbers, but no secrets.
struct MetricsEndpoint: ServiceLifecycle.Service {
  enum Limits {
    /// Further connections are closed as soon as they are accepted.
    static let connectionsMax = 16
    /// The maximum number of bytes that one connection may send. Each connection serves one request.
    static let requestByteCountMax = 16 << 10
    /// The longest time that a connection may stay open.
    static let connectionLifetimeMax = TimeAmount.seconds(10)
    static let backlog: Int32 = 16
  }

  let listen: ListenAddress
  let eventLoops: any EventLoopGroup
  /// The threads that collect the metrics, because that may wait for a disk.
  let pool: NIOThreadPool
  let logger: Logger
  let metricsText: @Sendable () -> [UInt8]

  /// Throws when it cannot listen on the address.
  func run() async throws {
    let connections = OpenChannels(countMax: Limits.connectionsMax)
    let server: any Channel
    do {
      server = try await self.bootstrap(connections).bind(host: self.listen.host, port: Int(self.listen.port)).get()
    } catch {
      throw NodeError.cannotListen("\(self.listen)", why: ReadableErrorText.of(error))
    }
    let address = server.localAddress
    self.logger.info("serving metrics", metadata: ["address": "\(Self.text(address) ?? "\(self.listen)")"])
    if let address, !Self.isLoopback(address) {
      self.logger.warning(
        "metrics can be read by every machine that reaches their address", metadata: ["address": "\(self.listen)"])
    }
    try? await gracefulShutdown()
    try? await server.close()
    for channel in connections.stopAdding() { try? await channel.close() }
  }

  private func bootstrap(_ connections: OpenChannels) -> ServerBootstrap {
    ServerBootstrap(group: self.eventLoops)
      .serverChannelOption(.backlog, value: Limits.backlog)
      .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
      .childChannelInitializer { channel in
        channel.eventLoop.makeCompletedFuture {
          // An error in the initializer closes the channel.
          guard connections.add(channel) else { throw ChannelError.eof }
          var limits = NIOHTTPDecoderLimitConfiguration()
          limits.maxHeaderFieldSize = Limits.requestByteCountMax
          limits.maxHeaderListSize = Limits.requestByteCountMax
          limits.maxHeaderFieldCount = 64
          let pipeline = channel.pipeline.syncOperations
          try pipeline.addHandler(RequestSizeLimiter(Limits.requestByteCountMax))
          try pipeline.configureHTTPServerPipeline(
            withPipeliningAssistance: false, withErrorHandling: true, withEncoderConfiguration: .init(),
            withDecoderLimitConfiguration: limits)
          try pipeline.addHandler(MetricsHandler(pool: self.pool, text: self.metricsText))
          let end = channel.eventLoop.scheduleTask(in: Limits.connectionLifetimeMax) { channel.close(promise: nil) }
          channel.closeFuture.whenComplete { _ in end.cancel() }
        }
      }
  }

  private static func text(_ address: SocketAddress?) -> String? {
    guard let address, let host = address.ipAddress, let port = address.port.flatMap({ UInt16(exactly: $0) }) else {
      return nil
    }
    return ListenAddress(host: host, port: port).description
  }

  static func isLoopback(_ address: SocketAddress) -> Bool {
    guard let host = address.ipAddress else { return false }
    return address.protocol == .inet ? host.hasPrefix("127.") : host == "::1"
  }
}

/// Closes a connection that has sent too much.
private final class RequestSizeLimiter: ChannelInboundHandler {
  typealias InboundIn = ByteBuffer
  typealias InboundOut = ByteBuffer

  private var remainingByteCount: Int

  init(_ byteCountMax: Int) { self.remainingByteCount = byteCountMax }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    self.remainingByteCount -= self.unwrapInboundIn(data).readableBytes
    guard self.remainingByteCount >= 0 else { return context.close(promise: nil) }
    context.fireChannelRead(data)
  }
}

/// Answers one request, and closes the connection.
private final class MetricsHandler: ChannelInboundHandler {
  typealias InboundIn = HTTPServerRequestPart
  typealias OutboundOut = HTTPServerResponsePart

  private enum State {
    case waiting
    case asked(HTTPRequestHead)
    /// The rest of the input is ignored.
    case answered
  }

  private let pool: NIOThreadPool
  private let metricsText: @Sendable () -> [UInt8]
  private var state = State.waiting

  init(pool: NIOThreadPool, text: @escaping @Sendable () -> [UInt8]) {
    self.pool = pool
    self.metricsText = text
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    switch (self.unwrapInboundIn(data), self.state) {
    case (.head(let head), .waiting):
      self.state = .asked(head)
    case (.body, .asked):
      self.state = .answered
      self.refuse(.payloadTooLarge, context)
    case (.end, .asked(let head)):
      self.state = .answered
      self.answer(head, context)
    default: break
    }
  }

  func errorCaught(context: ChannelHandlerContext, error: any Error) {
    // Invalid HTTP was answered already, and a broken connection needs no answer.
    context.close(promise: nil)
  }

  private func answer(_ head: HTTPRequestHead, _ context: ChannelHandlerContext) {
    guard head.uri.prefix(while: { $0 != "?" }) == "/metrics" else { return self.refuse(.notFound, context) }
    guard head.method == .GET else {
      return self.refuse(.methodNotAllowed, context, headers: [("allow", "GET")])
    }
    let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
    self.pool.runIfActive(eventLoop: context.eventLoop, self.metricsText).whenComplete { result in
      let (handler, context) = bound.value
      switch result {
      case .success(let text): handler.write(.ok, ["content-type": PrometheusText.contentType], text, context)
      case .failure: handler.refuse(.serviceUnavailable, context)
      }
    }
  }

  private func refuse(
    _ status: HTTPResponseStatus, _ context: ChannelHandlerContext, headers: [(String, String)] = []
  ) {
    self.write(
      status, HTTPHeaders([("content-type", "text/plain; charset=utf-8")] + headers), Array("\(status)\n".utf8),
      context)
  }

  private func write(
    _ status: HTTPResponseStatus, _ headers: HTTPHeaders, _ body: [UInt8], _ context: ChannelHandlerContext
  ) {
    guard context.channel.isActive else { return }
    var headers = headers
    headers.add(name: "content-length", value: "\(body.count)")
    headers.add(name: "connection", value: "close")
    context.write(
      self.wrapOutboundOut(.head(HTTPResponseHead(version: .http1_1, status: status, headers: headers))), promise: nil)
    context.write(self.wrapOutboundOut(.body(.byteBuffer(ByteBuffer(bytes: body)))), promise: nil)
    let channel = context.channel
    context.writeAndFlush(self.wrapOutboundOut(.end(nil))).whenComplete { _ in channel.close(promise: nil) }
  }
}
