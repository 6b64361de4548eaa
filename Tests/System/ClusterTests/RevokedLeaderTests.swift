// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import Foundation
import GRPCCore
import SwiftProtobuf
import TestSupport
import Testing
import Transport

/// A removed leader of a directory's cluster gets no answers from the cluster above any more. So the other members must
/// notice the removal.
@Suite("A leader whose credential was removed", .needsMake, .timeLimit(.minutes(15)), .timed)
struct RevokedLeaderTests {
  /// Writes a file, and tries again until the write is acknowledged.
  private static func write(_ path: String, _ client: Client) async throws {
    try await eventually("\(path) is written") { (try? await client.write([1], to: path)) != nil }
  }

  /// - Parameter revoke: removes the leader's credential, and waits until the other members go on without it.
  private static func expectHandover(
    from leader: Int, in site: String, of cluster: some LiveCluster, revoke: () async throws -> Void
  ) async throws {
    try await cluster.withClient { try await Self.write(site + "/before", $0) }
    try await revoke()
    try await cluster.withClient { client in
      #expect(try await client.readAll(site + "/before").bytes == [1])
      try await Self.write(site + "/after", client)
    }
    let now = try await cluster.leader(of: site)
    #expect(now != leader)
  }

  @Test("a removed leader hands over and leaves on request, even if that needs both votes of two")
  func handsOver() async throws {
    try await EmbeddedCluster.with(1) { cluster in
      try await cluster.withClient { _ = try await $0.makeDirectory("/site") }
      try await cluster.add(2, to: "/site")
      let leader = try await cluster.leader(of: "/site")
      try await Self.expectHandover(from: leader, in: "/site", of: cluster) { try await cluster.revoke(leader) }
    }
  }

  @Test(
    "members stop following a removed leader that does not receive their request",
    .needs("network-namespaces"))
  func isNotFollowed() async throws {
    try await DaemonCluster.with(1, on: .namespaces, spare: 3) { cluster in
      try await cluster.withClient { _ = try await $0.makeDirectory("/site") }
      let site = try await cluster.add(3, to: "/site")
      let leader = try await cluster.leader(of: "/site")
      try await cluster.keepNewConnections(from: site.filter { $0 != leader }, to: leader)
      try await Self.expectHandover(from: leader, in: "/site", of: cluster) {
        try await cluster.btrpc("node", "remove", "--force", cluster.path(of: leader))
        cluster.forget(leader)
        try await cluster.settle("/site")
      }
    }
  }

  @Test("the clients of a removed leader go to the other members")
  func sendsToOthers() async throws {
    try await EmbeddedCluster.with(1) { cluster in
      try await cluster.withClient { _ = try await $0.makeDirectory("/site") }
      let site = try await cluster.add(3, to: "/site")
      let leader = try await cluster.leader(of: "/site")
      let alone = try cluster.profile(startingFrom: leader)
      // This client calls the removed leader first each time.
      let others = site.filter { $0 != leader }
      let profile = try cluster.profile(cluster.profile, startingFrom: [leader] + others + [0])
      try await withClient(profile) { client in
        try await client.write([1], to: "/site/file")
        try await client.removeCredential(cluster.path(of: leader), force: true)
        try await eventually("it serves nobody any more") {
          do {
            _ = try await cluster.withConnection(to: leader) { connection in
              try await Blocktree_V1_FilesystemService.Client(wrapping: connection.client)
                .stat(.with { $0.path = "/site/file" })
            }
            return false
          } catch {
            return StatusDetails(describing: error).reason == "NOT_SERVING"
          }
        }
        // A client that was given only the removed leader's address takes no advice from it.
        let refusal = await #expect(throws: BlocktreeError.self) {
          _ = try await withClient(alone) { try await $0.stat("/site/file") }
        }
        #expect(refusal?.reason == .nodeRefused && refusal?.metadata["cause"] == "revoked")
        #expect(try await client.readAll("/site/file").bytes == [1])
        try await eventually("those above confirm it") { try await !client.listPage("/site").isStale }
        try await client.write([2], to: "/site/other")
      }
    }
  }
}
