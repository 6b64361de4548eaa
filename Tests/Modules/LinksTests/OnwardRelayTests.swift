// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import GRPCCore
import TestDomains
import TestSupport
import Testing
import Transport
import Trust

@testable import Links

/// Each process knows the address of only one process above it.
@Suite("Connections through the only process that can be dialled", .timeLimit(.minutes(15)))
struct OnwardRelayTests {
  private let domain: TestDomain
  private let nowhere: NetworkAddress

  init() throws {
    self.domain = try TestDomain()
    self.nowhere = try NetworkAddress(parsing: "127.0.0.1:1")
  }

  private func call(_ target: LinkProcess, from caller: LinkProcess) async throws -> LinkKind {
    let connection = try await caller.pool.connection(to: self.nowhere, expecting: target.path)
    _ = try await Grpc_Health_V1_Health.Client(wrapping: connection.client).check(.init())
    return connection.kind
  }

  @Test(
    "A process calls the root through a chain of processes, and is called through a relay that it cannot dial",
    arguments: ["/a/node", "/follower"])
  func chain(_ upperPath: String) async throws {
    let root = try await LinkProcess(self.domain, "/node1")
    try await running([root]) {
      let upper = try await LinkProcess(
        self.domain, upperPath, ancestors: [[root]], known: [root.path: try await root.address])
      let lower = try await LinkProcess(
        self.domain, "/a/b/node", ancestors: [[upper]], known: [root.path: self.nowhere])
      let inner = try await LinkProcess(self.domain, "/a/b/c/node", ancestors: [[lower]])
      let caller = try await LinkProcess(self.domain, "/other/node", ancestors: [[root]])
      try await running([upper, lower, inner, caller]) {
        #expect(try await self.call(root, from: inner) == .relayed(via: lower.path))
        #expect(root.heard.all == ["/a/b/c/node"])

        try await eventually("each process keeps a connection") {
          [(root, upper), (upper, lower), (lower, inner)].allSatisfy { $0.kept.connection(to: $1.path) != nil }
            && !root.broker.ownAddresses.isEmpty
        }
        root.broker.setOwnAddresses([self.nowhere])
        #expect(try await self.call(inner, from: caller) == .relayed(via: root.path))
        #expect(inner.heard.all == ["/other/node"])
        #expect(lower.tunnelBroker.status.map(\.caller.description).sorted() == ["/a/b/c", "/a/b/c/node"])
      }
    }
  }

  @Test("Only processes below get onward connections, and only to an address where the target answers")
  func refusals() async throws {
    let root = try await LinkProcess(self.domain, "/node1")
    try await running([root]) {
      let (address, absent) = (try await root.address, try TreePath(parsing: "/node2"))
      let helper = try await LinkProcess(self.domain, "/a/node", known: [root.path: address, absent: address])
      let below = try await LinkProcess(self.domain, "/a/b/node", ancestors: [[helper]])
      let outside = try await LinkProcess(self.domain, "/other/node", ancestors: [[helper]])
      try await running([helper, below, outside]) {
        var reasons: [String?] = []
        for (caller, target) in [(below, absent), (outside, root.path)] {
          for needsListener in [false, true] {
            let error = try await #require(throws: (any Error).self) {
              _ = try await caller.broker.channel(to: target, needsListener: needsListener)
            }
            reasons.append(StatusDetails(describing: error).reason)
          }
        }
        #expect(reasons == Array(repeating: "PROCESS_NOT_CONNECTED", count: 3) + ["PERMISSION_DENIED"])
      }
    }
  }
}
