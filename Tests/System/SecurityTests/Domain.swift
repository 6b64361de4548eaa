// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import Foundation
import NIOPosix
import Node
import Synchronization
import TestSupport
import Testing
import Transport
import Trust

/// A domain whose nodes run in the test's process, with a caller of each kind:
///
/// ```
/// /node1, and a gateway   the cluster of the root directory
/// /shop    0755           owned by /dora, with files for everyone, for members of the domain, and for /dora alone
/// /safe    0700           owned by /dora; /kim has its key
/// /drop    0777           all callers with a name may create files there
/// /site                   has a cluster of its own, which also serves it
/// /vault   0755           owned by /dora, with a cluster of its own, whose process only stores
/// ```
final class Domain: Sendable {
  @TaskLocal private static var open: Domain?

  /// The domain of the running suite.
  static var current: Domain { get throws { try #require(Self.open) } }

  /// The content of all files that not everyone may read. No request contains it, so a refusal that does has leaked it.
  static let secret = "what nobody is told"

  /// The processes that the tests call.
  enum Door: Hashable, Sendable {
    /// `/node1`, which has both marks. No other service may allow more than its filesystem service.
    case front
    /// The process of `/vault`, which only stores.
    case vault
    case gateway
  }

  enum Kind: Sendable {
    /// Modes alone decide about access.
    case publicDomain
    /// The domain has the defaults of `btnode setup`. Only `/drop` is granted to all users.
    case defaultDomain
    /// As in ``defaultDomain``, but `/shop` is a site, whose node is the front door.
    case defaultDomainAtSite
  }

  /// The certificates that a caller shows to TLS, and the key that it signs with.
  struct Identity: Sendable {
    let path: String
    let chain: CertificateChain
    let key: SigningKey
  }

  let cluster: EmbeddedCluster
  let identities: [Party: Identity]
  /// Clients of the two owners. They use the filesystem service.
  let rootOwner: Client
  let directoryOwner: Client
  /// The credential file of a user who was removed.
  let removedCredential: [UInt8]

  private let root: RootCertificate
  private let doors: [Door: (address: NetworkAddress, path: TreePath)]
  private let pools: [Party: ConnectionPool]
  private let state = Mutex(State())

  private struct State {
    var nameCount = 0
    var subjects: [String: String] = [:]
  }

  private init(
    _ cluster: EmbeddedCluster, _ people: People, rootOwner: Client, directoryOwner: Client, doors: [Door: Int]
  ) throws {
    self.cluster = cluster
    self.identities = people.identities
    self.removedCredential = people.removedCredential
    self.rootOwner = rootOwner
    self.directoryOwner = directoryOwner
    self.root = people.root
    self.doors = try doors.mapValues {
      (try cluster.networkAddress(of: $0), try TreePath(parsing: cluster.path(of: $0)))
    }
    var pools: [Party: ConnectionPool] = [:]
    for caller in Party.allCases where !caller.isShutOut {
      pools[caller] = ConnectionPool(try Self.dialer(people.root, people.identities[caller]))
    }
    self.pools = pools
  }

  // MARK: Creating a domain

  /// Creates a domain, calls `body`, and ends the domain's processes.
  ///
  /// - Parameters:
  ///   - members: the number of processes in the root directory's cluster.
  ///   - isSharing: whether the domain has devices and shared folders.
  static func with(
    members: Int = 1, isSharing: Bool = false, kind: Kind = .publicDomain, _ body: () async throws -> Void
  ) async throws {
    try await EmbeddedCluster.with(members, hasDefaults: kind != .publicDomain) { cluster in
      try await cluster.withClient { rootOwner in
        for path in ["/drop", "/safe", "/shop", "/site", "/vault"] { try await rootOwner.makeDirectory(path) }
        let vault = try await cluster.add(1, to: "/vault", services: ["sector"])
        let neighbour = try #require(try await cluster.add(1, to: "/site").first)
        let gateway = try await cluster.addGateway()
        var front = 0
        if kind == .defaultDomainAtSite { front = try await cluster.add(1, to: "/shop")[0] }
        if kind != .publicDomain { try await rootOwner.grant("/drop", to: "/", isGroup: true, permission: 7) }
        try await rootOwner.makeDirectory("/site/people")
        let people = try await People(
          in: cluster, gateway: gateway, neighbour: neighbour, hasDevices: isSharing, by: rootOwner)
        try await withClient(people.directoryOwner) { directoryOwner in
          try await Self.fill(rootOwner, directoryOwner)
          try await eventually("the cluster of /vault knows who owns that") {
            do {
              _ = try await directoryOwner.cluster(serving: "/vault").transferLeadership()
              return true
            } catch let error as BlocktreeError {
              // No other member can take over.
              return error.reason == .transferFailed
            }
          }
          let domain = try Domain(
            cluster, people, rootOwner: rootOwner, directoryOwner: directoryOwner,
            doors: [.front: front, .vault: try #require(vault.first), .gateway: gateway])
          if isSharing { try await SharedFolderCalls.prepare(domain) }
          try await domain.running { try await Self.$open.withValue(domain) { try await body() } }
        }
      }
    }
  }

  private static func fill(_ rootOwner: Client, _ owner: Client) async throws {
    try await rootOwner.setAttributes("/drop", AttributeChanges(mode: 0o777))
    for path in ["/safe", "/shop", "/vault"] {
      try await rootOwner.setAttributes(path, AttributeChanges(owner: "/dora"))
    }
    let bytes = Array(Self.secret.utf8)
    for path in ["/vault/closed", "/safe/inner"] { try await owner.makeDirectory(path, mode: 0o700) }
    for path in ["/safe/letter", "/shop/list", "/vault/closed/letter"] { try await owner.write(bytes, to: path) }
    // The file has the group of its directory, which is `/`: all members of the domain may read it.
    try await owner.write(bytes, to: "/shop/notes", mode: 0o640)
    try await owner.write(bytes, to: "/shop/diary", mode: 0o600)
    try await owner.makeSymbolicLink("/safe/link", to: Self.secret)
    try await owner.setAttributes("/safe", AttributeChanges(mode: 0o700))
    try await rootOwner.grant("/safe", to: "/kim", permission: 5, withKey: true)
  }

  private func running(_ body: () async throws -> Void) async throws {
    try await withThrowingTaskGroup(of: Void.self) { group in
      for pool in self.pools.values { group.addTask { await pool.run() } }
      defer { group.cancelAll() }
      try await body()
    }
  }

  // MARK: Calling

  private static func dialer(_ root: RootCertificate, _ identity: Identity?) throws -> Dialer {
    let security = try TransportSecurity(root: root, identity: identity.map { .init(chain: $0.chain, key: $0.key) })
    return Dialer(security, group: .singletonMultiThreadedEventLoopGroup)
  }

  /// Calls a process as the given party. If another process leads, follows the redirect once, as clients do.
  ///
  /// - Parameter mayFollow: whether the call can be repeated at the leader.
  func withConnection<Result: Sendable>(
    to door: Door, as caller: Party, mayFollow: Bool = true, _ body: (NodeConnection) async throws -> Result
  ) async throws -> Result {
    let (address, path) = try #require(self.doors[door])
    guard let pool = self.pools[caller] else {
      // Connect anew each time: a pool would remember that the connection was refused.
      return try await Self.dialer(self.root, self.identities[caller])
        .withConnection(to: address, expecting: path, body)
    }
    do { return try await body(try await pool.connection(to: address, expecting: path)) } catch {
      let details = StatusDetails(describing: error)
      guard mayFollow, details.reason == "NOT_LEADER", let leader = details.metadata["leader"],
        let place = details.metadata["addresses"]?.split(separator: ",").first
      else { throw error }
      return try await body(
        try await pool.connection(to: NetworkAddress(parsing: String(place)), expecting: TreePath(parsing: leader)))
    }
  }

  func path(of door: Door) throws -> TreePath { try #require(self.doors[door]).path }

  // MARK: Files that calls use

  /// A path that was never used before.
  func newName(in directory: String) -> String {
    let number = self.state.withLock { state in
      state.nameCount += 1
      return state.nameCount
    }
    return "\(directory)/new-\(number)"
  }

  /// The path that was made for a use; makes it now if it does not exist.
  ///
  /// - Parameter use: a name for the use. After a call has changed the file, ``forget(_:)`` keeps it from being reused.
  func subject(
    for use: String, in directory: String, _ make: (String) async throws -> Void
  ) async throws -> String {
    if let present = self.state.withLock({ $0.subjects[use] }) { return present }
    let path = self.newName(in: directory)
    try await make(path)
    self.state.withLock { $0.subjects[use] = path }
    return path
  }

  func forget(_ use: String) { self.state.withLock { $0.subjects[use] = nil } }
}

/// Gives a suite a domain of its own.
struct DomainTrait: SuiteTrait, TestScoping {
  var isSharing: Bool = false
  var kind: Domain.Kind = .publicDomain

  func provideScope(
    for test: Test, testCase: Test.Case?, performing body: @concurrent @Sendable () async throws -> Void
  ) async throws {
    try await Domain.with(isSharing: self.isSharing, kind: self.kind, body)
  }
}

extension Trait where Self == DomainTrait {
  static var domain: Self { DomainTrait() }
  static var sharingDomain: Self { DomainTrait(isSharing: true) }
}
