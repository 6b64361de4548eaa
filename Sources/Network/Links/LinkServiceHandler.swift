// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
package import FoundationEssentials
package import GRPCCore
internal import NIOCore
internal import Support
internal import SwiftProtobuf
package import Transport
package import Trust

/// The gRPC handler of the link service. It forwards requests for connections, and dials the caller when this process
/// is the target.
package final class LinkServiceHandler: Blocktree_V1_LinkService.SimpleServiceProtocol {
  /// Data about this process and its neighbours that the service needs.
  package struct LinkContext: Sendable {
    package let own: TreePath
    package let verifier: ChainVerifier
    /// The addresses where this process can be dialled as a relay.
    package let addresses: @Sendable () -> [NetworkAddress]
    /// The other processes of the same directory.
    package let siblings: @Sendable () async -> [KnownProcess]
    /// The addresses that a caller has published in its credential file.
    package let publishedAddresses: @Sendable (VerifiedCredential) async -> [NetworkAddress]
    package let isOperator: @Sendable (VerifiedCredential) async throws -> Bool
    package let now: @Sendable () -> Date

    package init(
      own: TreePath, verifier: ChainVerifier, addresses: @escaping @Sendable () -> [NetworkAddress],
      siblings: @escaping @Sendable () async -> [KnownProcess],
      publishedAddresses: @escaping @Sendable (VerifiedCredential) async -> [NetworkAddress],
      mayList: @escaping @Sendable (VerifiedCredential) async throws -> Bool, now: @escaping @Sendable () -> Date
    ) {
      self.own = own
      self.verifier = verifier
      self.addresses = addresses
      self.siblings = siblings
      self.publishedAddresses = publishedAddresses
      self.isOperator = mayList
      self.now = now
    }
  }

  private let linkContext: LinkContext
  private let reverseConnections: ReverseConnections
  private let outboundLinks: OutboundLinks
  private let tunnelBroker: TunnelBroker
  private let onwardDialer: OnwardDialer
  private let dialer: Dialer
  private let connections: ServedConnections
  private let links: LinkStatusRegistry
  private let limits: LinkLimits
  private let relayedChannels: RelayedChannels = RelayedChannels()
  private let state: Mutex<ConnectRequestState>

  private struct ConnectRequestState {
    var acceptedOffers: AcceptedOffers
    var requests: ConcurrentRequestLimiter
    /// Callers that could not be dialled, and when they may be dialled again. Of limited size.
    var undialableCallers: [TreePath: ContinuousClock.Instant] = [:]
  }

  /// - Parameters:
  ///   - dialer: has no broker, and dials on an event loop of the server.
  ///   - connections: the connections of the server.
  package init(
    _ linkContext: LinkContext, kept: ReverseConnections, outboundLinks: OutboundLinks, tunnelBroker: TunnelBroker,
    onwardDialer: OnwardDialer,
    dialer: Dialer, connections: ServedConnections, links: LinkStatusRegistry, limits: LinkLimits = LinkLimits()
  ) {
    self.linkContext = linkContext
    self.reverseConnections = kept
    self.outboundLinks = outboundLinks
    self.tunnelBroker = tunnelBroker
    self.onwardDialer = onwardDialer
    self.dialer = dialer
    self.connections = connections
    self.links = links
    self.limits = limits
    self.state = Mutex(
      ConnectRequestState(acceptedOffers: AcceptedOffers(of: linkContext.own), requests: ConcurrentRequestLimiter()))
  }

  private var own: TreePath { self.linkContext.own }
  private var home: TreePath { self.linkContext.own.parent ?? .root }

  // MARK: Connect

  package func connect(
    request: Blocktree_V1_ConnectRequest, context: ServerContext
  ) async throws -> Blocktree_V1_ConnectResponse {
    do { return try await self.answer(request, context) } catch LinkError.notConnected(let target)
      where request.hops == 0 && self.links.outdatedNodes.contains(target)
    {
      // Only this relay knows that the target runs. A recovery must not take it for lost.
      throw ConnectionError.olderRelease(target)
    }
  }

  private func answer(
    _ request: Blocktree_V1_ConnectRequest, _ context: ServerContext
  ) async throws -> Blocktree_V1_ConnectResponse {
    guard let sender = context.caller.credential else { throw LinkError.permissionDenied }
    let call = try ConnectCall(request)
    let signer = try call.signed.signer(self.linkContext.verifier, at: self.linkContext.now())
    // The request comes from its signer, or was forwarded by a process next to this one or above it.
    let isFirst = call.forwardCount == 0
    if isFirst {
      guard sender.path == signer.path, sender.keyID == signer.keyID, call.relay == nil else {
        throw LinkError.refused(.sender)
      }
    } else {
      guard self.isTrustedForwarder(sender) else { throw LinkError.refused(.sender) }
    }
    try await self.withOperatorReserve(for: signer) { mayUseReserve in
      try self.state.withLock { try $0.requests.begin(signer.path, mayUseReserve: mayUseReserve) }
    }
    defer { self.state.withLock { $0.requests.end(signer.path) } }
    let target = call.signed.offer.target
    // Requests for onward connections only travel upwards, so they cannot loop.
    let mayRelayOnward = isFirst && signer.kind == .process && self.home.isAncestor(of: signer.directory)
    if request.needsListener {
      guard mayRelayOnward else { throw LinkError.permissionDenied }
      return try await self.relayOnward(to: target, for: signer, needsListener: true)
    }
    if target == self.own { return try await self.connectToCaller(call, signer) }
    guard isFirst else { return try await self.forward(call, from: sender) }
    do { return try await self.forwardOfferingRelay(call, signer) } catch let error as LinkError where mayRelayOnward {
      switch error {
      case .notConnected, .notMade:
        do { return try await self.relayOnward(to: target, for: signer, needsListener: false) } catch LinkError
          .notConnected
        {
          // The first error may name a cause.
          throw error
        }
      default: throw error
      }
    }
  }

  /// Connects to the target, and makes that connection one end of a tunnel for a process below.
  private func relayOnward(
    to target: TreePath, for caller: VerifiedCredential, needsListener: Bool
  ) async throws -> Blocktree_V1_ConnectResponse {
    // Tunnels to a relay carry the calls of other principals. They must not use up the process's own tunnels.
    let account = needsListener ? caller.directory : caller.path
    let tunnels = self.tunnelBroker
    let tokens = try await self.prepareTunnel(for: account, of: caller, to: target)
    defer { tunnels.cancelIfUnused(tokens) }
    let channel = try await self.onwardDialer.channel(to: target, needsListener: needsListener)
    let isAccepted = try? await channel.eventLoop.submit { tunnels.acceptEnd(channel, tokens.target) }.get()
    guard isAccepted == true, !Task.isCancelled else {
      channel.close(promise: nil)
      throw LinkError.notConnected(target)
    }
    return .with {
      $0.relay = ConnectCall.TunnelRelay(process: self.own, addresses: [], token: tokens.caller).message
      $0.leadsToListener = needsListener
    }
  }

  private func prepareTunnel(
    for account: TreePath, of caller: VerifiedCredential, to target: TreePath
  ) async throws -> TunnelBroker.Tokens {
    do {
      // Without this check, the ends would be closed on arrival, and the caller would not learn why.
      guard self.connections.hasRoomForTunnel else {
        throw LinkError.limitReached("connections", limit: self.connections.countMax)
      }
      return try await self.withOperatorReserve(for: caller) { mayUseReserve in
        try self.tunnelBroker.prepareTunnel(for: account, to: target, mayUseReserve: mayUseReserve)
      }
    } catch LinkError.limitReached(let resource, let limit) {
      self.connections.logRefusal(of: "\(caller.path)", atLimitOf: "\(limit) \(resource)")
      throw LinkError.limitReached(resource, limit: limit)
    }
  }

  /// Calls `take`, which uses a part of a limit that principals share. If the limit is reached, and the principal is an
  /// operator of this process, calls it again with the reserve.
  private func withOperatorReserve<Result>(
    for principal: VerifiedCredential, _ take: (_ mayUseReserve: Bool) throws -> Result
  ) async throws -> Result {
    do { return try take(false) } catch let error as LinkError {
      switch error {
      case .limitReached, .refused(.busy): break
      default: throw error
      }
      let isOperator = self.linkContext.isOperator
      let mayUseReserve = try? await withTimeout(self.limits.helperConnectTimeout) { try await isOperator(principal) }
      guard mayUseReserve ?? false else { throw error }
      return try take(true)
    }
  }

  private func isTrustedForwarder(_ sender: VerifiedCredential) -> Bool {
    sender.kind == .process && sender.path != self.own
      && (sender.directory == self.home || sender.directory.isAncestor(of: self.home))
  }

  /// Forwards a request, and offers this process as a relay.
  private func forwardOfferingRelay(
    _ call: ConnectCall, _ signer: VerifiedCredential
  ) async throws -> Blocktree_V1_ConnectResponse {
    let target = call.signed.offer.target
    guard self.home.isAncestor(of: target) else { throw LinkError.notConnected(target) }
    var call = call
    // Continue without a free tunnel, because the target may be able to dial the caller.
    var (tokens, refusal): (TunnelBroker.Tokens?, (any Error)?) = (nil, nil)
    do { tokens = try await self.prepareTunnel(for: signer.path, of: signer, to: target) } catch { refusal = error }
    if let tokens {
      call.relay = .init(process: self.own, addresses: self.linkContext.addresses(), token: tokens.target)
    }
    do {
      let response = try await self.forward(call, from: signer)
      guard case .relay? = response.way else {
        if let tokens { self.tunnelBroker.cancelIfUnused(tokens) }
        return response
      }
      guard let tokens else { throw refusal ?? LinkError.notConnected(target) }
      return .with {
        $0.relay = ConnectCall.TunnelRelay(process: self.own, addresses: [], token: tokens.caller).message
      }
    } catch {
      if let tokens { self.tunnelBroker.cancelIfUnused(tokens) }
      // The target is there, and has only lacked a tunnel.
      if case LinkError.notMade = error, let refusal { throw refusal }
      throw error
    }
  }

  /// Forwards a request to its target, or to a process that is nearer to it.
  private func forward(
    _ call: ConnectCall, from sender: VerifiedCredential
  ) async throws -> Blocktree_V1_ConnectResponse {
    let target = call.signed.offer.target
    guard call.forwardCount < LinkLimits.hopCountMax else { throw LinkError.notConnected(target) }
    var call = call
    call.forwardCount += 1
    if let connection = self.reverseConnections.connection(to: target) {
      return try await self.callConnect(connection, call)
    }
    for connection in self.reverseConnections.connections(towards: target) {
      if let response = try await self.ask(connection, call) { return response }
    }
    // Another process of this directory may have the connection. A request that came from one of them is not forwarded
    // to the rest.
    let isFromSibling = sender.kind == .process && sender.directory == self.home && call.forwardCount > 1
    guard !isFromSibling else { throw LinkError.notConnected(target) }
    for process in await self.linkContext.siblings() where process.path != sender.path && process.path != target {
      guard let connection = await self.connection(to: process) else { continue }
      if let response = try await self.ask(connection, call) { return response }
    }
    throw LinkError.notConnected(target)
  }

  private func connection(to process: KnownProcess) async -> NodeConnection? {
    if let kept = self.reverseConnections.connection(to: process.path) { return kept }
    for address in process.addresses {
      let connection = try? await withTimeout(self.limits.helperConnectTimeout) {
        try await self.onwardDialer.broker.pool.connection(to: address, expecting: process.path)
      }
      if let connection { return connection }
    }
    return nil
  }

  /// Forwards a request to one process; nil if that process cannot reach the target either.
  private func ask(
    _ connection: NodeConnection, _ call: ConnectCall
  ) async throws -> Blocktree_V1_ConnectResponse? {
    do { return try await self.callConnect(connection, call) } catch LinkError.notConnected { return nil }
  }

  private func callConnect(
    _ connection: NodeConnection, _ call: ConnectCall
  ) async throws -> Blocktree_V1_ConnectResponse {
    var options = CallOptions.defaults
    // Each process waits longer than the process that it asks.
    options.timeout =
      await connection.patience(self.limits.helperAnswerTimeout) - .milliseconds(250) * call.forwardCount
    let client = Blocktree_V1_LinkService.Client(wrapping: connection.client)
    do {
      return try await client.connect(call.message, options: options)
    } catch {
      try Task.checkCancellation()
      throw LinkError(passedOn: StatusDetails(describing: error), about: call.signed.offer.target)
    }
  }

  // MARK: Dialling

  /// Dials the caller of a request whose target is this process.
  private func connectToCaller(
    _ call: ConnectCall, _ caller: VerifiedCredential
  ) async throws -> Blocktree_V1_ConnectResponse {
    let offer = call.signed.offer
    let now = UInt64(max(0, self.linkContext.now().timeIntervalSince1970 * 1_000))
    try await self.withOperatorReserve(for: caller) { mayUseReserve in
      try self.state.withLock { state throws(LinkError) in
        try state.acceptedOffers.accept(offer, from: caller.path, mayUseReserve: mayUseReserve, nowMilliseconds: now)
      }
    }
    if await self.callBack(offer, caller, hasRelay: call.relay != nil) { return .with { $0.reversed = .init() } }
    guard let relay = call.relay else { throw LinkError.notMade("the caller cannot be dialled") }
    try await self.dialRelay(at: relay)
    return .with { $0.relay = relay.message }
  }

  /// Dials the caller at its own addresses, and returns whether that worked.
  private func callBack(_ offer: DialBackOffer, _ caller: VerifiedCredential, hasRelay: Bool) async -> Bool {
    let isResting = self.state.withLock { state in
      state.undialableCallers = state.undialableCallers.filter { .now < $0.value }
      return state.undialableCallers[caller.path] != nil
    }
    guard !offer.addresses.isEmpty else { return false }
    // Dial only published addresses. Otherwise a caller could make this process dial any address. Published addresses
    // are visible to all, next to the caller's name.
    var addresses: [NetworkAddress] = []
    if !isResting {
      let published =
        (try? await withTimeout(self.limits.helperConnectTimeout) {
          await self.linkContext.publishedAddresses(caller)
        }) ?? []
      addresses = offer.addresses.filter { published.contains($0) }
    }
    // Dial the address of a kept connection even after a failure. The caller may only have been restarting its server,
    // and a request that it sends over that connection has no relay to fall back on.
    let known: NetworkAddress? = self.outboundLinks.connectedAddress(of: caller.path)
    if let known {
      addresses.removeAll { $0 == known }
      addresses.insert(known, at: 0)
    }
    // Dial all at the same time, because a wrong address may never answer.
    let isReached = await withTaskGroup(of: Bool.self) { group in
      for address in addresses.prefix(LinkLimits.offeredAddressCountMax) {
        let timeout: Duration =
          address == known && !hasRelay ? self.limits.provenAddressDialTimeout : self.limits.callerDialTimeout
        group.addTask {
          let served: Void? = try? await withTimeout(timeout) {
            try await self.dialAndServe(caller, at: address, offer.token)
          }
          return served != nil
        }
      }
      for await isReached in group where isReached {
        group.cancelAll()
        return true
      }
      return false
    }
    if isReached { return true }
    if !addresses.isEmpty, !isResting {
      let until = ContinuousClock.now + self.limits.callbackRetryDelay
      self.state.withLock { state in
        if state.undialableCallers.count < Self.undialableCallerCountMax {
          state.undialableCallers[caller.path] = until
        }
      }
    }
    return false
  }

  private static let undialableCallerCountMax = 1_024

  private func dialAndServe(_ caller: VerifiedCredential, at address: NetworkAddress, _ token: LinkToken) async throws {
    let channel = try await self.dialer.connectSocket(to: address, beginningWith: .reversed(token))
    try await withTaskCancellationHandler {
      let identity = try await self.connections.beginServingAfterHandshake(channel, kind: .reversed)
      guard identity.caller.credential?.keyID == caller.keyID else {
        channel.close(promise: nil)
        throw LinkError.refused(.sender)
      }
    } onCancel: {
      channel.close(promise: nil)
    }
  }

  /// Dials the relay, where the caller will connect, too.
  private func dialRelay(at relay: ConnectCall.TunnelRelay) async throws {
    guard let directory = relay.process.parent, relay.process != self.own,
      directory == self.home || directory.isAncestor(of: self.home)
    else { throw LinkError.invalid(field: "relay") }
    // Homes use the same private addresses. A dial to this process itself would succeed, but join no tunnel.
    let own: [NetworkAddress] = self.linkContext.addresses()
    var addresses: [NetworkAddress] = Array(relay.addresses.prefix(LinkLimits.offeredAddressCountMax))
    addresses.removeAll { own.contains($0) }
    let known: NetworkAddress? = self.outboundLinks.connectedAddress(of: relay.process)
    if let known {
      addresses.removeAll { $0 == known }
      addresses.insert(known, at: 0)
    }
    var attempts = addresses.map { address -> ChannelRace.Attempt in
      let timeout: Duration = address == known ? self.limits.provenAddressDialTimeout : self.limits.callerDialTimeout
      return { BrokeredChannel(try await self.dialer.connectSocket(to: address, timeout: timeout), .dialled) }
    }
    // A process above may be able to dial the relay.
    if directory != self.home {
      attempts.append { try await self.onwardDialer.broker.channel(to: relay.process, needsListener: true) }
    }
    guard let channel = try? await ChannelRace.run(attempts)?.channel else {
      throw LinkError.notMade("neither the caller nor \(relay.process) can be dialled")
    }
    self.relayedChannels.add(channel, via: relay.process)
    // The token is valid for one connection, so only the winner sends it.
    channel.writeAndFlush(ByteBuffer(bytes: Preamble.tunnel(relay.token).bytes), promise: nil)
    self.connections.serveWithoutWaiting(channel, kind: .relayed(via: relay.process))
  }

  // MARK: DrainTunnels

  package func drainTunnels(
    request: Blocktree_V1_DrainTunnelsRequest, context: ServerContext
  ) async throws -> Blocktree_V1_DrainTunnelsResponse {
    guard let relay = context.caller.credential, self.isTrustedForwarder(relay) else {
      throw LinkError.permissionDenied
    }
    try await race {
      try await self.relayedChannels.drain(via: relay.path)
    } against: {
      try await context.cancellation.cancelled
    }
    return .init()
  }

  // MARK: ListLinks

  package func listLinks(
    request: Blocktree_V1_ListLinksRequest, context: ServerContext
  ) async throws -> Blocktree_V1_ListLinksResponse {
    guard let caller = context.caller.credential, try await self.linkContext.isOperator(caller) else {
      throw LinkError.permissionDenied
    }
    let links = await self.links.status()
    return .with {
      $0.links = links.map { Blocktree_V1_Link($0) }
      $0.relayedByteCount = self.tunnelBroker.relayedByteCount
      $0.tunnels = self.tunnelBroker.status.map { tunnel in
        .with {
          $0.caller = tunnel.caller.description
          $0.target = tunnel.target.description
          $0.ageMs = UInt64(clamping: tunnel.age.wholeMilliseconds)
          $0.byteCount = tunnel.byteCount
        }
      }
    }
  }
}

/// Counts the requests that are being handled.
struct ConcurrentRequestLimiter {
  private var count = 0
  private var countsByPrincipal: [TreePath: Int] = [:]

  /// - Parameter mayUseReserve: whether the principal may use the reserved places.
  mutating func begin(_ principal: TreePath, mayUseReserve: Bool = false) throws {
    let kept = mayUseReserve ? 0 : FairShare(limit: LinkLimits.concurrentRequestsMax).reserve
    guard self.count < LinkLimits.concurrentRequestsMax - kept else {
      throw LinkError.limitReached("requests", limit: LinkLimits.concurrentRequestsMax)
    }
    guard self.countsByPrincipal[principal, default: 0] < LinkLimits.concurrentRequestsPerPrincipalMax else {
      throw LinkError.limitReached("requests", limit: LinkLimits.concurrentRequestsPerPrincipalMax)
    }
    self.count += 1
    self.countsByPrincipal[principal, default: 0] += 1
  }

  mutating func end(_ principal: TreePath) {
    self.count -= 1
    let rest = self.countsByPrincipal[principal, default: 0] - 1
    self.countsByPrincipal[principal] = rest > 0 ? rest : nil
  }
}

extension LinkError {
  /// Converts the error of a forwarded request into an error of this process.
  fileprivate init(passedOn details: StatusDetails, about target: TreePath) {
    switch details.reason {
    case "OFFER_REFUSED": self = .refused(details.metadata["cause"].flatMap { OfferRefusal(rawValue: $0) } ?? .forged)
    case "CONNECTION_NOT_MADE": self = .notMade(details.metadata["cause"] ?? "")
    case "LIMIT_REACHED":
      self = .limitReached(details.metadata["field"] ?? "", limit: details.metadata["limit"].flatMap { Int($0) } ?? 0)
    // If a process does not answer, or answers incorrectly, the target counts as not connected.
    default: self = .notConnected(target)
    }
  }
}

extension Blocktree_V1_Link {
  fileprivate init(_ status: LinkStatus) {
    self.init()
    self.peer = status.peer?.description ?? ""
    switch status.kind {
    case .accepted: self.kind = .accepted
    case .dialled: self.kind = .dialled
    case .reversed: self.kind = .reversed
    case .keptForCalls: self.kind = .kept
    case .relayed(let via):
      self.kind = .relayed
      self.relay = via?.description ?? ""
    }
    self.isServing = status.peerMakesCalls
    self.address = status.remoteSocketAddress
    self.ageMs = UInt64(clamping: status.age.wholeMilliseconds)
    self.sentByteCount = status.sentByteCount
    self.receivedByteCount = status.receivedByteCount
    self.roundTripUs = UInt64(clamping: status.socketRoundTrip.map { $0 / .microseconds(1) }.map { Int64($0) } ?? 0)
  }
}
