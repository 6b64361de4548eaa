// SPDX-License-Identifier: Apache-2.0

import Raft
import Testing

@Suite("Commit queries of followers with watchers")
struct CommitQueryTests {
  /// A follower of member 2 that has acknowledged entry 1, and does not know whether it is committed.
  private func follower(hasWatchers: Bool = true) throws -> Subject {
    var subject = try Subject()
    subject.replica.setHasWatchers(hasWatchers)
    let effects = subject.hear(2, 4, .append(after: position(0, 0), entries: commands(4), commit: 0))
    #expect(effects.sent == [Sent(2, .appendReply(.matched(1)))])
    return subject
  }

  private func queries(_ effects: [Effect]) -> [ReadNonce] {
    effects.sent(to: 2).compactMap { if case .readRequest(let nonce) = $0 { nonce } else { nil } }
  }

  /// Expects that the follower sends no query before its election timeout.
  private func expectNoFurtherQuery(_ subject: inout Subject) {
    for _ in 0..<100 where subject.replica.role == .follower { #expect(self.queries(subject.wake()).isEmpty) }
    #expect(subject.replica.role == .preCandidate)
  }

  @Test("A follower asks until it learns that the last entry is committed")
  func asksAgain() throws {
    var subject = try self.follower()
    let early = try #require(self.queries(subject.wake()).first)
    #expect(subject.hear(2, 4, .readReply(early, index: 0)).isEmpty)
    let late = try #require(self.queries(subject.wake()).first)
    #expect(subject.hear(2, 4, .readReply(late, index: 1)) == [.apply(through: 1)])
    self.expectNoFurtherQuery(&subject)
  }

  @Test("A follower asks only while it has watchers")
  func withoutWatchers() throws {
    var unwatched = try self.follower(hasWatchers: false)
    self.expectNoFurtherQuery(&unwatched)
    var abandoned = try self.follower()
    abandoned.replica.setHasWatchers(false)
    #expect(self.queries(abandoned.wake()).isEmpty)
    self.expectNoFurtherQuery(&abandoned)
  }

  @Test("A follower does not ask while appends keep arriving")
  func busy() throws {
    var subject = try self.follower()
    for index in UInt64(1)...100 {
      subject.milliseconds += 1
      #expect(subject.step(.wake).isEmpty)
      let append = Message.Body.append(after: position(index, 4), entries: commands(4), commit: LogIndex(index))
      #expect(self.queries(subject.hear(2, 4, append)).isEmpty)
    }
  }

  @Test("A follower does not ask before the entries are on its disk")
  func slowDisk() throws {
    var subject = try self.follower()
    subject.persistsAtOnce = false
    let effects = subject.hear(2, 4, .append(after: position(1, 4), entries: commands(4), commit: 1))
    let write = try #require(effects.writes.first)
    subject.milliseconds += 20
    #expect(subject.step(.wake).isEmpty)
    subject.step(.persisted(write.id))
    #expect(self.queries(subject.wake()).count == 1)
  }

  @Test("A follower sends no query while another is unanswered")
  func unanswered() throws {
    var subject = try self.follower()
    #expect(self.queries(subject.wake()).count == 1)
    self.expectNoFurtherQuery(&subject)
  }

  @Test("A follower stops asking about an entry that stays uncommitted")
  func uncommitted() throws {
    var subject = try self.follower()
    for _ in 0..<4 {
      let nonce = try #require(self.queries(subject.wake()).first)
      #expect(subject.hear(2, 4, .readReply(nonce, index: 0)).isEmpty)
    }
    subject.hear(2, 4, .heartbeat(round: 1, commit: 0))
    self.expectNoFurtherQuery(&subject)
  }
}
