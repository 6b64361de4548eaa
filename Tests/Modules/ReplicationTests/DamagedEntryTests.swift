// SPDX-License-Identifier: Apache-2.0

import Raft
import Replication
import SectorStore
import StoreSimulation
import TestSupport
import Testing

@Suite("A leader with a damaged entry that is not committed", .timeLimit(.minutes(15)))
struct DamagedEntryTests {
  private static let marker = [UInt8](repeating: 0x5A, count: 64)

  /// Adds an entry to the log of a leader that no other member gets, then restarts the leader alone and damages the
  /// entry on its disk. The restarted leader no longer has the entry in memory. The other members stay stopped.
  private func damageEntry(of leader: TestMember, in group: ReplicaGroup) async throws {
    for member in group.others(than: leader) { member.kill() }
    let driver = try leader.alive().driver
    _ = try driver.propose(put(1, 1, Self.marker))
    driver.flush()
    let last = driver.status.last.index
    try await eventually("the entry is on the disk") { driver.status.persisted >= last }
    leader.kill()
    try leader.start()
    let directory = TestMember.directory + "/log"
    var damagedCount = 0
    for name in leader.disk.names(directory) {
      let path = directory + "/" + name
      guard let range = leader.disk.bytes(path).firstRange(of: Self.marker) else { continue }
      leader.disk.flip(path, at: range.lowerBound)
      damagedCount += 1
    }
    try #require(damagedCount == 1)
  }

  @Test("The leader does not retry without a pause")
  func retries() async throws {
    var settings = TestMember.Settings()
    settings.replica = { $0.heartbeatInterval = .milliseconds(200) }
    let group = try await ReplicaGroup(2, settings)
    defer { group.stop() }
    try await group.settle()
    let leader = try await group.leader()
    let follower = try #require(group.others(than: leader).first)
    try await self.damageEntry(of: leader, in: group)
    // Only the member with the longer log can lead.
    let before = group.network.sentCounts(to: follower.id)
    try follower.start()
    let store = try leader.alive().store
    try await eventually("the leader has tried to read the entry") { !store.knownDamage.isEmpty }
    try await eventually("the leader has sent some heartbeats") {
      group.network.sentCounts(to: follower.id).heartbeats >= before.heartbeats + 5
    }
    let sent = group.network.sentCounts(to: follower.id)
    #expect(sent.appends - before.appends <= 4 * (sent.heartbeats - before.heartbeats))
  }

  @Test("The other members continue without the entry")
  func otherLeader() async throws {
    var settings = TestMember.Settings()
    // The first member nearly always wins elections, also after its restart.
    settings.replica = {
      $0.electionTimeout =
        $0.member == MemberID(1) ? .milliseconds(1_000)...(.milliseconds(1_100)) : .seconds(2)...(.seconds(20))
    }
    let group = try await ReplicaGroup(3, settings)
    defer { group.stop() }
    try await group.settle()
    let leader = try await group.leader()
    try await self.damageEntry(of: leader, in: group)
    let others = group.others(than: leader)
    for member in others { try member.start() }
    try await eventually("another member leads") { others.contains(where: \.isLeading) }
    try await group.commit(put(2, 1))
    try await group.expectEqual()
    #expect(try leader.alive().store.record(1) == nil)
  }
}
