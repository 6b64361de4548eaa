// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Logging
package import NIOCore
internal import NIOSSL
internal import Support
internal import Trust

/// All connections of a server, including those in their handshake.
///
/// A connection can come from a listening socket, from a dial of our own, or out of a relay's tunnel. All of them go
/// through the same TLS handshake here, and are served alike.
///
/// Their number never exceeds ``TransportLimits/maxConnections``. After the handshake, ``ConnectionShares`` decides how
/// many connections each principal may have. Handshakes use the remaining room; when it is full, the oldest handshake
/// is dropped. So no client can keep the others out by opening many connections.
package final class ServedConnections: Sendable {
  private struct State {
    /// All channels that have not closed yet.
    var channels = ChannelTable()
    var open: [UInt64: ServerConnection] = [:]
    var shares: ConnectionShares
    /// The budget that all connections of one principal share.
    var budgets: [TreePath: ReceiveBudget] = [:]
    var lastNumber: UInt64 = 0
    var isClosed = false
    var lastWarningTime: ContinuousClock.Instant?

    /// Stops serving calls on a connection that is about to close, or has closed.
    mutating func stopServing(_ connection: ServerConnection) {
      guard self.open.removeValue(forKey: connection.number) != nil else { return }
      connection.refuseCalls()
      self.channels.markEvictable(connection.channel)
      let principal = connection.identity.caller.credential?.path
      self.shares.end(connection.number, of: principal)
      if let principal, self.shares.count(of: principal) == 0 { self.budgets[principal] = nil }
    }
  }

  private let security: TransportSecurity
  private let limits: TransportLimits
  private let calls: CallDispatcher
  private let countProtobufFields: HTTP2Connection.FieldCounter?
  /// The budget of all connections together, and that of all anonymous callers.
  private let budgets: (all: ReceiveBudget, anonymous: ReceiveBudget)
  /// Handles connections that begin with a preamble; nil to refuse them.
  private let preambleConnectionHandler: (any PreambleConnectionHandler)?
  private let links: LinkStatusRegistry?
  /// Decides whether to serve a principal with a valid certificate.
  private let mayConnect: @Sendable (VerifiedCredential) -> Bool
  /// Says how much other principals depend on the connections of a credential. Nil where all principals are alike, and
  /// each may use all connections.
  private let connectionPriority: (@Sendable (VerifiedCredential) -> ConnectionPriority)?
  private let logger: Logger
  private let state: Mutex<State>

  init(
    _ security: TransportSecurity, limits: TransportLimits, calls: CallDispatcher,
    countFields: HTTP2Connection.FieldCounter?,
    prefaced: (any PreambleConnectionHandler)?, links: LinkStatusRegistry?,
    serves: @escaping @Sendable (VerifiedCredential) -> Bool,
    needs: (@Sendable (VerifiedCredential) -> ConnectionPriority)?, logger: Logger
  ) {
    self.preambleConnectionHandler = prefaced
    self.links = links
    self.security = security
    self.limits = limits
    self.calls = calls
    self.countProtobufFields = countFields
    let all = ReceiveBudget(limit: limits.totalUnreadByteLimit)
    self.budgets = (all, ReceiveBudget(sharing: all, limit: limits.totalAnonymousUnreadByteLimit))
    self.mayConnect = serves
    self.connectionPriority = needs
    self.logger = logger
    self.state = Mutex(
      State(
        shares: ConnectionShares(
          limit: limits.maxConnections, anonymousMax: limits.anonymousConnectionCountMax, isShared: needs != nil)))
  }

  /// The number of connections. A connection that is being closed counts as a handshake.
  package var counts: (handshakes: Int, open: Int) {
    self.state.withLock { ($0.channels.unestablishedCount, $0.open.count) }
  }

  package var countMax: Int { self.limits.maxConnections }

  /// Whether both ends of another tunnel would be admitted now.
  package var hasRoomForTunnel: Bool {
    self.state.withLock { $0.shares.hasRoom(forTunnel: true, used: $0.channels.establishedCount + 1) }
  }

  /// Logs that a caller was refused at a limit. Logs at most once a minute, because refused callers retry.
  package func logRefusal(of caller: String, atLimitOf resource: String) {
    let isDue: Bool = self.state.withLock { state in
      if let last = state.lastWarningTime, .now < last + .seconds(60) { return false }
      state.lastWarningTime = .now
      return true
    }
    guard isDue else { return }
    self.logger.warning(
      "refused a connection at a limit; raise limits.connections if this goes on",
      metadata: ["caller": "\(caller)", "limit": "\(resource)"])
  }

  /// The identities of all open connections, in no order.
  package var identities: [ConnectionIdentity] {
    self.state.withLock { $0.open.values.map(\.identity) }
  }

  /// Closes every open connection for which `condition` holds, with its calls, and returns their number. No call that
  /// begins later on such a connection is served.
  @discardableResult
  package func closeConnections(where condition: (ConnectionIdentity) -> Bool) -> Int {
    let doomed = self.state.withLock { state in
      let doomed = state.open.values.filter { condition($0.identity) }
      for connection in doomed { state.stopServing(connection) }
      return doomed
    }
    for connection in doomed { connection.channel.close(promise: nil) }
    return doomed.count
  }

  /// Does the TLS handshake on a channel as the TLS server, and serves the calls that arrive over it.
  ///
  /// The channel must be active, and must not have read anything yet (`autoRead` off; this turns it on). From here on
  /// the channel belongs to the server, which closes it in the end.
  ///
  /// - Parameters:
  ///   - kind: How the channel was made.
  ///   - silence: The connection is closed after this time without a byte; nil for the usual limit.
  /// - Returns: The identity of the peer, when the handshake is complete.
  @discardableResult
  package func beginServingAfterHandshake(
    _ channel: any Channel, kind: LinkKind = .accepted, silence: Duration? = nil
  ) async throws -> ConnectionIdentity {
    try await self.beginHandshakeOnEventLoop(channel, kind: kind, silence: silence).get().identity
  }

  /// Begins to serve a channel, and does not wait for the handshake. The handshake has its usual time limit.
  package func serveWithoutWaiting(_ channel: any Channel, kind: LinkKind) {
    _ = self.beginHandshakeOnEventLoop(channel, kind: kind, silence: nil)
  }

  private func beginHandshakeOnEventLoop(
    _ channel: any Channel, kind: LinkKind, silence: Duration?
  ) -> EventLoopFuture<ServerConnection> {
    channel.eventLoop.flatSubmit {
      let opened = self.beginHandshake(channel, kind: kind, silence: silence)
      return channel.setOption(.autoRead, value: true).flatMap { opened }
    }
  }

  // MARK: For the transport

  /// Reads the first bytes of an accepted connection, and continues with a TLS handshake or with the preamble's
  /// handler. Called on the channel's event loop. Closes the channel on failure.
  func accept(_ channel: any Channel) {
    do {
      try self.register(channel)
      let handler = PreambleReader(timeout: TimeAmount(self.limits.handshakeTimeout)) { preamble, channel in
        guard let preamble else {
          _ = self.handshake(channel, kind: .accepted, silence: nil)
          return true
        }
        guard let prefaced = self.preambleConnectionHandler, self.reserveRoom(channel, preamble) else { return false }
        return prefaced.takeOver(channel, preamble)
      }
      try channel.pipeline.syncOperations.addHandlers([TrafficCountHandler(), handler])
    } catch {
      self.refuse(channel, error)
    }
  }

  /// Begins the handshake. Called on the channel's event loop. Closes the channel on failure.
  ///
  /// - Returns: The connection, once it is open.
  private func beginHandshake(
    _ channel: any Channel, kind: LinkKind, silence: Duration?
  ) -> EventLoopFuture<ServerConnection> {
    do {
      try self.register(channel)
      return self.handshake(channel, kind: kind, silence: silence)
    } catch {
      self.refuse(channel, error)
      return channel.eventLoop.makeFailedFuture(error)
    }
  }

  private func refuse(_ channel: any Channel, _ error: any Error) {
    channel.close(promise: nil)
    if case ConnectionError.tooManyConnections = error {
      self.logRefusal(of: "\(channel.remoteAddress, default: "unknown")", atLimitOf: "connections")
    }
    self.logger.debug(
      "connection refused",
      metadata: ["peer": "\(channel.remoteAddress, default: "unknown")", "error": "\(ReadableErrorText.of(error))"])
  }

  private func handshake(
    _ channel: any Channel, kind: LinkKind, silence: Duration?
  ) -> EventLoopFuture<ServerConnection> {
    let opened = channel.eventLoop.makePromise(of: ServerConnection.self)
    do {
      let verification = PeerVerification(self.security)
      let handler = NIOSSLServerHandler(
        context: try self.security.serverContext(), customVerificationCallback: verification.callback)
      let limits = self.limits.adjusted(for: kind).withSilenceTimeout(after: silence)
      let guardian = HandshakeHandler(
        limits: limits, verification: verification, awaitsFirstBytes: false, opened: opened
      ) { credential, alpnName, context in
        try self.admitConnection(
          context.channel, credential, credential == nil ? limits.forAnonymous : limits, kind: kind,
          alpnName: alpnName)
      }
      try channel.pipeline.syncOperations.addHandlers([handler, guardian])
    } catch {
      opened.fail(error)
    }
    opened.futureResult.whenFailure { self.refuse(channel, $0) }
    return opened.futureResult
  }

  /// Refuses new connections, and closes those whose handshake is not complete.
  func stopAccepting() {
    let channels = self.state.withLock { state in
      state.isClosed = true
      return state.channels.unestablishedChannels
    }
    for channel in channels { channel.close(promise: nil) }
  }

  /// Refuses new connections, and asks clients to begin no more calls. Connections close when their calls have ended.
  func drain() {
    self.stopAccepting()
    for connection in self.state.withLock({ Array($0.open.values) }) {
      connection.channel.pipeline.fireUserInboundEventTriggered(ChannelShouldQuiesceEvent())
    }
  }

  /// Closes all connections at once.
  package func closeAll() {
    self.stopAccepting()
    for channel in self.state.withLock({ $0.channels.all }) { channel.close(promise: nil) }
  }

  /// Waits until all connections that serve calls have closed.
  func waitUntilServingEnds() async {
    while let connection = self.state.withLock({ $0.open.values.first }) {
      try? await connection.channel.closeFuture.get()
    }
  }

  /// Waits until all connections have closed.
  func waitUntilAllClosed() async {
    while let channel = self.state.withLock({ $0.channels.any }) {
      // This never fails. The callback of `register` runs first, so the table no longer has the channel afterwards.
      try? await channel.closeFuture.get()
    }
  }

  /// Admits a channel for its handshake. Closes the oldest unfinished handshake if there is no room.
  private func register(_ channel: any Channel) throws(ConnectionError) {
    var evicted: [any Channel] = []
    defer { for channel in evicted { Self.closeWithoutTLSShutdown(channel) } }
    try self.state.withLock { state throws(ConnectionError) in
      guard !state.isClosed else { throw .closed }
      if state.channels.unestablishedCount >= self.limits.maxConcurrentHandshakes,
        let oldest = state.channels.evictOldestUnestablished()
      {
        evicted.append(oldest)
      }
      if state.channels.count >= self.limits.maxConnections {
        guard let oldest = state.channels.evictOldestUnestablished() else { throw .tooManyConnections }
        evicted.append(oldest)
      }
      state.channels.add(channel)
    }
    channel.closeFuture.whenComplete { _ in self.state.withLock { $0.channels.remove(channel) } }
  }

  /// Closes a channel at once. Closing through TLS would wait for the peer's close notification.
  private static func closeWithoutTLSShutdown(_ channel: any Channel) {
    channel.eventLoop.execute {
      if let tls = try? channel.pipeline.syncOperations.context(handlerType: NIOSSLServerHandler.self) {
        tls.close(promise: nil)
      } else {
        channel.close(promise: nil)
      }
    }
  }

  /// Reserves room for a connection that serves no caller, such as a tunnel. Returns false when there is none.
  private func reserveRoom(_ channel: any Channel, _ preamble: Preamble) -> Bool {
    let isTunnel = if case .tunnel = preamble { true } else { false }
    return self.state.withLock { state in
      guard state.shares.hasRoom(forTunnel: isTunnel, used: state.channels.establishedCount) else { return false }
      state.channels.markEstablished(channel)
      return true
    }
  }

  /// Admits a connection after its handshake. If no room is left, a connection with the priority `administrative`
  /// replaces another one.
  private func admitConnection(
    _ channel: any Channel, _ credential: VerifiedCredential?, _ limits: TransportLimits, kind: LinkKind,
    alpnName: String
  ) throws(ConnectionError) -> ServerConnection {
    if let credential, !self.mayConnect(credential) { throw .peerNotAdmitted(credential.path) }
    let identity = ConnectionIdentity(
      caller: credential.map { .credential($0) } ?? .anonymous,
      remoteAddress: channel.remoteAddress.map { "\($0)" } ?? "unknown",
      hasCurrentProtocol: alpnName == NodeProtocol.alpnName(self.security.protocolNumber))
    if identity.hasCurrentProtocol, let credential { self.links?.outdatedNodes.forget(credential.path) }
    let need = credential.map { self.connectionPriority?($0) ?? .administrative } ?? .ordinary
    let (connection, displaced) = try self.state.withLock { state throws(ConnectionError) in
      guard !state.isClosed else { throw .closed }
      state.lastNumber += 1
      let verdict = state.shares.admit(
        state.lastNumber, for: credential?.path, need, used: state.channels.establishedCount)
      var displaced: ServerConnection?
      switch verdict {
      case .refused: throw .tooManyConnections
      case .admitted: break
      case .admittedReplacing(let number): displaced = state.open[number]
      }
      if let displaced { state.stopServing(displaced) }
      let total = credential.map { self.budget(of: $0.path, &state) } ?? self.budgets.anonymous
      let budget = ReceiveBudget(
        limit: limits.connectionUnreadByteLimit, within: total, mayUseReserve: need == .administrative)
      let connection = ServerConnection(identity, number: state.lastNumber, channel: channel, budget: budget)
      state.open[connection.number] = connection
      state.channels.markEstablished(channel)
      return (connection, displaced)
    }
    if let displaced {
      displaced.channel.close(promise: nil)
      self.logger.info(
        "closed a connection to make room for an operator of the domain",
        metadata: ["of": "\(displaced.identity.caller)", "for": "\(identity.caller)"])
    }
    channel.closeFuture.whenComplete { _ in self.state.withLock { $0.stopServing(connection) } }
    if let credential { self.scheduleDrainAndClose(channel, at: credential.notAfter) }
    if alpnName == TransportSecurity.reverseProtocolName {
      guard let credential, let router = self.calls.proxyRouter else { throw .closed }
      let token = LinkToken()
      channel.write(ByteBuffer(bytes: Preamble.reversed(token).bytes), promise: nil)
      router.accept(try ProxyUpstream(channel, limits: ProxyLimits.reverseConnection), token, from: credential)
      self.links?.add(channel, .keptForCalls, peer: credential.path, serves: false)
      return connection
    }
    guard let serve = self.calls.makeHandlerForStreamsIfServing(of: connection, on: channel.eventLoop) else {
      throw .closed
    }
    let eventLoop = channel.eventLoop
    // Nodes keep their windows, so that commits wait for no credit. Those of anonymous callers are tiny anyway.
    let isClient: Bool = credential.map { $0.kind == .user || !identity.hasCurrentProtocol } ?? false
    let handler = try HTTP2Connection(
      isServer: true, limits: isClient ? limits.forClient : limits, budget: connection.budget,
      countFields: self.countProtobufFields,
      inflateInBackground: { BackgroundDecoding(on: eventLoop, $0, then: $1) },
      at: eventLoop.now, serve: serve)
    do { try channel.pipeline.syncOperations.addHandler(handler) } catch { throw .closed }
    self.links?.add(channel, kind, peer: credential?.path, serves: true)
    return connection
  }

  /// The budget that all connections of a principal share.
  private func budget(of principal: TreePath, _ state: inout State) -> ReceiveBudget {
    if let budget = state.budgets[principal] { return budget }
    let budget = ReceiveBudget(sharing: self.budgets.all)
    state.budgets[principal] = budget
    return budget
  }

  /// Ends a connection when the certificate that opened it expires: first the peer is asked to finish, then the channel
  /// is closed.
  private func scheduleDrainAndClose(_ channel: any Channel, at time: Date) {
    channel.scheduleEnd(at: time, now: self.security.now(), self.limits) {
      channel.pipeline.fireUserInboundEventTriggered(ChannelShouldQuiesceEvent())
    }
  }
}

extension Channel {
  /// Calls `beginDraining` at `time`, or in a hundred years at most, and closes the channel after the drain timeout.
  func scheduleEnd(at time: Date, now: Date, _ limits: TransportLimits, beginDraining: @escaping @Sendable () -> Void) {
    let delay = TimeAmount.seconds(Int64(min(max(time.timeIntervalSince(now).rounded(.up), 0), 3_153_600_000)))
    let drain = self.eventLoop.scheduleTask(in: delay, beginDraining)
    let cut = self.eventLoop.scheduleTask(in: delay + TimeAmount(limits.drainTimeout)) { self.close(promise: nil) }
    self.closeFuture.whenComplete { _ in
      drain.cancel()
      cut.cancel()
    }
  }
}
