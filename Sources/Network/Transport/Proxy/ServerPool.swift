// SPDX-License-Identifier: Apache-2.0

internal import NIOCore
private import Support

/// The connections from an exposing program to its server.
///
/// A call takes the oldest connection that is below the server's limit on streams. If all are full, the call waits for
/// the next free stream of any connection, while the pool dials a further one. The reverse connections limit the number
/// of waiting calls.
final class ServerPool: ProxyUpstreamSource {
  /// Does not count connections that only finish their calls.
  static let connectionCountMax: Int = 64
  /// After this many refusals, a call goes back to its process, which may know another server.
  static let attemptCountMax: Int = 8
  /// A connection is closed after this many calls of ``tick()`` without a use.
  static let idleTickCountMax: Int = 60

  private struct Waiter {
    let route: Promise<ProxyRoute> = Promise()
    /// The connection that has just refused the call.
    let avoided: ProxyUpstream?
  }

  private struct State {
    var connections: [(upstream: ProxyUpstream, idleTickCount: Int)] = []
    var waiters: [Waiter] = []
    var isDialling: Bool = false
    /// Whether a dial has failed since the last tick.
    var hasDialFailed: Bool = false
    var isClosed: Bool = false

    var usableCount: Int { self.connections.count { $0.upstream.isUsable } }

    var mayDial: Bool { self.usableCount < (self.hasDialFailed ? 1 : ServerPool.connectionCountMax) }

    mutating func choose(avoiding avoided: ProxyUpstream?) -> ProxyUpstream? {
      // Servers can count streams that have ended for us. The newest connection has the fewest of those.
      let index: Int? =
        avoided != nil && self.mayDial
        ? self.connections.lastIndex { $0.upstream.hasRoom && $0.upstream !== avoided }
        : self.connections.firstIndex { $0.upstream.hasRoom }
      guard let index else { return nil }
      self.connections[index].idleTickCount = 0
      return self.connections[index].upstream
    }
  }

  /// Passes a stream to the next waiting call when its route is released. Must not be released under the lock.
  private final class Lease: Sendable {
    private let pool: ServerPool

    init(_ pool: ServerPool) { self.pool = pool }

    deinit {
      guard self.pool.state.withLock({ !$0.waiters.isEmpty }) else { return }
      self.pool.dialer.eventLoop.execute { [pool] in pool.serveWaiters() }
    }
  }

  private let dialer: ServerDialer
  private let state: Mutex<State> = Mutex(State())

  init(_ dialer: ServerDialer) { self.dialer = dialer }

  var isConnected: Bool { self.state.withLock { $0.usableCount > 0 } }

  /// Maintains the connections until the task is cancelled, and then closes them.
  func run() async {
    while (try? await Task.sleep(for: .seconds(1))) != nil { self.tick() }
    self.state.withLock { $0.isClosed = true }
    self.failWaiters(ConnectionError.closed)
    for (upstream, _) in self.state.withLock({ $0.connections }) { upstream.close(within: .zero) }
  }

  /// Closes idle connections, and permits dials again.
  func tick() {
    let idle: [ProxyUpstream] = self.state.withLock { state in
      state.hasDialFailed = false
      let aged: [(ProxyUpstream, Int)] = state.connections.map { ($0, $0.callCount > 0 ? 0 : $1 + 1) }
      state.connections = aged.filter { $1 < Self.idleTickCountMax }
      return aged.filter { $1 >= Self.idleTickCountMax }.map(\.0)
    }
    for upstream in idle { upstream.close(within: .zero) }
    self.serveWaiters()
  }

  func knownRoute(after refusals: [ProxyRefusal]) -> ProxyRoute? {
    self.state.withLock { state in
      guard refusals.isEmpty, state.waiters.isEmpty, let upstream = state.choose(avoiding: nil) else { return nil }
      return ProxyRoute(upstream, reservation: Lease(self))
    }
  }

  /// Waits for a stream until the call ends.
  ///
  /// - Throws: the error of a dial, unless another connection is open.
  func route(after refusals: [ProxyRefusal], within timeLeft: Duration? = nil) async throws -> ProxyRoute {
    guard refusals.count < Self.attemptCountMax else { throw ProxyError.notExposed }
    if refusals.count > 1 { try await Task.sleep(for: .milliseconds(1 << (refusals.count - 1))) }
    let waiter: Waiter = Waiter(avoided: refusals.last?.upstream)
    try self.state.withLock { state in
      guard !state.isClosed else { throw ConnectionError.closed }
      state.waiters.append(waiter)
    }
    self.serveWaiters()
    do { return try await waiter.route.value } catch {
      self.state.withLock { $0.waiters.removeAll { $0.route === waiter.route } }
      throw error
    }
  }

  private func serveWaiters() {
    while let (waiter, route) = self.takeNextWaiter() { waiter.route.settle(.success(route)) }
    let mustDial: Bool = self.state.withLock {
      !$0.waiters.isEmpty && $0.mayDial && !exchange(&$0.isDialling, with: true)
    }
    guard mustDial else { return }
    self.dialer.eventLoop.execute { self.dialer.dial().whenComplete { self.dialEnded($0) } }
  }

  private func takeNextWaiter() -> (Waiter, ProxyRoute)? {
    self.state.withLock { state in
      guard let waiter = state.waiters.first, let upstream = state.choose(avoiding: waiter.avoided) else { return nil }
      return (state.waiters.removeFirst(), ProxyRoute(upstream, reservation: Lease(self)))
    }
  }

  private func dialEnded(_ result: Result<ProxyUpstream, any Error>) {
    do { try self.add(result.get()) } catch {
      self.state.withLock { $0.hasDialFailed = true }
      if !self.isConnected { self.failWaiters(error) }
    }
    self.state.withLock { $0.isDialling = false }
    self.serveWaiters()
  }

  private func add(_ upstream: ProxyUpstream) throws(ConnectionError) {
    let isAdded: Bool = self.state.withLock { state in
      // A stopping server can send GOAWAY with its greeting.
      guard !state.isClosed, upstream.isUsable else { return false }
      state.connections.append((upstream, 0))
      state.hasDialFailed = false
      return true
    }
    guard isAdded else {
      upstream.close(within: .zero)
      throw .closed
    }
    upstream.whenClosed { self.state.withLock { $0.connections.removeAll { $0.upstream === upstream } } }
  }

  private func failWaiters(_ error: any Error) {
    for waiter in self.state.withLock({ exchange(&$0.waiters, with: []) }) { waiter.route.settle(.failure(error)) }
  }
}
