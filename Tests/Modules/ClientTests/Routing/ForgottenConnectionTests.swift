// SPDX-License-Identifier: Apache-2.0

import NIOCore
import NIOPosix
import Synchronization
import TestDomains
import TestSupport
import Testing
import Transport
import Trust

@testable import BlocktreeClient
@testable import ClientFixtures

@Suite("A silent connection to a cluster's only node", .timeLimit(.minutes(15)))
struct ForgottenConnectionTests {
  /// Runs `body` with a client that has one connection to the only node, through a router.
  private static func withClient(
    _ body: (Client, NodeConnection, ForgetfulRouter, MockCluster) async throws -> Void
  ) async throws {
    try await MockCluster.run(1) { cluster in
      let (node, router) = (cluster.members[0], ForgetfulRouter())
      let listener: any Channel = try await router.listen(forwardingTo: node.address)
      defer { listener.close(promise: nil) }
      let port: Int = try #require(listener.localAddress?.port)
      try await withDirectory { directory in
        try cluster.domain.makeProfile(
          at: "\(directory)/profile", path: "/ann", authority: nil,
          processes: [.init(path: node.path, addresses: ["127.0.0.1:\(port)"])])
        let profile: Profile = try Profile(contentsOf: "\(directory)/profile")
        // Without a timeout, only the probe can close the connection.
        try await BlocktreeClient.withClient(profile, configuration: ClientConfiguration(timeout: nil)) { client in
          try await client.makeDirectory("/first")
          try await body(client, try #require(client.core.shared.pool.connections.first), router, cluster)
        }
      }
    }
  }

  @Test("It is replaced if a router has forgotten it, and the waiting change is applied once")
  func forgotten() async throws {
    try await Self.withClient { client, connection, router, cluster in
      router.forgetConnections()
      let change = Task { try await client.makeDirectory("/second") }
      // The keepalive would close the connection, too, but only after 80 seconds.
      try await eventually("the connection is closed", within: .seconds(70)) { !connection.isUsable }
      _ = try await change.value
      #expect(cluster.state.withLock { $0.appliedCount } == 2)
    }
  }

  @Test("It is kept if the node has only paused")
  func paused() async throws {
    try await Self.withClient { client, connection, router, cluster in
      let former: Int = router.connectionCount
      cluster.members[0].freeze()
      async let probe: Void = SilentConnectionProbe(client.core.shared.pool).closeIfDead(connection)
      try await eventually("the node is dialled again") { router.connectionCount > former }
      cluster.members[0].thaw()
      await probe
      #expect(connection.isUsable)
    }
  }

  @Test("It is kept if a new connection fails")
  func outage() async throws {
    try await Self.withClient { client, connection, router, cluster in
      router.forgetConnections()
      cluster.state.withLock { $0.refusing = [0] }
      await SilentConnectionProbe(client.core.shared.pool).closeIfDead(connection)
      #expect(connection.isUsable)
      connection.close()
    }
  }
}

/// Forwards TCP connections, and can silently drop all further data of the present ones.
private final class ForgetfulRouter: Sendable {
  private final class Forwarder: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private let other: any Channel
    private let isForgotten: () -> Bool

    init(to other: any Channel, isForgotten: @escaping () -> Bool) {
      self.other = other
      self.isForgotten = isForgotten
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
      if !self.isForgotten() { self.other.writeAndFlush(self.unwrapInboundIn(data), promise: nil) }
    }

    func channelInactive(context: ChannelHandlerContext) { self.other.close(promise: nil) }
  }

  private let counts: Mutex<(accepted: Int, forgotten: Int)> = Mutex((0, 0))

  var connectionCount: Int { self.counts.withLock { $0.accepted } }

  func forgetConnections() { self.counts.withLock { $0.forgotten = $0.accepted } }

  func listen(forwardingTo address: NetworkAddress) async throws -> any Channel {
    try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton).childChannelInitializer { caller in
      let number: Int = self.counts.withLock { counts in
        counts.accepted += 1
        return counts.accepted
      }
      return ClientBootstrap(group: caller.eventLoop).connect(host: address.host, port: Int(address.port))
        .flatMapThrowing { server in
          for (from, to) in [(caller, server), (server, caller)] {
            try from.pipeline.syncOperations.addHandler(
              Forwarder(to: to) { self.counts.withLock { number <= $0.forgotten } })
          }
        }
    }.bind(host: "127.0.0.1", port: 0).get()
  }
}
