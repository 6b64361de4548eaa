// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import TestSupport
import Testing

/// Mounts one directory at two places, each through another process.
@Suite(
  "Two mounts of a directory", .needsMake, .needs("mounts", "git", "sqlite3"),
  .timeLimit(.minutes(usually(15, soak: 60))), .timed)
struct MountPlacesTests {
  @Test(
    "programs use both mounts as one folder, and each file as one", arguments: [.twoFolders, .oneFile] as [MountJobs])
  func jobs(_ scripts: MountJobs) async throws {
    let jobs = Quick.sample(4, of: scripts.names)
    try #require(!jobs.isEmpty)
    try await Self.withFolders { cluster, one, other in
      for job in jobs {
        try await Self.awaitLeases(in: cluster, of: [one, other])
        let end = try await scripts.run(job, in: one, other)
        #expect(end.status == 0, "\(end)")
      }
    }
  }

  @Test("both mounts stay one folder, and lose nothing, when the leader is killed")
  func killLeader() async throws {
    try await Self.withFolders { cluster, one, other in
      for job in usually(["sqlite"], soak: ["append", "flock", "sqlite"]) {
        try await Self.awaitLeases(in: cluster, of: [one, other])
        async let end = MountJobs.twoFolders.run(job, in: one, other)
        let leader = try await cluster.leader()
        await cluster.kill(leader)
        try await cluster.start(leader)
        let result = try await end
        #expect(result.status == 0, "\(result)")
        try await cluster.settle()
      }
    }
  }

  @Test("scattered writes share commits, survive a killed leader, and leave no gap at a full quota")
  func scatteredWrites() async throws {
    try await Self.withFolders { cluster, one, other in
      let scratch = try Scratch()
      let shell = Shell(directory: scratch.path, profile: cluster.profileDirectory)
      let program = Installed.path("Tests/System/MountJobs/scattered-writes")
      let before = try await cluster.withClient { try await $0.cluster.status().appliedIndex }
      try await shell.succeed("'\(program)' \(one)/counted \(other)/counted --until .")
      let after = try await cluster.withClient { try await $0.cluster.status().appliedIndex }
      #expect(after < before + 75, "500 writes took \(after - before) commits")
      let writer = try Program(program, ["\(one)/file", "\(other)/file", "--until", "\(scratch.path)/stop"])
      try await shell.succeed("until test $(du -k \(other)/file | cut -f 1) -gt 400; do sleep 0.05; done 2> /dev/null")
      let leader = try await cluster.leader()
      await cluster.kill(leader)
      try await cluster.start(leader)
      try await shell.succeed("touch stop")
      let end = try await writer.end(within: .seconds(300))
      #expect(end.status == 0, "\(end)")
      try await cluster.settle()
      try await shell.succeed(
        """
        mkdir \(one)/small
        '\(program)' \(one)/small/file \(other)/small/file --limit 'btrpc quota set /both/small 1M'
        """)
      withExtendedLifetime(scratch) {}
    }
  }

  /// Waits until all mounts hold leases. The jobs would also pass without any.
  private static func awaitLeases(in cluster: DaemonCluster, of folders: [String]) async throws {
    try await eventually("the mounts hold leases") {
      try await Program.succeed("stat", folders)
      let leader = try await cluster.leader()
      let holders = try await cluster.metric("blocktree_cluster_lease_holders", of: leader)
      let leases = try await cluster.metric("blocktree_cluster_leases", of: leader)
      return min(holders, leases) >= Double(folders.count)
    }
  }

  /// Mounts a directory of a cluster of three twice, through its first two members.
  private static func withFolders(_ body: (DaemonCluster, String, String) async throws -> Void) async throws {
    try await DaemonCluster.with(3, metrics: true) { cluster in
      let profile = cluster.profileDirectory
      let addresses = try [0, 1].map { ["--address", "\(try cluster.networkAddress(of: $0))"] }
      try await cluster.btrpc("mkdir", "/both")
      try await MountedFolder.with("/both", profile: profile, addresses[0]) { one in
        try await MountedFolder.with("/both", profile: profile, addresses[1]) { other in
          try await body(cluster, one, other)
        }
      }
    }
  }
}
