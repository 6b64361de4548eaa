// SPDX-License-Identifier: Apache-2.0

package import NIOCore
internal import NIOSSL
package import Trust

/// A reverse connection from a program to a process. The program passes all calls on it to a ``ProxyBackend``.
///
/// The program is the client of TLS, so any principal can open one, also through a relay, and the process counts and
/// revokes it like a caller's connection. The roles are swapped after the handshake: the process sends a ``Preamble``,
/// and is the client of HTTP/2.
package struct ExposingConnection: Sendable {
  /// The process knows the connection by this token.
  package let token: LinkToken
  private let channel: any Channel

  /// Does the handshake on a channel that has not read anything (`autoRead` off). Closes the channel on an error.
  ///
  /// - Parameter keyID: the key that the process must show; nil for any key of that path.
  package init(
    _ channel: any Channel, to process: TreePath, keyID: Digest32? = nil, _ dialer: Dialer, backend: ProxyBackend
  ) async throws {
    let token = Promise<LinkToken>()
    channel.eventLoop.execute {
      let opened = channel.eventLoop.makePromise(of: Void.self)
      opened.futureResult.whenFailure { token.settle(.failure($0)) }
      channel.closeFuture.whenComplete { _ in token.settle(.failure(ConnectionError.closed)) }
      do { try Self.beginHandshake(channel, process, keyID, dialer.security, backend, opened, token) } catch {
        opened.fail(error)
      }
    }
    self.channel = channel
    do { self.token = try await token.value } catch {
      channel.close(promise: nil)
      throw error
    }
  }

  private static func beginHandshake(
    _ channel: any Channel, _ process: TreePath, _ keyID: Digest32?, _ security: TransportSecurity,
    _ backend: ProxyBackend, _ opened: EventLoopPromise<Void>, _ token: Promise<LinkToken>
  ) throws {
    let (limits, eventLoop) = (ProxyLimits.exposingConnection, channel.eventLoop)
    let verification = PeerVerification(security) { credential throws(ConnectionError) in
      guard credential.kind == .process, credential.path == process else {
        throw .unexpectedPeer(expected: process, found: credential.path)
      }
      guard keyID == nil || keyID == credential.keyID else { throw .peerNotAdmitted(credential.path) }
    }
    let tls = try NIOSSLClientHandler(
      context: security.makeReverseClientContext(), serverHostname: nil,
      customVerificationCallback: verification.callback)
    let handshake = HandshakeHandler(limits: limits, verification: verification, awaitsFirstBytes: true, opened: opened)
    {
      credential, _, _ in
      guard let credential else { throw ConnectionError.handshakeFailed("the server showed no certificate") }
      channel.scheduleEnd(at: credential.notAfter, now: security.now(), limits) {
        channel.pipeline.fireUserInboundEventTriggered(ChannelShouldQuiesceEvent())
      }
    }
    let reader = PreambleReader(timeout: TimeAmount(limits.handshakeTimeout)) { preamble, channel in
      guard case .reversed(let received)? = preamble else { return false }
      let result = Result {
        try channel.pipeline.syncOperations.addHandler(
          HTTP2Connection(
            isServer: true, hop: .exposing, limits: limits, at: eventLoop.now,
            serve: { backend.serve($0, on: eventLoop) }))
        try channel.syncOptions?.setOption(.autoRead, value: true)
        return received
      }
      token.settle(result)
      return true
    }
    try channel.pipeline.syncOperations.addHandlers([tls, handshake, reader])
    try channel.syncOptions?.setOption(.autoRead, value: true)
  }

  package func whenClosed(_ body: @escaping @Sendable () -> Void) {
    self.channel.closeFuture.whenComplete { _ in body() }
  }

  /// - Throws: `CancellationError`.
  package func waitUntilClosed() async throws { try await self.channel.waitUntilClosed() }

  /// Returns when no byte has arrived at either end for this time, although pings were sent.
  ///
  /// - Throws: `CancellationError`.
  package func waitForSilence(of duration: Duration) async throws {
    var (lastByteCount, silence): (UInt64?, Duration) = (nil, .zero)
    // Count steps, not time: a program that was suspended has not listened.
    while silence < duration {
      try await Task.sleep(for: .seconds(1))
      let byteCount: UInt64? = await self.channel.sentAndReceivedByteCountIfOpen
      silence = byteCount != nil && byteCount == lastByteCount ? silence + .seconds(1) : .zero
      lastByteCount = byteCount
    }
  }

  /// Takes no new calls, and closes when the running ones have ended, however long they take.
  package func closeWhenIdle() { self.channel.pipeline.fireUserInboundEventTriggered(ChannelShouldQuiesceEvent()) }

  /// Takes no new calls, and closes when the running ones have ended, or after `gracePeriod`.
  package func close(within gracePeriod: Duration) { self.channel.drain(within: gracePeriod) }
}
