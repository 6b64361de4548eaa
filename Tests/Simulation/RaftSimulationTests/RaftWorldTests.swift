// SPDX-License-Identifier: Apache-2.0

import Raft
import RaftSimulation
import TestSupport
import Testing

// Serialized, so that tests that wait for processes get processor time, too.
@Suite("Simulated Raft groups", .needsMake, .serialized)
struct RaftWorldTests {
  @Test("Safety holds under every fault, and the group recovers after repair")
  func anything() async {
    // The regular seeds, then those that once failed.
    let seeds = Seeds.first(40) + [101_993]
    var coverage = Coverage()
    for seed in seeds { coverage = await coverage + run(.random(seed: seed), seed: seed) }
    if seeds.count > 2 { #expect(coverage.missing == []) }
  }

  @Test("The core passes the scenario that is aimed at each deliberate bug", arguments: InjectedFault.allCases)
  func aimed(at mutation: InjectedFault) async {
    for seed in Seeds.first(1) { await run(.aimed(at: mutation), seed: seed, " --aimed \(mutation.rawValue)") }
  }

  @Test("The same seed gives the same run")
  func deterministic() async {
    @Sendable func story() -> [String] {
      var lines: [String] = []
      var scenario = Scenario.random(seed: 12)
      scenario.duration = 2_000_000_000
      var world = World(scenario, seed: 12)
      world.trace = { lines.append($0) }
      _ = world.run()
      return lines
    }
    let (first, second) = await inTheBackground { (story(), story()) }
    #expect(first.count > 1000)
    #expect(first == second)
  }

  @Test("A healthy leader stays leader when members return")  // Dissertation, 4.2.3 and 9.6
  func leaderStays() async {
    for mutation in [InjectedFault.campaignWithoutPreVote, .ignoreStickiness] {
      for seed in Seeds.first(5) {
        await run(.aimed(at: mutation), seed: seed, " --aimed \(mutation.rawValue)")
      }
    }
  }

  @Test("A group elects a new leader soon after losing one")
  func failover() async {
    for seed in Seeds.first(10) {
      let time = await inTheBackground {
        var scenario = Scenario(name: "failover")
        scenario.duration = 3_000_000_000
        var world = World(scenario, seed: seed)
        return world.failoverTime()
      }
      #expect(time.map { $0 < 800_000_000 } == true, "seed \(seed)")
    }
  }

  @Test("Members elect a leader within an election timeout when told that the old leader has ended")
  func quickFailover() async {
    for seed in Seeds.first(10) {
      let time = await inTheBackground {
        var scenario = Scenario(name: "quick failover")
        scenario.duration = 3_000_000_000
        scenario.endNoticeDelay = 100_000...10_000_000
        var world = World(scenario, seed: seed)
        return world.failoverTime()
      }
      #expect(time.map { $0 < 150_000_000 } == true, "seed \(seed)")
    }
  }

  @Test("An idle group elects a leader slightly later, or at once when told that the old one has ended")
  func idleFailover() async {
    for seed in Seeds.first(10) {
      for isTold in [false, true] {
        let (time, pauses) = await inTheBackground {
          var scenario = Scenario(name: "idle failover")
          scenario.clients = 0
          scenario.duration = 3_000_000_000
          scenario.idleHeartbeatInterval = .milliseconds(300)
          if isTold { scenario.endNoticeDelay = 100_000...10_000_000 }
          var world = World(scenario, seed: seed)
          return (world.failoverTime(), world.coverage.pauses)
        }
        #expect(pauses > 0)
        #expect(time.map { $0 < (isTold ? 150_000_000 : 1_100_000_000) } == true, "seed \(seed)")
      }
    }
  }

  @Test("An idle leader with rare heartbeats stays leader")
  func idleLeaderStays() async {
    for seed in Seeds.first(10) {
      var scenario = Scenario(name: "idle")
      scenario.leaderMustStay = true
      scenario.thinkTime = 2_000_000_000
      scenario.idleHeartbeatInterval = .milliseconds(300)
      // Also with high latency, where answers arrive after the next heartbeat was sent.
      if seed.isMultiple(of: 2) { scenario.delay = 30_000_000...45_000_000 }
      scenario.duration = 20_000_000_000
      #expect(await run(scenario, seed: seed).pauses > 0)
    }
  }

  @Test("A group elects a leader even if messages take longer than the election timeout")
  func slowness() async {
    for seed in Seeds.first(10) {
      let time = await inTheBackground {
        var scenario = Scenario(name: "slowness")
        scenario.delay = 100_000_000...400_000_000
        scenario.duration = 30_000_000_000
        var world = World(scenario, seed: seed)
        return world.failoverTime()
      }
      #expect(time != nil, "seed \(seed)")
    }
  }
}

@Suite("The clock drift bound of leases", .needsMake)
struct ClockTests {
  private func firstFailure(bound: UInt64) async -> Failure? {
    for seed in Seeds.first(6) {
      var scenario = Scenario.aimed(at: .leaseWithoutDriftBound)
      scenario.lease = ClockDriftBound(perThousand: bound)
      if let failure = await outcome(of: scenario, seed: seed).failure { return failure }
    }
    return nil
  }

  @Test("Reads are stale only if clocks drift more than the bound")
  func matters() async {
    // The clocks of this world drift by 300 in a thousand.
    #expect(await self.firstFailure(bound: 300) == nil)
    #expect(await self.firstFailure(bound: 5)?.rule == .recency)
  }
}
