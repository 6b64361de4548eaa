// SPDX-License-Identifier: Apache-2.0

import GRPCCore
import NIOCore
import NIOPosix
import Synchronization
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Transport

@Suite("A client's connection", .timeLimit(.minutes(15)))
struct ClientTests {
  let domain: TestDomain

  init() throws {
    self.domain = try TestDomain()
  }

  func security(_ identity: TransportSecurity.Identity?) throws -> TransportSecurity {
    try TransportSecurity(root: self.domain.root, identity: identity)
  }

  @Test("A server of another domain is refused")
  func foreignServer() async throws {
    let foreign = try TestDomain()
    let security = try TransportSecurity(root: foreign.root, identity: foreign.identity(.process, "/node1"))
    try await withServer(security) { server in
      let error = await #expect(throws: ConnectionError.self) {
        try await dialer(self.security(nil)).dial(server.address)
      }
      guard case .untrustedPeer? = error else { return #expect(Bool(false), "\(String(describing: error))") }
    }
  }

  @Test("A dialer refuses a server with a lower protocol number, before any call", arguments: 1...3, 2...3)
  func protocolNumbers(ofServer served: Int, ofDialer dialling: Int) async throws {
    let (root, node) = (self.domain.root, try TreePath(parsing: "/node1"))
    let isCurrent = Mutex<[Bool]>([])
    var hooks = ServerCallHooks()
    hooks.admit = { context in isCurrent.withLock { $0.append(context.connection?.hasCurrentProtocol == true) } }
    let security = try TransportSecurity(
      root: root, identity: self.domain.identity(.process, "/node1"), protocolNumber: served)
    try await withServer(security, hooks: hooks) { server in
      let links = LinkStatusRegistry()
      let pool = ConnectionPool(
        Dialer(
          try TransportSecurity(root: root, identity: nil, protocolNumber: dialling),
          group: MultiThreadedEventLoopGroup.singleton, links: links))
      async let _ = pool.run()
      if served >= dialling {
        let connection = try await pool.connection(to: server.address, early: true)
        expectEqual(try await connection.text(TestMethod.caller), "anonymous")
        #expect(isCurrent.withLock { $0 } == [served == dialling] && links.outdatedNodes.paths().isEmpty)
        return
      }
      // The pool repeats the error during its pause.
      for _ in 1...2 {
        let error = await #expect(throws: ConnectionError.self) {
          try await pool.connection(to: server.address, early: true)
        }
        let details = StatusDetails(describing: try #require(error))
        #expect(details.code == .unavailable && details.reason == "NOT_SERVING")
        #expect(details.metadata == ["cause": "RELEASE", "process": "/node1"])
      }
      #expect(isCurrent.withLock { $0 }.isEmpty && links.outdatedNodes.paths() == [node])
    }
  }

  @Test("An outdated node is reported once, and forgotten after its upgrade or a long silence")
  func outdatedNodes() throws {
    let nodes = OutdatedNodes()
    let reports = Mutex<[TreePath]>([])
    nodes.observe { node in reports.withLock { $0.append(node) } }
    let (one, two, start) = (try TreePath(parsing: "/one"), try TreePath(parsing: "/two"), ContinuousClock.now)
    for node in [two, one, two] { nodes.note(node, at: start) }
    #expect(nodes.paths(at: start) == [one, two] && reports.withLock { $0 } == [two, one])
    nodes.note(two, at: start + OutdatedNodes.lifetime / 2)
    #expect(nodes.paths(at: start + OutdatedNodes.lifetime) == [two])
    nodes.forget(two)
    #expect(nodes.paths(at: start) == [one])
  }

  @Test("A process at another path than expected is refused")
  func unexpectedServer() async throws {
    try await withServer(self.security(self.domain.identity(.process, "/node1"))) { server in
      let dialer = dialer(try self.security(nil))
      let error = await #expect(throws: ConnectionError.self) {
        try await dialer.dial(server.address, expecting: TreePath(parsing: "/node2"))
      }
      guard case .unexpectedPeer? = error else { return #expect(Bool(false), "\(String(describing: error))") }
      try await dialer.withConnection(to: server.address, expecting: TreePath(parsing: "/node1")) {
        expectEqual(try await $0.text(TestMethod.caller), "anonymous")
      }
    }
  }

  @Test("A server with a user's certificate is refused")
  func userAsServer() async throws {
    try await withServer(self.security(self.domain.identity(.user, "/users/eve"))) { server in
      await expectError("/users/eve", "cannot be trusted") { try await dialer(self.security(nil)).dial(server.address) }
      // Even if the client asked for that path.
      await expectError("/users/eve", "cannot be trusted") {
        try await dialer(self.security(nil)).dial(server.address, expecting: TreePath(parsing: "/users/eve"))
      }
    }
  }

  @Test("The error says that nothing listens at the address")
  func nobody() async throws {
    let port = try SilentPort(accepts: false)
    let error = await #expect(throws: ConnectionError.self) {
      try await dialer(self.security(nil)).dial(port.address)
    }
    guard case .unreachable? = error else { return #expect(Bool(false), "\(String(describing: error))") }
  }

  @Test("A closed port is distinguished from a silent one")
  func listening() async throws {
    let (closed, silent) = (try SilentPort(accepts: false), try SilentPort())
    let dialer = dialer(try self.security(nil))
    #expect(
      try await dialer.probeRemotePort(at: closed.address, for: TreePath(parsing: "/x"), within: .seconds(60))
        == .refused
    )
    #expect(
      try await dialer.probeRemotePort(at: silent.address, for: TreePath(parsing: "/x"), within: .seconds(60))
        == .listening)
  }

  @Test("A server that never answers the handshake causes a timeout")
  func silentServer() async throws {
    let listener = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
      .bind(host: "127.0.0.1", port: 0).get()
    let port = try #require(listener.localAddress?.port)
    var limits = TransportLimits()
    limits.handshakeTimeout = .milliseconds(200)
    let dialer = dialer(try self.security(nil), limits: limits)
    let error = await #expect(throws: ConnectionError.self) {
      try await dialer.dial(NetworkAddress(host: "127.0.0.1", port: UInt16(port)))
    }
    guard case .handshakeTimedOut? = error else { return #expect(Bool(false), "\(String(describing: error))") }
    try await listener.close()
  }
}

@Suite("The connection pool", .timeLimit(.minutes(15)))
struct PoolTests {
  let domain: TestDomain
  let security: TransportSecurity

  init() throws {
    self.domain = try TestDomain()
    self.security = try TransportSecurity(root: self.domain.root, identity: self.domain.identity(.process, "/node1"))
  }

  func withPool(
    limits: TransportLimits = TransportLimits(), _ body: (ConnectionPool) async throws -> Void
  ) async throws {
    let security = try TransportSecurity(root: self.domain.root, identity: self.domain.identity(.user, "/users/ada"))
    let pool = ConnectionPool(dialer(security, limits: limits))
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask { await pool.run() }
      try await body(pool)
      group.cancelAll()
    }
    #expect(pool.connections.isEmpty)
  }

  @Test("Concurrent requests share one new connection, and later ones reuse it")
  func sharing() async throws {
    try await withServer(self.security) { server in
      try await self.withPool { pool in
        let ids = try await withThrowingTaskGroup(of: ObjectIdentifier.self) { group in
          for _ in 0..<20 { group.addTask { ObjectIdentifier(try await pool.connection(to: server.address)) } }
          return try await group.reduce(into: Set()) { $0.insert($1) }
        }
        #expect(ids.count == 1)
        let connection = try await pool.connection(to: server.address)
        #expect(ids == [ObjectIdentifier(connection)])
        expectEqual(try await connection.text(TestMethod.caller), "user /users/ada")
        #expect(server.connections.counts.open == 1)
      }
    }
  }

  @Test("A closed connection is replaced")
  func reconnecting() async throws {
    try await withServer(self.security) { server in
      try await self.withPool { pool in
        let first = try await pool.connection(to: server.address)
        expectEqual(try await first.text(TestMethod.caller), "user /users/ada")
        server.connections.closeConnections { _ in true }
        try await eventually { !first.isUsable }
        let second = try await pool.connection(to: server.address)
        #expect(second !== first)
        expectEqual(try await second.text(TestMethod.caller), "user /users/ada")
        second.close()
        try await eventually { pool.connections.isEmpty }
      }
    }
  }

  @Test("An unreachable peer is not dialled again for a while, and the error says for how long")
  func backoff() async throws {
    var limits = TransportLimits()
    limits.initialBackoff = .seconds(3600)
    limits.maxBackoff = .seconds(3600)
    let port = try SilentPort(accepts: false)
    try await self.withPool(limits: limits) { pool in
      let first = await #expect(throws: ConnectionError.self) { try await pool.connection(to: port.address) }
      guard case .unreachable? = first else { return #expect(Bool(false), "\(String(describing: first))") }
      let second = await #expect(throws: ConnectionError.self) { try await pool.connection(to: port.address) }
      guard case .backingOff(let delay, _)? = second else {
        return #expect(Bool(false), "\(String(describing: second))")
      }
      #expect(delay > .zero && delay <= .seconds(3600))
      let error = RPCError(try #require(second))
      let told = try #require(StatusDetails(error).retryDelay)
      #expect(abs((told - delay) / .milliseconds(1)) < 0.001)
    }
  }

  @Test("After each failure the pause doubles, and then the peer is dialled again")
  func doublingBackoff() async throws {
    var limits = TransportLimits()
    limits.initialBackoff = .seconds(1)
    limits.maxBackoff = .seconds(3)
    var machine = PoolStateMachine(limits)
    var now = ContinuousClock.now
    for step in [1, 2, 3, 3] {
      #expect(try await self.attempt(&machine, at: now) == nil, "A dial, which failed.")
      let delay = try #require(try await self.attempt(&machine, at: now))
      #expect(delay >= .seconds(step) / 2 && delay <= .seconds(step))
      expectEqual(try await self.attempt(&machine, at: now + delay - .nanoseconds(1)), .nanoseconds(1))
      now += delay
    }
  }

  /// Requests a connection, which fails. Returns the remaining pause, or nil if the peer was dialled.
  private func attempt(_ machine: inout PoolStateMachine, at now: ContinuousClock.Instant) async throws -> Duration? {
    let address = try NetworkAddress(host: "127.0.0.1", port: 1)
    let peer = ConnectionPool.Peer(address)
    var random = SeededRandom()
    do {
      _ = try await withCheckedThrowingContinuation { continuation in
        switch machine.requestConnection(peer, machine.nextWaiterID(), continuation, now: now) {
        case .result(let result): continuation.resume(with: result)
        case .dial:
          let error = ConnectionError.unreachable(address, .timeout)
          for waiter in machine.beginBackoff(peer, error, now: now, using: &random) { waiter.resume(throwing: error) }
        case .wait: continuation.resume(throwing: CancellationError())
        }
      }
    } catch ConnectionError.backingOff(let delay, _) {
      return delay
    } catch ConnectionError.unreachable {
      return nil
    }
    Issue.record("There is a connection.")
    return nil
  }

  @Test("When the pool ends, waiting and later requests fail")
  func ending() async throws {
    let security = try TransportSecurity(root: self.domain.root, identity: nil)
    let pool = ConnectionPool(dialer(security))
    try await withServer(self.security) { server in
      async let waiting = pool.connection(to: server.address)
      await withTaskGroup(of: Void.self) { group in
        group.addTask { await pool.run() }
        group.cancelAll()
      }
      _ = try? await waiting
      await #expect(throws: ConnectionError.self) { try await pool.connection(to: server.address) }
    }
  }

  @Test("A cancelled request stops waiting")
  func cancellation() async throws {
    let pool = ConnectionPool(dialer(try TransportSecurity(root: self.domain.root, identity: nil)))
    try await withServer(self.security) { server in
      // The pool is not running, so this request would wait forever.
      let task = Task { try await pool.connection(to: server.address) }
      task.cancel()
      await #expect(throws: CancellationError.self) { try await task.value }
    }
  }

  @Test("A graceful shutdown lets pending calls finish")
  func gracefulShutdown() async throws {
    let pool = ConnectionPool(dialer(try TransportSecurity(root: self.domain.root, identity: nil)))
    try await withServer(self.security) { server in
      try await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask { await pool.run() }
        let connection = try await pool.connection(to: server.address)
        async let answer = connection.call(TestMethod.hold)
        await server.service.holding.wait()
        pool.beginGracefulShutdown()
        #expect(!connection.isUsable)
        server.service.release.set()
        expectEqual(try await answer, [1])
        try await group.waitForAll()
      }
    }
  }
}
