// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import Foundation
import TestSupport
import Testing

@testable import BlocktreeClient

@Suite("Members that join and leave a cluster", .needsMake, .timeLimit(.minutes(15)), .timed)
struct ClusterMembershipTests {
  @Test("a member catches up although the leader has joined while it was away")
  func unknownLeader() async throws {
    try await DaemonCluster.with(3) { cluster in
      try await cluster.stop(2)
      try await cluster.transferLeadership(to: try await cluster.add())
      try await cluster.start(2)
      try await cluster.settle()
    }
  }

  @Test("a cluster grows from one member to five under load, shrinks to one again, and loses nothing")
  func growAndShrink() async throws {
    var random = SeededRandom()
    try await EmbeddedCluster.with(1) { cluster in
      let workload = Workload(cluster, seed: random.seed)
      try await workload.prepare()
      try await workload.run { load in
        while cluster.count < 5 {
          try await load.progress(by: Int.random(in: 1...40, using: &random))
          try await cluster.add()
          // Wait with three members, and with five.
          if !cluster.count.isMultiple(of: 2) { try await cluster.settle() }
        }
        try await load.progress(by: 20)
        while cluster.count > 1 {
          try await load.progress(by: Int.random(in: 1...40, using: &random))
          let leader = try await cluster.leader()
          // Remove the leader and a follower in turn.
          let isLeader = !cluster.count.isMultiple(of: 2)
          let others = cluster.members.filter { $0 != leader }
          try await cluster.remove(isLeader ? leader : others[Int.random(in: others.indices, using: &random)])
        }
        try await load.progress(by: 20)
      }
      // The last member must have everything.
      try await workload.verify()
    }
  }

  @Test("no operation fails while a member is added and the leader is removed")
  func noFailures() async throws {
    let random = SeededRandom()
    // The clients know both first members, and one of these stays.
    try await EmbeddedCluster.with(2) { cluster in
      let workload = Workload(cluster, seed: random.seed, failsNever: true)
      try await workload.prepare()
      try await workload.run { load in
        try await load.progress(by: 10)
        try await cluster.add()
        try await cluster.settle()
        try await cluster.remove(try await cluster.leader())
        try await load.progress(by: 20)
      }
      #expect(workload.recorder.failures == [], "BLOCKTREE_SEED=\(random.seed)")
      try await workload.verify()
    }
  }

  @Test("a cluster keeps a member that it needs for a majority, and lets it go when it is not needed any more")
  func neededMember() async throws {
    let random = SeededRandom()
    try await DaemonCluster.with(3) { cluster in
      let workload = Workload(cluster, seed: random.seed)
      try await workload.prepare()
      try await workload.run { load in
        let leader = try await cluster.leader()
        let (dead, needed) = ((leader + 1) % 3, (leader + 2) % 3)
        await cluster.kill(dead)
        try await eventually("the leader misses one") {
          // Another member may lead by now.
          let leader = try await cluster.leader()
          return try await cluster.status(of: leader).members.contains { $0.progress.silenceMs > 1_000 }
        }
        try await eventuallyRefused("it is needed", { $0.reason == .processNeeded }) {
          try await cluster.withClient { try await $0.removeCredential(DaemonCluster.path(needed)) }
        }
        try await load.progress(by: 20)
        // The killed process is still a member.
        try await cluster.start(dead)
        try await cluster.settle()
        try await cluster.remove(needed)
        try await load.progress(by: 20)
      }
      try await workload.verify()
      try await cluster.expectAllApplied()
    }
  }

  @Test("a cluster of two goes on when one member's credential loses the service 'sector'")
  func serviceLost() async throws {
    try await EmbeddedCluster.with(2) { cluster in
      let leader = try await cluster.leader()
      let other = 1 - leader
      // The leader needs the other member's vote to remove it, so that member must leave before it is refused.
      try await cluster.changeServices(of: other, to: ["filesystem"])
      await cluster.stop(other)
      try await cluster.withClient { client in
        try await client.makeDirectory("/after")
        #expect(try await client.stat("/after").type == .directory)
      }
      #expect(try await cluster.status(of: leader).members.count == 1)
    }
  }

  @Test("a client that knew only one member goes on after that member is killed")
  func learnedMembers() async throws {
    try await DaemonCluster.with(3) { cluster in
      let leader = try await cluster.leader()
      try await withClient(cluster.profile(startingFrom: leader)) { client in
        try await client.makeDirectory("/before")
        // The client asks for the other members after it has worked for a second.
        try await eventually("it knows the others") {
          client.core.clusters.contains { Set($0.endpoints.compactMap(\.path)).count == 3 }
        }
        await cluster.kill(leader)
        try await client.makeDirectory("/after")
        #expect(try await client.stat("/before").type == .directory)
        #expect(try await client.stat("/after").type == .directory)
      }
    }
  }

  @Test("a cluster is restored from a backup on a new machine, grows again, and goes on without that machine")
  func restore() async throws {
    let random = SeededRandom()
    try await DaemonCluster.with(3) { cluster in
      let workload = Workload(cluster, seed: random.seed)
      try await workload.prepare()
      try await workload.run { try await $0.progress(by: 60) }
      let fresh = try await cluster.enroll()
      let former = cluster.members
      let backup = try Scratch()
      let file = "\(backup.path)/backup"
      try await cluster.btrpc("cluster", "backup", file)
      for member in former { await cluster.kill(member) }

      try await cluster.restore(file, at: fresh)
      #expect(cluster.members == [fresh])
      // The former members are lost with their disks.
      for member in former {
        try FileManager.default.removeItem(atPath: "\(cluster.directory(member))/generation-1")
        try await cluster.btrpc("node", "remove", DaemonCluster.path(member))
      }
      try await workload.run { load in
        try await load.progress(by: 40)
        for _ in 0..<2 { try await cluster.add() }
        try await cluster.settle()
        try await load.progress(by: 20)
      }
      // The other members have everything, too.
      try await workload.run { load in
        await cluster.kill(fresh)
        try await load.progress(by: 20)
        try await cluster.start(fresh)
        try await cluster.settle()
      }
      try await workload.verify()
      try await cluster.expectAllApplied()
    }
  }
}
