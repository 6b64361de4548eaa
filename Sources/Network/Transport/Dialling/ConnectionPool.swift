// SPDX-License-Identifier: Apache-2.0

internal import Support
package import Trust

/// The open connections of this process, one for each address and expected process.
///
/// The pool opens a connection when a caller asks for it, reuses it while it is open, and forgets it when it closes.
/// Concurrent requests for one peer share one dial. After a failed dial, requests for that peer fail at once for a
/// while, so that callers can turn to another peer.
///
/// A caller can ask for an *early* connection, whose server is verified but has not accepted it yet. That saves a round
/// trip. If a call fails before ``NodeConnection/isAccepted``, a request that is not early gets the dial's outcome.
///
/// Connections live in ``run()``, and end with it.
package final class ConnectionPool: Sendable {
  package struct Peer: Hashable, Sendable {
    package let address: NetworkAddress
    /// The process that must answer; nil for any process of the domain.
    package let expectedPath: TreePath?
    /// Distinguishes several connections to one process.
    let lane: Int

    package init(_ address: NetworkAddress, expecting path: TreePath? = nil, lane: Int = 0) {
      self.address = address
      self.expectedPath = path
      self.lane = lane
    }
  }

  private let dialer: Dialer
  private let prepareToDial: @Sendable () async -> Void
  private let stateMachine: Mutex<PoolStateMachine>
  private let peersToDial: AsyncStream<Peer>
  private let peersToDialContinuation: AsyncStream<Peer>.Continuation

  /// - Parameter prepare: awaited before each dial.
  package init(_ dialer: Dialer, preparing prepare: @escaping @Sendable () async -> Void = {}) {
    self.dialer = dialer
    self.prepareToDial = prepare
    self.stateMachine = Mutex(PoolStateMachine(dialer.limits))
    // Bounded by the number of peers: a peer that is being dialled is not requested again.
    (self.peersToDial, self.peersToDialContinuation) = AsyncStream.makeStream(of: Peer.self)
  }

  /// Makes a separate pool that dials in the same way, for connections that carry calls to exposed servers.
  package func makePoolForProxy() -> ConnectionPool {
    let reverse: TransportLimits = ProxyLimits.reverseConnection
    var dialer: Dialer = self.dialer
    dialer.limits.keepaliveInterval = reverse.keepaliveInterval
    dialer.limits.pingAnswerTimeout = reverse.pingAnswerTimeout
    return ConnectionPool(dialer, preparing: self.prepareToDial)
  }

  /// Runs all connections until the task is cancelled, which closes them at once, or the pool is shut down, which lets
  /// their calls finish. Call it once.
  package func run() async {
    await withTaskCancellationHandler {
      await withDiscardingTaskGroup { group in
        for await peer in self.peersToDial {
          group.addTask { await self.runConnection(peer) }
        }
        // Wait for running calls, but not for dials.
        for connection in self.connections { await connection.waitUntilClosed() }
        group.cancelAll()
      }
    } onCancel: {
      self.refuseRequests()
    }
    self.refuseRequests()
  }

  /// Returns a connection to the peer that takes new calls.
  ///
  /// Waits while the connection is being opened; needs ``run()``. When a call fails with `unavailable`, ask again: the
  /// pool returns a new connection if the old one has closed.
  ///
  /// - Parameters:
  ///   - lane: each lane has a connection of its own, for callers that need more streams than one has.
  ///   - early: whether an early connection is enough.
  package func connection(
    to address: NetworkAddress, expecting path: TreePath? = nil, lane: Int = 0, early: Bool = false
  ) async throws -> NodeConnection {
    let peer = Peer(address, expecting: path, lane: lane)
    let id = self.stateMachine.withLock { $0.nextWaiterID() }
    return try await withTaskCancellationHandler {
      try await withCheckedThrowingContinuation { continuation in
        let answer = self.stateMachine.withLock {
          $0.requestConnection(peer, id, continuation, early: early, now: .now)
        }
        switch answer {
        case .result(let result): continuation.resume(with: result)
        case .dial: self.peersToDialContinuation.yield(peer)
        case .wait: break
        }
        // If the task was cancelled before it was registered as a waiter, the handler below has found nothing to
        // cancel.
        if Task.isCancelled { self.cancelWaiter(peer, id) }
      }
    } onCancel: {
      self.cancelWaiter(peer, id)
    }
  }

  /// The connection to the peer, if one is open and takes new calls.
  package func openConnection(to address: NetworkAddress, expecting path: TreePath?) -> NodeConnection? {
    self.stateMachine.withLock { $0.usableConnection(to: Peer(address, expecting: path)) }
  }

  /// A connection to a process that takes new calls, at whichever address it was opened.
  package func openConnection(toProcess path: TreePath, lane: Int = 0) -> (
    address: NetworkAddress, connection: NodeConnection
  )? {
    self.stateMachine.withLock { $0.usableConnection(toProcess: path, lane: lane) }
  }

  /// Runs `body` with a new connection to the same address and process as one of the pool's. The pool does not keep it.
  ///
  /// - Throws: ``ConnectionError/closed`` if the pool no longer uses `connection`.
  package func withNewConnection(
    beside connection: NodeConnection, _ body: (NodeConnection) async throws -> Void
  ) async throws {
    guard let address = self.stateMachine.withLock({ $0.address(of: connection) }) else { throw ConnectionError.closed }
    await self.prepareToDial()
    try await self.dialer.withConnection(to: address, expecting: connection.peer.path, body)
  }

  /// A relay's recent answer about a process that has not been reached, as a clause for an error.
  package func relayAnswer(about path: TreePath) -> String? { self.dialer.broker?.relayAnswer(about: path) }

  /// The error for a caller that has stopped waiting for a connection. A relay may have answered already.
  package func timeoutError(at address: NetworkAddress, expecting path: TreePath?) -> ConnectionError {
    var failure: DialFailure = .timeout
    failure.relayAnswer = path.flatMap { self.relayAnswer(about: $0) }
    return .unreachable(address, failure)
  }

  /// All open connections, including those that take no new calls.
  package var connections: [NodeConnection] { self.stateMachine.withLock { $0.connections } }

  /// Refuses new connections, and closes the open ones when their calls have ended. ``run()`` returns then.
  package func beginGracefulShutdown() {
    self.refuseRequests()
    for connection in self.connections { connection.beginGracefulShutdown() }
  }

  private func refuseRequests() {
    let waiters = self.stateMachine.withLock { $0.stop() }
    self.peersToDialContinuation.finish()
    for waiter in waiters { waiter.resume(throwing: ConnectionError.closed) }
  }

  private func cancelWaiter(_ peer: Peer, _ id: PoolStateMachine.WaiterID) {
    let waiter = self.stateMachine.withLock { $0.removeWaiter(peer, id) }
    waiter?.resume(throwing: CancellationError())
  }

  /// Opens one connection, and runs it until it closes.
  private func runConnection(_ peer: Peer) async {
    await self.prepareToDial()
    var dialer: Dialer = self.dialer
    dialer.offerEarly = { [weak self] connection in
      let waiters: [PoolStateMachine.Waiter]? = self?.stateMachine.withLock { $0.openedEarly(peer, connection) }
      for waiter in waiters ?? [] { waiter.resume(returning: connection) }
    }
    do {
      let connection = try await dialer.dial(peer.address, expecting: peer.expectedPath)
      guard let waiters = self.stateMachine.withLock({ $0.opened(peer, connection) }) else { return connection.close() }
      for waiter in waiters { waiter.resume(returning: connection) }
      await connection.run()
      self.stateMachine.withLock { $0.closed(peer, connection) }
    } catch {
      var random = SystemRandomNumberGenerator()
      let waiters = self.stateMachine.withLock { $0.beginBackoff(peer, error, now: .now, using: &random) }
      for waiter in waiters { waiter.resume(throwing: error) }
    }
  }
}

/// The state of each peer in a pool. Makes the decisions; the pool performs them.
struct PoolStateMachine {
  typealias WaiterID = UInt64
  typealias Waiter = CheckedContinuation<NodeConnection, any Error>

  private struct Dial {
    var waiters: [WaiterID: (waiter: Waiter, isEarly: Bool)]
    let failureCount: Int
    var earlyConnection: NodeConnection?
    var wasUsedEarly: Bool = false
  }

  private enum PeerState {
    case dialling(Dial)
    case open(NodeConnection)
    case backingOff(until: ContinuousClock.Instant, failureCount: Int, error: any Error, wasUsedEarly: Bool)

    var connection: NodeConnection? {
      switch self {
      case .open(let connection): connection
      case .dialling(let dial): dial.earlyConnection.flatMap { $0.isAccepted ? $0 : nil }
      case .backingOff: nil
      }
    }
  }

  enum RequestOutcome {
    case result(Result<NodeConnection, any Error>)
    /// Dial, and report the result. The caller has been added to the waiters.
    case dial
    case wait
  }

  private let limits: TransportLimits
  private var peerStates: [ConnectionPool.Peer: PeerState] = [:]
  /// Connections that take no more calls, and have been replaced in `peerStates`.
  private var drainingConnections: [ObjectIdentifier: NodeConnection] = [:]
  private var lastWaiterID: WaiterID = 0
  private var isStopped = false

  init(_ limits: TransportLimits) {
    self.limits = limits
  }

  mutating func nextWaiterID() -> WaiterID {
    self.lastWaiterID += 1
    return self.lastWaiterID
  }

  var connections: [NodeConnection] {
    self.peerStates.values.compactMap(\.connection) + self.drainingConnections.values
  }

  func address(of connection: NodeConnection) -> NetworkAddress? {
    self.peerStates.first { $0.value.connection === connection }?.key.address
  }

  func usableConnection(to peer: ConnectionPool.Peer) -> NodeConnection? {
    if case .open(let connection)? = self.peerStates[peer], connection.isUsable { connection } else { nil }
  }

  func usableConnection(toProcess path: TreePath, lane: Int) -> (NetworkAddress, NodeConnection)? {
    for (peer, state) in self.peerStates where peer.lane == lane {
      if let open = state.connection, open.peer.path == path, open.isUsable { return (peer.address, open) }
    }
    return nil
  }

  mutating func requestConnection(
    _ peer: ConnectionPool.Peer, _ id: WaiterID, _ waiter: Waiter, early: Bool = false, now: ContinuousClock.Instant
  ) -> RequestOutcome {
    guard !self.isStopped else { return .result(.failure(ConnectionError.closed)) }
    var failureCount = 0
    switch self.peerStates[peer] {
    case .dialling(var dial):
      defer { self.peerStates[peer] = .dialling(dial) }
      if early, let connection = dial.earlyConnection, connection.isUsable {
        dial.wasUsedEarly = true
        return .result(.success(connection))
      }
      dial.waiters[id] = (waiter, early)
      return .wait
    case .open(let connection) where connection.isUsable:
      return .result(.success(connection))
    case .open(let connection):
      self.drainingConnections[ObjectIdentifier(connection)] = connection
    case .backingOff(let until, _, let error, let wasUsedEarly) where now < until:
      // Users of the early connection have not seen the error yet.
      if wasUsedEarly, !early { return .result(.failure(error)) }
      return .result(.failure(ConnectionError.backingOff(retryAfter: until - now, error)))
    case .backingOff(_, let count, _, _):
      failureCount = count
    case nil:
      guard self.hasRoomPruningBackoffs(now: now) else { return .result(.failure(ConnectionError.tooManyConnections)) }
    }
    self.peerStates[peer] = .dialling(Dial(waiters: [id: (waiter, early)], failureCount: failureCount))
    return .dial
  }

  /// Returns whether another peer fits in. Removes peers whose backoff has expired.
  private mutating func hasRoomPruningBackoffs(now: ContinuousClock.Instant) -> Bool {
    if self.peerStates.count < TransportLimits.maxPooledPeers { return true }
    self.peerStates = self.peerStates.filter {
      if case .backingOff(let until, _, _, _) = $0.value { now < until } else { true }
    }
    return self.peerStates.count < TransportLimits.maxPooledPeers
  }

  mutating func removeWaiter(_ peer: ConnectionPool.Peer, _ id: WaiterID) -> Waiter? {
    guard case .dialling(var dial)? = self.peerStates[peer] else { return nil }
    // The dial continues without waiters: its time is limited, and the connection is likely to be needed again.
    let waiter = dial.waiters.removeValue(forKey: id)?.waiter
    self.peerStates[peer] = .dialling(dial)
    return waiter
  }

  /// - Returns: The callers that take an early connection.
  mutating func openedEarly(_ peer: ConnectionPool.Peer, _ connection: NodeConnection) -> [Waiter] {
    guard case .dialling(var dial)? = self.peerStates[peer] else { return [] }
    let waiters: [Waiter] = dial.waiters.values.filter(\.isEarly).map(\.waiter)
    dial.waiters = dial.waiters.filter { !$0.value.isEarly }
    (dial.earlyConnection, dial.wasUsedEarly) = (connection, !waiters.isEmpty)
    self.peerStates[peer] = .dialling(dial)
    return waiters
  }

  /// - Returns: The callers that wait for the connection; nil when the pool has been stopped and the connection must
  ///   close.
  mutating func opened(_ peer: ConnectionPool.Peer, _ connection: NodeConnection) -> [Waiter]? {
    guard !self.isStopped, case .dialling(let dial)? = self.peerStates[peer] else { return nil }
    self.peerStates[peer] = .open(connection)
    return dial.waiters.values.map(\.waiter)
  }

  mutating func beginBackoff(
    _ peer: ConnectionPool.Peer, _ error: any Error, now: ContinuousClock.Instant,
    using random: inout some RandomNumberGenerator
  ) -> [Waiter] {
    guard case .dialling(let dial)? = self.peerStates[peer] else { return [] }
    let delay = self.backoff(failureCount: dial.failureCount, using: &random)
    self.peerStates[peer] = .backingOff(
      until: now + delay, failureCount: dial.failureCount + 1, error: error, wasUsedEarly: dial.wasUsedEarly)
    return dial.waiters.values.map(\.waiter)
  }

  mutating func closed(_ peer: ConnectionPool.Peer, _ connection: NodeConnection) {
    self.drainingConnections[ObjectIdentifier(connection)] = nil
    if case .open(let current)? = self.peerStates[peer], current === connection { self.peerStates[peer] = nil }
  }

  mutating func stop() -> [Waiter] {
    self.isStopped = true
    var waiters: [Waiter] = []
    for (peer, entry) in self.peerStates {
      guard case .dialling(let dial) = entry else { continue }
      waiters.append(contentsOf: dial.waiters.values.map(\.waiter))
      self.peerStates[peer] = nil
    }
    return waiters
  }

  /// A random time between half of the current step and all of it. The step doubles with each failure.
  private func backoff(failureCount: Int, using random: inout some RandomNumberGenerator) -> Duration {
    let step = min(self.limits.initialBackoff * (1 << min(failureCount, 20)), self.limits.maxBackoff)
    return step * Double.random(in: 0.5...1, using: &random)
  }
}
