// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import BlocktreeClient

@Suite("The order of nodes for messages")
struct NodeCandidatesTests {
  @Test("Storage-only nodes come last, even on this machine, but nodes with unknown services do not")
  func storageOnlyLast() {
    let processes = [
      FoundProcess(path: "/disk", services: ["sector"], addresses: ["127.0.0.1:1"]),
      FoundProcess(path: "/rented", services: ["sector", "stock"], addresses: []),
      FoundProcess(path: "/program", services: ["stock"], addresses: []),
      FoundProcess(path: "/full", services: ["sector", "filesystem"], addresses: []),
      FoundProcess(path: "/gateway", services: ["filesystem"], addresses: []),
      FoundProcess(path: "/unknown", services: [], addresses: ["node.invalid:1"]),
    ]
    let order = NodeCandidates.inPreferredOrder(processes).map(\.path)
    #expect(Set(order.prefix(3)) == ["/full", "/gateway", "/unknown"])
    #expect(Array(order.dropFirst(3)) == ["/disk", "/rented"])
  }
}
