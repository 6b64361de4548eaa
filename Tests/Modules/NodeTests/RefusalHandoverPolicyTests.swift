// SPDX-License-Identifier: Apache-2.0

import Raft
import Testing

@testable import Node

@Suite("A leader that a member refuses")
struct RefusalHandoverPolicyTests {
  @Test("The leader hands over after consecutive refusals, with growing pauses")
  func pauses() {
    var policy: RefusalHandoverPolicy = RefusalHandoverPolicy()
    let start: ContinuousClock.Instant = .now
    let seconds: [Int] = (0..<200).filter { (second: Int) in
      policy.shouldHandOver(isRefused: second != 3, by: MemberID(1), at: start + .seconds(second))
    }
    #expect(seconds == [8, 38, 98])
  }

  @Test("Each voter gets its turn")
  func ring() {
    let voters: [MemberID] = [MemberID(5), MemberID(2), MemberID(9)]
    #expect(voters.map { RefusalHandoverPolicy.successor(of: $0, among: voters)?.rawValue } == [9, 5, 2])
    #expect(RefusalHandoverPolicy.successor(of: MemberID(5), among: [MemberID(5)]) == nil)
  }
}
