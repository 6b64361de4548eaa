// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import Foundation
import TestSupport
import Testing

@Suite("Operating a cluster of three members", .needsMake, .timeLimit(.minutes(15)), .timed)
struct OperatingTests {
  private static let memberCount = 3

  @Test("'cluster status' shows each process, and names those that do not answer")
  func status() async throws {
    try await DaemonCluster.with(Self.memberCount) { cluster in
      let leader = try await cluster.withClient { client in
        let overview = try await Self.settledOverview(client)
        #expect(overview.members.map(\.member.process) == cluster.members.map(DaemonCluster.path))
        for (number, member) in overview.members.enumerated() {
          let own = try member.own.get()
          #expect(own.process == DaemonCluster.path(number) && own.disk.freeBytes > 0)
          #expect(own.role == (own.process == overview.view.process ? .leader : .follower))
          #expect(own.leader.process == overview.view.process && own.leader.addresses.count == 1)
          #expect(member.member.hasProgress)
        }
        return try Self.number(overview.view.process)
      }

      let dead = (leader + 1) % 3
      await cluster.kill(dead)
      try await cluster.withClient { client in
        // A member that answers too late counts as dead.
        try await eventually("all answer but the one that is dead") {
          let overview = try await client.cluster.overview()
          let answering = overview.members.map { (try? $0.own.get()) != nil }
          return answering == (0..<3).map { $0 != dead }
        }
      }
      try await cluster.start(dead)
    }
  }

  @Test("'cluster transfer' hands leadership over to the named member, or to any other")
  func transfer() async throws {
    try await EmbeddedCluster.with(Self.memberCount) { cluster in
      try await cluster.withClient { client in
        let leader = try Self.number(await Self.settledOverview(client).view.process)
        let target = DaemonCluster.path((leader + 1) % 3)
        // The transfer is refused if the target takes too long.
        var term: UInt64 = 0
        try await eventually("the one that is named takes over") {
          guard let answer = try? await client.cluster.transferLeadership(to: target) else { return false }
          term = answer.term
          // On a busy machine, the new leader may be replaced at once.
          return try await Self.settledOverview(client).view.process == target
        }
        // The new leader serves files.
        _ = try await client.makeDirectory("/moved")
        try await eventually("somebody else takes over") {
          guard let answer = try? await client.cluster.transferLeadership() else { return false }
          return answer.leader.process != target && answer.term > term
        }
        #expect(try await client.stat("/moved").type == .directory)
      }
    }
  }

  private static func number(_ path: String) throws -> Int {
    try #require((0..<Self.memberCount).first { DaemonCluster.path($0) == path })
  }

  /// The overview, once all members vote and agree on the leader.
  private static func settledOverview(_ client: Client) async throws -> ClusterOverview {
    var settled: ClusterOverview?
    try await eventually("all members vote and say the same") {
      let overview = try await client.cluster.overview()
      let agree = overview.members.allSatisfy { member in
        let own = try? member.own.get()
        return member.member.vote == .voter && own?.term == overview.view.term
          && own?.leader.process == overview.view.process
      }
      if agree, overview.hasLeader, overview.members.count == Self.memberCount { settled = overview }
      return settled != nil
    }
    return try #require(settled)
  }
}
