// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import Foundation
import TestSupport
import Testing

@Suite("A cluster of three members", .needsMake, .timeLimit(.minutes(15)), .timed)
struct ThreeMemberTests {
  @Test("a cluster loses nothing when its leader is killed under load")
  func killLeader() async throws {
    var random = SeededRandom()
    try await Self.underLoad(seed: random.seed) { cluster, load in
      for _ in 0..<usually(1, soak: 2) {
        try await load.progress(by: Int.random(in: 1...60, using: &random))
        let leader = try await cluster.leader()
        await cluster.kill(leader)
        // The other members go on without it.
        try await load.progress(by: 20)
        try await cluster.start(leader)
        try await cluster.settle()
      }
      try await load.progress(by: 20)
    }
  }

  @Test("a cluster loses nothing when a follower is killed under load", .soak)
  func killFollower() async throws {
    var random = SeededRandom()
    try await Self.underLoad(seed: random.seed) { cluster, load in
      for _ in 0..<usually(1, soak: 2) {
        try await load.progress(by: Int.random(in: 1...40, using: &random))
        let leader = try await cluster.leader()
        let follower = (leader + Int.random(in: 1..<cluster.count, using: &random)) % cluster.count
        await cluster.kill(follower)
        try await load.progress(by: 20)
        try await cluster.start(follower)
        try await cluster.settle()
      }
    }
  }

  @Test("a cluster loses nothing when all members are killed at once under load")
  func killAll() async throws {
    var random = SeededRandom()
    try await Self.underLoad(seed: random.seed) { cluster, load in
      for _ in 0..<usually(1, soak: 2) {
        try await load.progress(by: Int.random(in: 1...60, using: &random))
        for member in cluster.members { await cluster.kill(member) }
        // Each member must become ready without waiting for another one.
        for member in cluster.members { try await cluster.start(member) }
        try await load.progress(by: 20)
      }
    }
  }

  @Test("two members form a majority although one needs a snapshot before the leader can commit anything")
  func majorityNeedsSnapshot() async throws {
    try await DaemonCluster.with(3) { cluster in
      let leader = try await cluster.leader()
      let (behind, lost) = ((leader + 1) % cluster.count, (leader + 2) % cluster.count)
      await cluster.kill(behind)
      _ = try await cluster.btrpc("mkdir", "/missed")
      await cluster.kill(lost)
      // Without this file, the leader cannot send the entries that its last checkpoint covers.
      try await cluster.stop(leader)
      try FileManager.default.removeItem(atPath: "\(cluster.directory(leader))/generation-1/closing-state")
      let discard = ["discard-store", "--dir", cluster.directory(lost)]
      let store = "\(cluster.directory(lost))/generation-1"
      let refusal = try await Program.run("btnode", discard)
      #expect(refusal.status == 1 && FileManager.default.fileExists(atPath: store), "no leader has permitted it")
      let countSnapshots = { cluster.logText(leader).ranges(of: "sent a snapshot").count }
      try await cluster.start(leader)
      let snapshotCount = countSnapshots()
      try await cluster.start(behind)
      try await eventually("the leader sends a snapshot") { countSnapshots() > snapshotCount }
      _ = try await cluster.btrpc("mkdir", "/missed/below")
      #expect(cluster.logText(behind).contains("replacing the store with a snapshot"))
      try await eventually("the two others can do without the store") {
        try await Program.run("btnode", discard).status == 0
      }
      #expect(!FileManager.default.fileExists(atPath: store))
      try await cluster.start(lost)
      try await cluster.settle()
    }
  }

  @Test(
    "the leader opens no snapshot for a member that is off, and sends one when it returns", .needs("injected-limits"))
  func absentMemberNeedsSnapshot() async throws {
    let settings = [
      "BLOCKTREE_INJECTED_CHECKPOINT_ENTRIES": "4", "BLOCKTREE_INJECTED_RETAINED_ENTRIES": "4",
      "BLOCKTREE_LOG_LEVEL": "debug",
    ]
    try await DaemonCluster.with(3, settings: settings) { cluster in
      func logged(_ text: String) -> Int {
        cluster.members.reduce(0) { $0 + cluster.logText($1).ranges(of: text).count }
      }
      let absent = (try await cluster.leader() + 1) % cluster.count
      await cluster.kill(absent)
      let openedCount = logged("sending a snapshot")
      try await eventually("the member is behind the log") {
        _ = try await cluster.btrpc("mkdir", "/\(UUID())")
        return logged("needs a snapshot does not answer") > 0
      }
      #expect(logged("sending a snapshot") == openedCount)
      let sentCount = logged("sent a snapshot")
      try await cluster.start(absent)
      try await eventually("the leader sends a snapshot") { logged("sent a snapshot") > sentCount }
      try await cluster.settle()
    }
  }

  @Test("a cluster replaces a leader that hangs, and the former leader steps down when it runs again")
  func pauseLeader() async throws {
    var random = SeededRandom()
    try await Self.underLoad(seed: random.seed) { cluster, load in
      for _ in 0..<usually(1, soak: 2) {
        try await load.progress(by: Int.random(in: 1...40, using: &random))
        let leader = try await cluster.leader()
        cluster.pause(leader)
        _ = try await cluster.leader(except: [leader])
        try await load.progress(by: 20)
        cluster.resume(leader)
        try await load.progress(by: 20)
      }
    }
  }

  @Test("a cluster goes on while its processes are restarted one after the other under load")
  func rollingRestart() async throws {
    var random = SeededRandom()
    try await Self.underLoad(seed: random.seed) { cluster, load in
      for member in cluster.members {
        try await load.progress(by: Int.random(in: 1...40, using: &random))
        try await cluster.stop(member)
        try await load.progress(by: 20)
        try await cluster.start(member)
        try await cluster.settle()
      }
      try await load.progress(by: 20)
    }
  }

  @Test("a cluster takes a process back whose disk was lost, under load")
  func lostDisk() async throws {
    var random = SeededRandom()
    try await Self.underLoad(seed: random.seed) { cluster, load in
      try await load.progress(by: Int.random(in: 1...40, using: &random))
      let member = Int.random(in: 0..<cluster.count, using: &random)
      await cluster.kill(member)
      try FileManager.default.removeItem(atPath: "\(cluster.directory(member))/generation-1")
      try await load.progress(by: 20)
      // The process has forgotten its votes, so it comes back as a new member.
      try await cluster.start(member)
      try await cluster.settle()
      try await load.progress(by: 20)
    }
  }

  /// Runs clients on a cluster while `body` disturbs the cluster, and then checks the results.
  static func underLoad(
    seed: UInt64, on network: DaemonCluster.Network = .loopback,
    _ body: (DaemonCluster, Workload) async throws -> Void
  ) async throws {
    try await DaemonCluster.with(3, on: network) { cluster in
      let workload = Workload(cluster, seed: seed)
      try await workload.prepare()
      try await workload.run { load in try await body(cluster, load) }
      try await workload.verify()
      try await cluster.expectAllApplied()
    }
  }
}

@Suite(
  "A cluster of three members in a network that fails", .needsMake, .timeLimit(.minutes(15)), .timed,
  .needs("network-namespaces"))
struct PartitionTests {
  /// How the leader is cut off.
  enum Partition: CaseIterable, Sendable {
    /// The leader and all other members and clients cannot reach each other.
    case full
    /// Clients still reach the leader, but no other member does. It must not serve the clients.
    case fromMembers
    /// The leader and one other member cannot reach each other. Both reach the third one.
    case partial
    /// The leader receives from the other members, but they do not receive from it.
    case mute
    /// The other members receive from the leader, but it does not receive from them.
    case deaf
  }

  @Test(
    "a cluster loses nothing when its leader is cut off under load, and recovers",
    arguments: usually([.fromMembers, .partial, .deaf], soak: Partition.allCases))
  func partition(_ partition: Partition) async throws {
    var random = SeededRandom()
    try await ThreeMemberTests.underLoad(seed: random.seed, on: .namespaces) { cluster, load in
      try await load.progress(by: Int.random(in: 1...40, using: &random))
      let leader = try await cluster.leader()
      let other = (leader + Int.random(in: 1..<cluster.count, using: &random)) % cluster.count
      switch partition {
      case .full: try await cluster.isolate(leader, fromClients: true)
      case .fromMembers: try await cluster.isolate(leader, fromClients: false)
      case .partial: try await cluster.separate(leader, other)
      case .mute: try await cluster.mute(leader)
      case .deaf: try await cluster.deafen(leader)
      }
      try await load.progress(by: 40)
      try await cluster.heal()
      try await load.progress(by: 20)
    }
  }
}
