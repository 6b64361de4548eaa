// SPDX-License-Identifier: Apache-2.0

package import GRPCCore
package import NIOCore
internal import NIOPosix
internal import NIOSSL
package import Trust

/// Opens connections to other processes.
///
/// It shows the certificate of this process, or is anonymous without one. The other side must be a process of the
/// domain, and the expected process if that is known. Its ``NodeProtocol`` must not be older.
package struct Dialer: Sendable {
  let security: TransportSecurity
  let group: any EventLoopGroup
  var limits: TransportLimits
  private let interceptors: [any ClientInterceptor]
  private let interceptorsForPeer: @Sendable (VerifiedCredential) -> [any ClientInterceptor]
  let broker: (any ConnectionBroker)?
  private let links: LinkStatusRegistry?
  private let callsRequireLeader: Bool
  private var refusesOlderReleases: Bool = true
  /// Gets a dialled connection when the server is verified, one round trip before the server has accepted it.
  var offerEarly: (@Sendable (NodeConnection) -> Void)?

  /// - Parameters:
  ///   - group: The event loops for connections. The caller shuts it down after all connections have closed.
  ///   - broker: Helps to reach processes that cannot be dialled.
  ///   - links: Records all connections.
  ///   - followsLeader: Whether only the leader of a cluster should perform the calls: see ``LeaderOnlyHeader``.
  ///   - interceptors: See all calls over the connections.
  ///   - interceptorsForPeer: Returns further interceptors for the connection to a process. They see its calls after
  ///     the other interceptors.
  package init(
    _ security: TransportSecurity, group: any EventLoopGroup, limits: TransportLimits = TransportLimits(),
    broker: (any ConnectionBroker)? = nil, links: LinkStatusRegistry? = nil, followsLeader: Bool = false,
    interceptors: [any ClientInterceptor] = [],
    interceptorsForPeer: @escaping @Sendable (VerifiedCredential) -> [any ClientInterceptor] = { _ in [] }
  ) {
    self.security = security
    self.group = group
    self.limits = limits
    self.broker = broker
    self.links = links
    self.callsRequireLeader = followsLeader
    self.interceptors = interceptors
    self.interceptorsForPeer = interceptorsForPeer
  }

  /// The same dialer, but it also connects to nodes with an older protocol. Only for finding out that a node runs.
  package var admittingOlderReleases: Dialer {
    var dialer: Dialer = self
    dialer.refusesOlderReleases = false
    return dialer
  }

  /// Connects, calls `body`, and closes the connection when that returns.
  package func withConnection<Result: Sendable>(
    to address: NetworkAddress, expecting path: TreePath? = nil,
    _ body: (NodeConnection) async throws -> Result
  ) async throws -> Result {
    let connection = try await self.dial(address, expecting: path)
    return try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask { await connection.run() }
      do {
        let result = try await body(connection)
        connection.beginGracefulShutdown()
        try await group.waitForAll()
        return result
      } catch {
        connection.close()
        throw error
      }
    }
  }

  /// Connects. When this returns, both sides have accepted each other's certificates. The caller must `run()` the
  /// connection, or `close()` it.
  ///
  /// If there is a broker and the process is known, a dial that fails or takes long is backed by a connection through
  /// the broker. The first connection wins.
  ///
  /// - Parameter path: The process that must answer; nil for any process of the domain.
  package func dial(
    _ address: NetworkAddress, expecting path: TreePath? = nil
  ) async throws(ConnectionError) -> NodeConnection {
    guard let broker, let path else {
      return try await self.performHandshake(
        try await self.connectSocket(to: address), authority: "\(address)", expecting: path, kind: .dialled)
    }
    return try await DialOrBrokerRace(self, broker, address, path).run(headStart: broker.brokerDelay(for: path))
  }

  /// Opens a socket, and sends a preamble if there is one.
  ///
  /// - Parameter timeout: nil for the connect timeout of the limits.
  /// - Returns: A channel that has not read anything, and does not read by itself (`autoRead` off). It belongs to the
  ///   caller.
  package func connectSocket(
    to address: NetworkAddress, beginningWith preamble: Preamble? = nil, timeout: Duration? = nil
  ) async throws(ConnectionError) -> any Channel {
    let attempt = ConnectAttempt()
    let bootstrap = ClientBootstrap(group: self.group.next())
      .connectTimeout(TimeAmount(timeout ?? self.limits.connectTimeout))
      .channelOption(.tcpOption(.tcp_nodelay), value: 1)
      // Read nothing before the handlers have been added.
      .channelOption(.autoRead, value: false)
      .channelInitializer { channel in
        attempt.register(channel)
        SocketKeepalive().apply(to: channel)
        return channel.eventLoop.makeCompletedFuture {
          try channel.pipeline.syncOperations.addHandler(TrafficCountHandler())
        }
      }
    do {
      let channel = try await withTaskCancellationHandler {
        try await bootstrap.connect(host: address.host, port: Int(address.port)).get()
      } onCancel: {
        attempt.cancel()
      }
      if Task.isCancelled {
        channel.close(promise: nil)
        throw CancellationError()
      }
      if let preamble {
        // The preamble is sent before all later writes. If it fails, so do they.
        channel.writeAndFlush(ByteBuffer(bytes: preamble.bytes), promise: nil)
      }
      return channel
    } catch {
      throw .unreachable(address, DialFailure(Task.isCancelled ? CancellationError() : error))
    }
  }

  /// Does the TLS handshake on a channel as the TLS client, and makes it a connection for calls.
  ///
  /// The channel must be active, and must not have read anything yet (`autoRead` off; this turns it on). From here on
  /// the channel belongs to the connection; on an error it is closed.
  ///
  /// - Parameters:
  ///   - authority: The name of the server in calls, usually the address.
  ///   - kind: How the channel was made.
  ///   - accepts: An additional check of the peer.
  package func performHandshake(
    _ channel: any Channel, authority: String, expecting path: TreePath? = nil, kind: LinkKind = .dialled,
    accepts: @escaping @Sendable (VerifiedCredential) -> Bool = { _ in true }
  ) async throws(ConnectionError) -> NodeConnection {
    do {
      return try await withTaskCancellationHandler {
        let opened = channel.eventLoop.flatSubmit { () -> EventLoopFuture<NodeConnection> in
          let opened = self.addHandlers(channel, authority: authority, expecting: path, kind: kind, accepts)
          return channel.setOption(.autoRead, value: true).flatMap { opened }
        }
        return try await opened.get()
      } onCancel: {
        channel.close(promise: nil)
      }
    } catch {
      channel.close(promise: nil)
      throw error as? ConnectionError ?? .handshakeFailed(ReadableErrorText.of(error))
    }
  }

  /// Must be called on the event loop.
  private func addHandlers(
    _ channel: any Channel, authority: String, expecting path: TreePath?, kind: LinkKind,
    _ accepts: @escaping @Sendable (VerifiedCredential) -> Bool
  ) -> EventLoopFuture<NodeConnection> {
    let opened = channel.eventLoop.makePromise(of: NodeConnection.self)
    let start: ContinuousClock.Instant = .now
    let verification = PeerVerification(self.security) { credential throws(ConnectionError) in
      let isExpected = path.map { $0 == credential.path } ?? true
      guard credential.kind == .process, isExpected else {
        throw .unexpectedPeer(expected: path, found: credential.path)
      }
      guard accepts(credential) else { throw .peerNotAdmitted(credential.path) }
    }
    let guardian = HandshakeHandler(
      limits: self.limits, verification: verification, awaitsFirstBytes: true, opened: opened
    ) { credential, alpnName, context in
      // TLS does not complete without the server's certificate.
      guard let credential else { throw ConnectionError.handshakeFailed("the server showed no certificate") }
      try self.requireCurrentProtocol(alpnName, of: credential.path)
      let channel = context.channel
      let state = ConnectionState(acceptance: opened.futureResult.map { _ in })
      let handler = try HTTP2Connection(
        isServer: false, limits: self.limits.adjusted(for: kind), at: channel.eventLoop.now,
        ending: { state.beginDraining() })
      try channel.pipeline.syncOperations.addHandler(handler)
      self.drainAtCertificateExpiry(channel, at: credential, state: state)
      self.links?.add(channel, kind, peer: credential.path, serves: false)
      let interceptors: [any ClientInterceptor] = self.interceptors + self.interceptorsForPeer(credential)
      func makeConnection(forwarding: NodeConnection?) -> NodeConnection {
        NodeConnection(
          NodeClientTransport(handler, channel, authority: authority, followsLeader: forwarding != nil) {
            state.transferProgress
          },
          peer: credential, kind: kind, state: state, handshakeRoundTrip: .now - start, interceptors: interceptors,
          forwarding: forwarding)
      }
      let plain: NodeConnection = makeConnection(forwarding: nil)
      for interceptor in interceptors { (interceptor as? any ConnectionInterceptor)?.attach(to: plain) }
      let connection: NodeConnection = self.callsRequireLeader ? makeConnection(forwarding: plain) : plain
      if kind == .dialled { self.offerEarly?(connection) }
      return connection
    }
    do {
      let tls = try NIOSSLClientHandler(
        context: self.security.clientContext, serverHostname: nil, customVerificationCallback: verification.callback)
      try channel.pipeline.syncOperations.addHandlers([tls, guardian])
    } catch {
      opened.fail(error)
    }
    return opened.futureResult
  }

  /// An older server would ignore fields that it does not know, and would not refuse this side itself.
  private func requireCurrentProtocol(_ alpnName: String, of server: TreePath) throws(ConnectionError) {
    if alpnName == NodeProtocol.alpnName(self.security.protocolNumber) {
      self.links?.outdatedNodes.forget(server)
    } else if self.refusesOlderReleases {
      self.links?.outdatedNodes.note(server)
      throw .olderRelease(server)
    }
  }

  /// Ends a connection when its server's certificate expires: it takes no new calls, and closes soon after.
  private func drainAtCertificateExpiry(
    _ channel: any Channel, at credential: VerifiedCredential, state: ConnectionState
  ) {
    channel.scheduleEnd(at: credential.notAfter, now: self.security.now(), self.limits) { state.beginDraining() }
  }
}
