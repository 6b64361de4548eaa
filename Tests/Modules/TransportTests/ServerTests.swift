// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import GRPCCore
import Logging
import NIOCore
import NIOPosix
import NIOSSL
import SwiftProtobuf
import Synchronization
import TestDomains
import TestSupport
import Testing
import Transport
import Trust

@Suite("A server", .timeLimit(.minutes(15)))
struct ServerTests {
  let domain: TestDomain
  let security: TransportSecurity

  init() throws {
    self.domain = try TestDomain()
    self.security = try TransportSecurity(root: self.domain.root, identity: self.domain.identity(.process, "/node1"))
  }

  func user(_ path: String = "/users/ada") throws -> Dialer {
    dialer(try TransportSecurity(root: self.domain.root, identity: self.domain.identity(.user, path)))
  }

  func anonymous() throws -> Dialer { dialer(try TransportSecurity(root: self.domain.root, identity: nil)) }

  @Test(
    "A caller who is removed during a call gets no answer, unless that call may remove it", arguments: [false, true])
  func callerCheck(mayRemoveCaller: Bool) async throws {
    let method = SingleRequestMethod(TestMethod.onLoop) { (_: Google_Protobuf_ListValue, _: ServerContext) in
      Google_Protobuf_BoolValue(true)
    }
    let removals = Counter()
    var hooks = ServerCallHooks()
    hooks.admit = { _ in removals.add(1) }
    hooks.makeCallerCheck = { _, _ in
      let before = removals.value
      return CallerCheck(mayRemoveCaller: mayRemoveCaller) {
        removals.value == before ? nil : RPCError(code: .permissionDenied, message: "")
      }
    }
    try await withServer(self.security, singleRequestMethods: [method], hooks: hooks) { server in
      try await self.user().withConnection(to: server.address) { connection in
        // Only the first method is served without the runtime.
        for descriptor in [TestMethod.onLoop, TestMethod.caller, TestMethod.fail] {
          var code: RPCError.Code?
          do { _ = try await connection.call(descriptor) } catch let error as RPCError { code = error.code }
          let isAnswered = mayRemoveCaller && descriptor != TestMethod.fail
          #expect(code == (isAnswered ? nil : RPCError.Code.permissionDenied))
        }
      }
    }
  }

  @Test("A request with many fields is handled on another thread, and one with too many is refused")
  func manyFields() async throws {
    let method = SingleRequestMethod(TestMethod.onLoop) { (_: Google_Protobuf_ListValue, _: ServerContext) in
      Google_Protobuf_BoolValue(MultiThreadedEventLoopGroup.currentEventLoop != nil)
    }
    let countFields: @Sendable ([UInt8], String, Int) -> Int = { message, _, _ in message.count / 2 }
    try await withServer(self.security, singleRequestMethods: [method], countFields: countFields) { server in
      try await self.user().withConnection(to: server.address) { connection in
        @Sendable func isOnEventLoop(fieldCount: Int) async throws -> Bool {
          let request = (0..<fieldCount).flatMap { _ -> [UInt8] in [0x0A, 0] }
          return try Google_Protobuf_BoolValue(serializedBytes: await connection.call(TestMethod.onLoop, request)).value
        }
        expectEqual(try await isOnEventLoop(fieldCount: 2_000), true)
        expectEqual(try await isOnEventLoop(fieldCount: 2_001), false)
        let error = await #expect(throws: RPCError.self) { try await isOnEventLoop(fieldCount: 50_001) }
        #expect(error?.code == .resourceExhausted)
      }
    }
  }

  @Test("A method whose messages have few fields refuses a message that would block the event loop")
  func fewFields() async throws {
    var hooks = ServerCallHooks()
    hooks.methodsWithFewFields = [TestMethod.echo]
    try await withServer(self.security, countFields: { message, _, _ in message.count / 2 }, hooks: hooks) { server in
      try await self.user().withConnection(to: server.address) { connection in
        expectEqual(try await connection.call(TestMethod.echo, [UInt8](repeating: 0, count: 4_000)).count, 4_000)
        let error = await #expect(throws: RPCError.self) {
          try await connection.call(TestMethod.echo, [UInt8](repeating: 0, count: 4_002))
        }
        #expect(error?.code == .resourceExhausted)
      }
    }
  }

  private struct Observer: CallObserver {
    let began = Flag()
    let wasCancelled = Flag()
    let ended = Flag()

    func callBegan() { self.began.set() }

    func callEnded(_ method: MethodDescriptor, _ code: Status.Code, since start: ContinuousClock.Instant) {
      if code == .cancelled { self.wasCancelled.set() }
      self.ended.set()
    }
  }

  @Test("A call that is cancelled before its request is complete ends on the server")
  func cancelledRequest() async throws {
    let method = SingleRequestMethod(TestMethod.onLoop) { (request: Google_Protobuf_Empty, _: ServerContext) in request
    }
    let observer = Observer()
    var hooks = ServerCallHooks()
    hooks.observer = observer
    try await withServer(self.security, singleRequestMethods: [method], hooks: hooks) { server in
      try await self.user().withConnection(to: server.address) { connection in
        let call = Task {
          try await connection.stream(TestMethod.onLoop) { _ in try await Task.sleep(for: .seconds(900)) }
        }
        await observer.began.wait()
        call.cancel()
        _ = await call.result
        await observer.ended.wait()
        #expect(observer.wasCancelled.isSet)
      }
    }
  }

  @Test("The server knows which calls only the leader may answer")
  func callsForLeader() async throws {
    try await withServer(self.security) { server in
      let security = try TransportSecurity(root: self.domain.root, identity: nil)
      let follower = Dialer(security, group: MultiThreadedEventLoopGroup.singleton, followsLeader: true)
      try await follower.withConnection(to: server.address) { connection in
        let answer = try await connection.text(TestMethod.isForLeader)
        #expect(answer == "true")
        // The call's own metadata arrives, and the handler sees nothing else.
        let keys = try await connection.text(TestMethod.metadata, metadata: ["key": "value"])
        #expect(keys == "key")
      }
      try await self.anonymous().withConnection(to: server.address) { connection in
        for (metadata, isForLeader): (Metadata, Bool) in [
          ([:], false), ([LeaderOnlyHeader.name: "other"], false),
          ([LeaderOnlyHeader.name: .string(LeaderOnlyHeader.value)], true),
        ] {
          let answer = try await connection.text(TestMethod.isForLeader, metadata: metadata)
          #expect(answer == "\(isForLeader)")
        }
      }
    }
  }

  // MARK: Identity

  @Test("Callers are identified by their certificates")
  func callers() async throws {
    try await withServer(self.security) { server in
      try await self.user().withConnection(to: server.address) { ada in
        try await self.user("/users/bob").withConnection(to: server.address) { bob in
          expectEqual(try await ada.text(TestMethod.caller), "user /users/ada")
          expectEqual(try await bob.text(TestMethod.caller), "user /users/bob")
          expectEqual(try await ada.text(TestMethod.caller), "user /users/ada")
          #expect("\(ada.peer.path)" == "/node1")
        }
      }
    }
  }

  @Test("Processes and users are distinguished, and certificates of directories' authorities are accepted")
  func processes() async throws {
    let node = try self.domain.makeAuthority(for: "/site").principal(.process, "/site/node2")
    let dialer = dialer(try TransportSecurity(root: self.domain.root, identity: node.identity))
    try await withServer(self.security) { server in
      try await dialer.withConnection(to: server.address) {
        expectEqual(try await $0.text(TestMethod.caller), "process /site/node2")
      }
    }
  }

  @Test("A caller without a certificate is anonymous")
  func anonymousCaller() async throws {
    try await withServer(self.security) { server in
      try await self.anonymous().withConnection(to: server.address) {
        expectEqual(try await $0.text(TestMethod.caller), "anonymous")
      }
    }
  }

  @Test("Metadata cannot change a caller's identity")
  func forgedHeader() async throws {
    try await withServer(self.security) { server in
      try await self.anonymous().withConnection(to: server.address) { connection in
        let metadata: Metadata = ["x-blocktree-connection": "1", "caller": "/users/ada", "other": "kept"]
        expectEqual(try await connection.text(TestMethod.caller, metadata: metadata), "anonymous")
        expectEqual(try await connection.text(TestMethod.metadata, metadata: metadata).contains("other"), true)
        // The longest possible timeout.
        expectEqual(try await connection.text(TestMethod.caller, metadata: ["grpc-timeout": "99999999H"]), "anonymous")
        expectEqual(try await connection.text(TestMethod.caller, metadata: ["grpc-timeout": ""]), "anonymous")
      }
    }
  }

  enum BadCertificate: CaseIterable {
    case expired, notYetValid, foreignDomain, siblingAuthority
  }

  @Test(
    "An invalid certificate is refused in the handshake, and the server continues", arguments: BadCertificate.allCases)
  func badCertificates(_ kind: BadCertificate) async throws {
    let identity: TransportSecurity.Identity
    switch kind {
    case .expired:
      identity = try self.domain.identity(
        .user, "/users/eve", validity: Validity(notBefore: .now - 7200, notAfter: .now - 3600))
    case .notYetValid:
      identity = try self.domain.identity(
        .user, "/users/eve", validity: Validity(notBefore: .now + 3600, notAfter: .now + 7200))
    case .foreignDomain:
      identity = try TestDomain().identity(.user, "/users/eve")
    case .siblingAuthority:
      // The signature is valid, because both authorities have the same key.
      let key = SigningKey()
      let eve = try self.domain.makeAuthority(for: "/users", key: key).principal(.user, "/users/eve")
      let others = try self.domain.makeAuthority(for: "/others", key: key).proofOfAuthority
      identity = .init(chain: try CertificateChain([eve.chain.certificates[0]] + others.certificates), key: eve.key)
    }
    let eve = dialer(try TransportSecurity(root: self.domain.root, identity: identity))
    try await withServer(self.security) { server in
      await expectError("the TLS handshake failed") { try await eve.dial(server.address) }
      try await self.user().withConnection(to: server.address) {
        expectEqual(try await $0.text(TestMethod.caller), "user /users/ada")
      }
      #expect(!server.connections.identities.contains { $0.caller == .anonymous })
    }
  }

  @Test("A caller without admission is refused, and connections of a revoked key are closed")
  func revocation() async throws {
    let revoked = Mutex<Set<Digest32>>([])
    let security = try TransportSecurity(root: self.domain.root, identity: self.domain.identity(.process, "/node1")) {
      credential in !revoked.withLock { $0.contains(credential.keyID) }
    }
    try await withServer(security) { server in
      try await self.user("/users/bob").withConnection(to: server.address) { bob in
        let eve = try self.user("/users/eve")
        try await eve.withConnection(to: server.address) { connection in
          _ = try await connection.text(TestMethod.caller)
          let path = try TreePath(parsing: "/users/eve")
          let credentials = server.connections.identities.compactMap(\.caller.credential)
          let key = try #require(credentials.first { $0.path == path }).keyID
          revoked.withLock { _ = $0.insert(key) }
          #expect(server.connections.closeConnections { $0.caller.credential?.keyID == key } == 1)
          try await eventually { !connection.isUsable }
          await expectError("unavailable", "clientIsStopped") { try await connection.call(TestMethod.echo) }
        }
        await expectError("the TLS handshake failed") { try await eve.dial(server.address) }
        expectEqual(try await bob.text(TestMethod.caller), "user /users/bob")
      }
    }
  }

  @Test("If admission cannot be checked, the connection closes without an error about the certificate")
  func unjudged() async throws {
    try await withServer(self.security, serves: { $0.kind == .process }) { server in
      for _ in 0..<3 {
        let error = await #expect(throws: ConnectionError.self) { try await self.user().dial(server.address) }
        guard case .handshakeFailed(let reason) = error else {
          Issue.record("\(String(describing: error))")
          return
        }
        #expect(!reason.contains("ALERT_"))
      }
      let node = dialer(
        try TransportSecurity(root: self.domain.root, identity: self.domain.identity(.process, "/node2")))
      try await node.withConnection(to: server.address) {
        expectEqual(try await $0.text(TestMethod.caller), "process /node2")
      }
    }
  }

  @Test("A connection ends when its client's certificate expires")
  func expiry() async throws {
    let validity = Validity(from: .now, lifetime: .seconds(3600))
    let identity = try self.domain.identity(.user, "/users/ada", validity: validity)
    let dialer = dialer(try TransportSecurity(root: self.domain.root, identity: identity))
    // For the server, the certificate is valid for one more second, until the test advances the clock.
    let clock = Mutex(validity.notAfter - 1)
    let security = try TransportSecurity(
      root: self.domain.root, identity: self.domain.identity(.process, "/node1"),
      now: { clock.withLock { $0 } })
    try await withServer(security) { server in
      try await dialer.withConnection(to: server.address) { connection in
        try await eventually { !connection.isUsable }
      }
      clock.withLock { $0 = validity.notAfter + 1 }
      await expectError("the TLS handshake failed") { try await dialer.dial(server.address) }
    }
  }

  // MARK: Handshakes

  @Test("TLS 1.2 and plaintext are refused, and the server continues")
  func oldProtocols() async throws {
    try await withServer(self.security) { server in
      var configuration = TLSConfiguration.makeClientConfiguration()
      configuration.certificateVerification = .none
      configuration.maximumTLSVersion = .tlsv12
      configuration.applicationProtocols = ["h2"]
      let context = try NIOSSLContext(configuration: configuration)
      let old = try await RawClient.connect(server.address, tls: context)
      try await old.closed()

      let plain = try await RawClient.connect(server.address)
      try await plain.write("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
      try await plain.closed()

      // The newest TLS with an unsupported protocol.
      configuration.maximumTLSVersion = .tlsv13
      configuration.applicationProtocols = ["http/1.1"]
      let other = try await RawClient.connect(server.address, tls: NIOSSLContext(configuration: configuration))
      try await other.closed()

      try await self.user().withConnection(to: server.address) {
        expectEqual(try await $0.text(TestMethod.caller), "user /users/ada")
      }
      try await eventually { server.connections.counts == (0, 0) }
    }
  }

  /// Counts the connections that begin with a known preamble, and has them closed.
  private struct PreambleCounter: PreambleConnectionHandler {
    let count = Counter()

    func takeOver(_ channel: any Channel, _ preamble: Preamble) -> Bool {
      self.count.add(1)
      return false
    }
  }

  @Test("A connection that begins with a preamble of an unknown kind is closed")
  func unknownPreamble() async throws {
    var limits = TransportLimits()
    limits.handshakeTimeout = .seconds(600)
    let handler = PreambleCounter()
    try await withServer(self.security, limits: limits, prefaced: handler) { server in
      let token = String(repeating: "\0", count: LinkToken.byteCount)
      // Only the second kind is known, and reaches the handler.
      for (kind, count) in [("\u{9}", 0), ("\u{1}", 1)] {
        let client = try await RawClient.connect(server.address)
        try await client.write("blktree\u{1}\(kind)\(token)")
        try await eventually { !client.channel.isActive }
        #expect(handler.count.value == count)
      }
    }
  }

  @Test("Clients that never finish their handshake are disconnected, and others are served meanwhile")
  func slowHandshakes() async throws {
    var limits = TransportLimits()
    limits.handshakeTimeout = .seconds(600)
    limits.maxConcurrentHandshakes = 8
    try await withServer(self.security, limits: limits) { server in
      var silent: [RawClient] = []
      for _ in 0..<6 { silent.append(try await RawClient.connect(server.address)) }
      try await eventually { server.connections.counts.handshakes == 6 }
      try await self.user().withConnection(to: server.address) {
        expectEqual(try await $0.text(TestMethod.caller), "user /users/ada")
      }
      #expect(server.connections.counts.handshakes == 6)
      for client in silent { try await client.channel.close() }
    }
    limits.handshakeTimeout = .milliseconds(200)
    try await withServer(self.security, limits: limits) { server in
      var silent: [RawClient] = []
      for _ in 0..<6 { silent.append(try await RawClient.connect(server.address)) }
      for client in silent { try await client.closed() }
      try await eventually { server.connections.counts == (0, 0) }
    }
  }

  @Test("If handshakes use all connections, the oldest one makes room for a new one")
  func fullOfHandshakes() async throws {
    var limits = TransportLimits()
    limits.handshakeTimeout = .seconds(600)
    limits.maxConcurrentHandshakes = 2
    limits.maxConnections = 2
    try await withServer(self.security, limits: limits) { server in
      let oldest = try await RawClient.connect(server.address)
      try await eventually { server.connections.counts.handshakes == 1 }
      let other = try await RawClient.connect(server.address)
      try await eventually { server.connections.counts.handshakes == 2 }
      let third = try await RawClient.connect(server.address)
      try await oldest.closed()
      #expect(server.connections.counts.handshakes == 2)
      // So a client that completes its handshake can always connect.
      try await self.user().withConnection(to: server.address) {
        expectEqual(try await $0.text(TestMethod.caller), "user /users/ada")
      }
      try await other.closed()
      try await third.channel.close()
    }
  }

  @Test("Too many handshakes end the oldest one")
  func tooManyHandshakes() async throws {
    var limits = TransportLimits()
    limits.handshakeTimeout = .seconds(600)
    limits.maxConcurrentHandshakes = 2
    try await withServer(self.security, limits: limits) { server in
      let oldest = try await RawClient.connect(server.address)
      try await eventually { server.connections.counts.handshakes == 1 }
      _ = try await RawClient.connect(server.address)
      try await eventually { server.connections.counts.handshakes == 2 }
      try await self.user().withConnection(to: server.address) {
        expectEqual(try await $0.text(TestMethod.caller), "user /users/ada")
      }
      try await oldest.closed()
    }
  }

  @Test("Connections beyond the limit are closed until there is room again")
  func tooManyConnections() async throws {
    var limits = TransportLimits()
    limits.maxConnections = 2
    try await withServer(self.security, limits: limits) { server in
      try await self.user().withConnection(to: server.address) { first in
        try await self.user().withConnection(to: server.address) { _ in
          let third = try await RawClient.connect(server.address)
          try await third.closed()
          expectEqual(try await first.text(TestMethod.caller), "user /users/ada")
        }
        try await eventually { server.connections.counts == (0, 1) }
        try await self.user().withConnection(to: server.address) {
          expectEqual(try await $0.text(TestMethod.caller), "user /users/ada")
        }
      }
    }
  }

  @Test("Members of the domain can connect when strangers have used up their share")
  func tooManyStrangers() async throws {
    var limits = TransportLimits()
    limits.maxAnonymousConnections = 1
    try await withServer(self.security, limits: limits) { server in
      try await self.anonymous().withConnection(to: server.address) { _ in
        await #expect(throws: ConnectionError.self) { try await self.anonymous().dial(server.address) }
        try await self.user().withConnection(to: server.address) {
          expectEqual(try await $0.text(TestMethod.caller), "user /users/ada")
        }
      }
      try await eventually { server.connections.counts == (0, 0) }
      try await self.anonymous().withConnection(to: server.address) {
        expectEqual(try await $0.text(TestMethod.caller), "anonymous")
      }
    }
  }

  @Test("Strangers get at most half of the connections, even if the limit is small")
  func fewConnections() async throws {
    var limits = TransportLimits()
    limits.maxConnections = 2
    try await withServer(self.security, limits: limits) { server in
      try await self.anonymous().withConnection(to: server.address) { _ in
        await #expect(throws: ConnectionError.self) { try await self.anonymous().dial(server.address) }
        try await eventually { server.connections.counts == (0, 1) }
        try await self.user().withConnection(to: server.address) {
          expectEqual(try await $0.text(TestMethod.caller), "user /users/ada")
        }
      }
    }
  }

  // MARK: Calls

  @Test("One connection serves many streams at once")
  func manyStreams() async throws {
    try await withServer(self.security) { server in
      try await self.user().withConnection(to: server.address) { connection in
        try await withThrowingTaskGroup(of: Void.self) { group in
          for stream in 0..<64 {
            group.addTask {
              let sent = (0..<20).map { [UInt8](repeating: UInt8(($0 + stream) % 256), count: 100 + 997 * $0) }
              let received = try await connection.stream(TestMethod.echo) { writer in
                for message in sent { try await writer.write(message) }
              }
              #expect(received == sent)
            }
          }
          try await group.waitForAll()
        }
      }
    }
  }

  @Test("Handlers run on the connection's event loop, and clients can use it, too")
  func executors() async throws {
    try await withServer(self.security) { server in
      try await self.user().withConnection(to: server.address) { connection in
        expectEqual(try await connection.text(TestMethod.onLoop), "true")
        let answer = try await connection.onEventLoop {
          #expect(connection.executor.eventLoop.inEventLoop)
          return try await connection.text(TestMethod.onLoop)
        }
        #expect(answer == "true")
      }
    }
  }

  @Test("A message that is too large fails with RESOURCE_EXHAUSTED, and the connection continues")
  func tooLarge() async throws {
    var limits = TransportLimits()
    limits.maxMessageByteCount = 100_000
    try await withServer(self.security, limits: limits) { server in
      try await self.user().withConnection(to: server.address) { connection in
        let fits = [UInt8](repeating: 7, count: 100_000)
        expectEqual(try await connection.call(TestMethod.echo, fits), fits)
        let error = await #expect(throws: RPCError.self) { try await connection.call(TestMethod.echo, fits + [7]) }
        let details = StatusDetails(try #require(error))
        #expect(details.code == .resourceExhausted)
        #expect(details.reason == "MESSAGE_TOO_LARGE")
        #expect(details.metadata == ["byte_count": "100001", "limit": "100000"])
        #expect(details.retryDelay == nil)
        // Also in the middle of a stream whose answer has begun.
        let late = await #expect(throws: RPCError.self) {
          try await connection.stream(TestMethod.echo) { writer in
            for message in [fits, fits, fits + fits] { try await writer.write(message) }
          }
        }
        #expect(late?.code == .resourceExhausted)
        expectEqual(try await connection.call(TestMethod.echo, fits), fits)
      }
    }
  }

  @Test("The call that exceeds a connection's memory limit fails, and no other")
  func tooMuchAtOnce() async throws {
    var limits = TransportLimits()
    limits.connectionUnreadByteLimit = 4 << 20
    try await withServer(self.security, limits: limits) { server in
      try await self.user().withConnection(to: server.address) { connection in
        let errors = await withTaskGroup(of: RPCError?.self) { group in
          for _ in 0..<8 {
            group.addTask(executorPreference: connection.executor) {
              do {
                // One message that is completed only when all other calls are waiting, too.
                _ = try await connection.call(TestMethod.collect, [UInt8](repeating: 1, count: 1 << 20))
                return nil
              } catch {
                server.service.mayCollect.set()
                return error as? RPCError
              }
            }
          }
          return await group.reduce(into: [RPCError]()) { if let error = $1 { $0.append(error) } }
        }
        #expect(!errors.isEmpty && errors.count < 8)
        #expect(errors.allSatisfy { StatusDetails($0).reason == "TOO_MUCH_AT_ONCE" })
        expectEqual(try await connection.text(TestMethod.caller), "user /users/ada")
      }
    }
  }

  @Test("Strangers share one memory limit, even if others leave space")
  func tooMuchFromStrangers() async throws {
    var limits = TransportLimits()
    limits.totalAnonymousUnreadByteLimit = 256 << 10
    try await withServer(self.security, limits: limits) { server in
      let errors = try await withThrowingTaskGroup(of: RPCError?.self) { group in
        for _ in 0..<4 {
          let stranger = try self.anonymous()
          group.addTask {
            try await stranger.withConnection(to: server.address) { connection in
              do {
                _ = try await connection.call(TestMethod.collect, [UInt8](repeating: 1, count: 100_000))
                return nil
              } catch {
                // The other calls get their answers only now.
                server.service.mayCollect.set()
                return error as? RPCError
              }
            }
          }
        }
        let refused = try await group.next() ?? nil
        return try await group.reduce(into: [refused].compactMap { $0 }) { if let error = $1 { $0.append(error) } }
      }
      #expect(!errors.isEmpty && errors.count < 4)
      #expect(errors.allSatisfy { StatusDetails($0).reason == "TOO_MUCH_AT_ONCE" })
    }
    try await withServer(self.security, limits: limits) { server in
      try await self.anonymous().withConnection(to: server.address) { stranger in
        try await withThrowingTaskGroup(of: Void.self) { group in
          for _ in 0..<2 {
            group.addTask { _ = try await stranger.call(TestMethod.collect, [UInt8](repeating: 1, count: 100_000)) }
          }
          try await eventually { server.service.collecting.value == 2 }
          try await self.user().withConnection(to: server.address) { connection in
            let large = [UInt8](repeating: 2, count: 1 << 20)
            expectEqual(try await connection.call(TestMethod.echo, large), large)
          }
          server.service.mayCollect.set()
          try await group.waitForAll()
        }
      }
    }
  }

  @Test("All callers together have a memory limit")
  func tooMuchFromAll() async throws {
    var limits = TransportLimits()
    limits.totalUnreadByteLimit = 1 << 20
    try await withServer(self.security, limits: limits) { server in
      try await self.user().withConnection(to: server.address) { first in
        try await self.user("/users/bob").withConnection(to: server.address) { second in
          let error = await #expect(throws: RPCError.self) {
            try await withThrowingTaskGroup(of: Void.self) { group in
              for connection in [first, second] {
                group.addTask {
                  defer { server.service.mayCollect.set() }
                  _ = try await connection.call(TestMethod.collect, [UInt8](repeating: 1, count: 600_000))
                }
              }
              try await group.waitForAll()
            }
          }
          let details = StatusDetails(try #require(error))
          #expect(details.reason == "TOO_MUCH_AT_ONCE")
        }
      }
    }
  }

  @Test("Strangers can send only smaller messages and fewer calls at once")
  func strangersLimits() async throws {
    var limits = TransportLimits()
    limits.maxAnonymousStreams = 2
    limits.maxAnonymousMessageByteCount = 100_000
    try await withServer(self.security, limits: limits) { server in
      try await self.anonymous().withConnection(to: server.address) { stranger in
        let fits = [UInt8](repeating: 7, count: 100_000)
        expectEqual(try await stranger.call(TestMethod.echo, fits), fits)
        let error = await #expect(throws: RPCError.self) { try await stranger.call(TestMethod.echo, fits + [7]) }
        let details = StatusDetails(try #require(error))
        #expect(details.reason == "MESSAGE_TOO_LARGE")
        try await self.user().withConnection(to: server.address) { connection in
          expectEqual(try await connection.call(TestMethod.echo, fits + fits), fits + fits)
          try await withThrowingTaskGroup(of: Void.self) { group in
            for _ in 0..<8 { group.addTask { _ = try await stranger.call(TestMethod.collect, [1]) } }
            try await eventually { server.service.collecting.value == 2 }
            for _ in 0..<50 { _ = try await connection.call(TestMethod.echo, [1]) }
            #expect(server.service.collecting.value == 2)
            server.service.mayCollect.set()
            try await group.waitForAll()
            #expect(server.service.collecting.value == 8)
          }
        }
      }
    }
  }

  @Test("A handler's error reaches the client with its reason and details")
  func errorDetails() async throws {
    try await withServer(self.security) { server in
      try await self.user().withConnection(to: server.address) { connection in
        let error = await #expect(throws: RPCError.self) { try await connection.call(TestMethod.fail) }
        let details = StatusDetails(try #require(error))
        #expect(details.code == .aborted)
        #expect(details.reason == "CONFLICT")
        #expect(details.metadata == ["current": "7"])
        #expect(details.message == "The file changed.")
        #expect(details.retryDelay == .milliseconds(1500))
      }
    }
  }

  @Test("A client that disappears during a call leaves no resources in use")
  func vanishingClient() async throws {
    try await withServer(self.security) { server in
      let connection = try await self.user().dial(server.address)
      try await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask { await connection.run() }
        group.addTask {
          _ = try? await connection.stream(TestMethod.hold) { writer in
            try await writer.write([1])
            try await Task.sleep(for: .seconds(3600))
          }
        }
        await server.service.holding.wait()
        #expect(server.connections.counts.open == 1)
        connection.close()
        await server.service.held.wait()
        try await eventually { server.connections.counts == (0, 0) }
        group.cancelAll()
      }
    }
  }

  @Test("A connection on which nothing arrives any more is closed")
  func silentClient() async throws {
    var limits = TransportLimits()
    limits.keepaliveInterval = .milliseconds(200)
    limits.pingAnswerTimeout = .milliseconds(200)
    // The handshake's timeout must not close the connection.
    limits.handshakeTimeout = .seconds(600)
    try await withServer(self.security, limits: limits) { server in
      var configuration = TLSConfiguration.makeClientConfiguration()
      configuration.certificateVerification = .none
      configuration.applicationProtocols = ["h2"]
      // This client completes the TLS handshake but sends no HTTP/2, so pings get no answer.
      let silent = try await RawClient.connect(server.address, tls: NIOSSLContext(configuration: configuration))
      try await silent.closed()
      // A failed handshake would close the connection, too, but before the server sends any HTTP/2.
      #expect(silent.receivedByteCount.value > 0)
      try await eventually { server.connections.counts == (0, 0) }
    }
  }

  @Test("An idle connection that answers pings stays open")
  func idleClient() async throws {
    var limits = TransportLimits()
    limits.keepaliveInterval = .milliseconds(500)
    // A long timeout, because a busy machine may answer late.
    limits.pingAnswerTimeout = .seconds(12)
    try await withServer(self.security, limits: limits) { server in
      try await self.user().withConnection(to: server.address) { connection in
        let clock = ContinuousClock()
        let start = clock.now
        try await eventually { clock.now - start > .milliseconds(12_500) }
        expectEqual(try await connection.text(TestMethod.caller), "user /users/ada")
      }
    }
  }

  @Test("Data for a slow handler is buffered up to a limit, and none is lost")
  func slowHandler() async throws {
    let total = 256 << 20
    let sent = Counter()
    try await withServer(self.security) { server in
      try await self.user().withConnection(to: server.address) { connection in
        try await withThrowingTaskGroup(of: [[UInt8]].self) { group in
          // On the same event loop. A writer on another thread could add data before the event loop stops it.
          group.addTask(executorPreference: connection.executor) {
            try await connection.stream(TestMethod.collect) { writer in
              let message = [UInt8](repeating: 1, count: 1 << 20)
              for _ in 0..<(total / message.count) {
                try await writer.write(message)
                sent.add(message.count)
              }
            }
          }
          // The sender must wait, but other calls on the connection continue.
          try await self.untilStuck(sent, at: total, calling: connection)
          #expect(sent.value < total)
          server.service.mayCollect.set()
          let answer = try #require(try await group.next())
          #expect(answer == [Array("\(total)".utf8)])
        }
      }
    }
  }

  @Test("Data for a slow client is buffered up to a limit")
  func slowReader() async throws {
    try await withServer(self.security) { server in
      try await self.user().withConnection(to: server.address) { connection in
        try await withThrowingTaskGroup(of: Void.self) { group in
          group.addTask {
            try? await connection.client.bidirectionalStreaming(
              request: StreamingClientRequest { writer in try await writer.write([1]) }, descriptor: TestMethod.flood,
              serializer: BytesCoder(), deserializer: BytesCoder(), options: .defaults
            ) { response in
              // Reads only the first message.
              for try await _ in response.messages { try await Task.sleep(for: .seconds(3600)) }
            }
          }
          let bound = 64 << 20
          try await self.untilStuck(server.service.flooded, at: bound, calling: connection)
          #expect(server.service.flooded.value < bound)
          group.cancelAll()
        }
      }
    }
  }

  /// Waits until a counter above zero stops growing, or reaches `end`, which only an error allows. Makes other calls
  /// meanwhile.
  private func untilStuck(_ counter: Counter, at end: Int, calling connection: NodeConnection) async throws {
    try await eventually {
      let before = counter.value
      for _ in 0..<200 { _ = try await connection.call(TestMethod.echo, [1]) }
      return before > 0 && counter.value == before || before >= end
    }
  }

  @Test("A server that is shut down before its start does not start, and waiting tasks get an error")
  func shutdownBeforeStart() async throws {
    let transport = try NodeServerTransport(
      security: self.security, listeningOn: [ListenAddress(host: "127.0.0.1", port: 0)],
      group: MultiThreadedEventLoopGroup.singleton, logger: .init(label: "test"))
    let waiting = Task { try await transport.listeningAddresses }
    let cancelled = Task { try await transport.listeningAddresses }
    cancelled.cancel()
    await #expect(throws: CancellationError.self) { try await cancelled.value }
    transport.beginGracefulShutdown()
    transport.beginGracefulShutdown()
    await #expect(throws: ConnectionError.self) { try await waiting.value }
    try await transport.listen { _, _ in }
    await #expect(throws: ConnectionError.self) { try await transport.listeningAddresses }
  }

  @Test("A shutdown at any moment of the start ends the server")
  func shutdownWhileStarting() async throws {
    for yields in 0..<40 {
      let transport = try NodeServerTransport(
        security: self.security, listeningOn: [ListenAddress(host: "127.0.0.1", port: 0)],
        group: MultiThreadedEventLoopGroup.singleton, logger: .init(label: "test"))
      let server = GRPCServer(transport: transport, services: [BytesService()])
      try await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask {
          do {
            try await server.serve()
          } catch let error as RuntimeError {
            #expect(error.code == .serverIsStopped)
          }
        }
        group.addTask { _ = try? await transport.listeningAddresses }
        for _ in 0..<yields { await Task.yield() }
        server.beginGracefulShutdown()
        transport.beginGracefulShutdown()
        try await group.waitForAll()
      }
    }
  }

  @Test("A graceful shutdown lets calls finish and refuses new connections")
  func gracefulShutdown() async throws {
    let group = MultiThreadedEventLoopGroup.singleton
    let service = BytesService()
    let transport = try NodeServerTransport(
      security: self.security, listeningOn: [ListenAddress(host: "127.0.0.1", port: 0)], group: group,
      logger: .init(label: "test"))
    let server = GRPCServer(transport: transport, services: [service])
    try await withThrowingTaskGroup(of: Void.self) { tasks in
      tasks.addTask { try await server.serve() }
      let address = try #require(try await transport.listeningAddresses.first)
      let connection = try await self.user().dial(address)
      tasks.addTask { await connection.run() }
      async let answer = connection.call(TestMethod.hold)
      await service.holding.wait()
      server.beginGracefulShutdown()
      try await eventually { !connection.isUsable }
      await #expect(throws: ConnectionError.self) { try await self.user().dial(address) }
      service.release.set()
      expectEqual(try await answer, [1])
      // The server and the connection must end by themselves.
      try await tasks.waitForAll()
    }
  }

  @Test("A shutdown aborts calls that do not end in time")
  func shutdownDeadline() async throws {
    var limits = TransportLimits()
    limits.drainTimeout = .milliseconds(200)
    let service = BytesService()
    let transport = try NodeServerTransport(
      security: self.security, listeningOn: [ListenAddress(host: "127.0.0.1", port: 0)],
      group: MultiThreadedEventLoopGroup.singleton, limits: limits, logger: .init(label: "test"))
    let server = GRPCServer(transport: transport, services: [service])
    try await withThrowingTaskGroup(of: Void.self) { tasks in
      tasks.addTask { try await server.serve() }
      let address = try #require(try await transport.listeningAddresses.first)
      let connection = try await self.user().dial(address)
      tasks.addTask { await connection.run() }
      tasks.addTask {
        await #expect(throws: RPCError.self) {
          try await connection.stream(TestMethod.hold) { _ in try await Task.sleep(for: .seconds(3600)) }
        }
      }
      await service.holding.wait()
      server.beginGracefulShutdown()
      await service.held.wait()
      try await tasks.waitForAll()
    }
  }

  @Test("The server fails to start if it cannot listen")
  func addressInUse() async throws {
    try await withServer(self.security) { server in
      let second = try NodeServerTransport(
        security: self.security, listeningOn: [ListenAddress(server.address)], group: server.group,
        logger: .init(label: "test"))
      await #expect(throws: (any Error).self) { try await second.listen { _, _ in } }
      await #expect(throws: (any Error).self) { try await second.listeningAddresses }
    }
  }

  @Test("A server needs a certificate")
  func noIdentity() throws {
    let security = try TransportSecurity(root: self.domain.root, identity: nil)
    #expect(throws: ConnectionError.self) {
      try NodeServerTransport(
        security: security, listeningOn: [], group: MultiThreadedEventLoopGroup.singleton, logger: .init(label: "test"))
    }
  }

  @Test("A server can serve a connection that it dialled itself")
  func reversed() async throws {
    try await withServer(self.security) { server in
      let (accepted, accept) = AsyncStream.makeStream(of: (any Channel).self)
      let listener = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
        .childChannelOption(.autoRead, value: false)
        .childChannelInitializer { channel in
          channel.eventLoop.makeCompletedFuture { _ = accept.yield(channel) }
        }
        .bind(host: "127.0.0.1", port: 0).get()
      let dialled = try await ClientBootstrap(group: server.group).channelOption(.autoRead, value: false)
        .connect(to: #require(listener.localAddress)).get()
      async let identity = server.connections.beginServingAfterHandshake(dialled)
      let channel = try #require(await accepted.first { _ in true })
      try await eventually { channel.isActive }
      let connection = try await self.user().performHandshake(channel, authority: "node1")
      let caller = try await identity.caller
      #expect("\(try #require(caller.credential).path)" == "/users/ada")
      try await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask { await connection.run() }
        expectEqual(try await connection.text(TestMethod.caller), "user /users/ada")
        connection.beginGracefulShutdown()
        try await group.waitForAll()
      }
      try await listener.close()
    }
  }
}

/// A plain socket, with the test's own TLS or none.
struct RawClient {
  let channel: any Channel
  /// With TLS, only decrypted bytes count.
  let receivedByteCount: Counter

  static func connect(_ address: NetworkAddress, tls: NIOSSLContext? = nil) async throws -> RawClient {
    let received = Counter()
    let channel = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
      .channelInitializer { channel in
        channel.eventLoop.makeCompletedFuture {
          if let tls {
            try channel.pipeline.syncOperations.addHandler(NIOSSLClientHandler(context: tls, serverHostname: nil))
          }
          try channel.pipeline.syncOperations.addHandler(Sink(received))
        }
      }
      .connect(host: address.host, port: Int(address.port)).get()
    return RawClient(channel: channel, receivedByteCount: received)
  }

  func write(_ text: String) async throws {
    try await self.channel.writeAndFlush(ByteBuffer(string: text)).get()
  }

  /// Waits until the server has closed the connection.
  func closed() async throws {
    try await self.channel.closeFuture.get()
  }

  private final class Sink: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private let received: Counter

    init(_ received: Counter) { self.received = received }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
      self.received.add(self.unwrapInboundIn(data).readableBytes)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }
  }
}
