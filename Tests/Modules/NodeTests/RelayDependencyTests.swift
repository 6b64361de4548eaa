// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Node

@Suite("The only relay")
struct RelayDependencyTests {
  @Test("A relay is needed if a member reaches no majority without it")
  func neededRelay() {
    #expect(!RelayDependency.reachesMajority(of: ["/b", "/c"], without: "/a", [("/a", nil), ("/c", "/a")]))
    #expect(RelayDependency.reachesMajority(of: ["/b", "/c"], without: "/a", [("/c", nil), ("/c", "/a")]))
    #expect(RelayDependency.reachesMajority(of: ["/b", "/c", "/d"], without: "/a", [("/c", "/a"), ("/d", nil)]))
    #expect(RelayDependency.reachesMajority(of: ["/b", "/c"], without: "/a", []))
  }
}
