// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import Foundation
import TestSupport
import Testing

@Suite("A process that has moved", .needsMake, .timeLimit(.minutes(15)), .timed)
struct MovedProcessTests {
  /// The addresses that the tree has for a member.
  private func published(_ member: Int, _ cluster: DaemonCluster) async throws -> [String] {
    struct Row: Decodable {
      let path: String
      let addresses: [String]?
    }
    // The profile on the disk does not know the new address.
    let address = try #require(try cluster.profile.startingPoints.first?.address)
    var lines: [String]?
    // The process may just be restarting with data from the other members.
    try await eventually("the process answers") {
      lines = try? await cluster.btrpc("node", "list", "--json", "--address", "\(address)")
      return lines != nil
    }
    let text = try #require(lines).joined(separator: "\n")
    let rows = try JSONDecoder().decode([Row].self, from: Data(text.utf8))
    return rows.first { $0.path == DaemonCluster.path(member) }?.addresses ?? []
  }

  /// Waits until the tree has this address for a member, and no other. The member publishes its address when its
  /// cluster has a leader, which may be some time after the cluster has settled.
  private func publishes(_ member: Int, _ address: String, _ cluster: DaemonCluster) async throws {
    try await eventually("the tree says where it is") { try await self.published(member, cluster) == [address] }
  }

  @Test(
    "members and clients find a process that has moved, whether it led or not",
    arguments: usually([true], soak: [true, false]))
  func moved(led: Bool) async throws {
    try await DaemonCluster.with(3) { cluster in
      try await cluster.withClient { _ = try await $0.makeDirectory("/before") }
      let leader = try await cluster.leader()
      let moved = led ? leader : (leader + 1) % 3
      let (stays, dies) = ((moved + 1) % 3, (moved + 2) % 3)
      try await cluster.stop(moved)
      let address = try await cluster.startElsewhere(moved)
      try await cluster.settle()
      try await self.publishes(moved, address, cluster)
      // From here on, the cluster needs the moved process for a majority.
      await cluster.kill(dies)
      try await withClient(cluster.profile(startingFrom: stays)) { client in
        try await client.makeDirectory("/after")
        #expect(try await client.stat("/before").type == .directory)
      }
      try await cluster.transferLeadership(to: moved)
      // A client that knows only the other member is redirected to the new address.
      try await withClient(cluster.profile(startingFrom: stays)) { _ = try await $0.makeDirectory("/at-its-new-place") }
      try await cluster.start(dies)
      try await cluster.settle()
    }
  }

  @Test("a process that moves while its cluster has no leader publishes its address later")
  func movedAlone() async throws {
    try await DaemonCluster.with(3) { cluster in
      for member in cluster.members { try await cluster.stop(member) }
      let address = try await cluster.startElsewhere(0)
      try await cluster.start(1)
      try await cluster.start(2)
      try await cluster.settle()
      try await self.publishes(0, address, cluster)
    }
  }

  @Test("members that have all moved meet at their seeds")
  func allMoved() async throws {
    try await DaemonCluster.with(2) { cluster in
      for member in cluster.members { try await cluster.stop(member) }
      let first: String = try await cluster.startElsewhere(0)
      let file: String = "\(cluster.directory(1))/node.json"
      let rest: Substring = try String(contentsOfFile: file, encoding: .utf8).dropFirst()
      try #"{"cluster": {"seeds": ["\#(first)"]},\#(rest)"#.write(toFile: file, atomically: false, encoding: .utf8)
      let second: String = try await cluster.startElsewhere(1)
      try await self.publishes(0, first, cluster)
      try await self.publishes(1, second, cluster)
    }
  }

  @Test("the first process of a domain becomes a member again after it has lost its store and moved")
  func movedWithoutStore() async throws {
    try await DaemonCluster.with(3) { cluster in
      try await eventually("the first process has noted the others") {
        let members = try? String(contentsOfFile: "\(cluster.directory(0))/members.json", encoding: .utf8)
        return [1, 2].allSatisfy { members?.contains(DaemonCluster.path($0)) == true }
      }
      try await cluster.stop(0)
      try FileManager.default.removeItem(atPath: "\(cluster.directory(0))/generation-1")
      let address = try await cluster.startElsewhere(0)
      try await cluster.settle()
      try await self.publishes(0, address, cluster)
    }
  }

  @Test("the only process of a cluster publishes its address when it moves, and when it moves back")
  func onlyOne() async throws {
    try await DaemonCluster.with(1) { cluster in
      let first = try await self.published(0, cluster)
      try await cluster.stop(0)
      let address = try await cluster.startElsewhere(0)
      try await self.publishes(0, address, cluster)
      try await cluster.stop(0)
      try await cluster.start(0, listeningOn: first[0])
      try await self.publishes(0, first[0], cluster)
    }
  }

  @Test("the processes of a site find the only process above after it has moved")
  func aboveSite() async throws {
    try await DaemonCluster.with(1) { cluster in
      try await cluster.btrpc("mkdir", "/site")
      let site = try await cluster.add(1, to: "/site")
      try await cluster.withClient { _ = try await $0.makeDirectory("/site/before") }
      try await cluster.stop(0)
      _ = try await cluster.startElsewhere(0)
      try await withClient(cluster.profile(startingFrom: site[0])) { client in
        // The process above stores the root directory, and the names directly in `/site`.
        try await eventually("the site leads callers to the process") {
          (try? await client.stat("/").type) == .directory
        }
        _ = try await client.makeDirectory("/site/after")
      }
    }
  }

  @Test("a process that moves before it is a member becomes one all the same")
  func movedBefore() async throws {
    try await DaemonCluster.with(1) { cluster in
      try await cluster.withClient { _ = try await $0.makeDirectory("/before") }
      try await cluster.add(moves: true)
      try await cluster.settle()
    }
  }
}
