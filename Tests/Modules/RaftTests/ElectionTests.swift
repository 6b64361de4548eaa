// SPDX-License-Identifier: Apache-2.0

import Raft
import Testing

@Suite("Votes")
struct VoterTests {
  /// A member that has not heard a leader for long enough to vote for another one.
  private func lonely(_ id: MemberID = 1, term: UInt64 = 4, vote: MemberID? = nil, log: [EntryHeader] = []) throws
    -> Subject
  {
    var subject = try Subject(id, term: term, vote: vote, log: log)
    subject.milliseconds += 150
    return subject
  }

  @Test("A member grants one vote per term")  // Dissertation, 3.4
  func oneVote() throws {
    var subject = try self.lonely()
    #expect(
      subject.hear(2, 5, .voteRequest(last: .zero, isTransfer: false)).sent == [Sent(2, .voteReply(granted: true))])
    #expect(
      subject.hear(3, 5, .voteRequest(last: .zero, isTransfer: false)).sent == [Sent(3, .voteReply(granted: false))])
    #expect(
      subject.hear(2, 5, .voteRequest(last: .zero, isTransfer: false)).sent == [Sent(2, .voteReply(granted: true))])
  }

  @Test("A vote is sent only after it is durable")
  func voteIsDurable() throws {
    var subject = try self.lonely()
    subject.persistsAtOnce = false
    let effects = subject.hear(2, 5, .voteRequest(last: .zero, isTransfer: false))
    #expect(effects.sent.isEmpty)
    #expect(effects.writes.map(\.hardState) == [HardState(term: 5, vote: 2)])
    #expect(subject.step(.persisted(1)).sent == [Sent(2, .voteReply(granted: true))])
  }

  @Test("A vote is dropped if the member reaches another term before sending it")
  func voteIsOutdated() throws {
    var subject = try self.lonely()
    subject.persistsAtOnce = false
    subject.hear(2, 5, .voteRequest(last: .zero, isTransfer: false))
    subject.hear(3, 6, .voteRequest(last: .zero, isTransfer: false))
    #expect(subject.step(.persisted(2)).sent == [Sent(3, .voteReply(granted: true))])
  }

  @Test("A vote survives a restart")
  func voteIsRemembered() throws {
    var subject = try self.lonely(term: 5, vote: 2)
    #expect(
      subject.hear(3, 5, .voteRequest(last: .zero, isTransfer: false)).sent == [Sent(3, .voteReply(granted: false))])
  }

  @Test("A candidate whose log is behind gets no vote; terms outweigh lengths", arguments: [(2, 2), (9, 1)])  // 3.6.1
  func logCheck(_ last: (UInt64, UInt64)) throws {
    var subject = try self.lonely(log: commands(1, 2, 2))
    let behind = position(last.0, last.1)
    #expect(
      subject.hear(2, 5, .voteRequest(last: behind, isTransfer: false)).sent == [Sent(2, .voteReply(granted: false))])
    #expect(
      subject.hear(2, 4, .preVoteRequest(last: behind)).sent.map(\.body) == [.preVoteReply(for: 5, granted: false)])
    #expect(
      subject.hear(2, 6, .voteRequest(last: position(3, 2), isTransfer: false)).sent
        == [Sent(2, .voteReply(granted: true))])
  }

  @Test("Pre-votes bind nothing and may go to several candidates")  // 9.6
  func preVote() throws {
    var subject = try self.lonely()
    for member: MemberID in [2, 3] {
      let effects = subject.hear(member, 4, .preVoteRequest(last: .zero))
      #expect(effects == [.send(subject.message(.preVoteReply(for: 5, granted: true)), to: member)])
    }
    #expect(subject.replica.hardState == HardState(term: 4, vote: nil))
  }

  @Test("A pre-vote for a term that is over is refused")
  func preVoteTerm() throws {
    var subject = try self.lonely()
    #expect(
      subject.hear(2, 3, .preVoteRequest(last: position(9, 3))).sent == [Sent(2, .preVoteReply(for: 4, granted: false))]
    )
  }

  @Test("A member that heard its leader recently ignores candidates and their terms")  // 4.2.3
  func loyalty() throws {
    var subject = try self.lonely()
    subject.hear(3, 4, .heartbeat(round: 1, commit: 0))
    subject.milliseconds += 149
    #expect(subject.hear(2, 4, .preVoteRequest(last: .zero)).sent == [Sent(2, .preVoteReply(for: 5, granted: false))])
    #expect(subject.hear(2, 9, .voteRequest(last: .zero, isTransfer: false)).isEmpty)
    #expect(subject.replica.hardState.term == 4)
    subject.milliseconds += 1
    #expect(
      subject.hear(2, 9, .voteRequest(last: .zero, isTransfer: false)).sent == [Sent(2, .voteReply(granted: true))])
  }

  @Test("A member votes at once if its leader transfers leadership")  // 3.10
  func transfer() throws {
    var subject = try self.lonely()
    subject.hear(3, 4, .heartbeat(round: 1, commit: 0))
    #expect(
      subject.hear(2, 5, .voteRequest(last: .zero, isTransfer: true)).sent == [Sent(2, .voteReply(granted: true))])
  }

  @Test("A restarted member waits before it votes, because it may have promised a leader not to")
  func grace() throws {
    var subject = try Subject()
    subject.milliseconds += 149
    #expect(subject.hear(2, 5, .voteRequest(last: .zero, isTransfer: false)).isEmpty)
  }

  @Test("Learners vote, and members vote for candidates that they do not know")  // 4.1, 4.2.1
  func strangers() throws {
    var subject = try Subject(9, of: [1, 2, 3])
    subject.milliseconds += 150
    #expect(
      subject.hear(8, 5, .voteRequest(last: .zero, isTransfer: false)).sent == [Sent(8, .voteReply(granted: true))])
  }

  @Test("Messages of another incarnation of the group are ignored")
  func incarnation() throws {
    var subject = try self.lonely()
    let message = Message(
      incarnation: GroupIncarnation(6), term: 9, body: .voteRequest(last: .zero, isTransfer: false))
    #expect(subject.step(.received(message, from: 2)).isEmpty)
    #expect(subject.replica.hardState.term == 4)
  }
}

@Suite("Candidates")
struct CandidateTests {
  @Test("A candidate campaigns only after a majority granted a pre-vote, and keeps its term until then")  // 9.6
  func preVoteFirst() throws {
    var subject = try Subject(log: commands(2, 3))
    let asked = subject.wake()
    #expect(asked.sent == [2, 3].map { Sent($0, .preVoteRequest(last: position(2, 3))) })
    #expect(subject.replica.hardState.term == 4)
    #expect(subject.replica.role == .preCandidate)
    let campaign = subject.hear(3, 4, .preVoteReply(for: 5, granted: true))
    #expect(campaign.sent == [2, 3].map { Sent($0, .voteRequest(last: position(2, 3), isTransfer: false)) })
    #expect(subject.replica.hardState == HardState(term: 5, vote: 1))
  }

  @Test("A pre-vote counts even if its sender is in an older term")
  func preVoteFromBehind() throws {
    var subject = try Subject()
    subject.wake()
    subject.hear(3, 2, .preVoteReply(for: 5, granted: true))
    #expect(subject.replica.role == .candidate)
  }

  @Test("A refusal from a later term moves the candidate to that term")
  func laterTerm() throws {
    var subject = try Subject()
    subject.wake()
    subject.hear(3, 8, .preVoteReply(for: 5, granted: false))
    #expect(subject.replica.role == .follower)
    #expect(subject.replica.hardState == HardState(term: 8, vote: nil))
  }

  @Test("A candidate counts its own vote, and sends its requests, only after the vote is durable")
  func ownVote() throws {
    var subject = try Subject()
    subject.wake()
    subject.persistsAtOnce = false
    let campaign = subject.hear(3, 4, .preVoteReply(for: 5, granted: true))
    #expect(campaign.sent.isEmpty)
    subject.hear(3, 5, .voteReply(granted: true))
    #expect(subject.replica.role == .candidate)
    #expect(subject.step(.persisted(1)).sent.contains(Sent(2, .voteRequest(last: .zero, isTransfer: false))))
    #expect(subject.replica.role == .leader)
  }

  @Test("Each voter counts once, and refusals do not count")
  func countsOnce() throws {
    var subject = try Subject(of: [1, 2, 3, 4, 5])
    subject.wake()
    subject.hear(2, 4, .preVoteReply(for: 5, granted: true))
    subject.hear(2, 4, .preVoteReply(for: 5, granted: true))
    #expect(subject.replica.role == .preCandidate)
    subject.hear(3, 4, .preVoteReply(for: 5, granted: true))
    subject.hear(2, 5, .voteReply(granted: true))
    subject.hear(2, 5, .voteReply(granted: true))
    subject.hear(3, 5, .voteReply(granted: false))
    #expect(subject.replica.role == .candidate)
    subject.hear(4, 5, .voteReply(granted: true))
    #expect(subject.replica.role == .leader)
  }

  @Test("A candidate follows a leader of its term")
  func leaderAppears() throws {
    var subject = try Subject()
    subject.wake()
    subject.hear(3, 4, .preVoteReply(for: 5, granted: true))
    subject.hear(2, 5, .heartbeat(round: 1, commit: 0))
    #expect(subject.replica.role == .follower)
    #expect(subject.replica.leader == 2)
  }

  @Test("A candidate retries after a new random timeout within the range")
  func retries() throws {
    var subject = try Subject()
    var waits: Set<UInt64> = []
    for _ in 0..<20 {
      let wait = subject.replica.wakeAt.nanoseconds - subject.now.nanoseconds
      #expect((149_000_000...300_000_000).contains(wait))
      waits.insert(wait)
      subject.wake()
    }
    #expect(waits.count > 10)
  }

  @Test("Repeated losses of live leaders lengthen the timeout until the group is stable again")
  func waitsLonger() throws {
    var subject = try Subject()
    var waits: [UInt64] = []
    for term in 5..<20 {
      subject.hear(2, Term(UInt64(term)), .heartbeat(round: 1, commit: 0))
      waits.append((subject.replica.wakeAt.nanoseconds - subject.now.nanoseconds) / 1_000_000)
      subject.wake()
    }
    // The first losses do not lengthen the timeout.
    #expect(waits.prefix(3).allSatisfy { $0 <= 300 })
    for (wait, factor) in zip(waits.dropFirst(3), [2, 4, 8, 16, 16, 16] as [UInt64]) {
      #expect((149 * factor...300 * factor).contains(wait))
    }
    subject.milliseconds += 60_000
    subject.hear(2, 20, .heartbeat(round: 1, commit: 0))
    #expect(subject.replica.wakeAt.nanoseconds - subject.now.nanoseconds <= 300_000_000)
  }

  @Test("Learners, non-members, and members with a full or stalled disk do not campaign")
  func unfit() throws {
    var learner = try Subject(3, of: [1, 2], learners: [3])
    var stranger = try Subject(3, of: [1, 2])
    var full = try Subject()
    full.step(.setWritable(false))
    var stalled = try Subject()
    stalled.step(.storageStalled(true))
    #expect(learner.wake().isEmpty)
    #expect(stranger.wake().isEmpty)
    #expect(full.wake().isEmpty)
    #expect(stalled.wake().isEmpty)
    full.step(.setWritable(true))
    #expect(!full.wake().isEmpty)
  }

  @Test("A single member leads at once")
  func alone() throws {
    var subject = try Subject(of: [1])
    let effects = subject.step(.wake)
    #expect(subject.replica.role == .leader)
    #expect(effects.contains(.apply(through: 1)))
    #expect(subject.replica.wakeAt == .never)
  }

  @Test("A member whose removal may not be committed campaigns")  // 4.2.2
  func removedButNeeded() throws {
    // Only this member has the entry that removes it, and member 2 cannot win without it.
    let removal = EntryHeader(term: 4, kind: .membership(try members([2])))
    var subject = try Subject(of: [1, 2], log: commands(4) + [removal])
    #expect(subject.wake().sent == [Sent(2, .preVoteRequest(last: position(2, 4)))])
    subject.hear(2, 4, .preVoteReply(for: 5, granted: true))
    subject.hear(2, 5, .voteReply(granted: true))
    #expect(subject.replica.role == .leader)
    let effects = subject.hear(2, 5, .appendReply(.matched(3)))
    #expect(effects.contains(.send(subject.message(.timeoutNow), to: 2)))
    #expect(subject.replica.role == .follower)
  }

  @Test("A removed member campaigns after a restart, when the committed index is unknown")
  func removedAndRestarted() throws {
    let changes = [try members([3], outgoing: [4], learners: [4]), try members([3], learners: [4])]
    let log = commands(4) + changes.map { EntryHeader(term: 4, kind: .membership($0)) }
    var subject = try Subject(4, of: [1, 2, 3], log: log)
    #expect(subject.wake().sent == [Sent(3, .preVoteRequest(last: position(3, 4)))])
    var other = try Subject(5, of: [1, 2, 3], log: log)
    #expect(other.wake().isEmpty)
  }
}

@Suite("Leadership")
struct LeadershipTests {
  @Test("A leader steps down after an election timeout without a majority")  // 6.2
  func checkQuorum() throws {
    var subject = try Subject()
    subject.lead()
    while subject.milliseconds < 3000, subject.replica.role == .leader { subject.wake() }
    #expect(subject.replica.role == .follower)
    #expect(subject.replica.hardState.term == 5)
  }

  @Test("A leader stays while half of the other members answer")
  func answered() throws {
    var subject = try Subject()
    subject.lead()
    for round: UInt64 in 2..<40 {
      subject.wake()
      subject.hear(3, 5, .heartbeatReply(round: HeartbeatRound(round), isWritable: true))
    }
    #expect(subject.replica.role == .leader)
  }

  @Test("Candidates cannot unseat a leader that a majority follows")
  func candidates() throws {
    var subject = try Subject()
    subject.lead()
    #expect(subject.hear(3, 9, .voteRequest(last: position(9, 9), isTransfer: false)).isEmpty)
    #expect(subject.replica.role == .leader)
  }

  @Test("A leader steps down when a member reports a later term")
  func laterTerm() throws {
    var subject = try Subject()
    subject.lead()
    subject.hear(3, 6, .termNotice)
    #expect(subject.replica.role == .follower)
    #expect(subject.replica.hardState.term == 6)
  }

  @Test("A leader of an earlier term is told that its term is over")
  func staleLeader() throws {
    var subject = try Subject()
    let stale = [
      Message.Body.heartbeat(round: 1, commit: 0), .append(after: .zero, entries: [], commit: 0), .timeoutNow,
    ]
    for body in stale { #expect(subject.hear(2, 3, body).sent == [Sent(2, .termNotice)]) }
  }

  @Test("A leader change is reported once")
  func announced() throws {
    var subject = try Subject()
    let leadership = Leadership(term: 5, role: .leader, leader: 1)
    #expect(subject.elect().contains(.leadershipChanged(leadership)))
    subject.persistsAtOnce = true
    #expect(!subject.wake().contains(.leadershipChanged(leadership)))
  }
}
