// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import GRPCCore
import GRPCProtobuf
import Logging
import NIOCore
import NIOPosix
import Synchronization
import TestDomains
import Testing
import Trust

@testable import Transport

// MARK: Certificates

extension TestPrincipal {
  var identity: TransportSecurity.Identity { TransportSecurity.Identity(chain: self.chain, key: self.key) }
}

extension TestDomain {
  func identity(
    _ kind: VerifiedCredential.PrincipalKind, _ path: String, validity: Validity = .day
  ) throws -> TransportSecurity.Identity {
    try self.principal(kind, path, validity: validity).identity
  }
}

// MARK: Messages

struct BytesCoder: MessageSerializer, MessageDeserializer {
  func serialize<Bytes: GRPCContiguousBytes>(_ message: [UInt8]) throws -> Bytes { Bytes(message) }
  func deserialize<Bytes: GRPCContiguousBytes>(_ bytes: Bytes) throws -> [UInt8] {
    bytes.withUnsafeBytes { Array($0) }
  }
}

enum TestMethod {
  static let echo = MethodDescriptor(fullyQualifiedService: "test.Bytes", method: "Echo")
  static let caller = MethodDescriptor(fullyQualifiedService: "test.Bytes", method: "Caller")
  static let isForLeader = MethodDescriptor(fullyQualifiedService: "test.Bytes", method: "IsForLeader")
  static let metadata = MethodDescriptor(fullyQualifiedService: "test.Bytes", method: "Metadata")
  static let onLoop = MethodDescriptor(fullyQualifiedService: "test.Bytes", method: "OnLoop")
  static let fail = MethodDescriptor(fullyQualifiedService: "test.Bytes", method: "Fail")
  static let hold = MethodDescriptor(fullyQualifiedService: "test.Bytes", method: "Hold")
  static let collect = MethodDescriptor(fullyQualifiedService: "test.Bytes", method: "Collect")
  /// Like `Collect`, but takes a turn, and waits only after 512 KiB.
  static let upload = MethodDescriptor(fullyQualifiedService: "test.Bytes", method: "Upload")
  static let flood = MethodDescriptor(fullyQualifiedService: "test.Bytes", method: "Flood")
  /// Like `Echo`, but with a direct stream.
  static let echoDirectly = MethodDescriptor(fullyQualifiedService: "test.Bytes", method: "EchoDirectly")
}

/// An event that a test waits for, until it happens or the test times out.
final class Flag: Sendable {
  private let setting = Promise<Void>()
  private let state = Atomic(false)

  var isSet: Bool { self.state.load(ordering: .acquiring) }

  func set() {
    self.state.store(true, ordering: .releasing)
    self.setting.settle(.success(()))
  }

  func wait() async { try? await self.setting.value }
}

final class Counter: Sendable {
  private let count = Atomic(0)
  var value: Int { self.count.load(ordering: .relaxed) }
  func add(_ count: Int) { self.count.add(count, ordering: .relaxed) }
}

struct TestFailure: Error, StatusConvertible {
  var status: GoogleRPCStatus {
    GoogleRPCStatus(
      .aborted, "The file changed.", reason: "CONFLICT", ["current": "7"], retryAfter: .milliseconds(1500))
  }
}

/// A service for bytes, with the methods that tests call and what they observe.
final class BytesService: RegistrableRPCService {
  typealias Request = StreamingServerRequest<[UInt8]>
  typealias Response = StreamingServerResponse<[UInt8]>

  /// The states of `Hold`: it has begun, and may answer.
  let holding = Flag()
  let release = Flag()
  let held = Flag()
  /// Whether `Collect` may read, and how many of its calls have started.
  let mayCollect = Flag()
  let collecting = Counter()
  let uploadStarts = UploadStarts()
  /// Messages that `Upload` has read so far.
  let uploaded = Counter()
  /// Bytes that `Flood` has written so far.
  let flooded = Counter()
  /// Messages that `EchoDirectly` has received so far, and whether it may receive more.
  let echoed = Counter()
  let mayEcho = Flag()
  /// The outcome of `EchoDirectly`.
  let echoEnd = Promise<Void>()

  func registerMethods<Transport: ServerTransport>(with router: inout RPCRouter<Transport>) {
    func register(
      _ method: MethodDescriptor, _ handler: @escaping @Sendable (Request, ServerContext) async throws -> Response
    ) {
      router.registerHandler(
        forMethod: method, deserializer: BytesCoder(), serializer: BytesCoder(), handler: handler)
    }
    @Sendable func answer(_ text: String) -> Response {
      Response { writer in
        try await writer.write(Array(text.utf8))
        return [:]
      }
    }
    register(TestMethod.echo) { request, _ in
      Response { writer in
        for try await message in request.messages { try await writer.write(message) }
        return [:]
      }
    }
    register(TestMethod.caller) { _, context in
      switch context.caller {
      case .anonymous: answer("anonymous")
      case .credential(let credential): answer("\(credential.kind) \(credential.path)")
      }
    }
    register(TestMethod.isForLeader) { _, context in answer("\(context.requiresLeader)") }
    register(TestMethod.metadata) { request, _ in
      answer(request.metadata.map { "\($0.key)" }.sorted().joined(separator: " "))
    }
    register(TestMethod.onLoop) { _, _ in
      answer("\(MultiThreadedEventLoopGroup.currentEventLoop != nil)")
    }
    register(TestMethod.fail) { _, _ in throw TestFailure() }
    register(TestMethod.hold) { request, _ in
      Response { writer in
        defer { self.held.set() }
        self.holding.set()
        try await withThrowingTaskGroup(of: Void.self) { group in
          group.addTask {
            for try await _ in request.messages {}
          }
          try await group.next()
        }
        await self.release.wait()
        try await writer.write([1])
        return [:]
      }
    }
    register(TestMethod.collect) { request, _ in
      self.collecting.add(1)
      await self.mayCollect.wait()
      var byteCount = 0
      for try await message in request.messages { byteCount += message.count }
      return answer("\(byteCount)")
    }
    register(TestMethod.upload) { request, context in
      var turn = UploadTurn(context, of: context.caller.credential?.path, in: self.uploadStarts)
      defer { turn.end() }
      var (messages, byteCount) = (request.messages.makeAsyncIterator(), 0)
      while let message = try await turn.next(
        mayWait: { _ in true }, read: { try await messages.next(isolation: #isolation) })
      {
        self.uploaded.add(1)
        byteCount += message.count
        if byteCount >= 512 << 10 { await self.mayCollect.wait() }
      }
      return answer("\(byteCount)")
    }
    register(TestMethod.echoDirectly) { _, context in
      let stream = try context.directStream
      return Response { _ in
        do { try await stream.run { EchoReceiver(self, $0) } } catch {
          self.echoEnd.settle(.failure(error))
          throw error
        }
        self.echoEnd.settle(.success(()))
        return [:]
      }
    }
    register(TestMethod.flood) { _, _ in
      Response { writer in
        let message = [UInt8](repeating: 1, count: 64 << 10)
        while true {
          try await writer.write(message)
          self.flooded.add(message.count)
        }
      }
    }
  }
}

/// A pipe for a ``StreamPort`` without a connection.
final class TestPipe: StreamPipe {
  private var messages = MessageQueue<[UInt8]>()
  var hasReceivedAll = false
  private(set) var sent: [[UInt8]] = []

  let isWritable = true
  func add(_ message: [UInt8]) { self.messages.append(message) }
  func popMessage() -> [UInt8]? { self.messages.popFirst() }
  func isQuickToDecode(_ message: [UInt8]) -> Bool { message.count <= TransportLimits.maxEventLoopFieldCount }
  func send(_ message: [UInt8]) { self.sent.append(message) }
  func send(parts: [ArraySlice<UInt8>]) { self.send(Array(parts.joined())) }
  func flush(ifAtLeast byteCount: Int) {}
}

// MARK: Servers and clients

struct TestServer: Sendable {
  let transport: NodeServerTransport
  let server: GRPCServer<NodeServerTransport>
  let service: BytesService
  let address: NetworkAddress
  let group: MultiThreadedEventLoopGroup

  var connections: ServedConnections { self.transport.connections }
}

/// Runs a server with its own event loop while `body` runs.
func withServer(
  _ security: TransportSecurity, limits: TransportLimits = TransportLimits(),
  serves: @escaping @Sendable (VerifiedCredential) -> Bool = { _ in true },
  needs: (@Sendable (VerifiedCredential) -> ConnectionPriority)? = nil,
  singleRequestMethods: [SingleRequestMethod] = [], countFields: HTTP2Connection.FieldCounter? = nil,
  hooks: ServerCallHooks = ServerCallHooks(), prefaced: (any PreambleConnectionHandler)? = nil, threadCount: Int = 1,
  _ body: @escaping (TestServer) async throws -> Void
) async throws {
  let group = MultiThreadedEventLoopGroup(numberOfThreads: threadCount)
  var logger = Logger(label: "test")
  logger.logLevel = .critical
  let service = BytesService()
  let transport = try NodeServerTransport(
    security: security, listeningOn: [ListenAddress(host: "127.0.0.1", port: 0)], group: group, limits: limits,
    prefaced: prefaced, directMethods: [TestMethod.echoDirectly], policy: hooks, countFields: countFields,
    serves: serves, needs: needs, logger: logger)
  transport.serveWithoutRuntime(singleRequestMethods)
  let server = GRPCServer(transport: transport, services: [service])
  let result: Result<Void, any Error>
  do {
    try await withThrowingTaskGroup(of: Void.self) { tasks in
      tasks.addTask { try await server.serve() }
      let address = try #require(try await transport.listeningAddresses.first)
      try await body(
        TestServer(transport: transport, server: server, service: service, address: address, group: group))
      tasks.cancelAll()
    }
    result = .success(())
  } catch {
    result = .failure(error)
  }
  try await group.shutdownGracefully()
  try result.get()
}

/// A dialler that uses the event loops shared by all tests.
func dialer(_ security: TransportSecurity, limits: TransportLimits = TransportLimits()) -> Dialer {
  Dialer(security, group: MultiThreadedEventLoopGroup.singleton, limits: limits)
}

extension NodeConnection {
  /// Sends one message and returns one.
  func call(
    _ method: MethodDescriptor, _ message: [UInt8] = [], metadata: Metadata = [:]
  ) async throws -> [UInt8] {
    try await self.client.unary(
      request: ClientRequest(message: message, metadata: metadata), descriptor: method, serializer: BytesCoder(),
      deserializer: BytesCoder(), options: .defaults
    ) { try $0.message }
  }

  func text(_ method: MethodDescriptor, metadata: Metadata = [:]) async throws -> String {
    String(decoding: try await self.call(method, metadata: metadata), as: UTF8.self)
  }

  /// Sends a stream of messages and returns all answers.
  func stream(
    _ method: MethodDescriptor, _ produce: @escaping @Sendable (RPCWriter<[UInt8]>) async throws -> Void
  ) async throws -> [[UInt8]] {
    try await self.client.bidirectionalStreaming(
      request: StreamingClientRequest(producer: produce), descriptor: method, serializer: BytesCoder(),
      deserializer: BytesCoder(), options: .defaults
    ) { response in
      var messages: [[UInt8]] = []
      for try await message in response.messages { messages.append(message) }
      return messages
    }
  }
}

/// Like `#expect(left == right)`. The macro's closure does not count as throwing if nothing else in it throws.
func expectEqual<Value: Equatable>(
  _ left: Value, _ right: Value, sourceLocation: SourceLocation = #_sourceLocation
) {
  #expect(left == right, sourceLocation: sourceLocation)
}
