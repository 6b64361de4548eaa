// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import FoundationEssentials
import GRPCCore
import Logging
import NIOCore
import NIOPosix
import SwiftProtobuf
import Synchronization
import TestDomains
import Testing
import Transport
import Trust

@testable import Links

extension TestDomain {
  func identity(_ kind: VerifiedCredential.PrincipalKind, _ path: String) throws -> TransportSecurity.Identity {
    let principal = try self.principal(kind, path)
    return TransportSecurity.Identity(chain: principal.chain, key: principal.key)
  }
}

/// A health service that reports the caller's name instead of a status. `watch` sends nothing for a minute.
private struct WhoService: Grpc_Health_V1_Health.SimpleServiceProtocol {
  let heard: Mutex<[String]>.Box

  func check(
    request: Grpc_Health_V1_HealthCheckRequest, context: ServerContext
  ) async throws -> Grpc_Health_V1_HealthCheckResponse {
    self.heard.append(context.caller.credential?.path.description ?? "anonymous")
    return .with { $0.status = .serving }
  }

  func watch(
    request: Grpc_Health_V1_HealthCheckRequest, response: RPCWriter<Grpc_Health_V1_HealthCheckResponse>,
    context: ServerContext
  ) async throws {
    self.heard.append("watched")
    try await Task.sleep(for: .seconds(60))
  }
}

extension Mutex where Value == [String] {
  final class Box: Sendable {
    private let values = Mutex<[String]>([])
    func append(_ text: String) { self.values.withLock { $0.append(text) } }
    var all: [String] { self.values.withLock { $0 } }
  }
}

extension LinkLimits {
  /// Limits for tests: long timeouts, so that a busy machine does not cause another kind of connection.
  static var patient: LinkLimits {
    var limits = LinkLimits()
    (limits.helperConnectTimeout, limits.helperAnswerTimeout) = (.seconds(60), .seconds(60))
    (limits.callerDialTimeout, limits.tunnelSetupTimeout) = (.seconds(60), .seconds(60))
    return limits
  }
}

/// A process with a real server, like a node's, that serves only health and connections.
final class LinkProcess: Sendable {
  let path: TreePath
  let eventLoop: any EventLoop
  let identity: TransportSecurity.Identity
  let security: TransportSecurity
  let transport: NodeServerTransport
  let dialer: Dialer
  let kept: ReverseConnections
  let tunnelBroker: TunnelBroker
  let broker: LinkBroker
  /// Connects with the help of `broker`.
  let pool: ConnectionPool
  let outboundLinks: OutboundLinks
  let registry = LinkStatusRegistry()
  let heard = Mutex<[String]>.Box()
  private let server: GRPCServer<NodeServerTransport>

  /// - Parameters:
  ///   - ancestors: Processes that it stays connected to and asks for help; those of the nearest directory first.
  ///   - isolated: Processes below that do not know this process's address.
  ///   - known: The addresses of processes that it may dial for processes below.
  ///   - drainTime: See `TransportLimits`.
  ///   - published: The published addresses of callers.
  init(
    _ domain: TestDomain, _ path: String, ancestors: [[LinkProcess]] = [], isolated: [LinkProcess] = [],
    known: [TreePath: NetworkAddress] = [:], limits: LinkLimits = .patient, drainTime: Duration = .seconds(30),
    published: @escaping @Sendable (VerifiedCredential) -> [NetworkAddress] = { _ in [] }
  ) async throws {
    let own = try TreePath(parsing: path)
    let group = MultiThreadedEventLoopGroup.singleton.next()
    self.path = own
    self.eventLoop = group
    self.identity = try domain.identity(.process, path)
    self.security = try TransportSecurity(root: domain.root, identity: self.identity)
    self.dialer = Dialer(self.security, group: group, links: self.registry)
    self.kept = ReverseConnections(
      of: own,
      dialer: Dialer(
        self.security, group: group, limits: ReverseConnections.transportLimits(TransportLimits()), links: self.registry
      ))
    self.tunnelBroker = TunnelBroker(limits)
    let awaited = AwaitedConnections()
    var serving = TransportLimits()
    serving.drainTimeout = drainTime
    self.transport = try NodeServerTransport(
      security: self.security, listeningOn: [ListenAddress(host: "127.0.0.1", port: 0)], group: group, limits: serving,
      prefaced: IncomingLinkRouter(awaited: awaited, kept: self.kept, tunnelBroker: self.tunnelBroker),
      links: self.registry,
      logger: Logger(label: "test"))
    self.broker = LinkBroker(
      self.identity, dialer: self.dialer, kept: self.kept, awaited: awaited, limits: limits,
      nowMilliseconds: { Self.now() },
      helpers: { _ in
        var helpers: [LinkBroker.Helper] = []
        for process in ancestors.joined() {
          guard let address = try? await process.address else { continue }
          helpers.append(.init(path: process.path, addresses: [address]))
        }
        return helpers
      })
    self.outboundLinks = OutboundLinks(dialer: self.dialer, connections: self.transport.connections, limits: limits) {
      var places: [[KnownProcess]] = []
      for directory in ancestors {
        var row: [KnownProcess] = []
        for process in directory {
          if let address = try? await process.address {
            row.append(KnownProcess(path: process.path, addresses: [address]))
          }
        }
        places.append(row)
      }
      var below: [KnownProcess] = []
      for process in isolated {
        if let address = try? await process.address {
          below.append(KnownProcess(path: process.path, addresses: [address]))
        }
      }
      return OutboundLinks.CandidatePeers(siblings: [], ancestors: places, isolated: [below])
    }
    let broker = self.broker
    self.pool = ConnectionPool(Dialer(self.security, group: group, broker: broker))
    let handler = LinkServiceHandler(
      LinkServiceHandler.LinkContext(
        own: own, verifier: ChainVerifier(root: domain.root), addresses: { broker.ownAddresses },
        siblings: { [kept = self.kept] in
          kept.connections.filter { $0.peer.directory == own.parent }.map { .init(path: $0.peer.path, addresses: []) }
        },
        publishedAddresses: { published($0) }, mayList: { _ in true }, now: { .now }),
      kept: self.kept, outboundLinks: self.outboundLinks, tunnelBroker: self.tunnelBroker,
      onwardDialer: OnwardDialer(pool: self.pool, broker: broker, dialer: self.dialer, limits: limits) {
        known[$0].map { [$0] } ?? []
      },
      dialer: self.dialer,
      connections: self.transport.connections, links: self.registry, limits: limits)
    self.server = GRPCServer(transport: self.transport, services: [WhoService(heard: self.heard), handler])
  }

  static func now() -> UInt64 { UInt64(Date.now.timeIntervalSince1970 * 1_000) }

  var address: NetworkAddress {
    get async throws { try #require(try await self.transport.listeningAddresses.first) }
  }

  func run() async throws {
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask { try await self.server.serve() }
      group.addTask { await self.kept.run() }
      group.addTask { await self.broker.run() }
      group.addTask { await self.pool.run() }
      group.addTask {
        if let address = try? await self.address { self.broker.setOwnAddresses([address]) }
        await self.outboundLinks.run()
      }
      defer { group.cancelAll() }
      try await group.next()
    }
  }

  func stop() { self.server.beginGracefulShutdown() }
}

/// Runs these processes while `body` runs.
func running(_ processes: [LinkProcess], _ body: () async throws -> Void) async throws {
  try await withThrowingTaskGroup(of: Void.self) { group in
    for process in processes { group.addTask { try await process.run() } }
    defer { group.cancelAll() }
    for process in processes { _ = try await process.address }
    try await body()
  }
}
