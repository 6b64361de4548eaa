// SPDX-License-Identifier: Apache-2.0

import Raft
import Replication
import Testing

@testable import Sectors

@Suite("Planned membership changes", .timeLimit(.minutes(15)))
struct MembershipPlanTests {
  @Test("No member is removed while the remaining ones lack a majority")
  func absence() async throws {
    try await ThreeMembers.with { cluster in
      var status = cluster.members[try await cluster.leader()].group.replica.status
      status.membershipIsPending = false
      let now = Raft.Instant(nanoseconds: 100_000_000_000)
      for number in status.members.indices {
        status.members[number].lastHeard = now
        status.members[number].presentAt = now
      }
      let leaving = try #require(status.members.first).member
      let wanted = Set(status.membership.voters).subtracting([leaving])
      let next = MembershipPlan.nextMembership(status, wanted: wanted, at: now, memberAbsenceThreshold: 600)
      #expect(next.map { Set($0.voters) } == wanted)
      // A remaining member is about to give up its damaged store.
      let released = status.members[1].member
      #expect(
        MembershipPlan.nextMembership(
          status, wanted: wanted, at: now, memberAbsenceThreshold: 600, released: released) == nil)
      // That member itself can be removed.
      let others = Set(status.membership.voters).subtracting([released])
      let without = MembershipPlan.nextMembership(
        status, wanted: others, at: now, memberAbsenceThreshold: 600, released: released)
      #expect(without.map { Set($0.voters) } == others)
      // The last message arrived just now, but was sent long ago.
      status.members[1].presentAt = Raft.Instant(nanoseconds: now.nanoseconds - 600)
      #expect(MembershipPlan.nextMembership(status, wanted: wanted, at: now, memberAbsenceThreshold: 600) == nil)
    }
  }
}
