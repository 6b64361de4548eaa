// SPDX-License-Identifier: Apache-2.0

import Testing
import Trust

@Suite("Fair shares")
struct FairShareTests {
  /// Lets principals take units in turn until none gets any more. Returns each one's total.
  private func taken(by count: Int, of limit: Int) -> [Int] {
    let share = FairShare(limit: limit)
    var own = Array(repeating: 0, count: count)
    while let next = own.indices.first(where: { index in
      own[index] == own.min() && share.allows(own: own[index], used: own.reduce(0, +))
    }) {
      own[next] += 1
    }
    return own
  }

  @Test("A greedy principal leaves as much as it takes", arguments: 1...5)
  func leavesOne(greedy: Int) {
    let own = self.taken(by: greedy, of: 1024)
    let free = 1024 - 128 - own.reduce(0, +)
    #expect(own.allSatisfy { $0 > 0 && abs($0 - free) <= greedy })
  }

  @Test("An eighth is reserved for operators")
  func reserve() {
    let share = FairShare(limit: 16)
    #expect(!share.allows(own: 0, used: 14))
    #expect(share.allows(own: 9, used: 14, mayUseReserve: true))
    #expect(!share.allows(own: 0, used: 16, mayUseReserve: true))
  }

  @Test("Every principal gets something, however small the limit is", arguments: 1...8)
  func small(limit: Int) { #expect(FairShare(limit: limit).allows(own: 0, used: 0)) }
}
