// SPDX-License-Identifier: Apache-2.0

import NIOCore
import NIOPosix
import Synchronization
import TestDomains
import TestSupport
import Testing
import Transport
import Trust

@testable import Links

/// A port that accepts connections and never answers stands for a private address: the dial stays pending.
@Suite("Requests to a relay while a direct dial is pending", .timeLimit(.minutes(15)))
struct PendingDialTests {
  /// Fails some requests, and then connects to an address.
  private final class ScriptedBroker: ConnectionBroker {
    let requestCount: Atomic<Int> = Atomic(0)
    private let restEnd: ContinuousClock.Instant
    private let failureCount: Int
    private let target: LinkProcess

    init(to target: LinkProcess, failureCount: Int, restingFor rest: Duration) {
      self.target = target
      self.failureCount = failureCount
      self.restEnd = .now + rest
    }

    func brokerDelay(for process: TreePath) -> Duration { .zero }
    func retryDelay(for process: TreePath) -> Duration { max(self.restEnd - .now, .zero) }
    func relayAnswer(about process: TreePath) -> String? { "an answer" }
    func reached(_ process: TreePath, with way: ConnectionMethod) {}

    func channel(to process: TreePath) async throws -> BrokeredChannel {
      if self.requestCount.add(1, ordering: .relaxed).newValue <= self.failureCount {
        throw LinkError.notConnected(process)
      }
      return BrokeredChannel(try await self.target.dialer.connectSocket(to: self.target.address), .relayed(via: nil))
    }
  }

  private let domain: TestDomain
  private let identity: TransportSecurity.Identity

  init() throws {
    self.domain = try TestDomain()
    self.identity = try self.domain.identity(.user, "/ann")
  }

  private func dialer(_ broker: (any ConnectionBroker)?) throws -> Dialer {
    var limits: TransportLimits = TransportLimits()
    limits.handshakeTimeout = .seconds(600)
    return Dialer(
      try TransportSecurity(root: self.domain.root, identity: self.identity),
      group: MultiThreadedEventLoopGroup.singleton, limits: limits, broker: broker)
  }

  @Test("The broker is asked until it helps, even if the dial begins during its back-off")
  func repeated() async throws {
    let (target, silent) = (try await LinkProcess(self.domain, "/site/nas1"), try SilentPort())
    defer { withExtendedLifetime(silent) {} }
    try await running([target]) {
      let broker = ScriptedBroker(to: target, failureCount: 2, restingFor: .milliseconds(200))
      try await self.dialer(broker).dial(silent.address, expecting: target.path).close()
      let count: Int = broker.requestCount.load(ordering: .relaxed)
      #expect(count == 3)
    }
  }

  @Test("A refused dial does not wait for the broker's back-off, and reports the relay's earlier answer")
  func refused() async throws {
    let (target, closed) = (try await LinkProcess(self.domain, "/site/nas1"), try SilentPort(accepts: false))
    try await running([target]) {
      let broker = ScriptedBroker(to: target, failureCount: .max, restingFor: .seconds(3_600))
      let dialer: Dialer = try self.dialer(broker)
      let error: ConnectionError? = await #expect(throws: ConnectionError.self) {
        try await dialer.dial(closed.address, expecting: target.path)
      }
      #expect(error?.dialFailure?.causes == [.refused])
      #expect(error?.dialFailure?.relayAnswer == "an answer")
    }
  }

  @Test("A pending dial has the relay's answer, and succeeds once the target has connected to the relay")
  func targetReturns() async throws {
    let (relay, silent) = (try await LinkProcess(self.domain, "/node1"), try SilentPort())
    let target: LinkProcess = try await LinkProcess(self.domain, "/site/nas1", ancestors: [[relay]])
    defer { withExtendedLifetime(silent) {} }
    try await running([relay]) {
      let helper = LinkBroker.Helper(path: relay.path, addresses: [try await relay.address])
      let broker = LinkBroker(
        self.identity, dialer: try self.dialer(nil), limits: .patient, nowMilliseconds: { LinkProcess.now() },
        helpers: { _ in [helper] })
      let pool: ConnectionPool = ConnectionPool(try self.dialer(broker))
      async let _ = broker.run()
      async let _ = pool.run()
      let dial = Task { try await pool.connection(to: silent.address, expecting: target.path) }
      try await eventually("the relay has answered") { pool.relayAnswer(about: target.path) != nil }
      let timeout: ConnectionError = pool.timeoutError(at: silent.address, expecting: target.path)
      #expect("\(timeout)".hasSuffix("; /site/nas1 is not connected to /node1"))
      try await running([target]) {
        let connection: NodeConnection = try await dial.value
        #expect(connection.kind == .relayed(via: relay.path))
      }
      #expect(pool.relayAnswer(about: target.path) == nil)
    }
  }
}
