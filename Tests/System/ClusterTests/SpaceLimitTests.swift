// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import Foundation
import TestSupport
import Testing

@Suite("Limits on space in a cluster", .needsMake, .timeLimit(.minutes(15)), .timed)
struct SpaceLimitTests {
  private static func bytes(_ count: Int) -> [UInt8] { [UInt8](repeating: 7, count: count) }

  @Test("100 new files cause at most two searches in a quota that is full of trash", .needs("mounts"), .soak)
  func fullOfTrash() async throws {
    try await DaemonCluster.with(1, metrics: true) { cluster in
      let trash = try await FullTrash(in: cluster)
      for (name, scope) in FullTrash.quotas {
        let count = try await trash.searchCount(at: 0, limiting: scope) {
          try await cluster.btrpc("put", "-r", trash.newFiles, "/team/copied-\(name)")
        }
        #expect((1...2).contains(count))
      }
      // The restart drops the candidates.
      try await cluster.stop(0)
      try await cluster.start(0)
      try await cluster.settle()
      for (name, scope) in FullTrash.quotas {
        let count = try await trash.searchCount(at: 0, limiting: scope) {
          try await MountedFolder.with("/team", profile: cluster.profileDirectory) { folder in
            _ = try await Program.succeed("cp", ["-r", trash.newFiles, "\(folder)/mounted-\(name)"])
          }
        }
        #expect((1...2).contains(count))
      }
    }
  }

  @Test("all processes count the same, also after kills, elections and snapshots, and refuse what exceeds a limit")
  func sameEverywhere() async throws {
    try await DaemonCluster.with(3) { cluster in
      try await cluster.btrpc("mkdir", "-p", "/home/ann/deep")
      try await cluster.withClient { client in
        for number in 0..<20 { _ = try await client.write(Self.bytes(10_000), to: "/home/ann/deep/\(number)") }
      }
      try await cluster.btrpc("quota", "set", "/home/ann", "1M")
      try await eventually("everything is counted") {
        try await cluster.withClient { try await $0.cluster.spaceLimits().allSatisfy { !$0.isCounting } }
      }
      // 20 files of three sectors each, and one directory.
      let used: UInt64 = 61 * 4_096
      try await Self.expect(used, at: cluster)

      try await cluster.withClient { client in
        let refusal = await #expect(throws: BlocktreeError.self) {
          _ = try await client.write(Self.bytes(1 << 20), to: "/home/ann/large")
        }
        #expect(refusal?.exceededSpaceLimit == .directory("/home/ann"))
        _ = try await client.write(Self.bytes(1 << 20), to: "/elsewhere")
      }
      for member in cluster.members { await cluster.kill(member) }
      for member in cluster.members { try await cluster.start(member) }
      try await cluster.settle()
      await cluster.kill(try await cluster.leader())
      try await cluster.withClient { _ = try await $0.write(Self.bytes(4_096), to: "/home/ann/more") }
      for member in cluster.members where !cluster.isRunning(member) { try await cluster.start(member) }
      // The new member gets a snapshot.
      _ = try await cluster.add()
      try await cluster.settle()
      try await Self.expect(used + 4_096, at: cluster)
      let lines = try await cluster.btrpc("df", "/home/ann")
      #expect(lines.contains { $0.hasPrefix("/home/ann") && $0.contains("1.0M") })
    }
  }

  /// Expects that each member reports this use.
  private static func expect(_ used: UInt64, at cluster: DaemonCluster) async throws {
    try await cluster.expectAllApplied()
    for member in cluster.members {
      let limits = try await withClient(cluster.profile(startingFrom: member)) {
        try await $0.statFilesystem("/home/ann").limits
      }
      #expect(limits.map(\.usedByteCount) == [used], "at member \(member)")
    }
  }
}
