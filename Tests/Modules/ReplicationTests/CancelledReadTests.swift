// SPDX-License-Identifier: Apache-2.0

import Raft
import Replication
import SectorStore
import TestSupport
import Testing

@Suite("Reads of cancelled tasks", .timeLimit(.minutes(15)))
struct CancelledReadTests {
  /// Returns the error of a read; nil if the read was confirmed.
  private static func read(_ driver: ReplicaDriver) async -> StoreError? {
    do throws(StoreError) { try await driver.catchUpForRead() } catch { return error }
    return nil
  }

  private static func readInCancelledTask(_ driver: ReplicaDriver) async -> StoreError? {
    await Task {
      withUnsafeCurrentTask { $0?.cancel() }
      return await Self.read(driver)
    }.value
  }

  /// Checks that cancelled reads fail while appends are lost, and that another read still succeeds afterwards.
  private func expectOnlyCancelledReadsFail(at driver: ReplicaDriver, in group: ReplicaGroup) async {
    let other = Task { await Self.read(driver) }
    let cancelledLater = Task { await Self.read(driver) }
    #expect(await Self.readInCancelledTask(driver) == .closed)
    cancelledLater.cancel()
    #expect(await cancelledLater.value == .closed)
    group.network.setWeather(.init())
    #expect(await other.value == nil)
  }

  /// A group with long timeouts, so that a busy machine causes no election.
  private func stableGroup() async throws -> ReplicaGroup {
    var settings = TestMember.Settings()
    settings.replica = { configuration in
      configuration.electionTimeout = .seconds(4)...(.seconds(8))
      configuration.clockDriftBound = nil
    }
    return try await ReplicaGroup(3, settings)
  }

  @Test("A cancelled read fails at a leader that cannot commit its first entry")
  func leaderWithoutCommit() async throws {
    let group = try await self.stableGroup()
    defer { group.stop() }
    group.network.setWeather(.init(losesAppends: true))
    let drivers = try group.members.map { try $0.alive().driver }
    try await eventually("a member is elected") { drivers.contains { $0.leader == $0.member } }
    let leader = try #require(drivers.first { $0.leader == $0.member })
    try #require(leader.readyLeadingTerm == nil)
    await self.expectOnlyCancelledReadsFail(at: leader, in: group)
  }

  @Test("A cancelled read fails at a follower that does not get the committed entries")
  func followerWithoutEntries() async throws {
    let group = try await self.stableGroup()
    defer { group.stop() }
    let leader = try await group.leader()
    let follower = try #require(group.others(than: leader).first)
    follower.kill()
    try await group.commit(put(1, 1))
    group.network.setWeather(.init(losesAppends: true))
    try follower.start()
    let driver = try follower.alive().driver
    try await eventually("the follower knows the leader") { driver.leader != nil }
    await self.expectOnlyCancelledReadsFail(at: driver, in: group)
  }

  @Test("A healthy cluster still confirms the read of a cancelled task")
  func healthy() async throws {
    let group = try await self.stableGroup()
    defer { group.stop() }
    let driver = try await group.leader().alive().driver
    // The answers must not arrive before the cancellation is noticed.
    group.network.setWeather(.init(delay: 20_000...20_000))
    // On a busy machine, one attempt may take too long.
    try await eventually("the read is confirmed") { await Self.readInCancelledTask(driver) == nil }
  }
}
