// SPDX-License-Identifier: Apache-2.0

internal import Support
internal import Transport
internal import Trust

/// Spreads the calls that can wait over several connections to their node.
///
/// A call occupies a stream until it ends. These calls take at most half the streams of each connection, so that short
/// calls, renewals and health checks always find one.
final class CallLanes: Sendable {
  /// A call waits this long for a dial, times its lane's number, before it looks for a free stream again. If thousands
  /// of calls looked every second, a slow machine's event loop would never get to the sockets.
  private static let dialWait: Duration = .seconds(1)
  private static let retryPause: Duration = .milliseconds(250)

  private let pool: ConnectionPool
  private let callsPerLane: Int
  private let defaultTimeout: Duration?
  /// The number of calls in each lane of the pool, for the nodes that have any.
  private let counts: Mutex<[TreePath: [Int]]> = Mutex([:])

  init(_ pool: ConnectionPool, isAnonymous: Bool, defaultTimeout: Duration?) {
    let limits: TransportLimits = TransportLimits()
    (self.pool, self.defaultTimeout) = (pool, defaultTimeout)
    self.callsPerLane = (isAnonymous ? limits.maxAnonymousStreams : limits.maxConcurrentStreams) / 2
  }

  /// Runs a call over `connection`, or over a further connection to the same node.
  ///
  /// - Parameter timeout: how long to wait for a free stream, if the node or a relay accepts no further connection.
  func run<Result>(
    near connection: NodeConnection, timeout: Duration? = nil, _ call: (NodeConnection) async throws -> Result
  ) async throws -> Result {
    let node: TreePath = connection.peer.path
    let limit: Duration? = timeout ?? self.defaultTimeout
    var start: ContinuousClock.Instant?
    while true {
      do {
        let lane: Int = self.enter(node)
        defer { self.leave(lane, of: node) }
        if lane == 0 { return try await call(connection) }
        start = start ?? .now
        let wait: Duration = min(Self.dialWait * lane, limit ?? Self.dialWait * lane)
        if let further = await self.connection(lane, to: node, within: wait) { return try await call(further) }
      }
      guard connection.isUsable else {
        throw BlocktreeError(
          code: .unavailable, reason: .callNotBegun, message: "The connection has closed.", retry: .elsewhere)
      }
      if let start, let limit, start + limit <= .now {
        throw BlocktreeError(
          code: .resourceExhausted, reason: .busy, message: "Too many calls are waiting at \(node).", retry: .later)
      }
      try await Task.sleep(for: Self.retryPause)
    }
  }

  private func enter(_ node: TreePath) -> Int {
    self.counts.withLock { counts in
      let lane: Int? = counts[node]?.firstIndex { $0 < self.callsPerLane }
      if let lane { counts[node]?[lane] += 1 } else { counts[node, default: []].append(1) }
      return lane ?? counts[node, default: []].count - 1
    }
  }

  private func leave(_ lane: Int, of node: TreePath) {
    self.counts.withLock { counts in
      counts[node]?[lane] -= 1
      if counts[node]?.allSatisfy({ $0 == 0 }) == true { counts[node] = nil }
    }
  }

  private func connection(_ lane: Int, to node: TreePath, within wait: Duration) async -> NodeConnection? {
    if let open = self.pool.openConnection(toProcess: node, lane: lane) { return open.connection }
    guard let address = self.pool.openConnection(toProcess: node)?.address else { return nil }
    return try? await withTimeout(wait) {
      try await self.pool.connection(to: address, expecting: node, lane: lane)
    }
  }

  /// Closes the connection to a node that has stopped answering, and its further ones.
  func close(_ connection: NodeConnection) {
    connection.close()
    let node: TreePath = connection.peer.path
    for lane in self.counts.withLock({ $0[node] ?? [] }).indices.dropFirst() {
      self.pool.openConnection(toProcess: node, lane: lane)?.connection.close()
    }
  }
}
