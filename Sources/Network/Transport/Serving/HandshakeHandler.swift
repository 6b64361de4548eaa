// SPDX-License-Identifier: Apache-2.0

internal import NIOCore
internal import NIOSSL
internal import NIOTLS
internal import Trust

/// Controls the beginning of a connection, right behind the TLS handler.
///
/// It limits the time for the handshake, has the peer verified, and adds the ``HTTP2Connection`` as soon as the
/// handshake is complete, so that no byte is lost.
final class HandshakeHandler<Output: Sendable>: ChannelInboundHandler {
  typealias InboundIn = ByteBuffer
  typealias InboundOut = ByteBuffer

  private enum Phase {
    case handshaking
    /// Only for clients. With TLS 1.3, a client's handshake completes before the server has checked the client's
    /// certificate. The server's first bytes prove that it has accepted the certificate.
    case provisional
    case open
    case closed
  }

  private let limits: TransportLimits
  private let verification: PeerVerification
  private let awaitsServerBytes: Bool
  private let makeOutput: (VerifiedCredential?, _ alpnName: String, ChannelHandlerContext) throws -> Output
  private let opened: EventLoopPromise<Output>

  private var phase = Phase.handshaking
  private var deadline: Scheduled<Void>?
  /// The result of `makeOutput`; nil until the handshake is complete.
  private var handshakeResult: Output?

  /// - Parameters:
  ///   - awaitsFirstBytes: Whether the connection counts as open only when the peer has sent something.
  ///   - opened: Completed when the connection is open, or fails with a `ConnectionError`.
  ///   - build: Called on the event loop when the peer is known, with nil for an anonymous peer.
  init(
    limits: TransportLimits, verification: PeerVerification, awaitsFirstBytes: Bool, opened: EventLoopPromise<Output>,
    build: @escaping (VerifiedCredential?, _ alpnName: String, ChannelHandlerContext) throws -> Output
  ) {
    self.limits = limits
    self.verification = verification
    self.awaitsServerBytes = awaitsFirstBytes
    self.opened = opened
    self.makeOutput = build
  }

  func handlerAdded(context: ChannelHandlerContext) {
    let timeout = TimeAmount(self.limits.handshakeTimeout)
    self.deadline = context.eventLoop.assumeIsolated().scheduleTask(in: timeout) {
      self.fail(.handshakeTimedOut, context)
    }
  }

  func handlerRemoved(context: ChannelHandlerContext) {
    self.end(.closed)
  }

  func channelInactive(context: ChannelHandlerContext) {
    let end =
      switch self.phase {
      // The peer has shown its certificate, and has not rejected ours.
      case .provisional: "it closed the connection at once; it may be starting, stopping, or waiting to become a member"
      case .handshaking, .open, .closed: "the peer hung up"
      }
    self.end(self.verification.refusal ?? .handshakeFailed(end))
    context.fireChannelInactive()
  }

  func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
    if case .handshakeCompleted(let name)? = event as? TLSUserEvent { self.handshakeCompleted(name, context) }
    context.fireUserInboundEventTriggered(event)
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    let bytes = self.unwrapInboundIn(data)
    if case .provisional = self.phase, let output = self.handshakeResult {
      if self.awaitsServerBytes, RefusalNotice.isAtStart(of: bytes.readableBytesView) {
        return self.fail(.tooManyConnections, context)
      }
      self.reportOpen(output)
    }
    context.fireChannelRead(data)
  }

  func errorCaught(context: ChannelHandlerContext, error: any Error) {
    switch self.phase {
    case .handshaking where self.awaitsServerBytes:
      // Until the server has shown its certificate, any machine on the path could have sent this alert. So it does not
      // mean that our certificate was refused.
      self.fail(self.verification.refusal ?? .handshakeFailed(ReadableErrorText.ofUnidentifiedPeer(error)), context)
    case .handshaking, .provisional:
      self.fail(self.verification.refusal ?? .handshakeFailed(ReadableErrorText.of(error)), context)
    case .open, .closed:
      context.fireErrorCaught(error)
    }
  }

  private func handshakeCompleted(_ protocolName: String?, _ context: ChannelHandlerContext) {
    guard case .handshaking = self.phase else { return }
    do {
      // TLS negotiates only names that this side has offered, or none.
      guard let protocolName else {
        throw ConnectionError.handshakeFailed("the peer does not speak HTTP/2")
      }
      let leaf = try context.pipeline.syncOperations.nioSSL_peerCertificate()
      let output = try self.makeOutput(try self.verification.verifiedPeer(leaf: leaf), protocolName, context)
      self.handshakeResult = output
      self.phase = .provisional
      if !self.awaitsServerBytes { self.reportOpen(output) }
    } catch ConnectionError.tooManyConnections {
      self.sendRefusalNotice(context)
    } catch {
      self.fail(error as? ConnectionError ?? .handshakeFailed(ReadableErrorText.of(error)), context)
    }
  }

  /// Tells the peer that there is no room, then closes the connection. The deadline still applies.
  private func sendRefusalNotice(_ context: ChannelHandlerContext) {
    let written = context.writeAndFlush(NIOAny(ByteBuffer(bytes: RefusalNotice.bytes)))
    written.assumeIsolated().whenComplete { _ in self.fail(.tooManyConnections, context) }
  }

  private func reportOpen(_ output: Output) {
    self.phase = .open
    self.deadline?.cancel()
    self.opened.succeed(output)
  }

  private func fail(_ error: ConnectionError, _ context: ChannelHandlerContext) {
    self.end(error)
    context.close(promise: nil)
  }

  /// Idempotent: a completed promise stays as it is.
  private func end(_ error: ConnectionError) {
    switch self.phase {
    case .handshaking, .provisional: self.opened.fail(error)
    case .open, .closed: break
    }
    self.phase = .closed
    self.deadline?.cancel()
  }
}

/// The last message to a known caller for whom the server has no room: a GOAWAY frame (RFC 9113, 6.8) in place of the
/// server's settings.
///
/// Without settings, all HTTP/2 clients assume that the connection failed, and wait before they retry. Our clients
/// understand the reason.
enum RefusalNotice {
  private static let headerByteCount = 9
  private static let goAwayFrameType: UInt8 = 7
  /// The HTTP/2 error code ENHANCE_YOUR_CALM.
  private static let enhanceYourCalmCode: UInt8 = 11

  static let bytes: [UInt8] = {
    let text = Array("too many connections".utf8)
    // Length of the payload, type, flags and stream; then the last stream, and the code.
    let header = [0, 0, UInt8(8 + text.count), Self.goAwayFrameType, 0, 0, 0, 0, 0]
    return header + [0, 0, 0, 0, 0, 0, 0, Self.enhanceYourCalmCode] + text
  }()

  /// Returns whether the first bytes of a server are this notice.
  static func isAtStart(of bytes: ByteBufferView) -> Bool {
    let head = Array(bytes.prefix(Self.headerByteCount + 8))
    return head.count == Self.headerByteCount + 8 && head[3] == Self.goAwayFrameType
      && head[13...] == [0, 0, 0, Self.enhanceYourCalmCode]
  }
}
