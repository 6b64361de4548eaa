// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
import DaemonClusters
import Foundation
package import Node
import Synchronization
import TestSupport
import Testing
import Transport

/// A domain for one test, whose nodes run in the test's own process. Clients call them over the loopback interface.
///
/// Members have the same numbers and paths as in `DaemonCluster`, but cannot be killed, paused or cut off. If
/// `BLOCKTREE_PROGRAMS` selects other programs, each node runs in that `btnode` instead.
package final class EmbeddedCluster: LiveCluster {
  /// Always free, because each member has a loopback address of its own.
  private static let port: UInt16 = 7_777

  private struct Member {
    let path: String
    let listen = ListenAddress(host: NodeUnderTest.newHost(), port: EmbeddedCluster.port)
    /// The directory among whose members it is counted, if any.
    var home: String?
    /// The latest run. It stays after a stop, for its log.
    var node: (any RunningNode)?
    var isRunning = false
  }

  private let scratch: Scratch
  private let hasMetrics: Bool
  private let settings: [String: String]
  private let state = Mutex<[Member]>([])

  private init(hasMetrics: Bool, settings: [String: String]) throws {
    self.scratch = try Scratch()
    self.hasMetrics = hasMetrics
    self.settings = settings
  }

  /// Creates a cluster, waits until all members vote, and calls `body`. Then stops all nodes, and removes everything.
  /// Fails if a node has ended with an error, or has logged an internal fault.
  ///
  /// - Parameters:
  ///   - metrics: whether the members report metrics.
  ///   - settings: further settings of the members, by the names of their environment variables.
  ///   - hasDefaults: whether the domain is private and has a trash, as for users. If not, it is public and has none.
  package static func with(
    _ count: Int = 1, metrics: Bool = false, settings: [String: String] = [:], hasDefaults: Bool = false,
    _ body: (EmbeddedCluster) async throws -> Void
  ) async throws {
    // The nodes of all running tests share this process's descriptors.
    OpenFileLimit.raise()
    let cluster = try EmbeddedCluster(hasMetrics: metrics, settings: settings)
    do {
      let first = cluster.reserve(in: "/")
      var creation = DomainCreation(listen: cluster.listenAddress(first))
      if !hasDefaults { (creation.isPublic, creation.trashDays) = (true, 0) }
      let directory = cluster.directory(first)
      _ = try await creation.run(at: directory, rootKey: .file(NodeUnderTest.rootKey(beside: directory.path)))
      try NodeUnderTest.linkRootKey(into: directory.path)
      try await cluster.start(first, in: "/")
      try await cluster.add(count - 1, to: "/")
      try await body(cluster)
    } catch {
      for node in cluster.state.withLock({ $0.compactMap(\.node) }) {
        print("The log of \(node.directory.path) ends with:\n\(node.logText.suffix(4_000))")
      }
      await cluster.stopAll()
      throw error
    }
    await cluster.stopAll()
  }

  // MARK: Members

  package var members: [Int] { self.site("/") }
  /// The running members of all clusters, and the running gateways.
  package var runningNodes: [Int] { self.state.withLock { all in all.indices.filter { all[$0].isRunning } } }
  package var profileDirectory: String { self.directory(0).profile }

  package func site(_ directory: String) -> [Int] {
    self.state.withLock { all in all.indices.filter { all[$0].home == directory } }
  }

  package func path(of member: Int) -> String { self.state.withLock { $0[member].path } }
  package func knownAddress(of member: Int) -> String? { "\(self.listenAddress(member))" }
  package func canAnswer(_ member: Int) -> Bool { self.state.withLock { $0[member].isRunning } }

  package func directory(_ member: Int) -> NodeDirectory { NodeDirectory("\(self.scratch.path)/node\(member + 1)") }

  /// The log of a member's latest run.
  package func logText(of member: Int) -> String { self.state.withLock { $0[member].node }?.logText ?? "" }

  private func listenAddress(_ member: Int) -> ListenAddress { self.state.withLock { $0[member].listen } }

  // MARK: Starting and stopping

  /// Starts a stopped node, and waits until it serves.
  package func start(_ member: Int) async throws {
    let environment = try self.environment(of: member, adding: self.settings, metrics: self.hasMetrics)
    let directory = self.directory(member)
    try await Self.waitUntilUnlocked(directory)
    let node: any RunningNode =
      try Built.selectedPrograms == nil
      ? EmbeddedNode(directory, environment: environment) : SpawnedNode(directory, environment: environment)
    self.state.withLock { all in
      all[member].node = node
      all[member].isRunning = true
    }
    try await node.waitUntilReady()
  }

  /// A program that another test starts shares all descriptors until its `exec`. So the lock of the directory's
  /// creation, or of an earlier run, can outlast its `close`.
  private static func waitUntilUnlocked(_ directory: NodeDirectory) async throws {
    try await eventually("\(directory.path) is not locked") {
      let lock = open(directory.path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
      guard lock >= 0 else { throw TestError("cannot open \(directory.path): errno \(errno)") }
      defer { close(lock) }
      // Unlock before closing, because such a program can share this descriptor, too.
      return flock(lock, LOCK_EX | LOCK_NB) == 0 && flock(lock, LOCK_UN) == 0
    }
  }

  /// Starts a stopped node, and counts it among the members in a directory.
  private func start(_ member: Int, in directory: String) async throws {
    self.state.withLock { $0[member].home = directory }
    try await self.start(member)
  }

  /// Stops a node as SIGTERM does, if it runs. Records an issue if it fails, or has logged an internal fault.
  package func stop(_ member: Int) async {
    let node = self.state.withLock { all in
      defer { all[member].isRunning = false }
      return all[member].isRunning ? all[member].node : nil
    }
    guard let node else { return }
    do { try await node.stop() } catch { Issue.record(error, "\(node.logText.suffix(4_000))") }
    let faults = node.logText.split(separator: "\n").filter { $0.contains("fault in a call") }
    #expect(faults.isEmpty, "\(node.directory.path): \(faults.joined(separator: "\n"))")
  }

  private func stopAll() async {
    for member in self.state.withLock({ $0.indices }) { await self.stop(member) }
  }

  // MARK: Adding and removing

  private func reserve(in directory: String) -> Int {
    self.state.withLock { all in
      all.append(Member(path: directory == "/" ? DaemonCluster.path(all.count) : "\(directory)/nas\(all.count)"))
      return all.count - 1
    }
  }

  /// Creates the keys and the credential of another node. It does not run, and is not counted among the members.
  package func enroll(in directory: String, services: [String] = ["sector", "filesystem"]) async throws -> Int {
    let member = self.reserve(in: directory)
    try await self.certify(member, services: services, replaces: false)
    return member
  }

  /// Replaces the credential of a node by one with other services. The node uses it after its next start.
  package func changeServices(of member: Int, to services: [String]) async throws {
    try await self.certify(member, services: services, replaces: true)
  }

  private func certify(_ member: Int, services: [String], replaces: Bool) async throws {
    let enrollment = Enrollment(self.directory(member))
    let listen = replaces ? nil : self.listenAddress(member)
    let request = try await enrollment.makeCredentialRequest(listen: listen, advertise: nil)
    let package = try await self.withClient {
      try await $0.issueCredential(
        .process(services: services), at: self.path(of: member), request: request, replaces: replaces)
    }
    _ = try enrollment.join(package)
  }

  /// Adds a member to a directory's cluster, and waits until it serves. It becomes a voter some time later.
  package func add(to directory: String = "/", services: [String] = ["sector", "filesystem"]) async throws {
    try await self.start(self.enroll(in: directory, services: services), in: directory)
  }

  /// Adds members to a directory's cluster, and waits until they vote.
  ///
  /// - Returns: all members of that cluster.
  @discardableResult
  package func add(
    _ count: Int, to directory: String, services: [String] = ["sector", "filesystem"]
  ) async throws -> [Int] {
    for _ in 0..<count { try await self.add(to: directory, services: services) }
    try await self.settle(directory)
    return self.site(directory)
  }

  /// Adds a node that stores nothing, and waits until it serves.
  package func addGateway(to directory: String = "/") async throws -> Int {
    let member = try await self.enroll(in: directory, services: ["filesystem"])
    try await self.start(member)
    return member
  }

  /// Adds a user.
  ///
  /// - Returns: the user's profile, with the addresses of the members of the root directory's cluster.
  package func addUser(_ path: String) async throws -> Profile {
    let directory = "\(self.scratch.path)/profile-\(UUID())"
    let request = try Profile.makeKeysAndRequest(at: directory)
    let package = try await self.withClient {
      try await $0.issueCredential(.user, at: path, request: request, refusesFormerPath: false)
    }
    try Profile.join(package, in: directory)
    return try await self.admittedProfile(in: directory)
  }

  /// Adds a device or login of a person, and returns its profile.
  package func addDevice(_ name: String, of person: String, isLogin: Bool = false) async throws -> Profile {
    let directory = "\(self.scratch.path)/profile-\(UUID())"
    let request = try Profile.makeKeysAndRequest(at: directory)
    let package = try await self.withClient { client in
      try await client.issueCredential(
        .user, at: "\(person)@\(name)", request: request, lifetime: nil, replaces: false, refusesFormerPath: true,
        device: Devices(client).claim(named: name, of: person, isLogin: isLogin))
    }
    try Profile.join(package, in: directory)
    return try await self.admittedProfile(in: directory)
  }

  /// Loads a new profile, and waits until each running member accepts it. A follower refuses the handshake until it has
  /// applied the credential, and a plain connection does not go on to the leader.
  private func admittedProfile(in directory: String) async throws -> Profile {
    let profile = try self.profile(Profile(contentsOf: directory), startingFrom: self.members)
    for member in self.members where self.count > 1 && self.canAnswer(member) {
      try await eventually("member \(member) accepts the new credential") {
        (try? await self.withConnection(to: member, as: profile) { _ in true }) ?? false
      }
    }
    return profile
  }

  /// Removes the credential of a member, and waits until the other members go on without it. The node keeps running.
  package func revoke(_ member: Int) async throws {
    guard let home = self.state.withLock({ $0[member].home }) else { throw TestError("\(member) is not a member") }
    try await self.withClient { try await $0.removeCredential(self.path(of: member), force: true) }
    self.state.withLock { $0[member].home = nil }
    try await self.settle(home)
  }

  /// Revokes a member, and then stops it.
  package func remove(_ member: Int) async throws {
    try await self.revoke(member)
    await self.stop(member)
  }
}
