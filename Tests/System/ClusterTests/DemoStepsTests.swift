// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import Foundation
import GRPCCore
import NIOPosix
import TestSupport
import Testing
import Transport
import Trust

@testable import Node

@Suite("A tree of four clusters", .needsMake, .timeLimit(.minutes(15)), .timed)
struct DemoStepsTests {
  /// The directories of the clusters, beginning with the root directory.
  private static let places = ["", "/site-a", "/site-b", "/site-b/lab"]

  private static func bytes(_ text: String) -> [UInt8] { Array(text.utf8) }

  @Test("four clusters serve one tree, which survives the loss of one process in each, and of one whole cluster")
  func tour() async throws {
    var random = SeededRandom()
    try await DaemonCluster.with(3) { cluster in
      for site in Self.places.dropFirst() {
        try await cluster.withClient { _ = try await $0.makeDirectory(site) }
        try await cluster.withClient { _ = try await $0.write(Self.bytes("old"), to: site + "/old") }
        try await cluster.add(3, to: site)
      }
      try await Self.look(around: cluster)

      // Kill one process of each cluster at once, while each cluster is under load.
      let loads = Self.places.map { place in
        Workload(cluster, seed: random.next(), in: place + "/histories", clientCount: 2, failsNever: true)
      }
      for load in loads { try await load.prepare() }
      let victims = ([cluster.members] + Self.places.dropFirst().map(cluster.site)).map { group in
        group[Int.random(in: group.indices, using: &random)]
      }
      try await Self.run(loads[...]) {
        for load in loads { try await load.progress(by: 10) }
        await withTaskGroup(of: Void.self) { group in
          for victim in victims { group.addTask { await cluster.kill(victim) } }
        }
        for load in loads { try await load.progress(by: 20) }
      }
      try await Self.changeNames(in: cluster)
      for victim in victims { try await cluster.start(victim) }
      for load in loads {
        try await load.verify()
        #expect(load.recorder.failures == [], "\(load.directory)")
      }

      try await Self.lose("/site-b", of: cluster)
      // Remove a leader, which then gets no answers from the cluster above.
      try await Self.revoke(try await cluster.leader(of: "/site-a"), of: cluster)
    }
  }

  /// Runs several loads while `body` runs.
  private static func run(_ loads: ArraySlice<Workload>, _ body: () async throws -> Void) async throws {
    guard let first = loads.first else { return try await body() }
    try await first.run { _ in try await Self.run(loads.dropFirst(), body) }
  }

  // MARK: Using the tree

  private static func look(around cluster: DaemonCluster) async throws {
    try await cluster.withClient { client in
      for (index, place) in Self.places.enumerated() {
        let info = try await client.write(Self.bytes(place + "/plan\n"), to: place + "/plan.txt")
        #expect(info.id.generation == UInt64(index + 1))
        try await client.makeDirectory(place + "/papers/old", makesParents: true)
        try await client.rename(place + "/plan.txt", to: place + "/renamed.txt")
        #expect(try await client.readAll(place + "/renamed.txt").bytes == Self.bytes(place + "/plan\n"))
        try await client.write(Self.bytes(place + "/plan\n"), to: place + "/papers/plan.txt")
        #expect(try await client.readAll(place + "/papers/plan.txt").bytes == Self.bytes(place + "/plan\n"))
        try await client.write([1], to: place + "/papers/old/draft")
        try await client.remove(place + "/papers/old/draft")
        #expect(try await !client.exists(place + "/papers/old/draft"))
        let names = try await client.listPage(place + "/papers").entries.map(\.name).sorted()
        #expect(names == ["old", "plan.txt"])
      }
      for (index, place) in Self.places.enumerated() where index > 0 {
        #expect(try await client.stat(place).servedByGeneration == UInt64(index + 1))
        let found = try await client.find(.contained, service: "sector", scope: place).found
        #expect(found.processes.count == 3 && found.directory == place)
        let nearest = try await client.find(.nearest, service: "filesystem", scope: place + "/papers/old").found
        #expect(nearest.directory == place)
      }
      // Files from before a delegation stay in the cluster above.
      #expect(try await client.stat("/site-a/old").id.generation == 1)
      #expect(try await client.readAll("/site-a/old").bytes == Self.bytes("old"))
      let routes = try await client.knownRoutes().routes
      #expect(routes.isEmpty || routes.allSatisfy { !$0.processes.isEmpty })
    }
    // Do the same as a user on the command line.
    #expect(try await cluster.btrpc("cat", "/site-b/lab/papers/plan.txt") == ["/site-b/lab/plan"])
    try await cluster.btrpc("mv", "/site-a/papers/plan.txt", "/site-b/lab/papers/moved.txt")
    #expect(try await cluster.btrpc("cat", "/site-b/lab/papers/moved.txt") == ["/site-a/plan"])
    try await cluster.btrpc("mv", "/site-b/lab/papers/moved.txt", "/site-a/papers/plan.txt")
    #expect(try await cluster.btrpc("ls", "/").contains { $0.contains("site-b") })
  }

  /// A name directly in a delegated directory needs two clusters. The loads work further down.
  private static func changeNames(in cluster: DaemonCluster) async throws {
    try await cluster.withClient { client in
      for place in Self.places {
        #expect(try await client.readAll(place + "/renamed.txt").bytes == Self.bytes(place + "/plan\n"))
        try await client.write(Self.bytes("again"), to: place + "/renamed.txt")
        try await client.makeDirectory(place + "/directory")
        try await client.write(Self.bytes("deep"), to: place + "/directory/file")
        try await client.rename(place + "/directory/file", to: place + "/directory/renamed")
        #expect(try await client.readAll(place + "/directory/renamed").bytes == Self.bytes("deep"))
      }
    }
  }

  // MARK: Losing a cluster

  private static func lose(_ site: String, of cluster: DaemonCluster) async throws {
    let members = cluster.site(site)
    for member in members { await cluster.kill(member) }
    try await cluster.withClient { client in
      #expect(try await client.listPage("/").entries.contains { "/" + $0.name == site })
      #expect(try await client.stat(site).type == .directory)
      for place in Self.places where place != site {
        // Clusters inside the lost directory go on, but only its own cluster tells new clients about them.
        if place.hasPrefix(site) { continue }
        #expect(try await client.readAll(place + "/papers/plan.txt").bytes == Self.bytes(place + "/plan\n"))
        try await client.write([2], to: place + "/papers/meanwhile")
      }
      var impatient = client
      impatient.timeout = .seconds(5)
      try await eventuallyRefused("it is named", { $0.reason == .peerUnreachable && "\($0)".contains(site) }) {
        _ = try await impatient.readAll(site + "/papers/plan.txt")
      }
    }
    // Clients that know the address of the inner cluster still use it.
    try await withClient(cluster.profile(cluster.profile, startingFrom: cluster.site(site + "/lab"))) { client in
      let deeper = site + "/lab"
      let bytes = try await client.readAll(deeper + "/papers/plan.txt").bytes
      #expect(bytes == Self.bytes(deeper + "/plan\n"))
    }
    for member in members { try await cluster.start(member) }
    try await cluster.withClient { client in
      #expect(try await client.readAll(site + "/papers/plan.txt").bytes == Self.bytes(site + "/plan\n"))
      try await client.write([3], to: site + "/papers/afterwards")
    }
  }

  // MARK: Revoking a process

  /// Removes the credential of a process that goes on running. Expects that its own cluster and other clusters lock it
  /// out.
  private static func revoke(_ revoked: Int, of cluster: DaemonCluster) async throws {
    let identity = try NodeDirectory(cluster.directory(revoked)).identity(at: Date())
    let security = try TransportSecurity(
      root: identity.root, identity: .init(chain: identity.credential.chain, key: identity.keys.signing))
    let dialer = Dialer(security, group: .singletonMultiThreadedEventLoopGroup)
    let path = cluster.path(of: revoked)
    // Open connections to one process each of its own cluster, of the root's, and of another one.
    let sibling = try #require(cluster.site("/site-a").first { $0 != revoked })
    let others = [sibling, cluster.members[0], cluster.site("/site-b")[0]]
    try await withThrowingTaskGroup(of: Void.self) { group in
      let (opened, open) = AsyncStream.makeStream(of: Void.self)
      for other in others {
        let (address, expected) = (try cluster.networkAddress(of: other), cluster.path(of: other))
        group.addTask {
          let connection = try await dialer.dial(address, expecting: try TreePath(parsing: expected))
          try await withThrowingTaskGroup(of: Void.self) { tasks in
            tasks.addTask { await connection.run() }
            try await Self.ask(connection)
            open.yield()
            // Returns when the other side closes the connection.
            try await tasks.waitForAll()
          }
          // A new connection fails, or its calls do.
          await expectError("the TLS handshake failed", "permissionDenied", "unavailable", "clientIsStopped") {
            try await dialer.withConnection(to: address, expecting: try TreePath(parsing: expected)) {
              try await Self.ask($0)
            }
          }
        }
      }
      var count = 0
      for await _ in opened {
        count += 1
        if count == others.count { break }
      }
      try await cluster.btrpc("node", "remove", path)
      cluster.forget(revoked)
      try await group.waitForAll()
    }
    try await cluster.settle("/site-a")
    try await cluster.withClient { client in
      try await eventually("nobody finds its services") {
        let found = try await client.find(.contained, service: nil, scope: "/site-a", refresh: true).found
        return !found.processes.contains { $0.path == path }
      }
      #expect(try await client.readAll("/site-a/papers/plan.txt").bytes == Self.bytes("/site-a/plan\n"))
    }
  }

  private static func ask(_ connection: NodeConnection) async throws {
    var options = CallOptions.defaults
    options.timeout = .seconds(10)
    _ = try await Blocktree_V1_SectorService.Client(wrapping: connection.client).status(.init(), options: options)
  }
}
