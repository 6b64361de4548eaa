// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import BlocktreeClient

@Suite("When a client reads the members of a cluster")
struct MemberListScheduleTests {
  /// The seconds until the next read, after each of these reads.
  private func pauses(after outcomes: [MemberListSchedule.Outcome]) throws -> [Int] {
    var schedule = MemberListSchedule()
    var now = ContinuousClock.now
    #expect(schedule.isDue(at: now))
    return try outcomes.map { outcome in
      schedule.record(outcome, at: now)
      let pause = try #require((0...100).first { schedule.isDue(at: now + .seconds($0)) })
      now += .seconds(pause)
      return pause
    }
  }

  @Test("A cluster that has had no calls since the last read is not read again")
  func unused() {
    var schedule = MemberListSchedule()
    let now = ContinuousClock.now
    schedule.record(.unchanged, at: now, callCount: 3)
    #expect(!schedule.isDue(at: now + .seconds(600), callCount: 3))
    #expect(schedule.isDue(at: now + .seconds(600), callCount: 4))
  }

  @Test("The pause doubles up to a minute, and is short again after a change or a failure")
  func pauses() throws {
    let quiet = [MemberListSchedule.Outcome](repeating: .unchanged, count: 7)
    #expect(try self.pauses(after: quiet) == [2, 4, 8, 16, 32, 60, 60])
    #expect(try self.pauses(after: quiet + [.changed, .changed, .unchanged]).suffix(3) == [2, 2, 4])
    #expect(try self.pauses(after: quiet + [.failed, .failed, .unchanged]).suffix(3) == [8, 8, 16])
  }
}
