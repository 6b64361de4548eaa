// SPDX-License-Identifier: Apache-2.0

import RaftSimulation
import TestSupport
import Testing

/// All times are virtual.
@Suite("Raft groups behind home lines", .needsMake, .serialized)
struct HomeLineTests {
  private static func line(delay: UInt64 = 10, megabits: UInt64 = 50, queue: UInt64 = 100) -> Line {
    Line(delayMilliseconds: delay, megabits: megabits, queueMilliseconds: queue)
  }

  private static func homes(_ line: Line, seed: UInt64 = 1) -> Homes { Homes([line, line, line], seed: seed) }

  @Test(
    "An upload causes no election, sends each byte once to each member, and fills the line",
    arguments: [(2, 1000), (2, 30), (10, 500), (95, 20)] as [(UInt64, UInt64)], [nil, 6 << 20])
  func upload(line: (megabits: UInt64, queue: UInt64), entryByteCount: Int?) {
    for seed in Seeds.first(2) {
      var homes = Self.homes(Self.line(megabits: line.megabits, queue: line.queue), seed: seed)
      let byteCount = Int(line.megabits) * 3 << 20
      let upload = homes.upload(byteCount, entryByteCount: entryByteCount)
      #expect(homes.world.failure == nil)
      #expect(upload.newTerms == 0)
      #expect((2...2.1).contains(upload.copies))
      #expect(upload.seconds < 1.15 * 2 * Double(byteCount) / Double(line.megabits * 125_000))
      // A small write waits behind one entry.
      if entryByteCount == nil { #expect(upload.entryByteCounts.allSatisfy { $0 <= line.megabits * 96 << 10 }) }
    }
  }

  @Test("With fixed timeouts, the same upload ends the leader's term")
  func control() {
    var homes = Homes(Array(repeating: Self.line(megabits: 2, queue: 1000), count: 3), seed: 1, measuresLinks: false)
    #expect(homes.upload(6 << 20, entryByteCount: 2 << 20).newTerms > 0)
  }

  @Test("A member that receives data keeps its leader, although heartbeats wait longer than any timeout")
  func dataIsSignOfLife() {
    var homes = Self.homes(Self.line(megabits: 2, queue: 30_000))
    #expect(homes.upload(3 << 20, entryByteCount: 3 << 20).newTerms == 0)
  }

  @Test("A killed leader is replaced within a few round trips and one term", arguments: [10, 100] as [UInt64])
  func killedLeader(delay: UInt64) {
    for seed in Seeds.first(5) {
      var homes = Self.homes(Self.line(delay: delay), seed: seed)
      let term = homes.term
      #expect(homes.loseLeader(isKilled: true) < 0.3 + 6 * 4 * Double(delay) / 1000)
      #expect(homes.term == term + 1)
    }
  }

  @Test("Timeouts stay short on a local network, also after a member was stopped for a while")
  func localNetwork() {
    var homes = Self.homes(Self.line(delay: 0, megabits: 1000))
    homes.freeze(1, seconds: 20)
    homes.wait(seconds: 2)
    #expect(homes.loseLeader(isKilled: false) < 1)
  }

  @Test("A distant leader is reported, hands over once after a minute, and stays for an hour if it was chosen")
  func placement() {
    var homes = Self.homes(Self.line(delay: 1))
    let term = homes.term
    homes.setLine(Self.line(delay: 40), of: 0)
    let reported = homes.wait(seconds: 100, until: \.hasNearerMember)
    #expect(reported < 30)
    #expect((60...90).contains(reported + homes.wait(seconds: 100) { $0.leader != 0 }))
    homes.wait(seconds: 900)
    #expect(homes.term == term + 1 && !homes.hasNearerMember)

    homes.transferByHand(to: 0)
    #expect((3590...3610).contains(homes.wait(seconds: 4000) { $0.leader != 0 }))
  }

  @Test("A distant leader stays beside members without keys, whichever side knows that", arguments: [[0], [1, 2]])
  func keylessMembers(informed: [Int]) {
    var homes = Self.homes(Self.line(delay: 1))
    for member in informed { homes.setLastResortLeaders([1, 2], at: member) }
    homes.setLine(Self.line(delay: 40), of: 0)
    homes.wait(seconds: 120)
    #expect(homes.leader == 0 && !homes.hasNearerMember)
  }

  @Test("The leader's own data does not move it")
  func loadedLeader() {
    var homes = Self.homes(Self.line(megabits: 2, queue: 1000))
    #expect(homes.upload(36 << 20, entryByteCount: 18 << 20).newTerms == 0)
  }
}
