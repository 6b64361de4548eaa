// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import Foundation
import GRPCCore
import SwiftProtobuf
import TestSupport
import Testing
import Transport
import Trust

@Suite("Routes to sites and gateways", .needsMake, .timeLimit(.minutes(15)), .timed)
struct SiteRoutingTests {
  /// Adds a node to the owner's profile, and returns that profile.
  private static func profile(of cluster: EmbeddedCluster, adding member: Int) throws -> Profile {
    let node: Profile.Process = Profile.Process(
      path: cluster.path(of: member), addresses: ["\(try cluster.networkAddress(of: member))"])
    try Profile.add(node, in: cluster.profileDirectory)
    return try Profile(contentsOf: cluster.profileDirectory)
  }

  @Test("the storing cluster is found below a storage-only site, and from gateways")
  func lookup() async throws {
    try await EmbeddedCluster.with(1) { cluster in
      try await cluster.withClient { client in
        for directory in ["/vault", "/office"] { try await client.makeDirectory(directory) }
      }
      try await cluster.add(1, to: "/vault", services: ["sector"])
      let gateway: Int = try await cluster.addGateway(to: "/office")
      let starts: [(String, String, Profile)] = [
        ("/vault", "/vault", try cluster.profile), ("/office", "/", try cluster.profile(startingFrom: gateway)),
      ]
      for (top, home, profile) in starts {
        try await cluster.withClient { client in
          try await eventually("\(top) is writable") { (try? await client.makeDirectory("\(top)/work")) != nil }
          try await client.write([1, 2], to: "\(top)/work/file")
          try await client.grant("\(top)/work/file", to: "/owner", permission: 4, withKey: true)
        }
        try await withClient(profile) { client in
          let found: ClusterClient = try await client.cluster(serving: "\(top)/work")
          #expect(found.home.description == home)
        }
        try await withClient(profile) { client in
          var reader: SealedFileReader = try await client.openSealed("\(top)/work/file").read()
          let bytes: [UInt8]? = try await reader.next()
          #expect(bytes == [1, 2])
        }
      }
    }
  }

  @Test("a client whose profile names a removed node writes on at the parent")
  func removed() async throws {
    try await EmbeddedCluster.with(1) { cluster in
      try await cluster.withClient { _ = try await $0.makeDirectory("/site") }
      let node: Int = try #require(try await cluster.add(1, to: "/site").first)
      try await withClient(Self.profile(of: cluster, adding: node)) { client in
        try await eventually("/site is writable") { (try? await client.makeDirectory("/site/work")) != nil }
        try await cluster.withClient { owner in
          let task: BackgroundTask = try await owner.drain("/site")
          try await eventually("the site is drained") { try await owner.task(task)?.state == .finished }
          try await owner.removeCredential(cluster.path(of: node), force: true)
        }
        try await eventually("the node knows of its removal") {
          do {
            _ = try await cluster.withConnection(to: node) { connection in
              try await Blocktree_V1_FilesystemService.Client(wrapping: connection.client)
                .stat(.with { $0.path = "/site/work" })
            }
            return false
          } catch {
            return StatusDetails(describing: error).metadata["cause"] == "REMOVED"
          }
        }
        // A change that meets the closing of the old connection would have an unknown outcome.
        _ = try await client.stat("/site/work")
        let info: FileInfo = try await client.makeDirectory("/site/work/new")
        #expect(info.id.generation == 1)
      }
    }
  }

  @Test("a watch that was redirected to a site continues after its drain")
  func drainedWatch() async throws {
    try await EmbeddedCluster.with(1) { cluster in
      try await cluster.withClient { _ = try await $0.makeDirectory("/site") }
      try await cluster.add(1, to: "/site")
      try await cluster.withClient { owner in
        _ = try await retryingOutages("/site is writable") { try await owner.makeDirectory("/site/work") }
        let (paths, report) = AsyncThrowingStream.makeStream(of: [String].self)
        let watch = Task {
          do {
            try await cluster.withClient { try await $0.watch("/site/work") { report.yield($0.events.map(\.path)) } }
            report.finish()
          } catch { report.finish(throwing: error) }
        }
        defer { watch.cancel() }
        var reports = paths.makeAsyncIterator()
        _ = try await reports.next()
        try await owner.waitForEnd(of: owner.drain("/site"))
        // The position is not valid at the parent cluster, so the watch first reports a gap.
        while try #require(try await reports.next()).isEmpty {}
        try await owner.write([1], to: "/site/work/new")
        while try !#require(try await reports.next()).contains("/site/work/new") {}
      }
    }
  }

  @Test("a client turns from a gateway to the full node beside it, and later clients start there")
  func preference() async throws {
    try await EmbeddedCluster.with(1, metrics: true) { cluster in
      let gateway: Int = try await cluster.addGateway()
      _ = try Self.profile(of: cluster, adding: gateway)
      try Profile.removeUnlessOnlyProcess(at: cluster.path(of: 0), in: cluster.profileDirectory)
      let profile: Profile = try Profile(contentsOf: cluster.profileDirectory)
      try await withClient(profile) { client in
        try await client.write([UInt8](repeating: 1, count: 100_000), to: "/file")
        try await eventually("the full node serves reads") {
          _ = try await client.readAll("/file")
          return try await cluster.metric("blocktree_plain_bytes_sent_total", of: 0) > 0
        }
      }
      let order: [String]? = MemberMemory(profile)?.startingPoints.compactMap { $0.path?.description }
      #expect(order == [cluster.path(of: 0), cluster.path(of: gateway)])
    }
  }
}
