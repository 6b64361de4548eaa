// SPDX-License-Identifier: Apache-2.0

import Raft
import Testing

@testable import Node

@Suite("The choice of the next leader")
struct LeadershipPolicyTests {
  private typealias Voter = LeadershipPolicy.Voter

  private let start = ContinuousClock.now
  private var policy = LeadershipPolicy()
  private let a = MemberID(1)
  private let b = MemberID(2)

  private static func voter(_ id: UInt64, keys: Bool = true, caughtUp: Bool = true, leaving: Bool = false) -> Voter {
    Voter(id: MemberID(id), hasKeys: keys, isCaughtUp: caughtUp, isLeaving: leaving)
  }

  /// The seconds in which a leader hands over to `a`. `outcome` tells the policy what follows.
  private mutating func transfers(
    _ seconds: Range<Int>, run: UInt64 = 1, outcome: (inout LeadershipPolicy, Term, ContinuousClock.Instant) -> Void
  ) -> [Int] {
    seconds.filter { second in
      let now = self.start + .seconds(second)
      guard self.policy.mayTransfer(to: self.a, run: run, at: now) else { return false }
      outcome(&self.policy, Term(UInt64(second + 1)), now)
      return true
    }
  }

  @Test("Voters with keys come first for every reason, and only a leader that must go accepts any voter")
  func order() {
    let voters = [
      Self.voter(1, leaving: true), Self.voter(2, caughtUp: false), Self.voter(3, keys: false), Self.voter(5),
      Self.voter(4),
    ]
    func successors(_ reason: LeadershipPolicy.Reason) -> [UInt64] {
      self.policy.successors(because: reason, among: voters).map(\.rawValue)
    }
    #expect(successors(.noKeys) == [5, 4])
    #expect([.refused, .unreadableData].map(successors) == Array(repeating: [5, 4, 3, 2], count: 2))
    #expect([.stopping, .removed, .needsNewStore].map(successors) == Array(repeating: [5, 4, 3, 2, 1], count: 3))
  }

  @Test("A follower without keys proposes a voter with keys to a removed leader, and then itself")
  func proposals() {
    let others = [Self.voter(1, leaving: true), Self.voter(2, keys: false), Self.voter(3), Self.voter(4)]
    #expect(self.policy.proposals(by: Self.voter(9), among: others).map(\.rawValue) == [9])
    #expect(self.policy.proposals(by: Self.voter(9, keys: false), among: others).map(\.rawValue) == [3, 9])
    #expect(self.policy.proposals(by: Self.voter(9, keys: false), among: [others[0]]).map(\.rawValue) == [9])
  }

  @Test("Leadership that returns by an election or an operator causes no pause")
  mutating func stalls() {
    let seconds = self.transfers(0..<50) { [a] policy, term, now in
      policy.noteTransfer(to: a, hasSucceeded: true, at: now)
      policy.noteLeading(in: term, after: nil, at: now)
    }
    #expect(seconds == Array(0..<50))
  }

  @Test("Transfers that fail get rarer, until the voter restarts, or an hour has passed")
  mutating func failures() {
    let fail = { [a] (policy: inout LeadershipPolicy, _: Term, now: ContinuousClock.Instant) in
      policy.noteTransfer(to: a, hasSucceeded: false, at: now)
    }
    #expect(self.transfers(0..<7_000, outcome: fail) == [0, 2, 10, 42, 170, 682, 2_730, 6_330])
    #expect(self.policy.successors(because: .noKeys, among: [Self.voter(1), Self.voter(2)]) == [self.b, self.a])
    #expect(self.transfers(7_005..<7_020, run: 2, outcome: fail) == [7_005, 7_007, 7_015])
    #expect(self.transfers(11_000..<11_005, run: 2, outcome: fail) == [11_000, 11_002])
  }

  @Test("Transfers get rarer if leadership is given back, also through another voter", arguments: [1, 2] as [UInt64])
  mutating func givenBack(by resigned: UInt64) {
    let giveBack = { [a] (policy: inout LeadershipPolicy, term: Term, now: ContinuousClock.Instant) in
      policy.noteTransfer(to: a, hasSucceeded: true, at: now)
      for _ in 0..<3 { policy.noteLeading(in: term, after: MemberID(resigned), at: now) }
    }
    #expect(self.transfers(0..<170, outcome: giveBack) == [0, 2, 10, 42])
    // A voter that has led until an election starts afresh.
    self.policy.noteTransfer(to: self.a, hasSucceeded: true, at: self.start + .seconds(170))
    self.policy.noteLeading(in: Term(171), after: nil, at: self.start + .seconds(180))
    #expect(self.transfers(180..<195, outcome: giveBack) == [180, 182, 190])
  }

  @Test("A member must refuse the leader five times in a row")
  mutating func refusals() {
    let answers = (0..<15).filter { self.policy.isRefusalLasting(by: self.a, isRefused: $0 != 3) }
    #expect(answers == [8, 13])
  }
}
