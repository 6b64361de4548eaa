// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Raft
import TestSupport
import Testing
import Transport
import Trust

@testable import Sectors

@Suite("Two processes that run as one member", .timeLimit(.minutes(5)))
struct RunsTests {
  private static let member = MemberID(101)
  private let start = ContinuousClock.now

  @Test("A member is accepted after every restart", arguments: Seeds.first(20))
  func restarts(seed: UInt64) {
    var random = SeededRandom(seed: seed)
    var runs = DuplicateMemberDetector()
    var (time, number) = (0, UInt64(1_000))
    for _ in 0..<200 {
      // Clocks may be set back between runs.
      number = UInt64.random(in: 1 ... .max, using: &random)
      let end = time + Int.random(in: 0...20_000, using: &random)
      while time <= end {
        let isHeard = runs.acceptsUnlessLaterDuplicate(number, of: Self.member, at: self.start + .milliseconds(time))
        #expect(isHeard)
        time += Int.random(in: 1...5_000, using: &random)
      }
    }
  }

  @Test("The process that started later is refused while the earlier one runs", arguments: [false, true])
  func twice(isLaterHeardFirst: Bool) {
    var runs = DuplicateMemberDetector()
    let numbers: [UInt64] = isLaterHeardFirst ? [2, 1] : [1, 2]
    _ = runs.acceptsUnlessLaterDuplicate(numbers[0], of: Self.member, at: self.start)
    var refusals: [UInt64] = []
    for time in stride(from: 10_000, to: 20_000, by: 100) {
      for number in numbers
      where !runs.acceptsUnlessLaterDuplicate(number, of: Self.member, at: self.start + .milliseconds(time)) {
        refusals.append(number)
      }
      // Messages that were sent before the earlier process ended prove nothing.
      if time < 13_000 { #expect(refusals.isEmpty) }
    }
    #expect(Set(refusals) == [2] && refusals.count >= 69)
    // Other members are not affected.
    let isOtherHeard = runs.acceptsUnlessLaterDuplicate(2, of: MemberID(102), at: self.start + .seconds(20))
    #expect(isOtherHeard)
  }

  @Test(
    "A restarted member is accepted although messages of its former run arrive late",
    arguments: [12_000, 13_900, 15_500, 19_000])
  func lateMessages(secondStreamTime: Int) {
    var runs = DuplicateMemberDetector()
    for time in stride(from: 0, to: 20_000, by: 100) {
      // The process was restarted after five seconds. A cut network delivers its last messages after twelve.
      let isLate = 12_000..<13_000 ~= time || time == secondStreamTime
      let numbers: [UInt64] = time < 5_000 ? [1] : isLate ? [1, 2] : [2]
      for number in numbers {
        let isHeard = runs.acceptsUnlessLaterDuplicate(number, of: Self.member, at: self.start + .milliseconds(time))
        #expect(isHeard)
      }
    }
  }

  @Test("A second process is refused even if both send rarely")
  func rareMessages() {
    var runs = DuplicateMemberDetector()
    var refusals: [UInt64] = []
    for time in stride(from: 0, to: 60, by: 5) {
      for number in [1, 2] as [UInt64]
      where !runs.acceptsUnlessLaterDuplicate(number, of: Self.member, at: self.start + .seconds(time)) {
        refusals.append(number)
      }
    }
    #expect(Set(refusals) == [2])
  }

  @Test("The later process learns from other members that it must end")
  func told() async throws {
    let cluster = try MemberProcesses(2)
    let (inbox, unused) = (Inbox(), Inbox())
    let (earlier, later) = (ProcessRun(startedAt: 1), ProcessRun(startedAt: 2))
    try await cluster.withServer(2, inbox) { address in
      try await cluster.withConnections(1, unused, run: earlier) { first in
        try await cluster.withConnections(1, unused, run: later) { second in
          for connections in [first, second] { connections.updatePeers(to: [cluster.peer(2, at: address)]) }
          let speaking = Task {
            while !Task.isCancelled {
              for connections in [first, second] {
                connections.sendNow(
                  Raft.Message(
                    incarnation: GroupIncarnation(1), term: Term(1),
                    body: .heartbeat(round: HeartbeatRound(1), commit: .zero)), payloads: [], to: cluster.id(2))
              }
              try await Task.sleep(for: .milliseconds(50))
            }
          }
          defer { speaking.cancel() }
          try await eventually { later.mustStopAsDuplicate }
          try await eventually { second.status.contains { $0.failure?.reason == "MEMBER_RUNS_TWICE" } }
          #expect(first.status.allSatisfy { $0.failure == nil })
        }
      }
    }
  }

  @Test("A process must end when it meets one that started earlier, but not a later one")
  func met() async throws {
    let cluster = try MemberProcesses(2)
    let own = ProcessRun(startedAt: 5)
    try await cluster.withServer(1, Inbox(), run: own) { address in
      for time in [UInt64(6), 4] {
        let other = ProcessRun(startedAt: time)
        let answer = try await cluster.call(address, as: cluster.processes[0]) { connection in
          try await MemberConnections.introduceReturningIdentity(cluster.identity(1, run: other.id), over: connection)
        }
        #expect(answer.run == own.id)
        #expect(own.mustStopAsDuplicate == (time == 4))
        if time == 6 {
          other.stopIfEarlierDuplicate(answer.run)
          #expect(other.mustStopAsDuplicate)
        }
      }
      #expect(own.mustStopAsDuplicate)
    }
  }
}
