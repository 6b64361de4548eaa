// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import Links
internal import Support
internal import Transport

private import struct Synchronization.Atomic

extension ClientRouter {
  /// How often to check whether calls were answered, and whether data moves.
  private static var watchInterval: Duration { .milliseconds(500) }
  /// Shorter pauses of this program need no special handling.
  private static var detectedSuspensionMin: Duration { .seconds(8) }

  /// Detects processes that have stopped answering, because they hang or the network drops all packets. The transport's
  /// keepalive would notice that only after a long time, although other processes may be able to serve the calls.
  ///
  /// If calls are waiting and none was answered for a while, the process gets a health check. If it does not answer
  /// that, and no data moves on its connection, the connection is closed, and the waiting calls fail. If no other
  /// address is known, this happens only after the timeout of an operation. It then also ends transfers, which have no
  /// timeout of their own. Until then, ``SilentConnectionProbe`` checks whether a new connection would work.
  func watchForSilence() async {
    let (failures, report) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
    await withDiscardingTaskGroup { group in
      group.addTask { await StaleConnectionSweep(shared: self.shared).run(after: failures) }
      group.addTask { await self.shared.monitor.run(self) { report.yield() } }
      await self.probeWaitingClusters { report.yield() }
    }
  }

  private func probeWaitingClusters(onSilence: @escaping @Sendable () -> Void) async {
    var former: [ObjectIdentifier: UInt64] = [:]
    while (try? await Task.sleep(for: Self.watchInterval)) != nil {
      var present: [ObjectIdentifier: UInt64] = [:]
      await withTaskGroup(of: Void.self) { group in
        for cluster in self.clusters {
          let (isWaiting, answered) = cluster.pendingCalls.snapshot
          present[ObjectIdentifier(cluster)] = answered
          guard isWaiting, answered == former[ObjectIdentifier(cluster)], let watched = cluster.connectionToWatch else {
            _ = cluster.noteSilence(false)
            continue
          }
          group.addTask {
            if watched.hasOtherAddress {
              await cluster.closeIfSilent(watched.place, watched.connection, onSilence)
            } else {
              await cluster.closeIfSilent(watched.connection, for: self.configuration.timeout, onSilence)
            }
          }
        }
      }
      former = present
    }
  }

  /// Records on which connections data moves: the time limit of an operation counts only while nothing moves.
  static func watchTransferProgress(of connections: () -> [NodeConnection]) async {
    while (try? await Task.sleep(for: Self.watchInterval)) != nil {
      for connection in connections() { await connection.updateTransferProgress() }
    }
  }

  var connections: [NodeConnection] {
    self.shared.pool.connections + (self.shared.broker?.pool.connections ?? [])
  }

  /// Finds dead connections after this program was suspended, because the machine was asleep. Processes and routers
  /// have forgotten such connections, and may silently drop their packets, so it would take long to notice otherwise.
  func watchForSleep() async {
    await AwakeInstant.detectSuspensions(for: Self.detectedSuspensionMin) {
      await withDiscardingTaskGroup { group in
        for connection in self.connections {
          group.addTask {
            if await connection.isAlive(within: ClusterCaller.probeTimeout) || Task.isCancelled {
              await connection.closeSilentCompanion(within: ClusterCaller.probeTimeout)
            } else {
              connection.close()
            }
          }
        }
      }
    }
  }
}

extension ClusterCaller {
  /// Time limit for a health check while calls are waiting. Long enough for a process that is only busy. The
  /// connection adds time for its round trips.
  static var probeTimeout: Duration { .seconds(3) }

  /// The time between health checks during a call that may take any time to answer, such as a watch.
  private static var healthCheckInterval: Duration { .seconds(5) }

  /// Runs the part of a counted call in which the process sends an answer only when an event happens.
  ///
  /// This part does not count as a pending call, which would cause health checks all the time. Instead, the client
  /// sends a counted health check every few seconds. So it still detects a process that has stopped answering.
  func withPeriodicHealthChecks<Result>(over connection: NodeConnection, _ body: () async throws -> Result) async throws
    -> Result
  {
    try await self.pendingCalls.withoutCounting {
      try await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask {
          let health = Grpc_Health_V1_Health.Client(wrapping: connection.client)
          while true {
            try await Task.sleep(for: Self.healthCheckInterval)
            _ = try? await self.pendingCalls.counting { try await health.check(.init()) }
          }
        }
        defer { group.cancelAll() }
        return try await body()
      }
    }
  }

  fileprivate func closeIfSilent(
    _ place: ClusterEndpoints.Endpoint, _ connection: NodeConnection, _ onSilence: () -> Void
  ) async {
    if await connection.respondsOrTransfersData(within: Self.probeTimeout) || Task.isCancelled {
      return await connection.closeSilentCompanion(within: Self.probeTimeout)
    }
    onSilence()
    self.markUnresponsive(place)
    self.shared.lanes.close(connection)
  }

  /// Closes the connection to the only known address, once the process there has not answered for `timeout`.
  fileprivate func closeIfSilent(_ connection: NodeConnection, for timeout: Duration?, _ onSilence: () -> Void) async {
    let start = AwakeInstant.now
    let patience = min(timeout ?? Self.probeTimeout, Self.probeTimeout)
    let isAlive = await connection.respondsOrTransfersData(within: patience)
    if !isAlive { onSilence() }
    guard let timeout else { return }
    if isAlive { await connection.closeSilentCompanion(within: patience) }
    guard !Task.isCancelled, self.noteSilence(!isAlive, since: start) >= timeout else { return }
    connection.closeAsUnresponsive()
    self.shared.lanes.close(connection)
  }
}

extension NodeConnection {
  /// Checks the separate connection for large transfers, because it can fail alone.
  fileprivate func closeSilentCompanion(within patience: Duration) async {
    if let companion = self.largeTransferConnection, await !companion.respondsOrTransfersData(within: patience),
      !Task.isCancelled
    {
      companion.close()
    }
  }
}

/// Counts calls that wait for an answer, and calls that have ended in time.
final class PendingCallCounter: Sendable {
  private let pendingCount = Atomic<Int>(0)
  private let endedCount = Atomic<UInt64>(0)

  var snapshot: (isWaiting: Bool, endedCount: UInt64) {
    (self.pendingCount.load(ordering: .relaxed) > 0, self.endedCount.load(ordering: .relaxed))
  }

  func counting<Result>(_ body: () async throws -> Result) async throws -> Result {
    self.pendingCount.add(1, ordering: .relaxed)
    var isAnswered: Bool = true
    defer {
      self.pendingCount.subtract(1, ordering: .relaxed)
      if isAnswered { self.endedCount.add(1, ordering: .relaxed) }
    }
    do { return try await body() } catch {
      // Otherwise calls with short timeouts would hide the silence.
      isAnswered = !Task.isCancelled && (try? BlocktreeError(thrown: error))?.code != .deadlineExceeded
      throw error
    }
  }

  /// Runs a part of a counted call without counting it, because no answer is due.
  fileprivate func withoutCounting<Result>(_ body: () async throws -> Result) async throws -> Result {
    self.pendingCount.subtract(1, ordering: .relaxed)
    defer { self.pendingCount.add(1, ordering: .relaxed) }
    return try await body()
  }
}
