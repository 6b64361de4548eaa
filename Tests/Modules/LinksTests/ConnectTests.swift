// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import FoundationEssentials
import GRPCCore
import NIOCore
import NIOPosix
import SwiftProtobuf
import Synchronization
import TestDomains
import TestSupport
import Testing
import Transport
import Trust

@testable import Links

/// Uses real servers and sockets. No target can be dialled directly: its address has no listener.
@Suite("Connections made with the help of other processes", .timeLimit(.minutes(15)))
struct ConnectTests {
  private let domain: TestDomain
  private let nowhere: NetworkAddress

  init() throws {
    self.domain = try TestDomain()
    self.nowhere = try NetworkAddress(parsing: "127.0.0.1:1")
  }

  /// Calls the target over a connection that other processes helped to make. Returns the kind of connection.
  private func call(_ target: LinkProcess, with dialer: Dialer, _ registry: LinkStatusRegistry) async throws -> LinkKind
  {
    try await dialer.withConnection(to: self.nowhere, expecting: target.path) { connection in
      _ = try await Grpc_Health_V1_Health.Client(wrapping: connection.client).check(.init())
      let links = await registry.status().filter {
        $0.peer == target.path && !$0.peerMakesCalls && $0.kind != .keptForCalls
      }
      return try #require(links.last).kind
    }
  }

  private func site(
    _ limits: LinkLimits = .patient,
    published: @escaping @Sendable (VerifiedCredential) -> [NetworkAddress] = { _ in [] }
  ) async throws -> (relay: LinkProcess, target: LinkProcess) {
    let relay = try await LinkProcess(self.domain, "/node1", limits: limits)
    let target = try await LinkProcess(
      self.domain, "/site/nas1", ancestors: [[relay]], limits: limits, published: published)
    return (relay, target)
  }

  private func keeps(_ relay: LinkProcess, _ target: LinkProcess) async throws {
    try await eventually("the relay keeps a connection") { relay.kept.connection(to: target.path) != nil }
  }

  /// Creates a person, which has no server.
  ///
  /// - Parameter silent: A process that does not answer, asked for help before the relay.
  private func person(
    _ relay: LinkProcess, _ path: String = "/people/ann", after silent: NetworkAddress? = nil
  ) async throws -> (dialer: Dialer, broker: LinkBroker, registry: LinkStatusRegistry) {
    let identity = try self.domain.identity(.user, path)
    let security = try TransportSecurity(root: self.domain.root, identity: identity)
    let (registry, address) = (LinkStatusRegistry(), try await relay.address)
    let broker = LinkBroker(
      identity, dialer: Dialer(security, group: MultiThreadedEventLoopGroup.singleton), limits: .patient,
      nowMilliseconds: { LinkProcess.now() },
      helpers: { _ in [silent, address].compactMap { $0 }.map { .init(path: relay.path, addresses: [$0]) } })
    let dialer = Dialer(
      security, group: MultiThreadedEventLoopGroup.singleton, broker: broker, links: registry)
    return (dialer, broker, registry)
  }

  @Test("An unreachable target is called through the process above, with the caller's own identity")
  func relayed() async throws {
    let (relay, target) = try await self.site()
    try await running([relay, target]) {
      try await self.keeps(relay, target)
      let (dialer, broker, registry) = try await self.person(relay)
      try await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask { await broker.run() }
        defer { group.cancelAll() }
        for _ in 0..<3 {
          let kind = try await self.call(target, with: dialer, registry)
          #expect(kind == .relayed(via: relay.path))
        }
      }
      #expect(target.heard.all == ["/people/ann", "/people/ann", "/people/ann"])
      #expect(relay.heard.all.isEmpty)
      try await eventually("the tunnels are gone") { relay.tunnelBroker.status.isEmpty }
      #expect(relay.tunnelBroker.relayedByteCount > 1_000)
    }
  }

  @Test("A full relay is named as the cause of each failed dial, and serves the next one when it has room")
  func fullRelay() async throws {
    var limits = LinkLimits.patient
    limits.tunnelCountOfPrincipalMax = 1
    let (relay, target) = try await self.site(limits)
    try await running([relay, target]) {
      try await self.keeps(relay, target)
      let (dialer, broker, registry) = try await self.person(relay)
      async let _ = broker.run()
      let first = try await dialer.dial(self.nowhere, expecting: target.path)
      for _ in 0..<2 {
        let error = await #expect(throws: ConnectionError.self) {
          try await dialer.dial(self.nowhere, expecting: target.path)
        }
        #expect(error?.dialFailure?.isRelayFull == true)
      }
      first.close()
      try await eventually("the tunnel is gone") { relay.tunnelBroker.status.isEmpty }
      #expect(try await self.call(target, with: dialer, registry) == .relayed(via: relay.path))
    }
  }

  @Test(
    "A relay that stops waits for the running calls, and turns new ones away only at first", arguments: [false, true])
  func stoppingRelay(isRefusalOver: Bool) async throws {
    let (relay, target) = try await self.site()
    let shutdown = RelayShutdown(
      relay.tunnelBroker, kept: relay.kept,
      onwardDialer: OnwardDialer(pool: relay.pool, broker: relay.broker, dialer: relay.dialer) { _ in [] })
    try await running([relay, target]) {
      try await self.keeps(relay, target)
      let (dialer, broker, _) = try await self.person(relay)
      async let _ = broker.run()
      let connection = try await dialer.dial(self.nowhere, expecting: target.path)
      let ended = Mutex<[String]>.Box()
      let call = Task {
        defer { ended.append("call") }
        try await Grpc_Health_V1_Health.Client(wrapping: connection.client).watch(.init()) {
          for try await _ in $0.messages {}
        }
      }
      try await eventually { target.heard.all == ["watched"] }
      let stop = Task {
        await shutdown.run(within: .seconds(3_600), refusingFor: isRefusalOver ? .zero : .seconds(1_000))
        ended.append("relay")
      }
      try await eventually { !connection.isUsable }
      if isRefusalOver {
        // This connection stays open, so the relay must drain it, too.
        try await eventually { (try? await dialer.dial(self.nowhere, expecting: target.path)) != nil }
      } else {
        await #expect(throws: (any Error).self) { _ = try await broker.channel(to: target.path) }
      }
      #expect(ended.all.isEmpty)
      call.cancel()
      await stop.value
      try await eventually { relay.tunnelBroker.status.isEmpty }
    }
  }

  @Test("A helper that does not answer does not block the connection")
  func silentHelper() async throws {
    let (relay, target) = try await self.site()
    // This listener never accepts a connection.
    let listener = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
      .serverChannelOption(.autoRead, value: false).bind(host: "127.0.0.1", port: 0).get()
    let silent = try NetworkAddress(parsing: "127.0.0.1:\(#require(listener.localAddress?.port))")
    try await running([relay, target]) {
      try await self.keeps(relay, target)
      let (dialer, broker, registry) = try await self.person(relay, after: silent)
      try await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask { await broker.run() }
        defer { group.cancelAll() }
        let kind = try await self.call(target, with: dialer, registry)
        #expect(kind == .relayed(via: relay.path))
      }
    }
    try await listener.close()
  }

  @Test("A process above that has moved dials the processes below that cannot find it")
  func movedAbove() async throws {
    var limits = LinkLimits.patient
    limits.descendantDialDelay = .milliseconds(1)
    let addresses = Mutex<[NetworkAddress]>.Values()
    let site = try await LinkProcess(self.domain, "/site/nas1")
    let moved = try await LinkProcess(
      self.domain, "/node1", isolated: [site], limits: limits, published: { _ in addresses.all })
    try await running([site, moved]) {
      addresses.set([try await site.address])
      try await self.keeps(site, moved)
      try await eventually("the site knows its address") { !site.broker.ownAddresses.isEmpty }
      let dialer = Dialer(
        site.security, group: site.eventLoop, broker: site.broker, links: site.registry)
      let kind = try await self.call(moved, with: dialer, site.registry)
      #expect(kind == .reversed)
      #expect(moved.heard.all == ["/site/nas1"])
    }
  }

  @Test("After a failed dial, the target still dials a caller to which it keeps a connection")
  func reversedAfterFailure() async throws {
    var limits = LinkLimits.patient
    limits.callbackRetryDelay = .seconds(3_600)
    let (caller, target) = try await self.site(limits)
    try await running([caller, target]) {
      try await self.keeps(caller, target)
      try await eventually("both know the caller's address") {
        target.outboundLinks.connectedAddress(of: caller.path) != nil && !caller.broker.ownAddresses.isEmpty
      }
      // The caller's server does not know the tokens of this broker, so it closes the connection that the target dials.
      let failing = LinkBroker(
        caller.identity, dialer: caller.dialer, kept: caller.kept, awaited: AwaitedConnections(), limits: limits,
        nowMilliseconds: { LinkProcess.now() }, helpers: { _ in [] })
      failing.setOwnAddresses(caller.broker.ownAddresses)
      let error = try await #require(throws: (any Error).self) { _ = try await failing.channel(to: target.path) }
      #expect(StatusDetails(describing: error).reason == "CONNECTION_NOT_MADE")

      let dialer = Dialer(caller.security, group: caller.eventLoop, broker: caller.broker, links: caller.registry)
      #expect(try await self.call(target, with: dialer, caller.registry) == .reversed)
      #expect(target.heard.all == ["/node1"])
    }
  }

  @Test("The target dials a caller that has published its address")
  func reversed() async throws {
    let addresses = Mutex<[NetworkAddress]>.Values()
    let (relay, target) = try await self.site(published: { _ in addresses.all })
    let caller = try await LinkProcess(self.domain, "/node2", ancestors: [[relay]])
    try await running([relay, target, caller]) {
      try await self.keeps(relay, target)
      let own = try await caller.address
      addresses.set([own])
      try await eventually("the caller knows its address") { !caller.broker.ownAddresses.isEmpty }
      let dialer = Dialer(
        caller.security, group: MultiThreadedEventLoopGroup.singleton, broker: caller.broker, links: caller.registry)
      #expect(try await self.call(target, with: dialer, caller.registry) == .reversed)
      #expect(target.heard.all == ["/node2"])
      // A caller is not dialled at an address that differs from its published one.
      addresses.set([self.nowhere])
      caller.broker.reached(target.path, with: .brokered)
      #expect(try await self.call(target, with: dialer, caller.registry) == .relayed(via: relay.path))
    }
  }

  @Test("A process that shuts down closes these connections after its own calls have ended")
  func ending() async throws {
    let domain = try TestDomain()
    let above = try await LinkProcess(domain, "/node1", drainTime: .seconds(3_600))
    let below = try await LinkProcess(domain, "/site/nas1", ancestors: [[above]])
    try await running([below]) {
      async let end: Void = above.run()
      try await eventually { above.kept.connection(to: below.path) != nil }
      above.stop()
      try await end
    }
  }

  @Test("The connection fails if no process above is connected to the target")
  func notConnected() async throws {
    let relay = try await LinkProcess(self.domain, "/node1")
    try await running([relay]) {
      let (dialer, broker, _) = try await self.person(relay)
      await withTaskGroup(of: Void.self) { group in
        group.addTask { await broker.run() }
        defer { group.cancelAll() }
        let error = await #expect(throws: ConnectionError.self) {
          try await dialer.dial(self.nowhere, expecting: TreePath(parsing: "/site/nas1"))
        }
        #expect("\(String(describing: error))".contains("/site/nas1 is not connected to /node1"))
      }
    }
  }

  @Test("A connection that accepts no more calls is not used, and the process above is not blamed")
  func closing() async throws {
    let (relay, target) = try await self.site()
    try await running([relay, target]) {
      try await self.keeps(relay, target)
      let connection = try #require(relay.kept.connection(to: target.path))
      try await withThrowingTaskGroup(of: Void.self) { group in
        defer { group.cancelAll() }
        // A pending call keeps the connection open.
        group.addTask {
          try? await Grpc_Health_V1_Health.Client(wrapping: connection.client).watch(.init()) { response in
            for try await _ in response.messages {}
          }
        }
        try await eventually("a call is under way") { !target.heard.all.isEmpty }
        connection.client.beginGracefulShutdown()
        let (dialer, broker, _) = try await self.person(relay)
        group.addTask { await broker.run() }
        let error = await #expect(throws: ConnectionError.self) {
          try await dialer.dial(self.nowhere, expecting: target.path)
        }
        #expect("\(String(describing: error))".contains("/site/nas1 is not connected to /node1"))
      }
    }
  }

  @Test("A target does not take itself for a relay that has the same address in another home")
  func sameAddress() async throws {
    let (relay, target) = try await self.site()
    try await running([relay, target]) {
      try await self.keeps(relay, target)
      let connection: NodeConnection = try #require(relay.kept.connection(to: target.path))
      let caller: TransportSecurity.Identity = try self.domain.identity(.user, "/ann")
      let signed: SignedOffer = try SignedOffer(
        DialBackOffer(to: target.path, token: LinkToken(), at: [], nowMilliseconds: LinkProcess.now()),
        chain: caller.chain, key: caller.key)
      var call: ConnectCall = ConnectCall(signed)
      call.forwardCount = 1
      call.relay = ConnectCall.TunnelRelay(
        process: try TreePath(parsing: "/site/nas2"), addresses: [try await target.address], token: LinkToken())
      let message: Blocktree_V1_ConnectRequest = call.message
      let error: RPCError? = await #expect(throws: RPCError.self) {
        _ = try await Blocktree_V1_LinkService.Client(wrapping: connection.client).connect(message)
      }
      #expect(StatusDetails(describing: try #require(error)).reason == "CONNECTION_NOT_MADE")
    }
  }

  /// A listener that counts connections.
  private final class Trap: Sendable {
    let channel: any Channel
    let count = Atomic(0)
    let address: NetworkAddress

    init() async throws {
      let box = CountBox()
      self.channel = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
        .childChannelInitializer { channel in
          box.count.add(1, ordering: .relaxed)
          return channel.close()
        }
        .bind(host: "127.0.0.1", port: 0).get()
      self.box = box
      let port = try #require(self.channel.localAddress?.port)
      self.address = try NetworkAddress(parsing: "127.0.0.1:\(port)")
    }

    private let box: CountBox
    var visitors: Int { self.box.count.load(ordering: .relaxed) }
  }

  private final class CountBox: Sendable { let count = Atomic(0) }

  @Test("A forged, replayed, delayed or misdirected request makes no process dial")
  func forged() async throws {
    let trap = try await Trap()
    let trapAddress = trap.address
    var limits = LinkLimits.patient
    // Failed callbacks are not remembered, so that each accepted request causes a connection.
    limits.callbackRetryDelay = .zero
    let (relay, target) = try await self.site(limits, published: { _ in [trapAddress] })
    try await running([relay, target]) {
      try await self.keeps(relay, target)
      // The process above has the most power, because it is connected to the target.
      let connection = try #require(relay.kept.connection(to: target.path))
      let client = Blocktree_V1_LinkService.Client(wrapping: connection.client)
      let caller = try self.domain.identity(.process, "/node7")
      func send(
        _ signed: SignedOffer, hops: UInt32 = 1, change: (inout Blocktree_V1_ConnectRequest) -> Void = { _ in }
      ) async -> String? {
        var call = ConnectCall(signed)
        call.forwardCount = Int(hops)
        var message = call.message
        change(&message)
        do {
          _ = try await client.connect(message)
          return nil
        } catch {
          let details = StatusDetails(describing: error)
          return [details.reason, details.metadata["cause"] ?? details.metadata["field"]].compactMap { $0 }
            .joined(separator: " ")
        }
      }
      func offer(
        to path: TreePath? = nil, at time: UInt64 = LinkProcess.now(), _ identity: TransportSecurity.Identity? = nil
      ) throws -> SignedOffer {
        let identity = identity ?? caller
        return try SignedOffer(
          DialBackOffer(to: path ?? target.path, token: LinkToken(), at: [trap.address], nowMilliseconds: time),
          chain: identity.chain, key: identity.key)
      }
      // A valid request causes a connection, which fails because the listener is not the caller.
      let genuine = try offer()
      #expect(await send(genuine)?.hasPrefix("CONNECTION_NOT_MADE") == true)
      #expect(trap.visitors == 1)
      #expect(await send(genuine) == "OFFER_REFUSED replayed")
      let stranger = try TestDomain().identity(.process, "/node7")
      let other = try offer()
      let refused = [
        await send(try offer(stranger)),
        await send(SignedOffer(other.offer, chain: caller.chain, signature: genuine.signature)),
        await send(other) { $0.offer[$0.offer.count - 1] ^= 1 },
        await send(try offer(at: LinkProcess.now() - 120_000)),
        await send(try offer(at: LinkProcess.now() + 120_000)),
        await send(try offer(to: TreePath(parsing: "/site/nas2"))),
        // The same request, presented as if it came directly from its signer.
        await send(try offer(), hops: 0),
        await send(try offer(), hops: 9),
        await send(try offer()) { $0.certificates = [] },
        await send(try offer()) { $0.signature = Data(repeating: 1, count: 600) },
        await send(try offer()) { $0.offer = Data(repeating: 1, count: 9_000) },
      ]
      #expect(
        refused == [
          "OFFER_REFUSED forged", "OFFER_REFUSED forged", "OFFER_REFUSED forged", "OFFER_REFUSED expired",
          "OFFER_REFUSED expired", "PROCESS_NOT_CONNECTED", "OFFER_REFUSED sender", "INVALID_REQUEST hops",
          "INVALID_REQUEST certificates", "INVALID_REQUEST signature", "INVALID_REQUEST offer",
        ])
      // Processes that are not above the target, and anonymous callers, cannot make it dial.
      let (dialer, _, _) = try await self.person(relay)
      let anonymous = Dialer(
        try TransportSecurity(root: self.domain.root, identity: nil), group: MultiThreadedEventLoopGroup.singleton)
      let direct = try await target.address
      for (dialer, reason) in [(dialer, "OFFER_REFUSED"), (anonymous, "PERMISSION_DENIED")] {
        let error = await #expect(throws: RPCError.self) {
          try await dialer.withConnection(to: direct, expecting: target.path) { connection in
            var call = ConnectCall(try offer())
            call.forwardCount = 1
            _ = try await Blocktree_V1_LinkService.Client(wrapping: connection.client).connect(call.message)
          }
        }
        #expect(StatusDetails(describing: try #require(error)).reason == reason)
      }
      #expect(trap.visitors == 1)
      try await trap.channel.close()
    }
  }

  @Test("Connections for members stay available although strangers open many idle ones")
  func crowd() async throws {
    let (relay, target) = try await self.site()
    try await running([relay]) {
      let address = try await relay.address
      var silent: [any Channel] = []
      for _ in 0..<150 {
        silent.append(try await relay.dialer.connectSocket(to: address, beginningWith: .keptForCalls))
      }
      try await running([target]) { try await self.keeps(relay, target) }
      for channel in silent { channel.close(promise: nil) }
    }
  }

  @Test("Sockets without a valid token are closed")
  func strangers() async throws {
    let relay = try await LinkProcess(self.domain, "/node1")
    try await running([relay]) {
      let address = try await relay.address
      for preamble in [Preamble.tunnel(LinkToken()), .reversed(LinkToken())] {
        let channel = try await relay.dialer.connectSocket(to: address, beginningWith: preamble)
        // Reading detects the end. An error means that it was already detected.
        try? await channel.setOption(.autoRead, value: true).get()
        try await channel.closeFuture.get()
      }
      // A process of another directory is refused, although it belongs to the domain.
      let stranger = try await LinkProcess(self.domain, "/node1x/deep/nas")
      let home = try await LinkProcess(self.domain, "/site/nas1")
      try await running([home, stranger]) {
        let channel = try await stranger.dialer.connectSocket(to: try await home.address, beginningWith: .keptForCalls)
        // With TLS 1.3, this side may complete its handshake before the other one refuses it.
        _ = try? await stranger.transport.connections.beginServingAfterHandshake(channel, kind: .keptForCalls)
        try await eventually("the connection is closed") { !channel.isActive }
        #expect(home.kept.connections.isEmpty)
      }
    }
  }
}

extension Mutex where Value == [NetworkAddress] {
  final class Values: Sendable {
    private let values = Mutex<[NetworkAddress]>([])
    func set(_ values: [NetworkAddress]) { self.values.withLock { $0 = values } }
    var all: [NetworkAddress] { self.values.withLock { $0 } }
  }
}
