// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema

/// Keeps a follower away until it is behind the leader's log, and often cuts its power while it catches up.
///
/// It must be the first fault of a world, while all processes have ``ProcessLimits/initial``.
struct CatchUpFault: Sendable {
  private let cutsPower: Bool

  private static let timeout: Duration = .seconds(10)
  /// Stretches the catch-up, so that the power can fail between any two syncs.
  private static let syncDelay: Duration = .milliseconds(2)

  /// Of any 20 seeds in a row, 8 have this fault, and 6 of them with a power loss.
  init?(seed: UInt64) {
    guard seed % 5 < 2 else { return nil }
    self.cutsPower = seed % 20 < 15
  }

  /// The number of random faults that this one replaces: it starts as many processes.
  var weight: Int { self.cutsPower ? 2 : 1 }

  func run(_ injector: FaultInjector) async throws {
    let (supervisor, random) = (injector.supervisor, injector.random)
    let leader = try await injector.recovery.owner.client.cluster.status().leader.process
    let followers = (0..<SimulatedCluster.memberCount).filter { "/\(SimulatedCluster.name($0))" != leader }
    let member = random.element(of: followers)
    try await supervisor.restart([member], .kill) { try await self.truncateLog(injector.recovery) }
    guard self.cutsPower else { return }
    let disk = Disk(address: SimulatedCluster.addresses[member])
    disk.setDelays(.zero, sync: Self.syncDelay)
    let deadline = WorldTime.now + Self.timeout
    while !injector.cluster.isCatchingUp(member), WorldTime.now < deadline { await WorldTime.pass(Self.syncDelay) }
    await WorldTime.pass(random.duration(0...60))
    try await supervisor.restart([member], .powerLoss) { disk.setDelays(.zero, sync: Disk.normalSyncDelay) }
  }

  /// A checkpoint drops the entries of an earlier one if enough entries lie between the two.
  private func truncateLog(_ recovery: RecoveryCheck) async throws {
    let cluster = recovery.owner.client.cluster
    try await recovery.causeCheckpoints(byAdding: "newcomer-missed")
    let wanted = try await cluster.status().commitIndex + UInt64(ProcessLimits.initial.retainedEntryCount) + 10
    let deadline = WorldTime.now + Self.timeout
    while try await cluster.status().commitIndex < wanted, WorldTime.now < deadline {
      await WorldTime.pass(.milliseconds(20))
    }
    try await recovery.causeCheckpoints(byAdding: "newcomer-missed-too")
  }
}
