// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import NIOCore
internal import Support
package import Transport
package import Trust

/// Makes connections to processes that cannot be dialled. It asks processes above them or next to them to pass on a
/// request.
///
/// ``run()`` keeps the connections to the processes that it asks.
package final class LinkBroker: ConnectionBroker {
  /// A process that may know how to reach another one.
  package struct Helper: Hashable, Sendable {
    /// Nil if only an address is known.
    package let path: TreePath?
    package let addresses: [NetworkAddress]

    package init(path: TreePath?, addresses: [NetworkAddress]) {
      self.path = path
      self.addresses = addresses
    }
  }

  /// Returns the processes that can help to reach a process, the best first, without the process itself.
  package typealias FindHelpers = @Sendable (TreePath) async -> [Helper]

  private let dialer: Dialer
  /// Dials without the help of a broker.
  package let pool: ConnectionPool
  private let limits: LinkLimits
  private let nowMilliseconds: @Sendable () -> UInt64
  private let findHelpers: FindHelpers
  private let findSeed: @Sendable (TreePath) -> NetworkAddress?
  /// The connections that other processes have dialled; nil for a client.
  private let reverseConnections: ReverseConnections?
  private let awaitedConnections: AwaitedConnections?
  private let state: Mutex<IdentityAndHistory>

  private static let unreachedHelperCountMax: Int = 256

  private struct IdentityAndHistory {
    var history: ReachabilityHistory
    var answers: RelayAnswers = RelayAnswers()
    /// The addresses where this process can be dialled.
    var addresses: [NetworkAddress] = []
    var identity: TransportSecurity.Identity
    /// Helpers whose last dial has not succeeded. They are asked last. Of limited size.
    var unreachedHelpers: Set<Helper> = []

    init(_ identity: TransportSecurity.Identity) { (self.history, self.identity) = (ReachabilityHistory(), identity) }
  }

  /// - Parameters:
  ///   - identity: signs requests.
  ///   - dialer: has no broker, and dials on an event loop of the server, if there is one.
  ///   - kept: the connections that other processes have dialled.
  ///   - awaited: accepts connections that are dialled at this process's request; nil without a server.
  ///   - seed: returns an address where a process has just answered, although it may not have published it.
  package init(
    _ identity: TransportSecurity.Identity, dialer: Dialer, kept: ReverseConnections? = nil,
    awaited: AwaitedConnections? = nil, limits: LinkLimits = LinkLimits(),
    nowMilliseconds: @escaping @Sendable () -> UInt64, helpers: @escaping FindHelpers,
    seed: @escaping @Sendable (TreePath) -> NetworkAddress? = { _ in nil }
  ) {
    self.state = Mutex(IdentityAndHistory(identity))
    self.dialer = dialer
    self.pool = ConnectionPool(dialer)
    self.reverseConnections = kept
    self.awaitedConnections = awaited
    self.limits = limits
    self.nowMilliseconds = nowMilliseconds
    self.findHelpers = helpers
    self.findSeed = seed
  }

  /// Runs the connections to the asked processes until the task is cancelled. Call it once.
  package func run() async { await self.pool.run() }

  /// The addresses where this process can be dialled, as far as it knows.
  package var ownAddresses: [NetworkAddress] { self.state.withLock { $0.addresses } }

  /// Sets the addresses that requests name for this process.
  package func setOwnAddresses(_ addresses: [NetworkAddress]) { self.state.withLock { $0.addresses = addresses } }

  /// Signs requests with another certificate from now on.
  package func replaceIdentity(_ identity: TransportSecurity.Identity) {
    self.state.withLock { $0.identity = identity }
  }

  // MARK: ConnectionBroker

  package func brokerDelay(for process: TreePath) -> Duration {
    self.state.withLock { $0.history.brokerDelay(for: process) }
  }

  package func retryDelay(for process: TreePath) -> Duration {
    self.state.withLock { $0.history.retryDelay(for: process, now: .now) }
  }

  package func relayAnswer(about process: TreePath) -> String? {
    self.state.withLock { $0.answers.answer(about: process, now: .now) }
  }

  package func reached(_ process: TreePath, with way: ConnectionMethod) {
    self.state.withLock { state in
      state.history.reached(process, with: way)
      state.answers.forget(process)
    }
  }

  package func channel(to process: TreePath) async throws -> BrokeredChannel {
    do {
      return try await self.channel(to: process, needsListener: false)
    } catch {
      // A full relay may have room at any moment, and each attempt must report that it is the cause.
      // The same holds for an upgrade.
      if StatusDetails(describing: error).isRefusalByFullRelay || (error as? ConnectionError)?.outdatedNode != nil {
        throw error
      }
      if !Task.isCancelled { self.state.withLock { $0.history.failed(process, now: .now, self.limits) } }
      throw error
    }
  }

  /// Makes a channel with the help of other processes.
  ///
  /// - Parameter needsListener: whether the channel must lead to the listening port of the process, so that it can
  ///   begin with a preamble.
  func channel(to process: TreePath, needsListener: Bool) async throws -> BrokeredChannel {
    if let seed = self.findSeed(process),
      let channel = try? await self.dialer.connectSocket(to: seed, timeout: self.limits.helperConnectTimeout)
    {
      return BrokeredChannel(channel, .dialled)
    }
    if !needsListener, let connection = self.reverseConnections?.connection(to: process) {
      // The process keeps a connection to this one, so it can be asked directly.
      return try await self.ask(connection, at: nil, about: process, needsListener: false)
    }
    let known = await self.findHelpers(process)
    let unreached = self.state.withLock { $0.unreachedHelpers }
    let helpers = known.filter { !unreached.contains($0) } + known.filter { unreached.contains($0) }
    let attempts = helpers.prefix(LinkLimits.helperCountMax).map { helper -> ChannelRace.Attempt in
      { try await self.ask(helper, about: process, needsListener: needsListener) }
    }
    guard let channel = try await ChannelRace.run(attempts) else { throw LinkError.notConnected(process) }
    return channel
  }

  private func ask(_ helper: Helper, about process: TreePath, needsListener: Bool) async throws -> BrokeredChannel {
    try Task.checkCancellation()
    // Note the helper before the dial, which is cancelled if another helper is faster.
    self.state.withLock { state in
      if state.unreachedHelpers.count >= Self.unreachedHelperCountMax { state.unreachedHelpers = [] }
      state.unreachedHelpers.insert(helper)
    }
    let patience = self.limits.helperConnectTimeout
    var failure: any Error = LinkError.notConnected(process)
    for address in helper.addresses.prefix(LinkLimits.offeredAddressCountMax) {
      try Task.checkCancellation()
      let connection: NodeConnection
      do {
        connection = try await withTimeout(patience, throwing: LinkError.notMade("no answer in time")) {
          try await self.pool.connection(to: address, expecting: helper.path)
        }
      } catch {
        failure = (error as? ConnectionError)?.directError ?? error
        continue
      }
      guard connection.peer.path != process else { break }
      self.state.withLock { _ = $0.unreachedHelpers.remove(helper) }
      do {
        return try await self.ask(connection, at: address, about: process, needsListener: needsListener)
      } catch let error as RPCError {
        let details: StatusDetails = StatusDetails(error)
        if details.metadata == ["cause": "RELEASE", "process": "\(process)"] {
          throw ConnectionError.olderRelease(process)
        }
        self.state.withLock { $0.answers.record(details, from: connection.peer.path, about: process, now: .now) }
        // The connection may be dead, because an address has changed. Use a new one for the next request.
        if error.code == .deadlineExceeded { connection.beginGracefulShutdown() }
        throw error
      }
    }
    throw failure
  }

  /// Asks one process for help.
  ///
  /// - Parameter address: the address where the asked process was dialled, and can serve as a relay; nil when that
  ///   process has dialled this one.
  private func ask(
    _ connection: NodeConnection, at address: NetworkAddress?, about process: TreePath, needsListener: Bool
  ) async throws -> BrokeredChannel {
    let token = LinkToken()
    let (known, identity) = self.state.withLock { ($0.addresses, $0.identity) }
    let addresses = self.awaitedConnections == nil || needsListener ? [] : known
    let signed = try SignedOffer(
      DialBackOffer(to: process, token: token, at: addresses, nowMilliseconds: self.nowMilliseconds()),
      chain: identity.chain, key: identity.key)
    guard let awaitedConnections, !needsListener else {
      return try await self.requestChannel(connection, at: address, signed, needsListener: needsListener)
    }
    return try await awaitedConnections.withAwaitedConnection(token) {
      try await withThrowingTaskGroup(of: BrokeredChannel.self) { group in
        group.addTask { BrokeredChannel(try await awaitedConnections.waitForConnection(token), .reversed) }
        group.addTask {
          do { return try await self.requestChannel(connection, at: address, signed) } catch is TargetDialledBack {
            // The other task receives this connection, which is on its way or has arrived.
            try await Task.sleep(for: self.limits.helperAnswerTimeout)
            throw LinkError.notMade("the node reported a connection, but none arrived")
          }
        }
        guard let channel = try await group.next() else { throw CancellationError() }
        group.cancelAll()
        // The other task may have made a connection, too.
        while let other = await group.nextResult() {
          if case .success(let other) = other { other.channel.close(promise: nil) }
        }
        return channel
      }
    }
  }

  private struct TargetDialledBack: Error {}

  /// Sends the request to the helper, and makes the connection that its answer describes.
  private func requestChannel(
    _ connection: NodeConnection, at address: NetworkAddress?, _ signed: SignedOffer, needsListener: Bool = false
  ) async throws -> BrokeredChannel {
    var options = CallOptions.defaults
    options.timeout = await connection.patience(self.limits.helperAnswerTimeout)
    let client = Blocktree_V1_LinkService.Client(wrapping: connection.client)
    var request = ConnectCall(signed).message
    request.needsListener = needsListener
    let response = try await client.connect(request, options: options)
    switch response.way {
    case .reversed: throw TargetDialledBack()
    case .relay(let relay):
      guard let address, let token = LinkToken(bytes: Array(relay.token)) else {
        throw LinkError.notMade("the answer does not name a relay")
      }
      let channel = try await self.dialer.connectSocket(to: address, beginningWith: .tunnel(token))
      return BrokeredChannel(channel, .relayed(via: connection.peer.path))
    case nil: throw LinkError.notMade("the answer is empty")
    }
  }
}

/// Remembers which processes were reached only with help, and for which no help was found. Of limited size.
struct ReachabilityHistory {
  private enum ReachabilityRecord {
    /// The process was reached only with the help of other processes.
    case needsHelp
    /// No process could help. The broker asks again after this time.
    case resting(until: ContinuousClock.Instant, failureCount: Int)
  }

  private static let processCountMax = 4_096

  private var reachabilityRecords: [TreePath: ReachabilityRecord] = [:]

  func brokerDelay(for process: TreePath) -> Duration {
    if case .needsHelp? = self.reachabilityRecords[process] { .zero } else { LinkLimits.brokerDelay }
  }

  func retryDelay(for process: TreePath, now: ContinuousClock.Instant) -> Duration {
    if case .resting(let until, _)? = self.reachabilityRecords[process] { max(until - now, .zero) } else { .zero }
  }

  mutating func reached(_ process: TreePath, with way: ConnectionMethod) {
    self.set(way == .brokered ? .needsHelp : nil, process)
  }

  mutating func failed(_ process: TreePath, now: ContinuousClock.Instant, _ limits: LinkLimits) {
    // Dials to several addresses of a process ask at the same time. Their failures count once.
    guard self.retryDelay(for: process, now: now) == .zero else { return }
    var count = 0
    if case .resting(_, let former)? = self.reachabilityRecords[process] { count = former }
    let rest = min(LinkLimits.initialHelpRetryDelay * (1 << min(count, 16)), limits.helpRetryDelayMax)
    self.set(.resting(until: now + rest, failureCount: count + 1), process)
  }

  private mutating func set(_ note: ReachabilityRecord?, _ process: TreePath) {
    if note != nil, self.reachabilityRecords[process] == nil, self.reachabilityRecords.count >= Self.processCountMax,
      let any = self.reachabilityRecords.first
    {
      self.reachabilityRecords[any.key] = nil
    }
    self.reachabilityRecords[process] = note
  }
}
