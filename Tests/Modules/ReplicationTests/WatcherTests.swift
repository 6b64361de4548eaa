// SPDX-License-Identifier: Apache-2.0

import Raft
import Replication
import SectorStore
import TestSupport
import Testing

@Suite("Watchers at followers", .timeLimit(.minutes(15)))
struct WatcherTests {
  @Test("Only a follower with watchers applies the last entry without a heartbeat")
  func withoutHeartbeats() async throws {
    var settings = TestMember.Settings()
    settings.replica = { configuration in
      configuration.heartbeatInterval = .seconds(3_600)
      configuration.electionTimeout = .seconds(10_000)...(.seconds(20_000))
    }
    let group = try await ReplicaGroup(3, settings)
    defer { group.stop() }
    let drivers = try group.members.map { try $0.alive().driver }
    let (leader, watched, unwatched) = (drivers[0], drivers[1], drivers[2])
    // No election timeout expires during the test, so order the election.
    let order = Message(incarnation: GroupIncarnation(1), term: leader.hardState.term, body: .timeoutNow)
    leader.receive(order, payloads: [], from: watched.member)
    // A member that lags behind would learn of the next commit from the append that lets it catch up.
    try await eventually("all members have the leader's first entry") {
      leader.readyLeadingTerm != nil && leader.holders(of: StoreLogIndex(leader.appliedIndex)).count == 3
    }

    watched.addWatcher()
    watched.addWatcher()
    watched.removeWatcher()
    unwatched.addWatcher()
    unwatched.removeWatcher()
    let index = try await group.commit(put(1, 1)).rawValue
    try await eventually("the follower with a watcher applies the entry") { watched.appliedIndex == index }
    #expect(unwatched.appliedIndex < index)

    unwatched.addWatcher()
    try await eventually("a later watcher gets the entry, too") { unwatched.appliedIndex == index }
  }
}
