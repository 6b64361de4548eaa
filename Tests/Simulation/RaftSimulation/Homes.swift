// SPDX-License-Identifier: Apache-2.0

import Pacing
import Raft

/// A group without random faults whose members are behind lines. A test directs it step by step.
package struct Homes {
  package private(set) var world: World

  /// Returns when the first member leads.
  package init(_ lines: [Line], seed: UInt64, measuresLinks: Bool = true) {
    var scenario = Scenario(name: "homes")
    (scenario.voters, scenario.members, scenario.lines) = (lines.count, lines.count, lines)
    scenario.measuresLinks = measuresLinks
    scenario.idleHeartbeatInterval = .milliseconds(300)
    // The closed connection takes half a round trip, and the refused one a whole.
    let notice = 6 * (lines.map(\.delay).max() ?? 0)
    scenario.endNoticeDelay = notice...notice + 10_000_000
    self.world = World(scenario, seed: seed)
    for number in lines.indices { self.world.start(number) }
    // Members with a stalled disk vote, but do not campaign.
    for number in lines.indices.dropFirst() { self.world.step(number, .storageStalled(true)) }
    self.wait(seconds: 20) { $0.commit > .zero }
    for number in lines.indices.dropFirst() { self.world.step(number, .storageStalled(false)) }
    self.wait(seconds: 3)
  }

  package var leader: Int? { self.world.leaderNumber }
  package var term: UInt64 { self.world.nodes.map(\.lastTerm.rawValue).max() ?? 0 }
  package var hasNearerMember: Bool { self.leadingReplica?.nearerMember != nil }
  private var leadingReplica: Replica? { self.leader.flatMap { self.world.nodes[$0].replica } }
  private var commit: LogIndex { self.leadingReplica?.commit ?? .zero }
  private var sentByteCount: UInt64 { self.world.uplinks.reduce(0) { $0 + $1.sentByteCount } }

  package mutating func setLine(_ line: Line, of member: Int) { self.world.uplinks[member].line = line }

  /// Returns the virtual seconds that have passed.
  @discardableResult
  package mutating func wait(seconds: UInt64, until isOver: (Homes) -> Bool = { _ in false }) -> Double {
    let start = self.world.time
    while self.world.time < start + seconds * 1_000_000_000, !isOver(self) {
      self.world.advance(to: self.world.time + 5_000_000)
    }
    return Double(self.world.time - start) / 1e9
  }

  /// Tells one member which voters should lead only as a last resort.
  package mutating func setLastResortLeaders(_ numbers: [Int], at member: Int) {
    let ids = Set(numbers.map { self.world.nodes[$0].id })
    self.world.call(member) { replica, _, _ in replica.lastResortLeaders = ids }
  }

  package mutating func transferByHand(to member: Int) {
    guard let leader else { return }
    let target = self.world.nodes[member].id
    self.world.call(leader) { $0.transferLeadership(to: target, cause: .manual, at: $1, into: &$2) }
    self.wait(seconds: 10) { $0.leader == member }
  }

  /// Kills or freezes the leader, and returns the seconds until another one has committed an entry.
  package mutating func loseLeader(isKilled: Bool) -> Double {
    guard let leader else { return .infinity }
    let commit = self.commit
    if isKilled { self.world.crash(leader) } else { self.world.pause(leader) }
    return self.wait(seconds: 60) { $0.commit > commit }
  }

  package mutating func freeze(_ member: Int, seconds: UInt64) {
    self.world.pause(member)
    self.wait(seconds: seconds)
    self.world.resume(member)
  }

  package struct Upload: Sendable {
    package var seconds = 0.0
    package var newTerms: UInt64 = 0
    /// All bytes that the members have sent, beside those of the upload.
    package var copies = 0.0
    package var entryByteCounts: [Int] = []
  }

  /// Commits entries one by one, until they have this many bytes or the term ends.
  ///
  /// - Parameter entryByteCount: nil to follow the link, as the filesystem service does.
  package mutating func upload(_ byteCount: Int, entryByteCount: Int? = nil) -> Upload {
    let (term, sent) = (self.term, self.sentByteCount)
    var (upload, link, rest) = (Upload(), LinkEstimate(), byteCount)
    while rest > 0, self.term == term, let leader, let replica = self.leadingReplica {
      link.roundTrips = replica.roundTripsToMajority
      let (start, number) = (self.world.time, self.world.nextNumber())
      let size = min(rest, entryByteCount ?? link.windowByteCount(at: start))
      self.world.proposed[ProposalID(number)] = Command(key: 0, action: .write(0), number: number)
      self.world.step(leader, .propose(ProposalID(number), byteCount: size))
      upload.seconds += self.wait(seconds: 200) { $0.commit > replica.last.index }
      link.recordTransfer(byteCount: size, from: start, to: self.world.time)
      upload.entryByteCounts.append(size)
      rest -= size
    }
    self.wait(seconds: 200) { $0.world.uplinks.allSatisfy { $0.nextRoomAt == nil } }
    (upload.newTerms, upload.copies) = (self.term - term, Double(self.sentByteCount - sent) / Double(byteCount))
    return upload
  }
}
