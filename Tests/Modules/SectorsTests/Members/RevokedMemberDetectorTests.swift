// SPDX-License-Identifier: Apache-2.0

import Raft
import Sectors
import TestDomains
import Testing
import Trust

@Suite("Revoked members")
struct RevokedMemberDetectorTests {
  private func paths(_ names: String...) -> Set<TreePath> { Set(names.map { path($0) }) }

  private func keys(_ names: String...) -> [TreePath: Digest32] {
    var keys: [TreePath: Digest32] = [:]
    for name in names {
      let (place, key) =
        name.split(separator: "#").count == 2
        ? (name.split(separator: "#")[0], name.split(separator: "#")[1]) : (name[...], "1")
      keys[path(String(place))] = Digest32(sha256: Array(key.utf8))
    }
    return keys
  }

  @Test("A member is revoked if the cluster above omits it twice in a row")
  func twice() {
    var revoked = RevokedMemberDetector()
    let members = self.keys("/s/1", "/s/2", "/s/3")
    revoked.compare(members, with: self.keys("/s/1", "/s/2"))
    #expect(revoked.paths.isEmpty)
    revoked.compare(members, with: self.keys("/s/1"))
    #expect(revoked.paths == self.paths("/s/3"))
    revoked.compare(members, with: self.keys("/s/1"))
    #expect(revoked.paths == self.paths("/s/2", "/s/3"))
    // A member that is listed again, or a process that is no longer a member, is not revoked.
    revoked.compare(self.keys("/s/1", "/s/2"), with: self.keys("/s/1", "/s/2", "/s/3"))
    #expect(revoked.paths.isEmpty)
  }

  @Test("A member listed with another key is revoked; listed processes that are not members are not")
  func otherKey() {
    var revoked = RevokedMemberDetector()
    for _ in 0..<2 {
      revoked.compare(self.keys("/s/1", "/s/2"), with: self.keys("/s/1", "/s/2#other", "/s/4"))
    }
    #expect(revoked.paths == self.paths("/s/2"))
  }

  @Test("Revoked members may answer messages, but not send requests")
  func messages() {
    let position = LogPosition(index: LogIndex(1), term: Term(1))
    let asking: [Message.Body] = [
      .preVoteRequest(last: position), .voteRequest(last: position, isTransfer: true), .timeoutNow, .termNotice,
      .heartbeat(round: HeartbeatRound(1), commit: LogIndex(1)), .append(after: position, entries: [], commit: .zero),
      .readReply(ReadNonce(1), index: nil),
    ]
    let answering: [Message.Body] = [
      .preVoteReply(for: Term(1), granted: true), .voteReply(granted: true), .readRequest(ReadNonce(1)),
      .heartbeatReply(round: HeartbeatRound(1), isWritable: true), .appendReply(.unwritable),
    ]
    for body in asking {
      #expect(Message(incarnation: GroupIncarnation(1), term: Term(1), body: body).claimsOrSeeksLeadership, "\(body)")
    }
    for body in answering {
      #expect(!Message(incarnation: GroupIncarnation(1), term: Term(1), body: body).claimsOrSeeksLeadership, "\(body)")
    }
  }
}
