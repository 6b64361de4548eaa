// SPDX-License-Identifier: Apache-2.0

import Foundation
import Synchronization
import TestSupport
import Testing
import Trust

@testable import BlocktreeClient
@testable import ClientFixtures
@testable import Web

@Suite("The list of nodes that all logins share")
struct SharedNodesTests {
  private func withServer(_ body: (MockCluster, SharedNodes, _ file: String) async throws -> Void) async throws {
    let scratch = try Scratch()
    defer { withExtendedLifetime(scratch) {} }
    let file = "\(scratch.path)/nodes.json"
    try await MockCluster.run { try await body($0, self.load(file), file) }
  }

  private func load(_ file: String) -> SharedNodes { SharedNodes(storedAt: file) { Issue.record("\($0)") } }

  private func stored(_ file: String) throws -> [String] {
    NodeList(decoding: try ServerFiles.read(file)).nodes.map(\.path.description)
  }

  @Test("One login reads the members for all, and the list survives a restart")
  func unusedLogin() async throws {
    try await self.withServer { cluster, nodes, file in
      cluster.state.withLock { $0.listedMembers = [0, 1] }
      try await cluster.withClient(knowing: [0]) { ann in
        try await cluster.withClient(knowing: [0]) { bob in
          nodes.add(ann, id: "ann")
          nodes.add(bob, id: "bob")
          for _ in 0..<2 { await nodes.refresh() }
          #expect([ann, bob].count { $0.core.defaultCluster.hasConnected } == 1)
          cluster.members[0].kill()
          cluster.state.withLock { $0.leader = 1 }
          _ = try await bob.makeDirectory("/bob")
        }
      }
      try await cluster.withClient(knowing: [0]) { carol in
        self.load(file).add(carol, id: "carol")
        _ = try await carol.makeDirectory("/carol")
      }
    }
  }

  @Test("A stranded login learns the nodes of another login's profile", arguments: [true, false])
  func merged(isLoadedFirst: Bool) async throws {
    try await self.withServer { cluster, nodes, _ in
      cluster.members[0].kill()
      cluster.state.withLock { $0.leader = 1 }
      try await cluster.withClient(knowing: [0]) { stranded in
        try await cluster.withClient(knowing: [1]) { recent in
          nodes.add(isLoadedFirst ? stranded : recent, id: "first")
          nodes.add(isLoadedFirst ? recent : stranded, id: "second")
          _ = try await stranded.makeDirectory("/found")
        }
      }
    }
  }

  @Test("Only a member with a leader can remove nodes from the list")
  func outdatedAnswer() async throws {
    try await self.withServer { cluster, nodes, file in
      try await cluster.withClient(knowing: [0, 2]) { client in
        nodes.add(client, id: "ann")
        cluster.state.withLock { ($0.leader, $0.listedMembers) = (nil, [0, 1]) }
        await nodes.refresh()
        let merged = try self.stored(file)
        #expect(merged.sorted() == ["/node1", "/node2", "/node3"])
        // A removed node still answers, and is then avoided.
        cluster.state.withLock { ($0.leader, $0.listedMembers) = (1, [1]) }
        for _ in 0..<3 { await nodes.refresh() }
        #expect(try self.stored(file) == ["/node2"])
      }
    }
  }

  @Test("A login with addresses from the command line neither uses the list nor changes it")
  func explicitAddresses() async throws {
    try await self.withServer { cluster, nodes, _ in
      try await cluster.withClient(knowing: [0]) { usual in
        let explicit = try Client(usual.profile.starting(from: ["\(cluster.members[1].address)"]))
        nodes.add(usual, id: "ann")
        nodes.add(explicit, id: "bob")
        #expect(explicit.core.defaultCluster.endpoints.map(\.address) == [cluster.members[1].address])
        #expect(usual.core.defaultCluster.endpoints.map(\.address) == [cluster.members[0].address])
      }
    }
  }

  @Test("A damaged list is ignored, and a long one is cut")
  func badContent() {
    #expect(NodeList(decoding: Array("[{".utf8)).nodes.isEmpty)
    let entries = (0...NodeList.nodeCountMax).map { #"{"path": "/node\#($0)", "addresses": ["", "10.0.0.1:7"]}"# }
    let list = NodeList(decoding: Array("[\(entries.joined(separator: ","))]".utf8))
    #expect(list.nodes.map(\.addresses.count) == Array(repeating: 1, count: NodeList.nodeCountMax))
  }
}
