// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import TestSupport
import Testing

@Suite("An open file whose name was removed", .needsMake, .timeLimit(.minutes(15)), .timed)
struct UnlinkedFileTests {
  private static let path = "/temporary"

  @Test("an open file without a name survives a change of the leader, and is removed after it is closed")
  func failover() async throws {
    try await DaemonCluster.with(3) { cluster in
      let inodeCount = try await cluster.withClient { try await $0.statFilesystem().inodeCount }
      let leader = try await cluster.leader()
      let follower = try #require(cluster.members.first { $0 != leader })
      _ = try await cluster.withClient { try await $0.write(Array("one".utf8), to: Self.path) }
      try await withClient(cluster.profile(startingFrom: follower)) { client in
        // Open the file at a follower. The leader removes its name.
        try await client.withOpenFile(Self.path, writes: true) { file in
          #expect(file.address.hasPrefix("\(cluster.path(of: follower))@"))
          try await cluster.withClient { try await $0.remove(Self.path) }
          try await file.write(Array("two".utf8), at: 0)
          await cluster.kill(leader)
          try await eventually("another process leads") {
            (try? await file.write(Array("three".utf8), at: 0)) != nil
          }
          #expect(try await file.read(count: 10) == Array("three".utf8))
          #expect(try await file.stat().linkCount == 0)
          try await cluster.start(leader)
        }
      }
      try await eventually("the file is gone") {
        try await cluster.withClient { try await $0.statFilesystem().inodeCount } == inodeCount
      }
    }
  }
}
