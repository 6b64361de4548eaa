// SPDX-License-Identifier: Apache-2.0

private import Synchronization
internal import Transport
internal import Trust

/// Spreads the watches in one cluster over connections.
///
/// A watch occupies a stream until it ends. If watches took all streams of a connection, other calls would hang.
final class WatchConnections: Sendable {
  private let pool: ConnectionPool
  private let processes: ProcessCaller
  private let watchesPerLane: Int
  /// The number of watches in each lane of the pool. The process limits their sum.
  private let counts: Mutex<[Int]> = Mutex([])

  init(_ processes: ProcessCaller, pool: ConnectionPool, isAnonymous: Bool) {
    let limits = TransportLimits()
    self.pool = pool
    self.processes = processes
    self.watchesPerLane = (isAnonymous ? limits.maxAnonymousStreams : limits.maxConcurrentStreams) / 2
  }

  /// Runs a watch over `connection`, or over a further connection to the same process.
  func run(near connection: NodeConnection, _ watch: (NodeConnection) async throws -> Void) async throws {
    let lane = self.counts.withLock { counts in
      let lane = counts.firstIndex { $0 < self.watchesPerLane } ?? counts.count
      if lane == counts.count { counts.append(0) }
      counts[lane] += 1
      return lane
    }
    defer { self.counts.withLock { $0[lane] -= 1 } }
    let process = connection.peer.path
    guard lane > 0, let endpoint = self.processes.endpoints.first(where: { $0.path == process }) else {
      return try await watch(connection)
    }
    try await watch(self.pool.connection(to: endpoint.address, expecting: process, lane: lane))
  }

  /// Closes the further connections to a process that has stopped answering, so that their watches move on.
  func close(near connection: NodeConnection) {
    guard self.counts.withLock({ $0.count > 1 }) else { return }
    for other in self.pool.connections where other.peer.path == connection.peer.path { other.close() }
  }
}
