// SPDX-License-Identifier: Apache-2.0

import Raft
import Testing

@Suite("The leader's log")
struct LeaderLogTests {
  private let noop = EntryHeader(term: 5, kind: .noop)
  private let command = EntryHeader(term: 5, kind: .command, byteCount: 10)

  @Test("A leader begins with an entry of its own term and sends it to all members")  // Dissertation, 3.6.2
  func noopFirst() throws {
    var subject = try Subject(log: commands(3))
    let effects = subject.elect()
    for member: MemberID in [2, 3] {
      #expect(
        effects.sent(to: member) == [
          .heartbeat(round: 1, commit: 0), .append(after: position(1, 3), entries: [self.noop], commit: 0),
        ])
    }
  }

  @Test("All proposals of a turn share one write and one message to each follower")
  func batching() throws {
    var subject = try Subject()
    subject.lead()
    subject.hear(3, 5, .appendReply(.matched(1)))
    subject.persistsAtOnce = false
    let effects = subject.step((1...10).map { .propose(ProposalID(rawValue: $0), byteCount: 10) })
    let entries = Array(repeating: self.command, count: 10)
    #expect(effects.sent == [2, 3].map { Sent($0, .append(after: position(1, 5), entries: entries, commit: 1)) })
    #expect(effects.writes.map(\.entries) == [entries])
    #expect(effects.contains(.accepted(10, at: position(11, 5))))
  }

  @Test("Entries are sent before they are on the leader's disk, and a majority of followers can commit them")
  func asynchronous() throws {
    // 10.2.1
    var subject = try Subject()
    subject.lead()
    subject.hear(3, 5, .appendReply(.matched(1)))
    subject.persistsAtOnce = false
    subject.step(.propose(1, byteCount: 10))
    subject.hear(2, 5, .appendReply(.matched(2)))
    #expect(subject.replica.commit == 1)
    #expect(!subject.hear(3, 5, .appendReply(.matched(2))).contains(.apply(through: 2)))
    #expect(subject.replica.commit == 2)
    #expect(subject.step(.persisted(3)).contains(.apply(through: 2)))
  }

  @Test("The leader counts its own disk only after the write has finished")
  func ownDisk() throws {
    var subject = try Subject()
    subject.lead()
    subject.persistsAtOnce = false
    subject.step(.propose(1, byteCount: 10))
    subject.hear(2, 5, .appendReply(.matched(2)))
    #expect(subject.replica.commit == 1)
    subject.step(.persisted(3))
    #expect(subject.replica.commit == 2)
  }

  @Test("An entry of an earlier term is committed only together with one of the current term")  // Figure 3.7
  func figure8() throws {
    var subject = try Subject(of: [1, 2, 3, 4, 5], log: commands(2, 4))
    subject.elect(by: 2, 3)
    subject.hear(2, 5, .appendReply(.matched(2)))
    subject.hear(3, 5, .appendReply(.matched(2)))
    #expect(subject.replica.commit == 0)
    subject.hear(2, 5, .appendReply(.matched(3)))
    #expect(subject.hear(3, 5, .appendReply(.matched(3))).contains(.apply(through: 3)))
  }

  @Test("Entries are sent without waiting for answers, up to the window's size")
  func window() throws {
    var subject = try Subject { $0.appendsInFlightMax = 2 }
    subject.lead()
    for number: UInt64 in 1...5 { subject.step(.propose(ProposalID(rawValue: number), byteCount: 10)) }
    // Two messages are pending. The other three entries leave together after the first answer.
    let effects = subject.hear(2, 5, .appendReply(.matched(2)))
    #expect(
      effects.sent(to: 2) == [
        .append(after: position(3, 5), entries: [self.command, self.command, self.command], commit: 2)
      ])
  }

  @Test("Messages are limited by bytes and by entries")
  func sizes() throws {
    var subject = try Subject {
      $0.bytesPerAppendMax = 100
      $0.entriesPerAppendMax = 3
    }
    subject.lead()
    let sizes = [60, 60, 500, 1, 1, 1, 1]
    let events = sizes.enumerated().map { Event.propose(ProposalID(rawValue: UInt64($0)), byteCount: $1) }
    let bodies = subject.step(events).sent(to: 2)
    let counts: [[Int]] = bodies.map {
      if case .append(_, let entries, _) = $0 { entries.map(\.byteCount) } else { [] }
    }
    #expect(counts == [[60], [60], [500], [1, 1, 1], [1]])
  }

  @Test("The leader probes with one message at a time until the logs match, then streams")
  func probing() throws {
    var subject = try Subject(log: commands(1, 2, 3, 4))
    subject.elect()
    subject.step(.propose(1, byteCount: 10))
    #expect(subject.replica.progress(of: 3)?.replication == .probing)
    // The follower has only entries 1 and 2, both of term 1.
    let hint = position(2, 1)
    let effects = subject.hear(3, 5, .appendReply(.mismatched(after: 4, hint: hint)))
    #expect(
      effects.sent(to: 3).first
        == .append(
          after: position(1, 1), entries: commands(2, 3, 4) + [self.noop, self.command], commit: 0))
    subject.hear(3, 5, .appendReply(.matched(6)))
    #expect(subject.replica.progress(of: 3)?.replication == .replicating)
  }

  @Test("Unanswered messages are repeated after a timeout, first without entries")
  func silence() throws {
    var subject = try Subject()
    subject.lead()
    var bodies: [Message.Body] = []
    for round: UInt64 in 2..<8 {
      bodies += subject.wake().sent(to: 3)
      subject.hear(2, 5, .heartbeatReply(round: HeartbeatRound(round), isWritable: true))
    }
    #expect(bodies.contains(.append(after: .zero, entries: [], commit: 1)))
    #expect(!bodies.contains(.append(after: .zero, entries: [self.noop], commit: 1)))
  }

  @Test("The leader probes again after a broken connection")
  func unreachable() throws {
    var subject = try Subject()
    subject.lead()
    subject.step(.propose(1, byteCount: 10))
    let effects = subject.step(.unreachable(2))
    #expect(effects.sent(to: 2) == [.append(after: position(1, 5), entries: [], commit: 1)])
    let again = subject.hear(2, 5, .appendReply(.matched(1)))
    #expect(again.sent(to: 2) == [.append(after: position(1, 5), entries: [self.command], commit: 1)])
  }

  @Test("The leader asks about a late append, and sends its entries again only if the member reports a gap")
  func lateAppend() throws {
    var subject = try Subject()
    subject.lead()
    subject.step(.propose(1, byteCount: 10))
    subject.milliseconds += 400
    subject.hear(2, 5, .heartbeatReply(round: 1, isWritable: true))
    #expect(subject.wake().sent(to: 2).first == .append(after: position(2, 5), entries: [], commit: 1))
    #expect(subject.hear(2, 5, .appendReply(.matched(1))).sent(to: 2) == [])
    let again = subject.hear(2, 5, .appendReply(.mismatched(after: 2, hint: position(1, 5))))
    #expect(again.sent(to: 2) == [.append(after: position(1, 5), entries: [self.command], commit: 1)])
    // The member answers before the entry is on its disk.
    #expect(subject.hear(2, 5, .appendReply(.matched(1))).sent(to: 2) == [])
  }

  @Test("Uncommitted entries are limited, but one entry of any size fits")
  func tooMuch() throws {
    var subject = try Subject {
      $0.uncommittedBytesMax = 100
      $0.uncommittedEntriesMax = 4
    }
    subject.lead()
    #expect(subject.step(.propose(1, byteCount: 1000)).contains(.accepted(1, at: position(2, 5))))
    #expect(subject.step(.propose(2, byteCount: 1)) == [.rejected(2, .tooMuchInFlight)])
    subject.hear(2, 5, .appendReply(.matched(2)))
    for id: ProposalID in [3, 4, 5, 6] { subject.step(.propose(id, byteCount: 1)) }
    #expect(subject.step(.propose(7, byteCount: 1)) == [.rejected(7, .tooMuchInFlight)])
    #expect(subject.step(.propose(8, byteCount: -1)) == [.rejected(8, .tooLarge)])
  }

  @Test("Followers refuse proposals and name the leader")
  func notLeader() throws {
    var subject = try Subject()
    #expect(subject.step(.propose(1, byteCount: 1)) == [.rejected(1, .notLeader(leader: nil))])
    subject.hear(2, 4, .heartbeat(round: 1, commit: 0))
    #expect(subject.step(.propose(1, byteCount: 1)) == [.rejected(1, .notLeader(leader: 2))])
  }

  @Test("A member that cannot write gets no entries until it reports that it can")
  func unwritableFollower() throws {
    var subject = try Subject()
    subject.lead()
    subject.hear(3, 5, .appendReply(.unwritable))
    #expect(subject.step(.propose(1, byteCount: 1)).sent(to: 3).isEmpty)
    let effects = subject.hear(3, 5, .heartbeatReply(round: 1, isWritable: true))
    #expect(effects.sent(to: 3) == [.append(after: .zero, entries: [], commit: 1)])
  }
}

@Suite("A follower's log")
struct FollowerLogTests {
  @Test("A follower acknowledges durable entries only")
  func acknowledgement() throws {
    var subject = try Subject()
    subject.persistsAtOnce = false
    #expect(subject.hear(2, 4, .append(after: .zero, entries: commands(3, 4), commit: 0)).sent.isEmpty)
    #expect(subject.hear(2, 4, .append(after: position(2, 4), entries: commands(4), commit: 0)).sent.isEmpty)
    #expect(subject.step(.persisted(1)).sent == [Sent(2, .appendReply(.matched(2)))])
    #expect(subject.step(.persisted(2)).sent == [Sent(2, .appendReply(.matched(3)))])
  }

  @Test("A follower commits only entries that are known to match the leader's")  // Figure 3.1
  func commitIsBounded() throws {
    var subject = try Subject(log: commands(1, 2, 2, 2))
    let effects = subject.hear(2, 4, .append(after: position(1, 1), entries: commands(2), commit: 4))
    #expect(effects.contains(.apply(through: 2)))
    #expect(subject.replica.commit == 2)
  }

  @Test("A follower replaces entries that conflict with the leader's")  // 3.5
  func truncation() throws {
    var subject = try Subject(log: commands(1, 2, 2, 2))
    subject.persistsAtOnce = false
    let effects = subject.hear(3, 4, .append(after: position(1, 1), entries: commands(2, 3), commit: 0))
    #expect(
      effects.writes == [
        Write(id: 1, hardState: nil, truncation: 3, firstIndex: 3, entries: commands(3))
      ])
    #expect(effects.sent == [Sent(3, .appendReply(.matched(2)))])
    #expect(subject.step(.persisted(1)).sent == [Sent(3, .appendReply(.matched(3)))])
  }

  @Test("A finished write does not acknowledge entries that were replaced meanwhile")
  func truncationInFlight() throws {
    var subject = try Subject()
    subject.persistsAtOnce = false
    subject.hear(2, 4, .append(after: .zero, entries: commands(3, 3, 3), commit: 0))
    subject.hear(3, 5, .append(after: position(1, 3), entries: commands(5, 5), commit: 0))
    #expect(subject.step(.persisted(1)).sent.isEmpty)
    #expect(subject.step(.persisted(2)).sent == [Sent(3, .appendReply(.matched(3)))])
  }

  @Test("A delayed message does not remove newer entries")
  func lateMessage() throws {
    var subject = try Subject()
    subject.hear(2, 4, .append(after: .zero, entries: commands(4, 4, 4), commit: 0))
    #expect(
      subject.hear(2, 4, .append(after: .zero, entries: commands(4), commit: 0)).sent
        == [Sent(2, .appendReply(.matched(3)))])
    #expect(subject.replica.last == position(3, 4))
  }

  @Test("A follower's refusal names the last entry that may match, one term at a time")  // 3.5, end
  func hints() throws {
    var subject = try Subject(log: commands(1, 1, 2, 2, 2))
    let behind = subject.hear(2, 4, .append(after: position(9, 4), entries: [], commit: 0))
    #expect(behind.sent == [Sent(2, .appendReply(.mismatched(after: 9, hint: position(5, 2))))])
    let other = subject.hear(2, 4, .append(after: position(5, 1), entries: [], commit: 0))
    #expect(other.sent == [Sent(2, .appendReply(.mismatched(after: 5, hint: position(2, 1))))])
  }

  @Test("Any two logs find their common beginning within a few messages")
  func backtracking() throws {
    var random = SeededGenerator(seed: 1)
    for _ in 0..<200 {
      let common = Int.random(in: 0...30, using: &random)
      func tail(_ terms: ClosedRange<UInt64>) -> [UInt64] {
        (0..<Int.random(in: 0...40, using: &random)).map { _ in UInt64.random(in: terms, using: &random) }.sorted()
      }
      let start = (0..<common).map { _ in UInt64.random(in: 1...3, using: &random) }.sorted()
      // An index and a term identify an entry, so the two different tails need different terms.
      let own = (start + tail(4...9).map { $0 * 2 }).map { EntryHeader(term: Term($0), kind: .command) }
      let theirs = (start + tail(4...9).map { $0 * 2 + 1 }).map { EntryHeader(term: Term($0), kind: .command) }
      var leader = try Subject(1, of: [1, 2, 3], term: 30, log: own)
      var follower = try Subject(2, of: [1, 2, 3], term: 30, log: theirs)
      var toFollower = leader.elect(by: 3).sent(to: 2)
      var count = 0
      while let body = toFollower.popLast(), count < 50 {
        count += 1
        for answer in follower.hear(1, 31, body).sent(to: 1) { toFollower += leader.hear(2, 31, answer).sent(to: 2) }
      }
      #expect(follower.replica.last == leader.replica.last)
      #expect(count <= 20)
    }
  }

  @Test("A follower with a full disk takes no entries, but votes and answers heartbeats")
  func fullDisk() throws {
    var subject = try Subject()
    subject.step(.setWritable(false))
    #expect(
      subject.hear(2, 4, .append(after: .zero, entries: commands(4), commit: 0)).sent
        == [Sent(2, .appendReply(.unwritable))])
    #expect(
      subject.hear(2, 4, .heartbeat(round: 3, commit: 0)).sent
        == [Sent(2, .heartbeatReply(round: 3, isWritable: false))])
    subject.milliseconds += 200
    #expect(
      subject.hear(3, 5, .voteRequest(last: .zero, isTransfer: false)).sent == [Sent(3, .voteReply(granted: true))])
  }
}
