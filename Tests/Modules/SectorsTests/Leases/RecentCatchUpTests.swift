// SPDX-License-Identifier: Apache-2.0

import Synchronization
import Testing

@testable import Sectors

@Suite("A member that serves leased content")
final class RecentCatchUpTests: Sendable {
  private let now = Mutex(ContinuousClock.now)
  private let roundCount = Mutex(0)

  /// A member that has applied entry 7.
  private func member(needing duration: Duration = .zero, cutOffAfter rounds: Int = .max) -> RecentCatchUp {
    RecentCatchUp {
      self.now.withLock { $0 }
    } appliedIndex: {
      7
    } catchUp: {
      self.now.withLock { $0 += duration }
      return self.roundCount.withLock {
        $0 += 1
        return $0 <= rounds
      }
    }
  }

  @Test("asks the others once for a hundred reads")
  func sharedRound() async {
    let member = self.member()
    await withDiscardingTaskGroup { group in
      for _ in 0..<100 { group.addTask { #expect(await member.covers(7)) } }
    }
    #expect(self.roundCount.withLock { $0 } == 1)
  }

  @Test("must have the state of the leases")
  func lag() async { #expect(await !self.member().covers(8)) }

  @Test("stops two seconds after it was cut off")
  func cutOff() async {
    let member = self.member(cutOffAfter: 1)
    for expected in [true, true, false, false] {
      #expect(await member.covers(1) == expected)
      self.now.withLock { $0 += .seconds(1) }
    }
  }

  @Test("counts that time from its question, not from the answer")
  func lateAnswer() async { #expect(await !self.member(needing: .seconds(2)).covers(1)) }
}
