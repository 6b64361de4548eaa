// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import BlocktreeClient

@Suite("The order of nodes for messages")
struct NodeCandidatesTests {
  @Test("Storage-only nodes are skipped, even on this machine, but nodes with unknown services are not")
  func skipsStorageOnlyNodes() {
    let processes = [
      FoundProcess(path: "/disk", services: ["sector"], addresses: ["127.0.0.1:1"]),
      FoundProcess(path: "/rented", services: ["sector", "stock"], addresses: []),
      FoundProcess(path: "/program", services: ["stock"], addresses: []),
      FoundProcess(path: "/full", services: ["sector", "filesystem"], addresses: []),
      FoundProcess(path: "/gateway", services: ["filesystem"], addresses: []),
      FoundProcess(path: "/unknown", services: [], addresses: ["node.invalid:1"]),
    ]
    let order = NodeCandidates.inPreferredOrder(processes).map(\.path)
    #expect(Set(order) == ["/full", "/gateway", "/unknown"])
  }

  @Test("A directory with only storage-only nodes needs a gateway")
  func needsGateway() throws {
    let disk = FoundProcess(path: "/vault/disk", services: ["sector"], addresses: [])
    var found = FoundProcesses(directory: "/vault", processes: [disk], lifetime: .zero, isStale: false)
    let error = #expect(throws: BlocktreeError.self) { try found.requireNodeWithKeys() }
    #expect(error?.message.hasSuffix("add a gateway") == true)
    found.processes.append(FoundProcess(path: "/vault/door", services: ["filesystem"], addresses: []))
    try found.requireNodeWithKeys()
  }
}
