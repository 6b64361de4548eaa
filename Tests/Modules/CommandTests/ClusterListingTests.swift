// SPDX-License-Identifier: Apache-2.0

import Administration
import BlocktreeClient
import BlocktreeSchema
import GRPCCore
import SwiftProtobuf
import Synchronization
import Testing
import Trust

@testable import ClientFixtures

@Suite("The lists that the doctor gets from clusters", .timeLimit(.minutes(5)))
struct ClusterListingTests {
  /// Lists the limits on space of a cluster that gives this answer.
  private static func withLimits(
    _ answer: Result<[Blocktree_V1_SpaceLimit], Declined>, _ check: (ClusterListing<SpaceLimit>) -> Void
  ) async throws {
    try await MockCluster.run(1) { cluster in
      let member = try #require(cluster.members.first)
      var findings = Blocktree_V1_FindResponse()
      findings.found.directory = "/"
      findings.found.processes = [
        .with {
          $0.path = member.path
          $0.addresses = ["\(member.address)"]
        }
      ]
      let response = findings
      cluster.state.withLock { state in
        state.spaceLimits = answer
        state.findings = { _ in response }
      }
      try await cluster.withClient(knowing: [0]) { check(await .spaceLimits(in: ["/"], $0)) }
    }
  }

  @Test("The limits of a cluster are listed")
  func limits() async throws {
    var limit = Blocktree_V1_SpaceLimit()
    (limit.owner, limit.limitBytes, limit.usedBytes) = ("/ann", 10, 11)
    try await Self.withLimits(.success([limit])) { listing in
      #expect(listing.items == [SpaceLimit(.owner("/ann"), byteCountMax: 10, usedByteCount: 11)])
      #expect(listing.omissions.isEmpty)
    }
  }

  @Test("A cluster that fails to list its limits is reported")
  func failure() async throws {
    try await Self.withLimits(.failure(Declined(reason: "DATA_LOSS", code: .dataLoss))) { listing in
      #expect(listing.items == nil && listing.omissions.count == 1)
      #expect(listing.omissions.first?.hasPrefix("limits on space in / were not checked: ") == true)
    }
  }

  @Test("A refusal is not reported")
  func refusal() async throws {
    let denied = Declined(reason: "PERMISSION_DENIED", code: .permissionDenied)
    try await Self.withLimits(.failure(denied)) { #expect($0.items == nil && $0.omissions.isEmpty) }
  }
}
