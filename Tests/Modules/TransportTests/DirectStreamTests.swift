// SPDX-License-Identifier: Apache-2.0

import GRPCCore
import NIOCore
import NIOEmbedded
import NIOPosix
import Synchronization
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Transport

@Suite("Direct streams")
struct DirectStreamTests {
  /// Messages that are empty, small, longer than a frame, and longer than the read-ahead, followed by many small ones.
  private static let messages: [[UInt8]] =
    [[], [1], [UInt8](repeating: 2, count: 100_000), [3, 3], [UInt8](repeating: 4, count: 1_000_000)]
    + (0..<5_000).map { number in withUnsafeBytes(of: number) { Array($0) } }

  private func withConnection(
    limits: TransportLimits = TransportLimits(), interceptors: [any ClientInterceptor] = [],
    _ body: @escaping (TestServer, NodeConnection) async throws -> Void
  ) async throws {
    let domain = try TestDomain()
    let server = try domain.identity(.process, "/server")
    let client = try TransportSecurity(root: domain.root, identity: domain.identity(.user, "/client"))
    try await withServer(TransportSecurity(root: domain.root, identity: server), limits: limits) { server in
      try await Dialer(client, group: MultiThreadedEventLoopGroup.singleton, interceptors: interceptors)
        .withConnection(to: server.address) { try await body(server, $0) }
    }
  }

  @Test("Whole messages arrive in order, whichever side is direct", arguments: [false, true], [false, true])
  func order(isServerDirect: Bool, isClientDirect: Bool) async throws {
    try await self.withConnection { server, connection in
      server.service.mayEcho.set()
      let method = isServerDirect ? TestMethod.echoDirectly : TestMethod.echo
      let answers: [[UInt8]]
      if isClientDirect {
        answers = try await connection.exchange(Self.messages, method)
      } else {
        answers = try await connection.stream(method) { for message in Self.messages { try await $0.write(message) } }
      }
      #expect(answers == Self.messages)
      #expect(server.service.echoed.value == (isServerDirect ? Self.messages.count : 0))
    }
  }

  @Test("Other calls on the connection are not affected")
  func neighbours() async throws {
    try await self.withConnection { server, connection in
      server.service.mayEcho.set()
      try await withThrowingTaskGroup(of: Void.self) { group in
        for _ in 0..<8 {
          group.addTask {
            expectEqual(try await connection.exchange([[1], [2]], TestMethod.echoDirectly), [[1], [2]])
          }
          group.addTask { expectEqual(try await connection.call(TestMethod.echo, [3]), [3]) }
          group.addTask { expectEqual(try await connection.text(TestMethod.caller), "user /client") }
        }
        try await group.waitForAll()
      }
    }
  }

  @Test("A sender is held back if the receiver is slow, and no message is lost")
  func backpressure() async throws {
    try await self.withConnection { server, connection in
      let message = [UInt8](repeating: 7, count: 64 << 10)
      let sent = Counter()
      async let answers = connection.exchange([[UInt8]](repeating: message, count: 1_000), TestMethod.echoDirectly) {
        sent.add(1)
      }
      var last = -1
      try await eventually("It never stopped.") {
        defer { last = sent.value }
        try await Task.sleep(for: .milliseconds(100))
        return last > 0 && last == sent.value
      }
      #expect(last < 1_000)
      // Other calls continue.
      #expect(try await connection.call(TestMethod.echo, [3]) == [3])
      server.service.mayEcho.set()
      #expect(try await answers.count == 1_000)
    }
  }

  @Test("A message that is too large is refused")
  func tooLarge() async throws {
    var limits = TransportLimits()
    limits.maxMessageByteCount = 1 << 10
    try await self.withConnection(limits: limits) { server, connection in
      server.service.mayEcho.set()
      let error = await #expect(throws: RPCError.self) {
        try await connection.exchange([[1], [UInt8](repeating: 1, count: 1 << 11)], TestMethod.echoDirectly)
      }
      #expect(error?.code == .resourceExhausted)
      expectEqual(try await connection.call(TestMethod.echo, [3]), [3])
    }
  }

  @Test("The stream ends with its receiver's error, on either side")
  func failure() async throws {
    try await self.withConnection { server, connection in
      server.service.mayEcho.set()
      let error = await #expect(throws: RPCError.self) {
        try await connection.exchange([[1], EchoReceiver.poison], TestMethod.echoDirectly)
      }
      let details = StatusDetails(try #require(error))
      #expect(details.reason == "CONFLICT")
      #expect(details.metadata == ["current": "7"])
      await #expect(throws: TestFailure.self) {
        try await connection.exchange([[1], [2]], TestMethod.echoDirectly) { throw TestFailure() }
      }
    }
  }

  @Test("The stream ends when its client is cancelled")
  func cancelled() async throws {
    try await self.withConnection { server, connection in
      server.service.mayEcho.set()
      let call = Task { try await connection.exchange([[1]], TestMethod.echoDirectly, isEnding: false) }
      try await eventually { server.service.echoed.value == 1 }
      call.cancel()
      await #expect(throws: (any Error).self) { try await call.value }
      // It ends for the server, too, which may or may not see more than the end of the client's messages.
      try? await server.service.echoEnd.value
    }
  }

  /// Sends metadata to the server, and refuses a server that sends none.
  private struct Suspicion: ClientInterceptor {
    func intercept<Input: Sendable, Output: Sendable>(
      request: StreamingClientRequest<Input>, context: ClientContext,
      next: @concurrent (StreamingClientRequest<Input>, ClientContext) async throws -> StreamingClientResponse<Output>
    ) async throws -> StreamingClientResponse<Output> {
      var request = request
      request.metadata.addString("somebody", forKey: "who")
      let response = try await next(request, context)
      guard case .success(let contents) = response.accepted else { return response }
      for _ in contents.metadata["who"] { return response }
      return StreamingClientResponse(error: RPCError(code: .aborted, message: "Who is that?"))
    }
  }

  @Test("Interceptors see the start of a stream, and can refuse the server")
  func interceptors() async throws {
    try await self.withConnection(interceptors: [Suspicion()]) { server, connection in
      server.service.mayEcho.set()
      let error = await #expect(throws: RPCError.self) {
        try await connection.exchange([[1]], TestMethod.echoDirectly, isEnding: false)
      }
      #expect(error?.message == "Who is that?")
    }
  }

  @Test("The stream ends when the server closes the caller's connections")
  func closed() async throws {
    try await self.withConnection { server, connection in
      server.service.mayEcho.set()
      let call = Task { try await connection.exchange([[1]], TestMethod.echoDirectly, isEnding: false) }
      try await eventually { server.service.echoed.value == 1 }
      #expect(server.connections.closeConnections { $0.caller.credential?.kind == .user } == 1)
      let error = await #expect(throws: RPCError.self) { try await call.value }
      #expect(error?.code == .unavailable)
    }
  }

  @Test("The stream learns that the server shuts down")
  func shutdown() async throws {
    try await self.withConnection { server, connection in
      server.service.mayEcho.set()
      let call = Task { try await connection.exchange([[1]], TestMethod.echoDirectly, isEnding: false) }
      try await eventually { server.service.echoed.value == 1 }
      server.server.beginGracefulShutdown()
      #expect(try await call.value == [[1], EchoReceiver.farewell])
      try await server.service.echoEnd.value
    }
  }

  @Test("A port keeps no receiver after it was closed, also if the receiver comes later")
  func closedPort() {
    let port = StreamPort(TestPipe(), on: EmbeddedEventLoop())
    weak var receiver: IdleReceiver?
    func makeReceiver() -> IdleReceiver {
      let new = IdleReceiver(port)
      receiver = new
      return new
    }
    port.setReceiver(makeReceiver())
    #expect(receiver != nil)
    port.closed()
    #expect(receiver == nil)
    port.setReceiver(makeReceiver())
    #expect(receiver == nil)
  }
}

// MARK: Receivers

/// Ignores everything.
private final class IdleReceiver: StreamReceiver {
  private let port: StreamPort

  init(_ port: StreamPort) { self.port = port }

  func received(_ message: [UInt8]) {}
  func peerFinishedSending() {}
  func becameWritable() {}
}

/// Echoes messages as fast as the other side accepts them.
final class EchoReceiver: StreamReceiver {
  /// A message that the receiver refuses.
  static let poison = Array("poison".utf8)
  /// The message that it sends when the server shuts down.
  static let farewell = Array("farewell".utf8)

  private let service: BytesService
  private let port: StreamPort
  private var waiting = CircularBuffer<[UInt8]>()
  private var isInputOver = false

  init(_ service: BytesService, _ port: StreamPort) {
    self.service = service
    self.port = port
    guard !service.mayEcho.isSet else { return }
    port.pause()
    let bound = NIOLoopBound(port, eventLoop: port.eventLoop)
    port.eventLoop.makeFutureWithTask { await service.mayEcho.wait() }.whenComplete { _ in bound.value.resume() }
  }

  func received(_ message: [UInt8]) {
    self.service.echoed.add(1)
    guard message != Self.poison else { return self.port.finishReceiver(throwing: TestFailure()) }
    self.waiting.append(message)
    self.becameWritable()
    if !self.waiting.isEmpty { self.port.pause() }
  }

  func peerFinishedSending() {
    self.isInputOver = true
    self.becameWritable()
  }

  func becameWritable() {
    while self.port.isWritable, let next = self.waiting.popFirst() { self.port.write(next) }
    guard self.waiting.isEmpty else { return }
    if self.isInputOver { self.port.finishReceiver() } else if self.service.mayEcho.isSet { self.port.resume() }
  }

  func serverBeganShutdown() {
    self.waiting.append(Self.farewell)
    self.peerFinishedSending()
  }
}

/// Sends messages and collects the answers.
final class Correspondent: StreamReceiver {
  private let port: StreamPort
  private var messages: ArraySlice<[UInt8]>
  private let answers: Correspondence
  private let isEnding: Bool
  private let sent: () throws -> Void

  init(
    _ messages: [[UInt8]], _ answers: Correspondence, isEnding: Bool, sent: @escaping () throws -> Void,
    _ port: StreamPort
  ) {
    self.port = port
    self.messages = messages[...]
    self.answers = answers
    self.isEnding = isEnding
    self.sent = sent
  }

  func becameWritable() {
    do {
      while self.port.isWritable, let next = self.messages.popFirst() {
        self.port.write(next)
        try self.sent()
      }
    } catch {
      self.port.finishReceiver(throwing: error)
    }
    if self.messages.isEmpty, self.isEnding { self.port.finishReceiver() }
  }

  func received(_ message: [UInt8]) { self.answers.messages.withLock { $0.append(message) } }
  func peerFinishedSending() { self.port.finishReceiver() }
  func serverBeganShutdown() {}
}

final class Correspondence: Sendable {
  let messages = Mutex<[[UInt8]]>([])
}

extension NodeConnection {
  /// Sends messages on a stream that is direct on the client's side, and returns the answers.
  fileprivate func exchange(
    _ messages: [[UInt8]], _ method: MethodDescriptor, isEnding: Bool = true,
    sent: @escaping @Sendable () throws -> Void = {}
  ) async throws -> [[UInt8]] {
    let answers = Correspondence()
    try await self.makeDirectCall(method) { Correspondent(messages, answers, isEnding: isEnding, sent: sent, $0) }
    return answers.messages.withLock { $0 }
  }
}
