// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import NIOPosix
internal import Replication
internal import ServiceLifecycle
internal import Transport

/// Limits how long a member's services and calls can delay its stop.
///
/// Cancellation does not end the wait for a proposed change, and a leader with full followers may never commit it. So
/// the replica is stopped at the deadline, which fails all such waits. For the cluster, that is like a crash: the
/// change may still be committed later. Failing only the waits would not be safe, because this member would go on
/// granting leases and locks without regard to the change.
struct StopDeadline: ServiceLifecycle.Service {
  let replica: ReplicaDriver
  let connections: ServedConnections
  let gracePeriod: Duration
  let pool: NIOThreadPool
  let logger: Logger
  private let starts = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))

  /// Time beyond the grace period, for the handover of leadership and for cancelled calls to clean up.
  private static let margin = Duration.seconds(2)

  /// Call this when the services begin to end.
  func start() { self.starts.continuation.yield() }

  func run() async throws {
    try? await cancelWhenGracefulShutdown {
      for await _ in self.starts.stream { break }
      try await Task.sleep(for: self.gracePeriod + Self.margin)
      self.logger.notice("the grace period is over; stopping without waiting for unfinished changes")
      try await self.pool.runIfActive { self.replica.stop() }
      // If a service has delayed the server's shutdown, calls must not get a second grace period.
      self.connections.closeAll()
    }
    // Ending out of order would fail the service group.
    try? await gracefulShutdown()
  }
}
