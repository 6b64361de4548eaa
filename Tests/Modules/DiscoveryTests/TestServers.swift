// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Discovery
import Foundation
import GRPCCore
import Logging
import NIOCore
import NIOPosix
import Routes
import Sectors
import Synchronization
import TestClusters
import TestDomains
import Transport
import Trust

/// The discovery services of both clusters with real sockets. They ask each other over real connections, and confirm
/// callers of the other cluster.
struct TestServers: Sendable {
  let tree: TwoClusters
  let root: RunningServer
  let site: RunningServer

  /// - Parameter limits: Lifetimes and number of confirmations.
  static func with(
    _ limits: PrincipalConfirmationLimits = .init(), _ body: (TestServers) async throws -> Void
  ) async throws {
    try await TwoClusters.with { tree in
      let eventLoops = MultiThreadedEventLoopGroup(numberOfThreads: 1)
      let result: Result<Void, any Error>
      do {
        let root = try RunningServer(tree, tree.root, at: tree.rootAddress, parent: nil, limits, eventLoops)
        let site = try RunningServer(
          tree, tree.site, at: tree.siteAddress,
          parent: Redirect(
            directory: .root,
            processes: [KnownProcess(path: tree.root.process.path, addresses: [tree.rootAddress])],
            lifetime: .seconds(30)), limits, eventLoops)
        try await root.running {
          try await site.running { try await body(TestServers(tree: tree, root: root, site: site)) }
        }
        result = .success(())
      } catch {
        result = .failure(error)
      }
      try await eventLoops.shutdownGracefully()
      try result.get()
    }
  }

  /// Calls a server as this principal; nil connects without a certificate.
  func call<Result: Sendable>(
    _ server: RunningServer, as path: String?, _ body: (NodeConnection) async throws -> Result
  ) async throws -> Result {
    let identity = try path.map { try self.tree.identity($0) }
    let security = try TransportSecurity(root: self.tree.domain.root, identity: identity)
    return try await Dialer(security, group: MultiThreadedEventLoopGroup.singleton)
      .withConnection(to: server.address, body)
  }
}

/// A process's server.
final class RunningServer: Sendable {
  let address: NetworkAddress
  let routes: ProcessFinder
  let lookup: RemotePrincipalConfirmer
  let rule: RevocationCheck
  let transport: NodeServerTransport
  private let pool: ConnectionPool
  private let server: GRPCServer<NodeServerTransport>

  init(
    _ tree: TwoClusters, _ side: TwoClusters.Side, at address: NetworkAddress, parent: Redirect?,
    _ limits: PrincipalConfirmationLimits, _ eventLoops: MultiThreadedEventLoopGroup
  ) throws {
    self.address = address
    let identity = try tree.identity(side.process.path.description)
    let security = try TransportSecurity(root: tree.domain.root, identity: identity)
    self.pool = ConnectionPool(Dialer(security, group: eventLoops.next()))
    let now: @Sendable () -> Int64 = { Int64(ProcessInfo.processInfo.systemUptime * 1e9) }
    let disclosure = FindDisclosure(directory: side.process.directory, isGateway: false)
    let client = PooledDiscoveryClient(self.pool, disclosure) { _, _ in }
    self.routes = ProcessFinder(
      cluster: MemberCluster(side.group), caller: client, parent: { parent },
      now: { RouteTime(nanoseconds: now()) })
    self.lookup = RemotePrincipalConfirmer(
      source: self.routes, remotePrincipals: side.group.remotePrincipals, verifier: side.group.verifier, limits: limits,
      now: now)
    self.rule = RevocationCheck(principals: side.group.roles, lookup: self.lookup)
    var logger = Logger(label: "test")
    logger.logLevel = .critical
    var policy = ServerCallHooks()
    policy.admit = { [remotePrincipals = RemotePrincipalCheck(principals: side.group.roles, lookup: self.lookup)] in
      try await remotePrincipals.admit($0)
    }
    self.transport = try NodeServerTransport(
      security: security, listeningOn: [ListenAddress(host: address.host, port: address.port)],
      group: eventLoops, policy: policy, logger: logger)
    let answers = DiscoveryResponder(
      cluster: MemberCluster(side.group), filesystem: side.filesystem, routes: self.routes)
    self.server = GRPCServer(
      transport: self.transport, services: [DiscoveryServiceHandler(answers, routes: self.routes)])
  }

  func running(_ body: () async throws -> Void) async throws {
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask { await self.pool.run() }
      group.addTask { await self.routes.run() }
      group.addTask { await self.lookup.run() }
      group.addTask { try await self.server.serve() }
      defer { group.cancelAll() }
      _ = try await self.transport.listeningAddresses
      try await body()
    }
  }

  /// Accepts no more calls and closes all connections.
  func stop() {
    self.server.beginGracefulShutdown()
    self.transport.connections.closeConnections { _ in true }
  }
}

extension TwoClusters {
  func identity(_ text: String) throws -> TransportSecurity.Identity {
    let principal = try self.principal(text)
    return TransportSecurity.Identity(chain: principal.chain, key: principal.key)
  }
}
