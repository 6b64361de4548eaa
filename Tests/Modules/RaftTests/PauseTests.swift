// SPDX-License-Identifier: Apache-2.0

import Raft
import Testing

@Suite("Heartbeats of an idle leader")
struct PauseTests {
  private static let usual: UInt64 = 30
  private static let pause: UInt64 = 270_000_000

  private func subject() throws -> Subject {
    try Subject { $0.idleHeartbeatInterval = .milliseconds(300) }
  }

  /// Milliseconds until the replica's next timer.
  private func wait(_ subject: Subject) -> UInt64 {
    (subject.replica.wakeAt.nanoseconds - subject.now.nanoseconds) / 1_000_000
  }

  /// Lets a leader send its next heartbeat and the other members answer. Returns the announced pause until the
  /// heartbeat after that.
  @discardableResult
  private func beat(_ subject: inout Subject, answering members: [MemberID] = [2, 3], bearing pause: UInt64) -> UInt64 {
    var announced: UInt64 = 0
    let term = subject.replica.hardState.term
    for case .send(let message, let member) in subject.wake() {
      guard case .heartbeat(let round, _, _) = message.body else { continue }
      announced = message.pause
      guard members.contains(member) else { continue }
      let answer = Message(
        incarnation: GroupIncarnation(7), term: term, body: .heartbeatReply(round: round, isWritable: true),
        pause: pause)
      subject.step(.received(answer, from: member))
    }
    return announced
  }

  private func leader() throws -> Subject {
    var subject = try self.subject()
    subject.lead()
    subject.hear(3, 5, .appendReply(.matched(subject.replica.last.index)))
    return subject
  }

  @Test("An idle leader announces a pause, then sends fewer heartbeats")
  func pauses() throws {
    var subject = try self.leader()
    var beats = 0
    while self.beat(&subject, bearing: Self.pause) == 0, beats < 100 {
      #expect(self.wait(subject) <= Self.usual)
      beats += 1
    }
    #expect((10...20).contains(beats))
    for _ in 0..<20 {
      #expect(self.wait(subject) > 290)
      #expect(self.beat(&subject, bearing: Self.pause) == Self.pause)
    }
    #expect(subject.replica.role == .leader)
  }

  @Test("Heartbeats stay frequent if a member cannot wait or does not answer", arguments: [true, false])
  func unaware(answers: Bool) throws {
    var subject = try self.leader()
    for _ in 0..<60 {
      self.beat(&subject, answering: [2], bearing: Self.pause)
      if answers { subject.hear(3, 5, .heartbeatReply(round: 1, isWritable: true)) }
      #expect(self.wait(subject) <= Self.usual)
    }
  }

  @Test("A member that has been away for long does not prevent the pause")
  func absence() throws {
    var subject = try self.leader()
    var beats = 0
    while self.wait(subject) < 100, beats < 1_000 {
      self.beat(&subject, answering: [2], bearing: Self.pause)
      beats += 1
    }
    #expect((100...200).contains(beats))
    #expect(self.beat(&subject, answering: [2], bearing: Self.pause) == Self.pause)
    #expect(subject.replica.role == .leader)
  }

  @Test("A read or a proposal ends the pause at once", arguments: [Event.read(1), .propose(1, byteCount: 10)])
  func use(_ event: Event) throws {
    var subject = try self.leader()
    while self.wait(subject) < 100 { self.beat(&subject, bearing: Self.pause) }
    subject.step(event)
    #expect(self.wait(subject) <= Self.usual)
    #expect(self.beat(&subject, bearing: Self.pause) == 0)
    #expect(self.wait(subject) <= Self.usual)
  }

  @Test("A leader without answers after a pause steps down, but only after asking again")
  func silence() throws {
    var subject = try self.leader()
    while self.wait(subject) < 100 { self.beat(&subject, bearing: Self.pause) }
    let start = subject.milliseconds
    while subject.replica.role == .leader { self.beat(&subject, answering: [], bearing: 0) }
    #expect((600...700).contains(subject.milliseconds - start))
  }

  @Test("A leader stays when a read comes at the end of a pause and its timer fires late")
  func lateRead() throws {
    var subject = try self.leader()
    while self.wait(subject) < 100 { self.beat(&subject, bearing: Self.pause) }
    subject.milliseconds += self.wait(subject) - 1
    #expect(!subject.step(.read(1)).sent.isEmpty)
    subject.milliseconds += 5
    subject.step(.wake)
    #expect(subject.replica.role == .leader)
    #expect(self.beat(&subject, bearing: Self.pause) == 0)
    #expect(subject.replica.role == .leader)
  }

  @Test("A returning member that cannot wait ends the pause")
  func formerRelease() throws {
    var subject = try self.leader()
    while self.wait(subject) < 100 { self.beat(&subject, answering: [2], bearing: Self.pause) }
    var rounds: [HeartbeatRound] = []
    for case .heartbeat(let round, _, _) in subject.wake().sent(to: 3) { rounds.append(round) }
    let round = try #require(rounds.last)
    subject.hear(3, 5, .heartbeatReply(round: round, isWritable: true))
    let answer = Message(
      incarnation: GroupIncarnation(7), term: 5, body: .heartbeatReply(round: round, isWritable: true),
      pause: Self.pause)
    subject.step(.received(answer, from: 2))
    #expect(self.wait(subject) <= Self.usual)
  }

  @Test("Followers wait through an announced pause and refuse candidates meanwhile")
  func following() throws {
    var subject = try self.subject()
    let heartbeat = Message(
      incarnation: GroupIncarnation(7), term: 4, body: .heartbeat(round: 1, commit: 0), pause: Self.pause)
    subject.milliseconds += 10
    let answers = subject.step(.received(heartbeat, from: 3))
    #expect(answers.contains { if case .send(let answer, to: 3) = $0 { answer.pause == Self.pause } else { false } })
    #expect((419...570).contains(self.wait(subject)))
    // An append does not change the announced pause.
    subject.milliseconds += 10
    subject.hear(3, 4, .append(after: .zero, entries: [], commit: 0))
    #expect((409...560).contains(self.wait(subject)))
    subject.milliseconds += 400
    #expect(subject.hear(2, 5, .voteRequest(last: .zero, isTransfer: false)).isEmpty)
    // The next heartbeat ends the pause.
    subject.hear(3, 4, .heartbeat(round: 2, commit: 0))
    #expect((149...300).contains(self.wait(subject)))
  }

  @Test("Followers stop waiting through a pause when the leader's process has ended")
  func end() throws {
    var subject = try self.subject()
    let heartbeat = Message(
      incarnation: GroupIncarnation(7), term: 4, body: .heartbeat(round: 1, commit: 0, isLeased: false),
      pause: Self.pause)
    subject.milliseconds += 10
    subject.step(.received(heartbeat, from: 3))
    subject.milliseconds += 200
    subject.step(.ended(3))
    #expect(self.wait(subject) == 7)
    #expect(subject.hear(2, 4, .preVoteRequest(last: .zero)).sent == [Sent(2, .preVoteReply(for: 5, granted: true))])
  }

  @Test("Followers never wait longer than their own settings allow")
  func bound() throws {
    var subject = try Subject()
    let heartbeat = Message(
      incarnation: GroupIncarnation(7), term: 4, body: .heartbeat(round: 1, commit: 0), pause: .max)
    subject.step(.received(heartbeat, from: 3))
    #expect(self.wait(subject) <= 300)
  }
}
