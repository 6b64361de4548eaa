// SPDX-License-Identifier: Apache-2.0

internal import Support
internal import Transport
internal import Trust

/// Chooses the member of a cluster that serves reads, if one is much nearer than the process that serves other calls.
final class NearestMember: Sendable {
  typealias Endpoint = ClusterEndpoints.Endpoint

  private struct State {
    /// The address with which the other ones were last compared, and when.
    var comparison: (usual: Endpoint, time: ContinuousClock.Instant)?
    var choice: (endpoint: Endpoint, connection: NodeConnection)?
    var hasConnected: Bool = false
    /// Processes that lag or have failed, and since when.
    var avoided: [TreePath: ContinuousClock.Instant] = [:]
  }

  /// How long a choice holds, and how long a process is avoided.
  private static let lifetime: Duration = .seconds(60)
  /// A near process that needs longer for a connection hangs.
  private static let dialTimeout: Duration = .seconds(1)

  let leasedLogIndex: LeasedLogIndex = LeasedLogIndex()
  private let pool: ConnectionPool
  private let probe: DistanceProbe
  private let state: Mutex<State> = Mutex(State())

  init(pool: ConnectionPool, probe: DistanceProbe) {
    self.pool = pool
    self.probe = probe
  }

  var openConnection: NodeConnection? {
    self.state.withLock { $0.choice.flatMap { $0.connection.isUsable ? $0.connection : nil } }
  }

  /// Whether a member was ever chosen.
  var hasConnected: Bool { self.state.withLock { $0.hasConnected } }

  /// The connection for reads; nil if they go the same way as other calls.
  ///
  /// - Parameter endpoints: the known addresses, beginning with the one for other calls.
  func connection(among endpoints: [Endpoint], now: ContinuousClock.Instant) async -> NodeConnection? {
    guard let usual = endpoints.first else { return nil }
    let candidates: [Endpoint] = self.state.withLock { state in
      if let chosen = state.choice?.endpoint, !endpoints.dropFirst().contains(chosen) { state.choice = nil }
      if state.choice?.connection.isUsable == false { (state.choice, state.comparison) = (nil, nil) }
      if let last = state.comparison, last.usual == usual, now - last.time < Self.lifetime { return [] }
      state.comparison = (usual, now)
      state.avoided = state.avoided.filter { now - $0.value < Self.lifetime }
      return endpoints.dropFirst().filter { $0.path.map { state.avoided[$0] == nil } ?? false }
    }
    if !candidates.isEmpty {
      let choice: (Endpoint, NodeConnection)? = try? await self.choose(from: candidates, insteadOf: usual)
      self.state.withLock { ($0.choice, $0.hasConnected) = (choice, $0.hasConnected || choice != nil) }
    }
    return self.openConnection
  }

  private func choose(from others: [Endpoint], insteadOf usual: Endpoint) async throws -> (Endpoint, NodeConnection)? {
    // Connect meanwhile, so that the comparison costs no time if it finds nothing.
    async let _ = self.pool.connection(to: usual.address, expecting: usual.path)
    guard let near = try await self.probe.nearest(of: others, insteadOf: usual) else { return nil }
    // Members in different homes can have the same private address. Only the handshake tells which one is here.
    let isShared: Bool = ([usual] + others).contains { $0.address == near.address && $0.path != near.path }
    let connection: NodeConnection = try await withTimeout(Self.dialTimeout) {
      try await self.pool.connection(to: near.address, expecting: isShared ? nil : near.path)
    }
    let reached: Endpoint = Endpoint(path: connection.peer.path, address: near.address)
    // The probe has not measured the way through a relay.
    guard connection.kind == .dialled, others.contains(reached) else { return nil }
    return (reached, connection)
  }

  /// Stops choosing a process for a while.
  func avoid(_ process: TreePath, now: ContinuousClock.Instant) {
    self.state.withLock { state in
      state.avoided[process] = now
      if state.choice?.endpoint.path == process { (state.choice, state.comparison) = (nil, nil) }
    }
  }
}

/// The entry of a cluster's log that a member must have applied to serve content under this client's leases.
final class LeasedLogIndex: Sendable {
  private let index: Mutex<UInt64> = Mutex(0)

  /// 0 if it is unknown.
  var value: UInt64 { self.index.withLock { $0 } }

  /// - Parameter granted: the index of a lease; 0 if it is unknown.
  func note(_ granted: UInt64) { self.index.withLock { $0 = granted == 0 ? 0 : max($0, granted) } }
}
