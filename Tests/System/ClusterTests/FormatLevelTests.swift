// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import Foundation
import TestSupport
import Testing

@Suite("The format level of a cluster", .needsMake, .timeLimit(.minutes(15)), .timed)
struct FormatLevelTests {
  /// The first line of a member's store header: its format.
  private static func storeFormat(_ member: Int, of cluster: DaemonCluster) throws -> String {
    let header = try String(contentsOfFile: "\(cluster.directory(member))/generation-1/store", encoding: .utf8)
    return try String(#require(header.split(separator: "\n").first))
  }

  @Test("the level is raised only while all processes answer, survives kills, and reaches new members")
  func raise() async throws {
    try await DaemonCluster.with(3) { cluster in
      let dead = (try await cluster.leader() + 1) % 3
      await cluster.kill(dead)
      try await eventuallyRefused("one process is missing", { $0.reason == .formatLevelRefused }) {
        try await cluster.withClient { _ = try await $0.cluster.raiseFormatLevel() }
      }
      try await cluster.start(dead)
      try await cluster.settle()
      let raised = try await cluster.withClient { try await $0.cluster.raiseFormatLevel() }
      #expect(raised == 4)
      for member in cluster.members {
        try await eventually("each member keeps earlier releases from its store") {
          try Self.storeFormat(member, of: cluster) == "blocktree-store 5"
        }
      }
      for member in cluster.members { await cluster.kill(member) }
      for member in cluster.members { try await cluster.start(member) }
      let new = try await cluster.add()
      try await cluster.settle()
      try await cluster.expectAllApplied()
      for member in cluster.members {
        #expect(try await cluster.status(of: member).formatLevel == 4)
      }
      try await eventually("the new member's store says it, too") {
        try Self.storeFormat(new, of: cluster) == "blocktree-store 5"
      }
      #expect(try await cluster.btrpc("cluster", "status").contains("format:      level 4"))
    }
  }
}
