// SPDX-License-Identifier: Apache-2.0

import SectorStore
import Testing

@testable import Node

@Suite("A leader that fails to send a snapshot")
struct DamageHandoverPolicyTests {
  private let start = ContinuousClock.now
  private let damage = StoreError.damaged(.record(7))

  @Test("It hands over if its own data is damaged, and not after other errors")
  func causes() {
    var policy = DamageHandoverPolicy()
    let errors: [any Error] = [StoreError.closed, CancellationError(), self.damage]
    let decisions = errors.map { policy.shouldHandOver(after: $0, at: self.start) }
    #expect(decisions == [false, false, true])
  }

  @Test("It hands over at most once in each interval, however often it fails")
  func interval() {
    var policy = DamageHandoverPolicy()
    let decisions = [0, 0.5, 1, 1.5, 2].map { (intervals: Double) in
      policy.shouldHandOver(after: self.damage, at: self.start + DamageHandoverPolicy.interval * intervals)
    }
    #expect(decisions == [true, false, true, false, true])
  }
}
