// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import Foundation
import GRPCCore
import NIOPosix
import SwiftProtobuf
import TestSupport
import Testing
import Transport
import Trust

@testable import Node

@Suite("A storage-only leader", .timeLimit(.minutes(10)))
struct KeylessLeaderTests {
  private typealias Files = Blocktree_V1_FilesystemService.Client<NodeClientTransport>

  @Test("It hands back at once after each transfer by an operator")
  func handsBack() async throws {
    try await EmbeddedCluster.with(1) { cluster in
      try await cluster.add(1, to: "/", services: ["sector"])
      // With a pause after each handover, the last rounds would take an hour.
      for _ in 0..<8 { try await cluster.lendLeadership(to: 1, until: 0) }
    }
  }

  @Test("The root cluster keeps its last member with keys")
  func lastFullNode() async throws {
    try await EmbeddedCluster.with(2) { cluster in
      try await cluster.add(1, to: "/", services: ["sector"])
      // A node that has not joined does not count.
      _ = try await cluster.enroll(in: "/")
      try await cluster.remove(1)
      let removal = await #expect(throws: BlocktreeError.self) {
        try await cluster.withClient { try await $0.removeCredential(cluster.path(of: 0)) }
      }
      let change = await #expect(throws: BlocktreeError.self) {
        try await cluster.changeServices(of: 0, to: ["sector"])
      }
      for error in [removal, change] { #expect(error?.reason == .lastProcess && error?.metadata["cause"] == "keys") }
      try await cluster.remove(2)
      try await cluster.withClient { _ = try await $0.write([1], to: "/file") }
    }
  }

  @Test("A key that has had the service 'filesystem' cannot become storage-only, even after its removal")
  func demotion() async throws {
    try await EmbeddedCluster.with(1) { cluster in
      let full = try await cluster.enroll(in: "/")
      let disk = try await cluster.enroll(in: "/", services: ["sector"])
      try await cluster.changeServices(of: disk, to: ["sector"])
      let replaced = await #expect(throws: BlocktreeError.self) {
        try await cluster.changeServices(of: full, to: ["sector"])
      }
      for node in [full, disk] {
        try await cluster.withClient { try await $0.removeCredential(cluster.path(of: node)) }
      }
      let added = await #expect(throws: BlocktreeError.self) {
        try await cluster.changeServices(of: full, to: ["sector"])
      }
      for error in [replaced, added] { #expect(error?.metadata["detail"] == "DEMOTED_KEY") }
      try await cluster.changeServices(of: disk, to: ["sector"])
    }
  }

  /// Both other members give leadership back so often that the storage-only node backs off from them for half a minute.
  @Test("It hands back, and while it stays, its followers serve all changes of present users")
  func stays() async throws {
    try await EmbeddedCluster.with(2) { cluster in
      try await cluster.add(1, to: "/", services: ["sector"])
      try await cluster.withClient { _ = try await $0.makeDirectory("/open", mode: 0o777) }
      var users: [Profile] = []
      for number in Self.changes.indices { users.append(try await cluster.addUser("/user\(number)")) }
      func handoverCount() -> Int { cluster.logText(of: 2).ranges(of: "because this node has no keys").count }
      while true {
        let count = handoverCount()
        try await eventually("the transfer warns") { await (try? Self.giveBack(to: 2, in: cluster)) == true }
        if count >= 5 { break }
        try await eventually("it hands back") { handoverCount() > count }
        _ = try await cluster.leader(except: [2])
      }

      try await cluster.withClient { client in
        async let refusal = #expect(throws: BlocktreeError.self) { try await client.tasks(at: "/") }
        try await Self.work(client)
        #expect(await refusal?.reason?.rawValue == "LEADER_WITHOUT_KEYS")
        #expect(await refusal?.message.contains("btrpc cluster transfer") == true)
      }
      try await cluster.withConnection(to: 0) { connection in
        let watch = Blocktree_V1_WatchRequest.with { ($0.path, $0.waitMs) = ("/work", 1) }
        try await Files(wrapping: connection.client).watch(watch, metadata: Self.leaderOnly) { response in
          for try await message in response.messages { #expect(!message.position.isEmpty) }
        }
      }
      for (number, change) in Self.changes.enumerated() {
        try await cluster.withConnection(to: 1, as: users[number]) { connection in
          let files = Files(wrapping: connection.client)
          try await change(files, "/open/before\(number)")
          try await withClient(cluster.profile(startingFrom: 0)) { try await $0.removeCredential("/user\(number)") }
          await #expect(throws: (any Error).self) { try await change(files, "/open/after\(number)") }
        }
      }
      let names = try await cluster.withClient { try await $0.list("/open").reduce(into: []) { $0.append($1.name) } }
      #expect(names.sorted() == Self.changes.indices.map { "before\($0)" })
    }
  }

  /// Makes the leader hand over at a node's request, which counts as giving leadership back. Returns `willHandBack`.
  private static func giveBack(to member: Int, in cluster: EmbeddedCluster) async throws -> Bool {
    let leader = try await cluster.leader()
    let security = try cluster.directory(member).identity(at: Date()).transportSecurity()
    return try await Dialer(security, group: MultiThreadedEventLoopGroup.singleton)
      .withConnection(to: cluster.networkAddress(of: leader)) { connection in
        try await Blocktree_V1_ClusterService.Client(wrapping: connection.client)
          .transferLeadership(.with { $0.to = cluster.path(of: member) }).willHandBack
      }
  }

  /// Our client asks for the leader in each of these calls.
  private static func work(_ client: Client) async throws {
    let content = [UInt8](repeating: 7, count: 3 << 20)
    try await client.makeDirectory("/work")
    try await client.write([1], to: "/work/small")
    #expect(try await client.write(to: "/work/pipe") { try await $0.write(content) }.size == content.count)
    try await client.rename("/work/small", to: "/work/renamed")
    #expect(try await client.readAll("/work/renamed").bytes == [1])
  }

  private static let leaderOnly: Metadata = ["blocktree-leader": "only"]

  /// Each creates a path, and asks for the leader: by a unary call, a stream, and a session.
  private static let changes: [@Sendable (Files, String) async throws -> Void] = [
    { files, path in _ = try await files.makeDirectory(.with { $0.path = path }, metadata: Self.leaderOnly) },
    { files, path in
      _ = try await files.write(metadata: Self.leaderOnly) {
        try await $0.write(.with { ($0.header.path, $0.header.writeMode, $0.data) = (path, .create, Data([1])) })
      }
    },
    { files, path in
      try await files.session(metadata: Self.leaderOnly) {
        try await $0.write(.with { $0.operations = [.with { ($0.id, $0.makeDirectory.path) = (1, path) }] })
      } onResponse: { response in
        for try await message in response.messages {
          if case .info? = message.results.first?.result { return }
        }
        throw TestError("the session has not made \(path)")
      }
    },
  ]
}
