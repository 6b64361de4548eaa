// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import Foundation
import GRPCCore
import Sectors
import SwiftProtobuf
import TestSupport
import Testing

@testable import BlocktreeClient
@testable import Node
@testable import Transport

@Suite("Errors that name their subject", .timeLimit(.minutes(10)))
struct ErrorCauseTests {
  @Test("At the local endpoint, the text of a refusal has the call's paths")
  func endpoint() async throws {
    try await EmbeddedCluster.with { cluster in
      try await cluster.withClient { client in
        let endpoint = try APIEndpoint(client)
        let path = "/tmp/endpoint-\(UUID().uuidString).sock"
        let (listening, done) = (Promise<Void>(), Promise<Void>())
        defer { done.settle(.success(())) }
        async let serving: Void = endpoint.run(
          at: path, gracePeriod: .zero, until: { try? await done.value }, listening: { listening.settle(.success(())) })
        try await listening.value
        let files = Blocktree_V1_FilesystemService.Client(
          wrapping: GRPCClient(transport: try await ManyUploadsTests.connect(toSocket: path)))
        let stat = await #expect(throws: RPCError.self) { try await files.stat(.with { $0.path = "/a" }) }
        #expect(stat?.message == "The file does not exist. (/a)")
        let rename = await #expect(throws: RPCError.self) {
          try await files.rename(.with { ($0.from, $0.to) = ("/a", "/b") })
        }
        #expect(rename?.message == "The file does not exist. (/a to /b)")
        done.settle(.success(()))
        try await serving
      }
    }
  }

  @Test("A new domain whose only member steps down blames the disk")
  func stalledDisk() {
    for error: SectorError in [.leadershipLost, .notLeader(nil)] {
      #expect("\(DomainCreation.explained(error, ofStoreAt: "store"))".contains("the disk did not finish a write"))
    }
  }
}
