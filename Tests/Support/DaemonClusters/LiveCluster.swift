// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
package import BlocktreeSchema
import Foundation
import GRPCCore
import NIOPosix
import TestSupport
import Testing
package import Transport
package import Trust

/// The nodes of one test's domain, as their clients see them. They can be processes, or run in the test's own process.
///
/// Members are counted from 0; member 0 is `/node1`. The number of a removed member is not used again.
package protocol LiveCluster: Sendable {
  /// The members of the root directory's cluster, running or not.
  var members: [Int] { get }
  /// The directory of the owner's profile.
  var profileDirectory: String { get }

  /// The members in a directory other than the root directory, running or not.
  func site(_ directory: String) -> [Int]
  func path(of member: Int) -> String
  /// `host:port` of a member; nil if it is not known yet.
  func knownAddress(of member: Int) -> String?
  /// Whether a member runs, and is not paused.
  func canAnswer(_ member: Int) -> Bool
}

extension LiveCluster {
  /// The timeout of one status request.
  private static var statusTimeout: Duration { .seconds(5) }
  /// Always free, because no other process uses the member's address.
  private static var metricsPort: Int { 9_464 }

  package var count: Int { self.members.count }

  package func networkAddress(of member: Int) throws -> NetworkAddress {
    try NetworkAddress(parsing: try #require(self.knownAddress(of: member)))
  }

  private func host(of member: Int) throws -> String {
    String(try #require(self.knownAddress(of: member)).prefix { $0 != ":" })
  }

  /// The environment variables to start a member with.
  ///
  /// - Parameter metrics: whether the member reports metrics: see ``metric(_:of:_:)``.
  package func environment(of member: Int, adding settings: [String: String], metrics: Bool) throws -> [String: String]
  {
    // Slower than the default, because tests run many debug builds on a small machine. With the default, the idle
    // members of each cluster took a third of a processor.
    var all = settings.merging(["BLOCKTREE_CLUSTER_HEARTBEAT_MILLISECONDS": "100"]) { own, _ in own }
    if metrics { all["BLOCKTREE_METRICS_LISTEN"] = "\(try self.host(of: member)):\(Self.metricsPort)" }
    return all
  }

  // MARK: Clients

  /// The owner's profile, with the addresses of all members.
  package var profile: Profile {
    get throws { try self.profile(Profile(contentsOf: self.profileDirectory), startingFrom: self.members) }
  }

  /// The owner's profile, with the address of one member only.
  package func profile(startingFrom member: Int) throws -> Profile {
    try Profile(contentsOf: self.profileDirectory).starting(from: [try #require(self.knownAddress(of: member))])
  }

  /// A profile with the addresses of these members only.
  package func profile(_ profile: Profile, startingFrom members: [Int]) throws -> Profile {
    try profile.starting(from: members.compactMap(self.knownAddress))
  }

  /// Calls `body` with a client of the owner.
  package func withClient<Result>(_ body: (Client) async throws -> Result) async throws -> Result {
    try await BlocktreeClient.withClient(self.profile, body)
  }

  /// Calls `body` with a connection to exactly this member. Calls are those of a plain gRPC client, which follows no
  /// redirects.
  ///
  /// - Parameter caller: the caller's profile; nil for the owner.
  package func withConnection<Result: Sendable>(
    to member: Int, as caller: Profile? = nil, _ body: (NodeConnection) async throws -> Result
  ) async throws -> Result {
    let profile = try caller ?? Profile(contentsOf: self.profileDirectory)
    let identity = profile.caller.map {
      TransportSecurity.Identity(chain: $0.credential.chain, key: $0.keys.signing)
    }
    let security = try TransportSecurity(root: profile.root, identity: identity)
    let address = try self.networkAddress(of: member)
    return try await Dialer(security, group: .singletonMultiThreadedEventLoopGroup)
      .withConnection(to: address, expecting: TreePath(parsing: self.path(of: member)), body)
  }

  // MARK: Status and metrics

  /// The sum of a member's samples with this name and all of these labels.
  package func metric(_ name: String, of member: Int, _ labels: [String: String] = [:]) async throws -> Double {
    let page = try await MetricsPage.read(from: try self.host(of: member), port: Self.metricsPort)
    return page.sum(of: name, labels)
  }

  /// The status of a running member. Asks again if a busy member does not answer in time.
  package func status(of member: Int) async throws -> Blocktree_V1_ClusterServiceGetStatusResponse {
    var status: Blocktree_V1_ClusterServiceGetStatusResponse?
    try await eventually("member \(member) says how it is") {
      status = try? await self.statusNow(of: member)
      return status != nil
    }
    return try #require(status)
  }

  /// The status of a member. Fails if it does not answer the first request.
  package func statusNow(of member: Int) async throws -> Blocktree_V1_ClusterServiceGetStatusResponse {
    try await self.withConnection(to: member) { connection in
      var options = CallOptions.defaults
      options.timeout = Self.statusTimeout
      return try await Blocktree_V1_ClusterService.Client(wrapping: connection.client)
        .getStatus(.init(), options: options)
    }
  }

  /// The role of a member in its term; nil if it does not answer.
  package func role(of member: Int) async -> Blocktree_V1_ClusterRole? {
    guard self.canAnswer(member) else { return nil }
    return try? await self.statusNow(of: member).role
  }

  /// Waits until all members vote, and know the same leader in the same term.
  package func settle() async throws { try await self.settle(self.members) }

  /// Waits until all members in a directory vote, and know the same leader in the same term.
  package func settle(_ directory: String) async throws { try await self.settle(self.site(directory)) }

  private func settle(_ members: [Int]) async throws {
    var views: [String] = []
    do {
      try await eventually("all members vote and know the same leader, and nobody else is a member") {
        views = []
        var leaders: Set<String> = []
        var (voterCount, memberCount) = (0, 0)
        for member in members {
          do {
            let status = try await self.statusNow(of: member)
            voterCount += status.members.count { $0.vote == .voter }
            memberCount += status.members.count
            let leader = "\(status.leader.process) in term \(status.term)"
            if !status.leader.process.isEmpty { leaders.insert(leader) }
            let others = status.members.map { "\($0.process) \($0.vote)" }.joined(separator: ", ")
            views.append("member \(member): leader \(leader), applied \(status.appliedIndex), \(others)")
          } catch {
            views.append("member \(member): \(error)")
            return false
          }
        }
        let expected = members.count * members.count
        return leaders.count == 1 && voterCount == expected && memberCount == expected
      }
    } catch {
      print(views.joined(separator: "\n"))
      throw error
    }
  }

  /// The leading member, once there is one. Ignores those in `except`: a replaced leader that is cut off still claims
  /// to lead.
  package func leader(except: Set<Int> = [], of directory: String? = nil) async throws -> Int {
    var leader: Int?
    try await eventually("a member leads") {
      for member in directory.map(self.site) ?? self.members where !except.contains(member) {
        if await self.role(of: member) == .leader {
          leader = member
          return true
        }
      }
      return false
    }
    return try #require(leader)
  }

  /// Makes this member the leader.
  package func transferLeadership(to member: Int) async throws {
    try await eventually("member \(member) leads") {
      if await self.role(of: member) == .leader { return true }
      // The cluster may refuse this for a moment, for example while it elects a leader.
      _ = try? await self.withClient { try await $0.cluster.transferLeadership(to: self.path(of: member)) }
      return false
    }
  }

  /// Makes a storage-only member the leader, and waits until it has handed leadership back. It may lead too briefly for
  /// ``transferLeadership(to:)`` to notice.
  package func lendLeadership(to member: Int, until successor: Int) async throws {
    try await eventually("member \(member) becomes the leader") {
      (try? await self.withClient { try await $0.cluster.transferLeadership(to: self.path(of: member)) }) != nil
    }
    try await eventually("member \(successor) leads again") { await self.role(of: successor) == .leader }
  }

  /// Expects all members to apply the log to the same index, once no client writes any more.
  package func expectAllApplied() async throws {
    try await eventually("all members have applied the same") {
      var indexes: Set<UInt64> = []
      for member in self.members {
        guard let status = try? await self.statusNow(of: member) else { return false }
        indexes.insert(status.appliedIndex)
      }
      return indexes.count == 1
    }
  }
}
