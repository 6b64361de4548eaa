// SPDX-License-Identifier: Apache-2.0

import Raft
import Replication
import SectorStore
import StoreSimulation
import Synchronization
import TestSupport
import Testing

@Suite("A member whose disk lost acknowledged entries", .timeLimit(.minutes(15)))
struct ForgettingTests {
  @Test("The member reports the loss, gets no endless repeats, and is repaired by the next leader")
  func rolledBack() async throws {
    let violations = Mutex<[MemberID: Set<Violation>]>([:])
    var settings = TestMember.Settings()
    settings.store = { $0.checkpointThresholdBytes = 1 << 30 }
    // Only the test ends a leadership.
    settings.replica = { $0.electionTimeout = .seconds(4)...(.seconds(6)) }
    settings.violated = { id, violation in _ = violations.withLock { $0[id, default: []].insert(violation) } }
    let group = try await ReplicaGroup(3, settings)
    defer { group.stop() }
    try await group.commit(put(1, 1))
    try await group.settle()
    let leader = try await group.leader()
    let victim = try #require(group.others(than: leader).first)
    victim.kill()
    let image = victim.disk.image
    try victim.start()
    for number in UInt64(2)...20 { try await group.commit(put(number, 1)) }
    try await group.settle()
    let end = try leader.alive().driver.status.last.index
    try await eventually("it has acknowledged all") {
      try leader.alive().driver.status.members.first { $0.member == victim.id }?.match == end
    }

    victim.kill()
    victim.disk.rollBack(to: image)
    try victim.start()
    let driver = try victim.alive().driver
    try await eventually("it knows that it has forgotten something") { driver.firstLostEntry != nil }
    #expect(driver.firstLostEntry?.rawValue == driver.status.last.index.next.rawValue)
    #expect(violations.withLock { $0 } == [victim.id: [Violation(kind: .commitBeyondLog, member: leader.id)]])

    // The other members continue. They do not resend the same entries with each new change, let alone more often.
    let sentBefore = group.network.appends(to: victim.id).count
    for number in UInt64(21)...60 { try await group.commit(put(number, 1)) }
    #expect(group.network.appends(to: victim.id).count - sentBefore < 10)
    #expect(driver.firstLostEntry != nil)

    // The next leader has never received this member's acknowledgement.
    let next = try #require(group.others(than: leader).first { $0.id != victim.id })
    try await eventually("another one leads") {
      if next.isLeading { return true }
      Task { [driver = try leader.alive().driver] in _ = await driver.transferLeadership(to: next.id) }
      return false
    }
    try await group.commit(put(70, 1))
    try await group.expectEqual()
    #expect(driver.firstLostEntry == nil)
  }
}
