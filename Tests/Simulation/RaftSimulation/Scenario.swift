// SPDX-License-Identifier: Apache-2.0

package import Raft

/// A kind of fault in a simulated world.
package enum Fault: String, CaseIterable, Hashable, Sendable {
  case crash, crashAll, crashLeader
  /// Cuts the network: into two halves, around the leader, around a follower, one link, one direction of one link, all
  /// incoming or all outgoing messages of a member.
  case partition, isolateLeader, isolateFollower, cutLink, cutDirection, deafen, mute
  case pause, pauseLeader
  case slowDisk, stallDisk, fullDisk
  case transfer, membership
  /// The leader starts a membership change that no other member receives.
  case loneMembership
  /// The leader is isolated just before it sends the end of a membership change.
  case halfHeardMembership
  /// The leader orders an election whose messages it does not receive.
  case loneTransfer
  /// Each new leader crashes soon after its election (dissertation, figure 3.7).
  case crashNewLeader
  /// A follower that the leader depends on restarts, while the leader is isolated and another member campaigns.
  case forgetfulFollower
  /// The leader is isolated, and the other members are wrongly told that its process has ended.
  case mistakenEnd
}

/// Parameters of one simulated world: members, clients and faults. Times are in virtual nanoseconds.
package struct Scenario: Sendable {
  package var name: String
  /// Members 1 to this number vote from the beginning.
  package var voters = 3
  /// Members 1 to this number exist.
  package var members = 3
  package var clients = 4
  package var keys = 2
  package var duration: UInt64 = 8_000_000_000
  /// A client's mean pause between two operations.
  package var thinkTime: UInt64 = 15_000_000
  package var readPart = 0.5
  /// Lost messages in a thousand.
  package var lossPerThousand = 0
  package var repetitionPerThousand = 0
  package var delay: ClosedRange<UInt64> = 100_000...2_000_000
  /// The line of each member, which replaces `delay`; empty for none.
  package var lines: [Line] = []
  package var measuresLinks = false
  /// Messages in a thousand that take up to a hundred times as long.
  package var stragglersPerThousand = 0
  /// Delay of followers' read requests that arrive although the network is cut; nil if they are lost.
  package var questionDelay: ClosedRange<UInt64>?
  package var diskDelay: ClosedRange<UInt64> = 100_000...3_000_000
  /// Mean time between two faults.
  package var faultInterval: UInt64 = 400_000_000
  package var faultDuration: ClosedRange<UInt64> = 50_000_000...1_500_000_000
  /// How long a crashed member stays down; nil for `faultDuration`.
  package var crashDuration: ClosedRange<UInt64>?
  /// Delay until the other members learn that a process has ended; nil if they never do.
  package var endNoticeDelay: ClosedRange<UInt64>?
  package var faults: [Fault] = []
  package var electionTimeout: ClosedRange<Duration> = .milliseconds(150)...(.milliseconds(300))
  /// Heartbeat interval of a leader that no client uses; zero for the normal interval.
  package var idleHeartbeatInterval: Duration = .zero
  package var entriesPerAppendMax = 8
  /// Whether to check directly that members grant a pre-vote only to a candidate that could win.
  package var judgesPreVotes = true
  /// Whether to compare log indexes, too, to find stale reads. If false, only the clients' history is checked.
  package var judgesRecency = true
  package var lease: ClockDriftBound?
  /// Whether every second member uses no lease.
  package var leasesDiffer = false
  /// Actual error of the clocks.
  package var drift: UInt64 = 0
  /// Whether every clock has the greatest allowed error, in either direction.
  package var clocksAreExtreme = false
  /// The number of members, counted from the last, whose disks are small and almost full.
  package var smallDisks = 0
  /// Whether reads, and commands that need no space, must succeed when all faults have ended, but small disks are still
  /// full.
  package var worksWithFullDisks = false
  /// Number of entries between snapshots; nil for no snapshots.
  package var snapshotInterval: UInt64?
  /// Delay before the state machine applies committed entries.
  package var applyDelay: ClosedRange<UInt64> = 0...0
  /// Whether to choose only faults that the first leader must survive as leader.
  package var leaderMustStay = false
  /// Breaks the core, but only with `Defects/Raft.patch`.
  package var mutation: InjectedFault?

  package init(name: String) { self.name = name }

  /// Draws a scenario from the seed: any size, any mix of faults.
  package static func random(seed: UInt64) -> Scenario {
    var random = SeededGenerator(seed: seed ^ 0x5CE1_A210)
    var scenario = Scenario(name: "random")
    scenario.voters = [1, 2, 3, 3, 3, 4, 5, 5, 7].randomElement(using: &random) ?? 3
    scenario.members = min(7, scenario.voters + Int.random(in: 0...2, using: &random))
    scenario.clients = Int.random(in: 2...5, using: &random)
    scenario.keys = Int.random(in: 1...3, using: &random)
    scenario.lossPerThousand = [0, 0, 10, 100].randomElement(using: &random) ?? 0
    scenario.repetitionPerThousand = [0, 10, 50].randomElement(using: &random) ?? 0
    scenario.stragglersPerThousand = [0, 5, 30].randomElement(using: &random) ?? 0
    scenario.diskDelay = 100_000...([1_000_000, 5_000_000, 40_000_000].randomElement(using: &random) ?? 1_000_000)
    scenario.faultInterval = [150_000_000, 400_000_000, 1_500_000_000].randomElement(using: &random) ?? 1
    // In most worlds leaders are spared, so that they live long enough.
    let isHarsh = Int.random(in: 0..<8, using: &random) == 0
    scenario.faults = Fault.allCases.filter { fault in
      Int.random(in: 0..<3, using: &random) > 0 && (isHarsh || fault != .crashNewLeader)
    }
    scenario.entriesPerAppendMax = [1, 8, 8].randomElement(using: &random) ?? 8
    scenario.snapshotInterval = [nil, 10, 40, 150].randomElement(using: &random) ?? nil
    if Bool.random(using: &random) { scenario.applyDelay = 0...30_000_000 }
    if Bool.random(using: &random) {
      scenario.lease = ClockDriftBound(perThousand: 100)
      scenario.drift = UInt64.random(in: 0...100, using: &random)
    } else {
      scenario.drift = [0, 50, 300].randomElement(using: &random) ?? 0
    }
    if Bool.random(using: &random) { scenario.questionDelay = 50_000_000...400_000_000 }
    if Bool.random(using: &random) { scenario.endNoticeDelay = 100_000...100_000_000 }
    scenario.leasesDiffer = Bool.random(using: &random)
    if Bool.random(using: &random) {
      scenario.idleHeartbeatInterval = .milliseconds(300)
      if Int.random(in: 0..<3, using: &random) == 0 { scenario.thinkTime = 3_000_000_000 }
    }
    if seed % 4 == 2 { scenario.smallDisks = Int.random(in: 1...scenario.members, using: &random) }
    scenario.measuresLinks = seed % 8 != 1
    if seed % 5 == 0 {
      scenario.lines = (0..<scenario.members).map { _ in
        Line(
          delayMilliseconds: [0, 1, 10].randomElement(using: &random) ?? 0,
          megabits: .random(in: 10...50, using: &random),
          queueMilliseconds: .random(in: 20...1000, using: &random))
      }
      // Faults must outlast the longer timeouts.
      (scenario.duration, scenario.faultInterval) = (24_000_000_000, 4 * scenario.faultInterval)
      scenario.faultDuration = 50_000_000...6_000_000_000
    }
    return scenario
  }
}
