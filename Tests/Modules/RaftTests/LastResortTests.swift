// SPDX-License-Identifier: Apache-2.0

import Raft
import Testing

@Suite("Members that should lead only as a last resort")
struct LastResortTests {
  @Test("A transfer prefers another voter, if that is caught up", arguments: [0, 100, 200])
  func successor(lag: Int) throws {
    var subject = try Subject()
    subject.replica.lastResortLeaders = [2]
    subject.lead()
    subject.hear(3, 5, .appendReply(.matched(subject.replica.last.index)))
    subject.step((0..<lag).map { .propose(ProposalID(rawValue: UInt64($0 + 1)), byteCount: 1) })
    subject.hear(2, 5, .appendReply(.matched(subject.replica.last.index)))
    subject.step(.transferLeadership(to: nil))
    #expect(subject.replica.status.transferTarget == (lag < 200 ? 3 : 2))
  }

  @Test("A leader knows who has handed over to it, unless an operator has asked", arguments: [false, true])
  func origin(isManual: Bool) throws {
    var subject = try Subject()
    var order = Message(incarnation: GroupIncarnation(7), term: 4, body: .timeoutNow)
    order.report.hold = isManual ? 1 : 0
    subject.step(.received(order, from: 2))
    #expect(subject.replica.leadershipOrigin == nil)
    subject.hear(3, 5, .voteReply(granted: true))
    let origin = try #require(subject.replica.leadershipOrigin)
    #expect(origin.term == 5 && origin.resigned == (isManual ? nil : 2))
  }

  @Test("Such a member takes over, unless it is stopping", arguments: [false, true])
  func takesOver(isStopping: Bool) throws {
    var subject = try Subject()
    (subject.replica.lastResortLeaders, subject.replica.isStopping) = ([1], isStopping)
    subject.hear(2, 4, .timeoutNow)
    #expect((subject.replica.role == .follower) == isStopping)
  }
}
