// SPDX-License-Identifier: Apache-2.0

import TestDomains
import Testing
import Trust

@Suite("Limits shared by principals")
struct SharedLimitTests {
  private let ann = path("/ann")
  private let bob = path("/bob")

  private func fill(_ limit: SharedLimit, for principal: TreePath, mayUseReserve: Bool = false) -> [SharedLimit
    .Reservation]
  {
    var parts: [SharedLimit.Reservation] = []
    while let part = limit.reserve(for: principal, mayUseReserve: mayUseReserve) { parts.append(part) }
    return parts
  }

  @Test("The greediest principal leaves as much as it has, and the reserve is for operators")
  func sharing() {
    let limit = SharedLimit(64)
    let first = self.fill(limit, for: self.ann)
    #expect(first.count == 28)
    let second = self.fill(limit, for: self.bob)
    #expect(second.count == 14)
    #expect(limit.used == 42)
    #expect(self.fill(limit, for: self.ann).isEmpty)
    let rest = self.fill(limit, for: self.ann, mayUseReserve: true)
    #expect(first.count + second.count + rest.count == limit.totalLimit)
  }

  @Test("Returned units can be taken again by any principal")
  func givingBack() {
    let limit = SharedLimit(64)
    for _ in 0..<3 {
      let parts = self.fill(limit, for: self.ann)
      #expect(parts.count == 28)
    }
    #expect(limit.used == 0)
    #expect(limit.reserve(for: self.bob) != nil)
  }

  @Test("No principal exceeds its own limit, and a request is granted completely or not at all")
  func bounds() {
    let limit = SharedLimit(64, ownMax: 10)
    let large = limit.reserve(8, for: self.ann)
    #expect(large != nil)
    #expect(limit.reserve(3, for: self.ann) == nil)
    #expect(limit.used == 8)
    let rest = limit.reserve(2, for: self.ann)
    #expect(rest != nil && limit.used == 10)
    #expect(limit.reserve(65, for: self.bob, mayUseReserve: true) == nil)
    #expect(limit.reserve(0, for: self.bob) == nil)
    withExtendedLifetime((large, rest)) {}
  }
}
