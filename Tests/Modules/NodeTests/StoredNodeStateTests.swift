// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing
import Trust

@testable import Node

@Suite("The stored state of a node")
struct StoredNodeStateTests {
  @Test("Changes that are made at the same time are all kept")
  func concurrentChanges() async throws {
    let scratch = try Scratch()
    let directory = NodeDirectory(scratch.path)
    try directory.create(PrincipalKeys(), at: directory.key)
    try StoredNodeState(listen: "127.0.0.1:1", advertise: []).write(to: directory.stateFile)
    let addresses = (1...32).map { "127.0.0.1:\($0)" }
    try await withThrowingTaskGroup(of: Void.self) { group in
      for address in addresses {
        group.addTask { try StoredNodeState.update(in: directory) { $0.advertise.append(address) } }
      }
      try await group.waitForAll()
    }
    let stored = try StoredNodeState(readingFrom: directory.stateFile)
    #expect(Set(stored.advertise) == Set(addresses))
  }
}
