// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import TestSupport
import Testing

extension UpgradeTests {
  private static let needsFormatLevel4 = ConditionTrait.enabled("Releases before 1.2 lack format level 4") {
    try await !Self.isFormerBefore([1, 2])
  }

  /// Calls `body` with a client that starts at one node, and keeps replaced files as `btrpc` does.
  private static func withClient(
    of user: Profile? = nil, at node: Int, in cluster: DaemonCluster, _ body: (Client) async throws -> Void
  ) async throws {
    let profile = try cluster.profile(user ?? cluster.profile, startingFrom: [node])
    try await BlocktreeClient.withClient(profile, configuration: ClientConfiguration(keepsReplacedFiles: true), body)
  }

  /// Changes files in each way that takes another path through a node. Can be repeated.
  private static func work(in folder: String, _ client: Client) async throws {
    for byte in UInt8(1)...2 { try await client.write([byte], to: "\(folder)/letter") }
    try await client.withOpenFile("\(folder)/letter", writes: true) { _ = try await $0.write([3], at: 1) }
    #expect(try await client.readAll("\(folder)/letter").bytes == [2, 3], "\(folder)")
    try await client.write(to: "\(folder)/upload") { try await $0.write([UInt8](repeating: 4, count: 3 << 20)) }
    #expect(try await client.rename("\(folder)/upload", to: "\(folder)/renamed").size == 3 << 20, "\(folder)")
    try await client.remove("\(folder)/renamed")
    // The node may be unable to learn the quota from another release. That must not make `df` fail.
    _ = try await client.statFilesystem(folder)
  }

  @Test(
    "followers serve writes under a storage-only leader of the former release, but not those of a removed user",
    Self.needsFormatLevel4,
    .enabled("Since 1.5, a storage-only leader hands over") { try await Self.isFormerBefore([1, 5]) })
  func olderStorageOnlyLeader() async throws {
    let former = try #require(ReleasePrograms.former)
    try await DaemonCluster.with(2) { cluster in
      let ann = try await cluster.addUser("/ann")
      try await cluster.withClient { _ = try await $0.makeDirectory("/open", mode: 0o777) }
      cluster.use(former)
      let leader = try await cluster.add(services: "sector")
      try await cluster.settle()
      try await cluster.transferLeadership(to: leader)
      try await Self.withClient(of: ann, at: 0, in: cluster) { ann in
        try await Self.work(in: "/open", ann)
        var inSession = ann
        inSession.batchesOperations = true
        try await inSession.makeDirectory("/open/session")
        await expectError("has begun") { try await ann.watch("/open") { _ in throw TestError("has begun") } }

        // Ann's node misses the removal, so it must catch up before it trusts her open connection.
        cluster.pause(0)
        try await Self.withClient(at: 1, in: cluster) { try await $0.removeCredential("/ann") }
        cluster.resume(0)
        let error = await #expect(throws: BlocktreeError.self) { try await ann.write([1], to: "/open/late") }
        #expect(error?.code != .deadlineExceeded)
      }
      try await Self.withClient(at: 0, in: cluster) { owner in
        let names = try await owner.listPage("/open").entries.map(\.name)
        #expect(names.sorted() == ["letter", "session"])
      }
      #expect(try await cluster.leader() == leader)
    }
  }

  @Test("a storage-only member hands leadership back to a node of the former release", Self.needsFormatLevel4)
  func newerStorageOnlyMember() async throws {
    let former = try #require(ReleasePrograms.former)
    try await DaemonCluster.with(1, release: former) { cluster in
      cluster.use(.present)
      let member = try await cluster.add(services: "sector")
      try await cluster.settle()
      try await cluster.lendLeadership(to: member, until: 0)
      cluster.use(former)
      try await cluster.btrpc("mkdir", "/work")
      try await Self.withClient(at: 0, in: cluster) { try await Self.work(in: "/work", $0) }
    }
  }

  @Test("'node remove' protects a site if it or its parent runs the former release", arguments: [true, false])
  func siteRemoval(isParentOlder: Bool) async throws {
    let former = try #require(ReleasePrograms.former)
    try await DaemonCluster.with(1, release: isParentOlder ? former : .present) { cluster in
      try await cluster.btrpc("mkdir", "/site")
      cluster.use(isParentOlder ? .present : former)
      let site = try await cluster.add(3, to: "/site")
      cluster.use(.present)
      try await SiteRemovalTests.shrink(site, of: cluster)
    }
  }

  @Test(
    "gateways and sites work below a parent of the other release, also after restarts", Self.needsFormatLevel4,
    arguments: [true, false])
  func gatewaysAndSites(isParentOlder: Bool) async throws {
    let former = try #require(ReleasePrograms.former)
    let (above, below): (ReleasePrograms, ReleasePrograms) = isParentOlder ? (former, .present) : (.present, former)
    try await DaemonCluster.with(1, metrics: true, release: above) { cluster in
      try await cluster.btrpc("cluster", "raise-format")
      try await cluster.btrpc("mkdir", "--parents", "/door/work", "/site/older", "/vault")
      for directory in ["/door/work", "/site", "/vault"] {
        try await cluster.btrpc("trash", "keep", directory, "1d")
        try await cluster.btrpc("quota", "set", directory, "64M")
      }
      cluster.use(below)
      let site = try await cluster.add(1, to: "/site")[0]
      let store = try await cluster.add(1, to: "/vault", services: "sector")[0]
      let gateway = try await cluster.addGateway(to: "/door")
      try await cluster.btrpc("mkdir", "/site/work", "/vault/work")
      let servers = [
        ("/door/work", gateway), ("/site", site), ("/site/work", site), ("/site/older", site), ("/vault/work", 0),
      ]
      for (folder, server) in servers {
        try await Self.withClient(at: server, in: cluster) { client in
          let writers = try await cluster.writers(among: [0, site, gateway]) { try await Self.work(in: folder, client) }
          #expect(writers == [server], "\(folder)")
          // Gateways before 1.5 keep no versions.
          guard server != gateway || below == .present else { return }
          #expect(try await client.trash(of: folder).compactMap(\.trash?.originalName) == ["letter"], "\(folder)")
        }
      }
      for node in [site, store, gateway] { try await Self.exchange(node, of: cluster, by: below) }
      try await Self.exchange(0, of: cluster, by: above)
      for (folder, server) in servers {
        try await Self.withClient(at: server, in: cluster) { client in
          try await retryingOutages("\(folder) works again") { try await Self.work(in: folder, client) }
        }
      }
    }
  }
}
