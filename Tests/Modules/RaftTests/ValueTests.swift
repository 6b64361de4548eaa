// SPDX-License-Identifier: Apache-2.0

import Raft
import Testing

@Suite("Log headers")
struct LogHeadersTests {
  @Test("Log headers behave like a plain array")
  func model() throws {
    var random = SeededGenerator(seed: 3)
    let first = try members([1])
    for _ in 0..<50 {
      var log = LogHeaders(base: .zero, membership: first)
      var plain: [EntryHeader] = []
      var base = 0
      var term: UInt64 = 1
      for _ in 0..<300 {
        switch Int.random(in: 0..<20, using: &random) {
        case 0 where plain.count > base:
          let index = Int.random(in: base..<plain.count, using: &random)
          log.truncate(from: LogIndex(UInt64(index) + 1))
          plain.removeSubrange(index...)
        case 1 where plain.count > base:
          base = Int.random(in: base...plain.count, using: &random)
          log.compact(through: LogIndex(UInt64(base)))
        case 2: term += 1
        default:
          let kind: EntryHeader.Kind =
            switch Int.random(in: 0..<8, using: &random) {
            case 0: .noop
            case 1: .membership(try members([MemberID(UInt64.random(in: 1...9, using: &random))]))
            default: .command
            }
          let size = kind == .command ? Int.random(in: 0...100, using: &random) : 0
          plain.append(EntryHeader(term: Term(term), kind: kind, byteCount: size))
          log.append(plain[plain.count - 1])
        }
        #expect(log.count == plain.count - base)
        #expect(
          log.headers(from: log.compactedThrough.index.next, countMax: .max, byteCountMax: .max)
            == Array(plain[base...]))
        #expect(log.last == LogPosition(index: LogIndex(UInt64(plain.count)), term: plain.last?.term ?? .zero))
        let memberships = plain.compactMap { if case .membership(let membership) = $0.kind { membership } else { nil } }
        #expect(log.membership.membership == memberships.last ?? first)
      }
      #expect(log.term(at: LogIndex(UInt64(plain.count) + 1)) == nil)
      #expect(log.header(at: log.compactedThrough.index) == nil)
    }
  }

  @Test("Headers are returned up to a limit of entries and bytes, but at least one")
  func cut() throws {
    var log = LogHeaders(base: .zero, membership: try members([1]))
    for size in [50, 60, 10] { log.append(EntryHeader(term: 1, kind: .command, byteCount: size)) }
    #expect(log.headers(from: 1, countMax: 9, byteCountMax: 1).map(\.byteCount) == [50])
    #expect(log.headers(from: 1, countMax: 9, byteCountMax: 110).map(\.byteCount) == [50, 60])
    #expect(log.headers(from: 1, countMax: 1, byteCountMax: 110).map(\.byteCount) == [50])
    #expect(log.headers(from: 4, countMax: 9, byteCountMax: 110).isEmpty)
  }

  @Test("Headers tell the last position at which another log may match")
  func agreement() throws {
    var log = LogHeaders(base: .zero, membership: try members([1]))
    for header in commands(1, 1, 3, 3, 5) { log.append(header) }
    #expect(log.lastPosition(upTo: 9, termAtMost: 9) == position(5, 5))
    #expect(log.lastPosition(upTo: 5, termAtMost: 4) == position(4, 3))
    #expect(log.lastPosition(upTo: 4, termAtMost: 2) == position(2, 1))
    #expect(log.lastPosition(upTo: 4, termAtMost: 0) == .zero)
    log.compact(through: 3)
    #expect(log.lastPosition(upTo: 2, termAtMost: 9) == position(3, 3))
  }
}

@Suite("A follower's progress")
struct ProgressTests {
  @Test("One probe is sent at a time, and a window of appends once the logs match")
  func window() {
    var progress = ReplicationProgress(member: 2, next: 5, now: .zero)
    #expect(progress.maySend(appendsMax: 2, bytesMax: 100))
    progress.appendSent(through: 4, byteCount: 0, at: .zero)
    #expect(!progress.maySend(appendsMax: 2, bytesMax: 100))
    #expect(progress.logMatched(4, at: .zero) == true)
    progress.appendSent(through: 5, byteCount: 60, at: .zero)
    #expect(progress.maySend(appendsMax: 2, bytesMax: 100))
    progress.appendSent(through: 6, byteCount: 60, at: .zero)
    #expect(!progress.maySend(appendsMax: 3, bytesMax: 100))
    #expect(progress.logMatched(5, at: .zero) == true)
    #expect(progress.maySend(appendsMax: 2, bytesMax: 100))
    #expect(progress.next == 7)
  }

  @Test("Outdated refusals are ignored")
  func oldRefusals() {
    var progress = ReplicationProgress(member: 2, next: 5, now: .zero)
    progress.logMismatched(after: 9, hint: 1, at: .zero)
    #expect(progress.next == 5)
    progress.logMismatched(after: 4, hint: 2, at: .zero)
    #expect(progress.next == 3)
    _ = progress.logMatched(2, at: .zero)
    progress.logMismatched(after: 2, hint: 0, at: .zero)
    #expect(progress.state == .replicate)
    progress.logMismatched(after: 3, hint: 0, at: .zero)
    #expect(progress.state == .probe)
    #expect(progress.next == 3)
  }

  @Test("A follower that refuses entries which it has acknowledged is not probed in a loop")
  func forgetful() {
    var progress = ReplicationProgress(member: 2, next: 5, now: .zero)
    _ = progress.logMatched(4, at: .zero)
    progress.appendsLost(at: .zero)
    #expect(progress.state == .probe)
    progress.appendSent(through: 9, byteCount: 50, at: .zero)
    progress.logMismatched(after: 4, hint: 2, at: .zero)
    #expect(!progress.maySend(appendsMax: 2, bytesMax: 100))
    #expect(progress.hasTimedOutAppend(probeLimit: 30, limit: 100, at: Instant(nanoseconds: 30)))
    progress.appendsLost(at: Instant(nanoseconds: 30))
    #expect(progress.maySend(appendsMax: 2, bytesMax: 100))
    // The next probe has no entries.
    #expect(progress.unansweredProbes > 0)
    #expect(progress.next == 5)
  }

  @Test("After a timeout, sending restarts from the last known match")
  func silence() {
    var progress = ReplicationProgress(member: 2, next: 1, now: .zero)
    _ = progress.logMatched(3, at: .zero)
    progress.appendSent(through: 9, byteCount: 1, at: .zero)
    #expect(!progress.hasTimedOutAppend(probeLimit: 1, limit: 100, at: Instant(nanoseconds: 99)))
    #expect(progress.hasTimedOutAppend(probeLimit: 1, limit: 100, at: Instant(nanoseconds: 100)))
    progress.appendsLost(at: .zero)
    #expect(progress.state == .probe)
    #expect(progress.next == 4)
  }
}

@Suite("Heartbeat rounds")
struct HeartbeatRoundTrackerTests {
  @Test("The rounds remember when the last confirmed one began")
  func confirmed() {
    var rounds = HeartbeatRoundTracker()
    for time: UInt64 in [10, 20, 30] { _ = rounds.begin(at: Instant(nanoseconds: time)) }
    #expect(rounds.confirm(2) == true)
    #expect(rounds.confirmedRoundStart == Instant(nanoseconds: 20))
    #expect(rounds.confirm(1) == false)
    #expect(rounds.unconfirmedCount == 1)
  }

  @Test("The number of pending rounds is bounded")
  func bounded() {
    var rounds = HeartbeatRoundTracker()
    for time: UInt64 in 1...1000 { _ = rounds.begin(at: Instant(nanoseconds: time)) }
    #expect(rounds.unconfirmedCount <= 64)
  }
}

@Suite("Instants")
struct InstantTests {
  @Test("Instants do not overflow, and a replica's clock does not go back")
  func arithmetic() throws {
    #expect(Instant(nanoseconds: .max - 1).advanced(by: 5) == .never)
    var subject = try Subject()
    subject.lead()
    subject.milliseconds = 0
    subject.step(.read(1))
    #expect(subject.replica.role == .leader)
    #expect(subject.replica.wakeAt > Instant(nanoseconds: 1_000_000_000))
  }
}
