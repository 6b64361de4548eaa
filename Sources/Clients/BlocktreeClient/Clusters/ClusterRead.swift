// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
internal import Transport
internal import Trust

/// A read that any member can serve. It goes to the nearest member, unless that one lags or fails.
///
/// The choice affects only the speed, because a member never answers before it has caught up.
struct ClusterRead<Value: Sendable>: Sendable {
  /// The body must call ``ReadDelivery/begin()`` before it passes data on. After that, it is not called again.
  typealias Body = @Sendable (NodeConnection, CallOptions, ReadDelivery) async throws -> Value

  private static var healthCheckInterval: Duration { .seconds(1) }

  let cluster: ClusterCaller
  let path: String
  let body: Body
  private let delivery: ReadDelivery = ReadDelivery()

  static func perform(in attempt: inout ClusterAttempt, _ body: @escaping Body) async throws -> Value {
    let cluster: ClusterCaller = attempt.cluster
    let read: ClusterRead = ClusterRead(cluster: cluster, path: attempt.path, body: body)
    attempt.clusterCallState.sendsEarly = true
    if cluster.choosesByDistance, cluster.home.isSameOrAncestor(of: attempt.resolvedPath) {
      cluster.shared.news.beginIfDue(for: cluster.home)
      return try await read.performAtBestMember(in: &attempt)
    }
    return try await attempt.call(isReplayable: { !read.delivery.hasBegun }) { try await body($0, $1, read.delivery) }
  }

  func performAtBestMember(in attempt: inout ClusterAttempt) async throws -> Value {
    if let near = await self.cluster.nearest.connection(among: self.cluster.endpoints, now: .now),
      let value = try await self.read(atNearest: near, timeout: attempt.timeout)
    {
      return value
    }
    return try await attempt.call(isReplayable: { !self.delivery.hasBegun }) { connection, options in
      try await self.readUnlessLagging(over: connection, options, checksHealth: false)
    }
  }

  /// Makes one attempt. Returns nil if another member must be asked.
  private func read(atNearest connection: NodeConnection, timeout: Duration?) async throws -> Value? {
    var options: CallOptions = .defaults
    options.timeout = timeout
    let suspension: AwakeTimeout = AwakeTimeout()
    let wait: AwaitedTransferProgress.WaitToken? = AwaitedTransferProgress.beginWaitingIfMeasured(connection)
    defer { wait?.end() }
    do {
      return try await connection.onEventLoop { [options] in
        try await self.readUnlessLagging(over: connection, options, checksHealth: true)
      }
    } catch {
      try Task.checkCancellation()
      let failure: BlocktreeError = suspension.adjustedForSuspension(try BlocktreeError(thrown: error))
      guard !self.delivery.hasBegun, failure.isTransient || failure.canTryOtherProcess else { throw failure }
      self.cluster.nearest.avoid(connection.peer.path, now: .now)
      return nil
    }
  }

  /// - Parameter checksHealth: true for a connection that ``ClientRouter/watchForSilence()`` does not watch.
  private func readUnlessLagging(
    over connection: NodeConnection, _ options: CallOptions, checksHealth: Bool
  ) async throws -> Value {
    defer { self.delivery.endAttempt() }
    return try await withThrowingTaskGroup(of: Value?.self) { group in
      defer { group.cancelAll() }
      group.addTask { try await self.body(connection, options, self.delivery) }
      group.addTask {
        let lags: Bool = try await self.cluster.lag.waitForLag(of: connection, path: self.path) {
          self.delivery.canAbandon
        }
        guard lags, self.delivery.abandonAttempt() else { return nil }
        self.cluster.nearest.avoid(connection.peer.path, now: .now)
        throw ReadDelivery.abandoned
      }
      if checksHealth {
        group.addTask {
          repeat {
            try await Task.sleep(for: Self.healthCheckInterval)
          } while await connection.respondsOrTransfersData(within: ClusterCaller.probeTimeout)
          self.cluster.shared.lanes.close(connection)
          return nil
        }
      }
      for try await case let value? in group { return value }
      throw CancellationError()
    }
  }
}
