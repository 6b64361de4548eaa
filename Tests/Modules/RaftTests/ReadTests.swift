// SPDX-License-Identifier: Apache-2.0

import Raft
import Testing

@Suite("Reads")
struct ReadTests {
  @Test("A read on a leader waits for a heartbeat round that began after it")  // Dissertation, 6.4
  func round() throws {
    var subject = try Subject()
    subject.lead()
    let effects = subject.step(.read(1), .read(2))
    #expect(effects.sent == [2, 3].map { Sent($0, .heartbeat(round: 2, commit: $0 == 2 ? 1 : 0)) })
    #expect(subject.hear(2, 5, .heartbeatReply(round: 1, isWritable: true)).isEmpty)
    #expect(
      subject.hear(3, 5, .heartbeatReply(round: 2, isWritable: true)) == [
        .readReady(1, at: 1), .readReady(2, at: 1),
      ])
  }

  @Test("Reads that arrive while two rounds are pending share the next round")
  func sharedRound() throws {
    var subject = try Subject()
    subject.lead()
    subject.hear(2, 5, .heartbeatReply(round: 1, isWritable: true))
    let asked = (1...100).flatMap { subject.step(.read(ReadID(rawValue: $0))).sent(to: 2) }
    #expect(asked == [.heartbeat(round: 2, commit: 1), .heartbeat(round: 3, commit: 1)])
    let first = subject.hear(2, 5, .heartbeatReply(round: 2, isWritable: true))
    #expect(first.sent(to: 2) == [.heartbeat(round: 4, commit: 1)])
    #expect(first.contains(.readReady(1, at: 1)))
    let rest = subject.hear(2, 5, .heartbeatReply(round: 4, isWritable: true))
    #expect(rest == (2...100).map { .readReady(ReadID(rawValue: $0), at: 1) })
  }

  @Test("A read asks the fastest member first, and the others if that one does not answer soon")
  func quickest() throws {
    var subject = try Subject()
    subject.lead()
    subject.hear(3, 5, .heartbeatReply(round: 1, isWritable: true))
    #expect(subject.step(.read(1)).sent == [Sent(3, .heartbeat(round: 2, commit: 0))])
    let begin = subject.milliseconds
    #expect(subject.wake().sent == [Sent(2, .heartbeat(round: 2, commit: 1))])
    #expect(subject.milliseconds < begin + 10)
    #expect(subject.hear(2, 5, .heartbeatReply(round: 2, isWritable: true)) == [.readReady(1, at: 1)])
    // The member that answered is the fastest from now on.
    #expect(subject.step(.read(2)).sent == [Sent(2, .heartbeat(round: 3, commit: 1))])
    #expect(subject.hear(2, 5, .heartbeatReply(round: 3, isWritable: true)) == [.readReady(2, at: 1)])
    #expect(subject.replica.wakeAt > Instant(nanoseconds: subject.now.nanoseconds + 10_000_000))
  }

  @Test("A read asks all members if another read is waiting or the fastest member is unreachable")
  func others() throws {
    var subject = try Subject()
    subject.lead()
    subject.hear(2, 5, .heartbeatReply(round: 1, isWritable: true))
    #expect(subject.step(.read(1)).sent(to: 3).isEmpty)
    var other = subject
    #expect(subject.step(.read(2)).sent(to: 3) == [.heartbeat(round: 3, commit: 0)])
    #expect(
      subject.hear(3, 5, .heartbeatReply(round: 3, isWritable: true)) == [.readReady(1, at: 1), .readReady(2, at: 1)])
    other.step(.unreachable(2))
    #expect(other.replica.wakeAt <= other.now)
    #expect(other.step(.wake).sent(to: 3) == [.heartbeat(round: 2, commit: 0)])
  }

  @Test("A read waits until the leader has committed an entry of its term")
  func termCommit() throws {
    var subject = try Subject(log: commands(4))
    subject.elect()
    subject.step(.read(1))
    #expect(subject.hear(2, 5, .heartbeatReply(round: 1, isWritable: true)).isEmpty)
    let committed = subject.hear(2, 5, .appendReply(.matched(2)))
    #expect(committed.sent(to: 2) == [.heartbeat(round: 2, commit: 2)])
    #expect(subject.hear(2, 5, .heartbeatReply(round: 2, isWritable: true)) == [.readReady(1, at: 2)])
  }

  @Test("A stream of reads does not keep a leader from detecting lost messages")
  func losses() throws {
    var subject = try Subject()
    subject.lead()
    // Member 2 answers at once. Member 3 receives nothing, and still lacks entries.
    var probeCount = 0
    for number in 1...200 {
      subject.milliseconds += 5
      var effects = subject.step(.wake, .read(ReadID(rawValue: UInt64(number))))
      while !effects.isEmpty {
        probeCount += effects.sent(to: 3).count { if case .append = $0 { true } else { false } }
        let rounds = effects.sent(to: 2).compactMap { if case .heartbeat(let round, _, _) = $0 { round } else { nil } }
        effects = rounds.flatMap { subject.hear(2, 5, .heartbeatReply(round: $0, isWritable: true)) }
      }
    }
    // In one second, with a heartbeat every 30 ms.
    #expect(probeCount >= 20)
  }

  @Test("A read fails if leadership ends before it is confirmed")
  func lost() throws {
    var subject = try Subject()
    subject.lead()
    subject.step(.read(1))
    #expect(subject.hear(3, 6, .termNotice).contains(.readFailed(1, .leadershipLost)))
  }

  @Test("A read in a group of one needs no messages")
  func alone() throws {
    var subject = try Subject(of: [1])
    subject.step(.wake)
    #expect(subject.step(.read(1)) == [.readReady(1, at: 1)])
  }

  @Test("A follower asks the leader once for all reads of a turn")
  func follower() throws {
    var subject = try Subject()
    #expect(subject.step(.read(1)) == [.readFailed(1, .noLeader)])
    subject.hear(2, 4, .heartbeat(round: 1, commit: 0))
    let bodies = subject.step(.read(2), .read(3)).sent(to: 2)
    guard case .readRequest(let nonce) = try #require(bodies.first), bodies.count == 1 else {
      Issue.record("\(bodies)")
      return
    }
    #expect(subject.hear(2, 4, .readReply(nonce, index: 7)) == [.readReady(2, at: 7), .readReady(3, at: 7)])
    #expect(subject.hear(2, 4, .readReply(nonce, index: 8)).isEmpty)
  }

  @Test("A read on a follower fails if the leader changes or does not answer")
  func followerFails() throws {
    var subject = try Subject()
    subject.hear(2, 4, .heartbeat(round: 1, commit: 0))
    subject.step(.read(1))
    #expect(subject.hear(3, 5, .heartbeat(round: 1, commit: 0)).contains(.readFailed(1, .leadershipLost)))
    subject.step(.read(2))
    for round: UInt64 in 2...12 {
      subject.milliseconds += 30
      subject.hear(3, 5, .heartbeat(round: HeartbeatRound(round), commit: 0))
    }
    #expect(subject.step(.wake).contains(.readFailed(2, .timeout)))
  }

  @Test("A read on a follower needs no further heartbeat if its entries arrive after the answer")
  func lateEntries() throws {
    var subject = try Subject()
    subject.hear(2, 4, .heartbeat(round: 1, commit: 0))
    guard case .readRequest(let nonce)? = subject.step(.read(1)).sent(to: 2).first else {
      Issue.record("It asks nobody.")
      return
    }
    #expect(subject.hear(2, 4, .readReply(nonce, index: 1)) == [.readReady(1, at: 1)])
    let effects = subject.hear(2, 4, .append(after: .zero, entries: commands(4, 4), commit: 0))
    #expect(effects.contains(.apply(through: 1)))
  }

  @Test("The number of waiting reads is limited")
  func limit() throws {
    var subject = try Subject { $0.pendingReadsMax = 1 }
    subject.lead()
    #expect(subject.step(.read(1), .read(2)).contains(.readFailed(2, .tooManyReads)))
  }
}

/// A follower's read request also proves that the follower had not voted in a later term when it sent the request.
@Suite("Read requests from followers")
struct FollowerReadTests {
  private let nonce = ReadNonce(rawValue: 99)

  @Test("The leader answers at once if it forms a majority with the follower")
  func majority() throws {
    var subject = try Subject()
    subject.lead()
    #expect(subject.hear(3, 5, .readRequest(self.nonce)).sent == [Sent(3, .readReply(self.nonce, index: 1))])
  }

  @Test("Only the leader of the current term answers")
  func noLeader() throws {
    var follower = try Subject(2)
    #expect(follower.hear(3, 4, .readRequest(self.nonce)).sent == [Sent(3, .readReply(self.nonce, index: nil))])
    var subject = try Subject()
    subject.lead()
    #expect(subject.hear(3, 4, .readRequest(self.nonce)).isEmpty)
    #expect(subject.hear(3, 6, .readRequest(self.nonce)).sent(to: 3) == [.readReply(self.nonce, index: nil)])
  }

  @Test("A request confirms no other read, because it may be old")
  func others() throws {
    var subject = try Subject()
    subject.lead()
    subject.step(.read(1))
    #expect(
      subject.hear(3, 5, .readRequest(self.nonce)) == [.send(subject.message(.readReply(self.nonce, index: 1)), to: 3)])
    #expect(subject.hear(2, 5, .heartbeatReply(round: 2, isWritable: true)) == [.readReady(1, at: 1)])
  }

  @Test("A request does not extend the lease")
  func lease() throws {
    var subject = try Subject { $0.clockDriftBound = ClockDriftBound(perThousand: 100) }
    subject.lead()
    subject.hear(3, 5, .readRequest(self.nonce))
    #expect(!subject.replica.status.holdsLease)
  }

  @Test("A request waits until the leader has committed an entry of its term")
  func termCommit() throws {
    var subject = try Subject(log: commands(4))
    subject.elect()
    #expect(subject.hear(3, 5, .readRequest(self.nonce)).isEmpty)
    let committed = subject.hear(2, 5, .appendReply(.matched(2)))
    #expect(committed.sent(to: 3).contains(.readReply(self.nonce, index: 2)))
  }

  @Test("In a larger group, a request needs one answer less than the leader's own read")
  func largerGroup() throws {
    var subject = try Subject(of: [1, 2, 3, 4, 5])
    subject.elect(by: 2, 3)
    for member: MemberID in [2, 3] { subject.hear(member, 5, .appendReply(.matched(1))) }
    let question = Event.received(subject.message(.readRequest(self.nonce)), from: 4)
    #expect(subject.step(.read(1), question).sent(to: 4) == [.heartbeat(round: 2, commit: 0)])
    // Another answer from the same follower does not count again.
    #expect(subject.hear(4, 5, .heartbeatReply(round: 2, isWritable: true)).isEmpty)
    let answer = Effect.send(subject.message(.readReply(self.nonce, index: 1)), to: 4)
    #expect(subject.hear(5, 5, .heartbeatReply(round: 2, isWritable: true)) == [.readReady(1, at: 1), answer])

    #expect(subject.step(.read(2), question).sent(to: 4) == [.heartbeat(round: 3, commit: 0)])
    #expect(subject.hear(5, 5, .heartbeatReply(round: 3, isWritable: true)) == [answer])
    #expect(subject.hear(2, 5, .heartbeatReply(round: 3, isWritable: true)) == [.readReady(2, at: 1)])
  }

  @Test("A request from a learner needs a majority of the voters")
  func learner() throws {
    var subject = try Subject(learners: [4])
    subject.lead()
    #expect(subject.hear(4, 5, .readRequest(self.nonce)).sent(to: 4) == [.heartbeat(round: 2, commit: 0)])
    #expect(subject.hear(4, 5, .heartbeatReply(round: 2, isWritable: true)).isEmpty)
    #expect(
      subject.hear(2, 5, .heartbeatReply(round: 2, isWritable: true)).sent
        == [Sent(4, .readReply(self.nonce, index: 1))])
  }

  @Test("A request needs both majorities while the membership is joint")  // Dissertation, 4.3
  func joint() throws {
    var subject = try Subject()
    subject.lead()
    subject.step(.changeMembership(1, to: try members([1, 4, 5]), expecting: 0))
    #expect(subject.replica.membership.isJoint)
    // With the leader, this is a majority of the old voters only.
    #expect(subject.hear(2, 5, .readRequest(self.nonce)).sent(to: 2) == [.heartbeat(round: 2, commit: 1)])
    #expect(subject.hear(3, 5, .heartbeatReply(round: 2, isWritable: true)).sent(to: 2).isEmpty)
    #expect(
      subject.hear(5, 5, .heartbeatReply(round: 2, isWritable: true)).sent(to: 2)
        == [.readReply(self.nonce, index: 1)])
  }
}

@Suite("Leases")
struct LeaseTests {
  private func leader(perThousand: UInt64 = 100) throws -> Subject {
    var subject = try Subject { $0.clockDriftBound = ClockDriftBound(perThousand: perThousand) }
    subject.lead()
    subject.hear(2, 5, .heartbeatReply(round: 1, isWritable: true))
    return subject
  }

  @Test("A lease is the promised time minus the greatest error of two clocks")
  func bound() {
    #expect(ClockDriftBound(perThousand: 0).leaseDuration(of: 150) == 150)
    #expect(ClockDriftBound(perThousand: 100).leaseDuration(of: 150_000) == 122_727)
    #expect(ClockDriftBound(perThousand: 5000).leaseDuration(of: 150_000) == 75)
    #expect(ClockDriftBound(perThousand: 999).leaseDuration(of: .max) == UInt64.max / 1999)
  }

  @Test("A leader with a lease serves reads without a message")  // Dissertation, 6.4.1
  func serves() throws {
    var subject = try self.leader()
    #expect(subject.step(.read(1)) == [.readReady(1, at: 1)])
    subject.milliseconds += 122
    #expect(subject.step(.read(2)) == [.readReady(2, at: 1)])
    subject.milliseconds += 1
    #expect(!subject.step(.read(3)).contains(.readReady(3, at: 1)))
  }

  @Test("A lease starts when the heartbeat round was sent, not when it was answered")
  func sent() throws {
    var subject = try Subject { $0.clockDriftBound = ClockDriftBound(perThousand: 100) }
    subject.lead()
    subject.milliseconds += 100
    subject.hear(2, 5, .heartbeatReply(round: 1, isWritable: true))
    #expect(subject.replica.status.holdsLease)
    subject.milliseconds += 23
    #expect(!subject.step(.read(1)).contains(.readReady(1, at: 1)))
  }

  @Test("A lease expires while its process is suspended")
  func stopped() throws {
    var subject = try self.leader()
    subject.milliseconds += 60_000
    #expect(!subject.step(.read(1)).contains(.readReady(1, at: 1)))
  }

  @Test("A leader gives up its lease before it transfers leadership, for the rest of the term")  // 3.10, 6.4.1
  func transfer() throws {
    var subject = try self.leader()
    subject.step(.transferLeadership(to: 2))
    #expect(!subject.step(.read(1)).contains(.readReady(1, at: 1)))
    for _ in 2..<20 {
      for case .heartbeat(let round, _, _) in subject.wake().sent(to: 2) {
        subject.hear(2, 5, .heartbeatReply(round: round, isWritable: true))
      }
    }
    #expect(subject.replica.status.transferTarget == nil)
    #expect(subject.replica.role == .leader)
    #expect(!subject.replica.status.holdsLease)
  }

  @Test("Without a bound on clock errors a leader has no lease")
  func unbounded() throws {
    var subject = try Subject()
    subject.lead()
    subject.hear(2, 5, .heartbeatReply(round: 1, isWritable: true))
    #expect(!subject.replica.status.holdsLease)
  }
}
