// SPDX-License-Identifier: Apache-2.0

import Raft
import Testing

@Suite("A leader whose process has ended")
struct EndTests {
  /// A follower that has just received a message from member 3.
  private func follower(
    _ id: MemberID = 1, of voters: [MemberID] = [1, 2, 3], isLeased: Bool = false
  ) throws -> Subject {
    var subject = try Subject(id, of: voters)
    subject.milliseconds += 100
    subject.hear(3, 4, .heartbeat(round: 1, commit: 0, isLeased: isLeased))
    return subject
  }

  /// Milliseconds until the replica's next timer.
  private func wait(_ subject: Subject) -> UInt64 {
    (subject.replica.wakeAt.nanoseconds - subject.now.nanoseconds) / 1_000_000
  }

  @Test("Followers campaign one after another, from two heartbeats after the end")
  func turns() throws {
    // The order is a ring that starts after member 3.
    for (member, turn) in [(4, 0), (5, 1), (1, 2), (2, 3)] as [(MemberID, UInt64)] {
      var subject = try self.follower(member, of: [1, 2, 3, 4, 5])
      let usual = self.wait(subject)
      subject.step(.ended(3))
      #expect(self.wait(subject) == min(usual, 67 + 30 * turn))
      #expect(subject.wake().sent.count { $0.body == .preVoteRequest(last: .zero) } == 4)
      #expect(subject.replica.role == .preCandidate)
    }
  }

  @Test("Followers grant votes again after two heartbeats")
  func loyalty() throws {
    var subject = try self.follower()
    subject.step(.ended(3))
    subject.milliseconds += 59
    #expect(subject.hear(2, 4, .preVoteRequest(last: .zero)).sent == [Sent(2, .preVoteReply(for: 5, granted: false))])
    subject.milliseconds += 1
    #expect(subject.hear(2, 4, .preVoteRequest(last: .zero)).sent == [Sent(2, .preVoteReply(for: 5, granted: true))])
    #expect(
      subject.hear(2, 5, .voteRequest(last: .zero, isTransfer: false)).sent == [Sent(2, .voteReply(granted: true))])
  }

  @Test("Followers wait for the full lease if the ended leader may have one")  // 6.4.1
  func lease() throws {
    var subject = try self.follower(isLeased: true)
    subject.step(.ended(3))
    #expect(self.wait(subject) >= 150)
    subject.milliseconds += 149
    #expect(subject.hear(2, 5, .voteRequest(last: .zero, isTransfer: false)).isEmpty)
    subject.milliseconds += 1
    #expect(
      subject.hear(2, 5, .voteRequest(last: .zero, isTransfer: false)).sent == [Sent(2, .voteReply(granted: true))])
  }

  @Test("Followers assume a lease until the leader has said that it has none")
  func unknownLease() throws {
    var subject = try self.follower()
    subject.hear(2, 5, .append(after: .zero, entries: [], commit: 0))
    subject.step(.ended(2))
    subject.milliseconds += 149
    #expect(subject.hear(3, 6, .voteRequest(last: .zero, isTransfer: false)).isEmpty)
  }

  @Test("Heartbeats say whether the leader uses leases", arguments: [true, false])
  func announcement(isLeased: Bool) throws {
    var subject = try Subject { if isLeased { $0.clockDriftBound = ClockDriftBound(perThousand: 10) } }
    subject.lead()
    #expect(subject.wake().sent(to: 2) == [.heartbeat(round: 2, commit: 1, isLeased: isLeased)])
  }

  @Test("A leader that is heard after its reported end is followed as before")
  func mistake() throws {
    var subject = try self.follower()
    subject.step(.ended(3))
    subject.milliseconds += 30
    subject.hear(3, 4, .heartbeat(round: 2, commit: 0))
    #expect(self.wait(subject) >= 149)
    subject.milliseconds += 100
    #expect(subject.hear(2, 5, .voteRequest(last: .zero, isTransfer: false)).isEmpty)
  }

  @Test("A refused pre-vote is retried soon, because other members may learn of the end later")
  func again() throws {
    var subject = try self.follower()
    subject.step(.ended(3))
    subject.wake()
    #expect(self.wait(subject) <= 60)
    while subject.milliseconds < 1250 { #expect(!subject.wake().sent.isEmpty) }
    // By now every member has waited for its normal timeout.
    #expect(self.wait(subject) >= 149)
  }

  @Test("The end of a member that is not the leader changes nothing")
  func others() throws {
    var follower = try self.follower()
    let usual = self.wait(follower)
    follower.step(.ended(2))
    #expect(self.wait(follower) == usual)
    var leader = try Subject()
    leader.lead()
    leader.step(.ended(2))
    #expect(leader.replica.role == .leader)
  }

  @Test("A leader's reported end does not lengthen election timeouts")
  func unrest() throws {
    var subject = try Subject()
    for term in 5..<20 {
      subject.hear(3, Term(UInt64(term)), .heartbeat(round: 1, commit: 0))
      #expect(self.wait(subject) <= 300)
      subject.step(.ended(3))
      subject.wake()
    }
  }
}
