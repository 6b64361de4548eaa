// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import EmbeddedClusters
import NIOCore
import NIOPosix
import TestDomains
import TestSupport
import Testing
import Transport
import Trust

@testable import Node

@Suite("Checking whether the parent refuses a certificate", .timeLimit(.minutes(15)))
struct RefusalCheckTests {
  /// Connects to one address. Without an address it fails like a relay that refuses the caller's certificate.
  private struct Relay: ConnectionBroker {
    let dialer: Dialer
    let address: NetworkAddress?

    func brokerDelay(for _: TreePath) -> Duration { .zero }
    func retryDelay(for _: TreePath) -> Duration { .zero }
    func relayAnswer(about _: TreePath) -> String? { nil }
    func reached(_: TreePath, with _: ConnectionMethod) {}

    func channel(to _: TreePath) async throws -> BrokeredChannel {
      guard let address else { throw ConnectionError.handshakeFailed("SSLV3_ALERT_BAD_CERTIFICATE") }
      return BrokeredChannel(try await self.dialer.connectSocket(to: address), .relayed(via: path("/relay")))
    }
  }

  private func isRefused(_ dialer: Dialer, by node: KnownProcess, relayTo address: NetworkAddress?) async -> Bool? {
    let pool: ConnectionPool = ConnectionPool(dialer)
    async let _ = pool.run()
    let check: RefusalCheck = RefusalCheck(pool: pool, dialer: dialer, broker: Relay(dialer: dialer, address: address))
    return await check.isRefused(by: [node])
  }

  @Test("The answer comes over any address or a relay, and counts only from the expected node")
  func routes() async throws {
    try await EmbeddedCluster.with(1) { cluster in
      let profile: Profile = try await cluster.addUser("/ann")
      let caller: Profile.Caller = try #require(profile.caller)
      let security: TransportSecurity = try TransportSecurity(
        root: profile.root, identity: .init(chain: caller.credential.chain, key: caller.keys.signing))
      let dialer: Dialer = Dialer(security, group: MultiThreadedEventLoopGroup.singleton)
      let (closed, working) = (try SilentPort(accepts: false), try cluster.networkAddress(of: 0))
      defer { withExtendedLifetime(closed) {} }
      let parent: TreePath = path(cluster.path(of: 0))
      let direct: KnownProcess = KnownProcess(path: parent, addresses: [closed.address, working])
      let hidden: KnownProcess = KnownProcess(path: parent, addresses: [closed.address])
      #expect(await self.isRefused(dialer, by: direct, relayTo: nil) == false)
      #expect(await self.isRefused(dialer, by: hidden, relayTo: working) == false)

      try await cluster.withClient { try await $0.removeCredential("/ann") }
      try await eventually("it is refused directly") { await self.isRefused(dialer, by: direct, relayTo: nil) == true }
      try await eventually("it is refused through the relay") {
        await self.isRefused(dialer, by: hidden, relayTo: working) == true
      }
      #expect(await self.isRefused(dialer, by: hidden, relayTo: nil) == nil)
      let other: KnownProcess = KnownProcess(path: path("/other"), addresses: [working])
      #expect(await self.isRefused(dialer, by: other, relayTo: working) == nil)
    }
  }
}
