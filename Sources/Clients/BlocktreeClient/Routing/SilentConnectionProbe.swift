// SPDX-License-Identifier: Apache-2.0

internal import Support
internal import Transport

/// Finds out whether a connection is dead although its node is running, as after a router has forgotten it.
///
/// A connection that fails a health check may only have a busy node or a short outage, and closing it would fail the
/// calls that cannot be retried. So the probe dials the node again, and closes the old connection only if the new one
/// answers first. The next call then connects as usual.
final class SilentConnectionProbe: Sendable {
  /// How long the old connection may still take to answer after the new one has, in addition to its round trips.
  private static let lastCheckTimeout: Duration = .milliseconds(500)

  private let pool: ConnectionPool
  private let probed: Mutex<Set<ObjectIdentifier>> = Mutex([])

  init(_ pool: ConnectionPool) { self.pool = pool }

  /// Returns when the connection has answered or is closed, or the new one has failed. Returns at once if the
  /// connection is already being probed.
  func closeIfDead(_ old: NodeConnection) async {
    let id: ObjectIdentifier = ObjectIdentifier(old)
    guard self.probed.withLock({ $0.insert(id).inserted }) else { return }
    defer { self.probed.withLock { _ = $0.remove(id) } }
    try? await race {
      while await !old.respondsOrTransfersData(within: ClusterCaller.probeTimeout), !Task.isCancelled {}
    } against: {
      try await self.pool.withNewConnection(beside: old) { new in
        // A closed connection passes a health check.
        guard await new.respondsOrTransfersData(within: ClusterCaller.probeTimeout), new.isUsable,
          await !old.respondsOrTransfersData(within: Self.lastCheckTimeout), !Task.isCancelled
        else { return }
        old.close()
      }
    }
  }
}
