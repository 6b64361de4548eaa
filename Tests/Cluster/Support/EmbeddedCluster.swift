// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import Foundation
import GRPCCore
import NIOPosix
import SwiftProtobuf
import Synchronization
import TestSupport
import Testing
import Transport
import Trust

@testable import Node

/// A domain for one test, whose nodes run in the test's own process. Clients call them over the loopback interface.
///
/// Members have the same numbers and paths as in `DaemonCluster`, but cannot be killed, paused or cut off.
final class EmbeddedCluster: Sendable {
  /// Always free, because each member has a loopback address of its own.
  private static let port: UInt16 = 7_777

  private struct Member {
    let path: String
    let host = NodeUnderTest.newHost()
    /// The directory whose cluster it belongs to; nil for a gateway.
    let home: String?
    var node: EmbeddedNode?
  }

  private let scratch: Scratch
  private let state = Mutex<[Member]>([])

  private init() throws { self.scratch = try Scratch() }

  /// Creates a cluster, waits until all members vote, and calls `body`. Then stops all nodes, and removes everything.
  /// Fails if a node has ended with an error, or has logged an internal fault.
  static func with(_ count: Int, _ body: (EmbeddedCluster) async throws -> Void) async throws {
    let cluster = try EmbeddedCluster()
    do {
      let first = cluster.reserve(in: "/", isMember: true)
      _ = try await DomainCreation(listen: cluster.listenAddress(first)).run(at: cluster.directory(first))
      try await cluster.start(first)
      try await cluster.add(count - 1, to: "/")
      try await body(cluster)
    } catch {
      for node in cluster.nodes { print("The log of \(node.directory.path) ends with:\n\(node.logText.suffix(4_000))") }
      await cluster.stop()
      throw error
    }
    await cluster.stop()
  }

  private var nodes: [EmbeddedNode] { self.state.withLock { $0.compactMap(\.node) } }

  private func stop() async {
    for node in self.nodes { await node.stop() }
  }

  // MARK: Members

  /// The members of the root directory's cluster.
  var members: [Int] { self.members(of: "/") }

  private func members(of directory: String) -> [Int] {
    self.state.withLock { all in all.indices.filter { all[$0].home == directory } }
  }

  func path(of member: Int) -> String { self.state.withLock { $0[member].path } }

  private func directory(_ member: Int) -> NodeDirectory { NodeDirectory("\(self.scratch.path)/node\(member + 1)") }

  private func listenAddress(_ member: Int) -> ListenAddress {
    ListenAddress(host: self.state.withLock { $0[member].host }, port: Self.port)
  }

  private func reserve(in directory: String, isMember: Bool) -> Int {
    self.state.withLock { all in
      let path = directory == "/" ? "/node\(all.count + 1)" : "\(directory)/nas\(all.count)"
      all.append(Member(path: path, home: isMember ? directory : nil))
      return all.count - 1
    }
  }

  /// Creates the keys and the credential of another node, which does not run yet.
  func enroll(in directory: String, services: [String] = ["sector", "filesystem"]) async throws -> Int {
    let member = self.reserve(in: directory, isMember: services.contains("sector"))
    let enrollment = Enrollment(self.directory(member))
    let request = try await enrollment.makeCredentialRequest(listen: self.listenAddress(member), advertise: nil)
    let package = try await self.withClient {
      try await $0.issueCredential(.process(services: services), at: self.path(of: member), request: request)
    }
    _ = try enrollment.join(package)
    return member
  }

  /// Starts an enrolled node, and waits until it serves.
  func start(_ member: Int) async throws {
    let node = try await EmbeddedNode(self.directory(member))
    self.state.withLock { $0[member].node = node }
    try await node.waitUntilReady()
  }

  /// Adds members to a directory's cluster, and waits until they vote.
  ///
  /// - Returns: all members of that cluster.
  @discardableResult
  func add(_ count: Int, to directory: String) async throws -> [Int] {
    for _ in 0..<count { try await self.start(self.enroll(in: directory)) }
    let members = self.members(of: directory)
    try await eventually("all members vote and know the same leader") {
      var leaders: Set<String> = []
      for member in members {
        guard let status = try? await self.statusNow(of: member), status.members.count == members.count,
          status.members.allSatisfy({ $0.vote == .voter })
        else { return false }
        if !status.leader.process.isEmpty { leaders.insert("\(status.leader.process) in term \(status.term)") }
      }
      return leaders.count == 1
    }
    return members
  }

  /// Adds a node that stores nothing, and waits until it serves.
  func addGateway(to directory: String) async throws -> Int {
    let member = try await self.enroll(in: directory, services: ["filesystem"])
    try await self.start(member)
    return member
  }

  // MARK: Clients

  /// The owner's profile, with the addresses of these members only.
  func profile(startingFrom members: [Int]) throws -> Profile {
    try Profile(contentsOf: self.directory(0).profile).starting(from: members.map { "\(self.listenAddress($0))" })
  }

  /// Calls `body` with a client of the owner.
  func withClient<Result>(_ body: (Client) async throws -> Result) async throws -> Result {
    let started = self.members.filter { member in self.state.withLock { $0[member].node != nil } }
    return try await BlocktreeClient.withClient(self.profile(startingFrom: started), body)
  }

  /// Calls `body` with the owner's connection to exactly this member. Calls follow no redirects.
  func withConnection<Result: Sendable>(
    to member: Int, _ body: (NodeConnection) async throws -> Result
  ) async throws -> Result {
    let profile = try self.profile(startingFrom: [member])
    let identity = profile.caller.map { TransportSecurity.Identity(chain: $0.credential.chain, key: $0.keys.signing) }
    let security = try TransportSecurity(root: profile.root, identity: identity)
    let address = try #require(profile.startingPoints.first).address
    return try await Dialer(security, group: .singletonMultiThreadedEventLoopGroup)
      .withConnection(to: address, expecting: TreePath(parsing: self.path(of: member)), body)
  }

  // MARK: Leaders

  /// The status of a member. Fails if it does not answer the first request.
  func statusNow(of member: Int) async throws -> Blocktree_V1_ClusterServiceGetStatusResponse {
    try await self.withConnection(to: member) { connection in
      var options = CallOptions.defaults
      options.timeout = .seconds(5)
      return try await Blocktree_V1_ClusterService.Client(wrapping: connection.client)
        .getStatus(.init(), options: options)
    }
  }

  private func leads(_ member: Int) async -> Bool { (try? await self.statusNow(of: member))?.role == .leader }

  /// The leader of a directory's cluster, once there is one.
  func leader(of directory: String = "/") async throws -> Int {
    var leader: Int?
    try await eventually("a member leads") {
      for member in self.members(of: directory) where await self.leads(member) { leader = member }
      return leader != nil
    }
    return try #require(leader)
  }

  /// Makes this member the leader of the root directory's cluster.
  func transferLeadership(to member: Int) async throws {
    try await eventually("member \(member) leads") {
      if await self.leads(member) { return true }
      // The cluster may refuse this for a moment, for example while it elects a leader.
      _ = try? await self.withClient { try await $0.cluster.transferLeadership(to: self.path(of: member)) }
      return false
    }
  }
}
