// SPDX-License-Identifier: Apache-2.0

import Raft
import Testing

@Suite("The write ledger")
struct WriteTrackerTests {
  private func log(_ terms: UInt64...) throws -> LogHeaders {
    var log = LogHeaders(base: .zero, membership: try members([1]))
    for term in terms { log.append(EntryHeader(term: Term(term), kind: .command)) }
    return log
  }

  private let hardState = HardState(term: 9, vote: 1)

  @Test("Each entry is written once, and term and vote only when they change")
  func handsOver() throws {
    var ledger = WriteTracker(persisted: 0)
    var log = try self.log(1, 1)
    #expect(
      ledger.nextWrite(log, self.hardState, at: .zero)?.entries
        == commands(1, 1).map { header in
          EntryHeader(term: header.term, kind: .command)
        })
    #expect(ledger.nextWrite(log, self.hardState, at: .zero) == nil)
    log.append(EntryHeader(term: 2, kind: .noop))
    ledger.hardStateChanged()
    let write = ledger.nextWrite(log, self.hardState, at: .zero)
    #expect(write?.firstIndex == 3)
    #expect(write?.hardState == self.hardState)
    #expect(ledger.pendingHardStateWrite == 2)
    #expect(ledger.persisted == 0)
    #expect(ledger.completed(2) == true)
    #expect(ledger.persisted == 3)
    #expect(ledger.pendingHardStateWrite == nil)
    #expect(ledger.completed(3) == false)
  }

  @Test("A finished write does not make entries durable that were truncated after it began")
  func truncation() throws {
    var ledger = WriteTracker(persisted: 0)
    _ = ledger.nextWrite(try self.log(1, 1, 1), self.hardState, at: .zero)
    ledger.truncated(from: 2)
    let write = ledger.nextWrite(try self.log(1, 2), self.hardState, at: .zero)
    #expect(write?.truncation == 2)
    #expect(write?.firstIndex == 2)
    #expect(ledger.completed(1) == true)
    #expect(ledger.persisted == 1)
    #expect(ledger.completed(2) == true)
    #expect(ledger.persisted == 2)
  }

  @Test("Entries that were never written need no truncation")
  func nothingToTruncate() throws {
    var ledger = WriteTracker(persisted: 1)
    ledger.truncated(from: 2)
    #expect(ledger.nextWrite(try self.log(1, 2), self.hardState, at: .zero)?.truncation == nil)
  }
}

@Suite("Disk problems")
struct RaftDiskTests {
  @Test("A stalled disk ends leadership, in favour of the most advanced member")
  func stall() throws {
    var subject = try Subject { $0.storageStallLimit = .milliseconds(100) }
    subject.lead()
    subject.hear(3, 5, .appendReply(.matched(1)))
    subject.persistsAtOnce = false
    subject.step(.propose(1, byteCount: 1))
    subject.hear(3, 5, .appendReply(.matched(2)))
    var effects: [Effect] = []
    for round: UInt64 in 2..<7 where subject.replica.role == .leader {
      subject.hear(2, 5, .heartbeatReply(round: HeartbeatRound(round - 1), isWritable: true))
      effects += subject.wake()
    }
    #expect(subject.replica.role == .follower)
    #expect(effects.sent(to: 3).contains(.timeoutNow))
    #expect(subject.now <= Instant(nanoseconds: 2_000_000_000))
    // The member does not campaign again before its disk answers.
    #expect(subject.wake().sent.isEmpty)
    subject.step(.persisted(3))
    #expect(!subject.wake().sent.isEmpty)
  }

  @Test("By default, a leader steps down when a write has waited for one second")
  func defaultStallLimit() throws {
    var subject = try Subject()
    subject.lead()
    subject.persistsAtOnce = false
    subject.step(.propose(1, byteCount: 1))
    let start = subject.milliseconds
    while subject.replica.role == .leader, subject.milliseconds < start + 3_000 {
      // A follower answers each heartbeat, so only the disk can end the leadership.
      for case .heartbeat(let round, _, _) in subject.wake().sent(to: 2) {
        subject.hear(2, 5, .heartbeatReply(round: round, isWritable: true))
      }
    }
    #expect(subject.replica.role == .follower)
    #expect((1_000...1_100).contains(subject.milliseconds - start))
  }

  @Test("A disk that the driver reports as stalled ends leadership at once")
  func declared() throws {
    var subject = try Subject()
    subject.lead()
    #expect(subject.step(.storageStalled(true)).sent(to: 2) == [.timeoutNow])
    #expect(subject.replica.role == .follower)
  }

  @Test("A full disk refuses proposals and transfers leadership; reads continue if no member can take over")
  func full() throws {
    var subject = try Subject()
    subject.lead()
    subject.step(.setWritable(false))
    #expect(subject.replica.status.transferTarget == 2)
    #expect(subject.step(.propose(1, byteCount: 1)) == [.rejected(1, .transferring(to: 2))])
    var alone = try Subject(of: [1])
    alone.step(.wake)
    #expect(alone.step(.setWritable(false)).isEmpty)
    #expect(alone.step(.propose(1, byteCount: 1)) == [.rejected(1, .unwritable)])
    #expect(alone.step(.read(1)) == [.readReady(1, at: 1)])
  }

  @Test("A leader with a full disk goes on if the members that can write are no majority")
  func fullWithoutSuccessor() throws {
    var subject = try Subject()
    subject.lead()
    subject.hear(3, 5, .heartbeatReply(round: 1, isWritable: false))
    subject.step(.setWritable(false))
    #expect(subject.replica.status.transferTarget == nil)
    subject.hear(3, 5, .heartbeatReply(round: 1, isWritable: true))
    subject.wake()
    #expect(subject.replica.status.transferTarget == 2)
  }

  @Test("A write that waits for space does not end leadership, as one to a disk that hangs does")
  func fullForLong() throws {
    var subject = try Subject(of: [1]) { $0.storageStallLimit = .milliseconds(100) }
    subject.step(.wake)
    subject.persistsAtOnce = false
    subject.step(.propose(1, byteCount: 1))
    subject.step(.setWritable(false))
    #expect(subject.replica.wakeAt == .never)
    subject.milliseconds += 1000
    subject.step(.wake)
    #expect(subject.step(.read(1)) == [.readReady(1, at: 1)])
    // The disk has space again, and gets time for the write.
    subject.step(.setWritable(true))
    #expect(subject.replica.role == .leader)
    subject.wake()
    #expect(subject.replica.role == .follower)
  }

  @Test("If a majority has no space for an entry, but for others, one of these members leads and replaces the entry")
  func blocked() throws {
    var subject = try Subject(log: commands(3, 4, 4))
    subject.elect()
    subject.hear(2, 5, .appendReply(.matched(1)))
    subject.hear(3, 5, .appendReply(.matched(2)))
    for member: MemberID in [2, 3] { subject.hear(member, 5, .appendReply(.unwritable)) }
    // As long as the members report that they cannot write, they may have no space for any entry, and could not lead.
    for _ in 0..<20 {
      subject.wake()
      for member: MemberID in [2, 3] { subject.hear(member, 5, .heartbeatReply(round: 1, isWritable: false)) }
    }
    #expect(subject.replica.role == .leader)
    // Both can write again, and refuse the same entry.
    for member: MemberID in [2, 3] {
      subject.wake()
      #expect(subject.replica.role == .leader)
      #expect(!subject.hear(member, 5, .heartbeatReply(round: 1, isWritable: true)).sent(to: member).isEmpty)
      subject.hear(member, 5, .appendReply(.unwritable))
    }
    #expect(subject.wake().sent == [Sent(3, .timeoutNow)])
    #expect(subject.replica.role == .follower)
  }

  @Test("The number of messages that wait for the disk is bounded")
  func deferred() throws {
    var subject = try Subject()
    subject.milliseconds += 200
    subject.persistsAtOnce = false
    for term: UInt64 in 5..<3000 { subject.hear(2, Term(term), .voteRequest(last: .zero, isTransfer: true)) }
    #expect(subject.step(.persisted(WriteID(rawValue: 2995))).sent.count == 1)
  }

  @Test("A large write may take longer before the disk counts as stalled", arguments: [(1, 11), (15, 16), (60, 21)])
  func largeWrite(mebibytes: Int, seconds: Int) throws {
    var subject = try Subject(of: [1])
    subject.step(.wake)
    subject.persistsAtOnce = false
    subject.step(.propose(1, byteCount: mebibytes << 20))
    subject.milliseconds += UInt64(seconds * 1_000 - 100)
    subject.step(.wake)
    #expect(subject.replica.role == .leader)
    subject.milliseconds += 200
    subject.step(.wake)
    #expect(subject.replica.role != .leader)
  }
}
