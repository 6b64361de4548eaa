// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import GRPCCore
import Logging
import NIOCore
import NIOPosix
import Relay
import SwiftProtobuf
import Synchronization
import TestDomains
import TestSupport
import Testing
import Traces
import Tracing
import Trust

@testable import BlocktreeClient
@testable import Transport

@Suite("Message streams", .timeLimit(.minutes(5)))
struct MessageStreamTests {
  /// Runs a process that programs can attach to. Calls `body` with the program's connection and two connections of
  /// callers.
  private static func withProcess(
    traces: TraceRecorder? = nil,
    _ body: @escaping (ServedConnections, NodeConnection, NodeConnection) async throws -> Void
  ) async throws {
    let domain = try TestDomain()
    func security(_ kind: VerifiedCredential.PrincipalKind, _ path: String) throws -> TransportSecurity {
      let principal = try domain.principal(kind, path)
      return try TransportSecurity(root: domain.root, identity: .init(chain: principal.chain, key: principal.key))
    }
    let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    var logger = Logger(label: "test")
    logger.logLevel = .critical
    let transport = try NodeServerTransport(
      security: security(.process, "/node1"), listeningOn: [ListenAddress(host: "127.0.0.1", port: 0)], group: group,
      directMethods: MessageRelayServiceHandler.directMethods, logger: logger)
    let hub = MessageHub(process: path("/node1"))
    let relay = MessageRelayServiceHandler(
      hub, .init(confirms: { _ in true }, mayHost: { _, _ in true }), traces: traces)
    let server = GRPCServer(transport: transport, services: [relay])
    let dialer = Dialer(try security(.user, "/ann"), group: MultiThreadedEventLoopGroup.singleton)
    let result: Result<Void, any Error>
    do {
      try await withThrowingTaskGroup(of: Void.self) { tasks in
        tasks.addTask { try await server.serve() }
        let address = try #require(try await transport.listeningAddresses.first)
        try await dialer.withConnection(to: address) { first in
          try await dialer.withConnection(to: address) { second in
            try await body(transport.connections, first, second)
          }
        }
        server.beginGracefulShutdown()
        try await tasks.waitForAll()
      }
      result = .success(())
    } catch {
      result = .failure(error)
    }
    await hub.end()
    try await group.shutdownGracefully()
    try result.get()
  }

  /// Collects the messages that a program received.
  private final class Told: Sendable {
    private let bytes = Mutex<[UInt8]>([])

    var all: [UInt8] { self.bytes.withLock { $0 } }
    func add(_ more: [UInt8]) { self.bytes.withLock { $0 += more } }
  }

  /// A stream on which callers wait for each message.
  private static func stream(_ caller: NodeConnection, to service: String) -> MessageStream {
    MessageStream(caller, first: .init(scope: "/", service: service), PostedMessageLimiter()) { _, error in
      Issue.record("a message was posted, and failed: \(error)")
    }
  }

  private static func operation(_ number: UInt8, isCall: Bool) -> MessageStream.MessageRequest {
    MessageStream.MessageRequest(
      MessagePayload(bytes: [number]), .outgoing(nil), patience: .seconds(240), isCall: isCall)
  }

  @Test("A message that is sent again does not become valid for longer")
  func lifetime() {
    func timeout(_ patience: Duration?, after elapsed: Duration) -> UInt32 {
      let message = MessageStream.MessageRequest(
        MessagePayload(bytes: []), .outgoing(nil), patience: patience, isCall: false)
      return Client.milliseconds(until: message.expiry, at: .now + elapsed)
    }
    #expect(timeout(.seconds(600), after: .seconds(500)) <= 100_000)
    #expect(timeout(.seconds(600), after: .seconds(601)) == 1)
    #expect(timeout(nil, after: .seconds(601)) == 0)
  }

  @Test("Each message is a span in the sender's trace, and the program's work belongs to that span")
  func traces() async throws {
    let recorder = TraceRecorder(ratio: 0)
    let sampled = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
    let unsampled = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00"
    let (heard, hear) = AsyncStream.makeStream(of: String.self)
    try await Self.withProcess(traces: recorder) { _, host, caller in
      let (attached, attach) = AsyncStream.makeStream(of: String.self)
      try await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask {
          try await Client.host(["echo"], 1, at: host) {
            hear.yield($0.origin.traceParent)
            return $0.payload
          } attached: {
            attach.yield($0)
          }
        }
        _ = await attached.first { _ in true }
        let stream = Self.stream(caller, to: "echo")
        group.addTask { await stream.run() }
        let nobody = try #require(stream.findOrAssignNumber(of: .init(scope: "/", service: "nobody")))
        func say(_ trace: String, isCall: Bool, at number: UInt32 = 1) async throws {
          let operation = MessageStream.MessageRequest(
            MessagePayload(bytes: [1]), MessageOrigin(traceParent: trace), patience: .seconds(240), isCall: isCall)
          _ = try await stream.perform(operation, at: number)
        }
        var programs = heard.makeAsyncIterator()
        try await say(unsampled, isCall: true)
        #expect(await programs.next() == unsampled)
        #expect(recorder.dequeue(10).isEmpty)
        var spans: [FinishedSpan] = []
        for isCall in [true, false] {
          try await say(sampled, isCall: isCall)
          let told = await programs.next() ?? ""
          let program = try #require(TraceContext(traceparent: told))
          try await eventually("it is recorded") {
            spans = recorder.dequeue(10)
            return !spans.isEmpty
          }
          #expect(spans.map(\.name) == ["blocktree.v1.RelayService/\(isCall ? "Call" : "Send")"])
          #expect(spans.map(\.parent) == [0x00f0_67aa_0ba9_02b7] && spans.map(\.trace) == [program])
        }
        await #expect(throws: BlocktreeError.self) { try await say(sampled, isCall: true, at: nobody) }
        spans = recorder.dequeue(10)
        #expect(spans.map { $0.attributes.get("error.type") } == [.string("NO_SUCH_SERVICE")])
        group.cancelAll()
        while await group.nextResult() != nil {}
      }
    }
  }

  @Test("A message is not reported as failed because an abandoned one was refused")
  func refused() async throws {
    try await Self.withProcess { _, host, caller in
      let (attached, attach) = AsyncStream.makeStream(of: String.self)
      try await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask {
          try await Client.host(["double"], 1, at: host) {
            $0.payload
          } attached: {
            attach.yield($0)
          }
        }
        _ = await attached.first { _ in true }
        let stream = Self.stream(caller, to: "double")
        group.addTask { await stream.run() }
        let nobody = try #require(stream.findOrAssignNumber(of: .init(scope: "/", service: "nobody")))
        for number in 0..<10 as Range<UInt8> {
          let cancelled = Task {
            withUnsafeCurrentTask { $0?.cancel() }
            return try await stream.perform(Self.operation(number, isCall: false), at: nobody)
          }
          // On a busy machine the process may refuse the message before it is cancelled.
          await #expect(throws: (any Error).self) { try await cancelled.value }
          #expect(try await stream.perform(Self.operation(number, isCall: false), at: 1) == nil)
        }
        group.cancelAll()
        while await group.nextResult() != nil {}
      }
    }
  }

  @Test("Many concurrent messages each get their own outcome")
  func crowd() async throws {
    try await Self.withProcess { _, host, caller in
      let told = Told()
      let (attached, attach) = AsyncStream.makeStream(of: String.self)
      try await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask {
          try await Client.host(["slow"], 1, at: host) { message in
            if told.all.count % 100 == 0 { try await Task.sleep(for: .milliseconds(1)) }
            told.add(message.payload.bytes)
            return message.payload
          } attached: {
            attach.yield($0)
          }
        }
        _ = await attached.first { _ in true }
        let stream = Self.stream(caller, to: "slow")
        group.addTask { await stream.run() }
        let nobody = try #require(stream.findOrAssignNumber(of: .init(scope: "/", service: "nobody")))
        let accepted = await withTaskGroup(of: Int?.self) { sending in
          for number in 0..<1_000 {
            sending.addTask {
              let operation = Self.operation(UInt8(number % 250), isCall: false)
              do { _ = try await stream.perform(operation, at: number % 3 == 0 ? nobody : 1) } catch { return nil }
              return number
            }
          }
          return await sending.reduce(into: [Int]()) { if let number = $1 { $0.append(number) } }
        }
        #expect(accepted.sorted() == (0..<1_000).filter { $0 % 3 != 0 })
        // The last question is answered after all other messages were handled.
        #expect(try await stream.perform(Self.operation(251, isCall: true), at: 1)?.bytes == [251])
        #expect(told.all.dropLast().sorted() == accepted.map { UInt8($0 % 250) }.sorted())
        group.cancelAll()
        while await group.nextResult() != nil {}
      }
    }
  }

  /// A program that promises to confirm messages but never does.
  private final class SilentProgram: StreamReceiver {
    private let port: StreamPort
    private let heard: AsyncStream<Void>.Continuation
    private var isRegistered = false

    init(_ port: StreamPort, _ heard: AsyncStream<Void>.Continuation) {
      self.port = port
      self.heard = heard
    }

    func becameWritable() {
      guard !self.isRegistered else { return }
      self.isRegistered = true
      let request = Blocktree_V1_AttachRequest.with {
        $0.registration.services = ["silent"]
        $0.registration.confirms = true
      }
      do { self.port.write(try request.serializedBytes()) } catch { self.port.finishReceiver(throwing: error) }
    }

    func received(_: [UInt8]) { self.heard.yield() }
    func peerFinishedSending() { self.port.finishReceiver() }
    func serverBeganShutdown() {}
  }

  @Test("A program that confirms nothing, or ends, does not delay the outcomes of messages to others")
  func unconfirmed() async throws {
    try await Self.withProcess { _, host, caller in
      let (attached, attach) = AsyncStream.makeStream(of: String.self)
      let (heard, hear) = AsyncStream.makeStream(of: Void.self)
      try await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask {
          try await Client.host(["echo"], 1, at: host) {
            $0.payload
          } attached: {
            attach.yield($0)
          }
        }
        let silent = Task {
          try await host.makeDirectCall(Blocktree_V1_RelayService.Method.Attach.descriptor) { SilentProgram($0, hear) }
        }
        _ = await attached.first { _ in true }
        var news = heard.makeAsyncIterator()
        // The program is registered and then gets the message.
        _ = await news.next()
        let stream = Self.stream(caller, to: "silent")
        group.addTask { await stream.run() }
        let echo = try #require(stream.findOrAssignNumber(of: .init(scope: "/", service: "echo")))
        let lost = Task { try await stream.perform(Self.operation(1, isCall: false), at: 1) }
        _ = await news.next()
        for number in 2..<10 as Range<UInt8> {
          #expect(try await stream.perform(Self.operation(number, isCall: false), at: echo) == nil)
        }
        silent.cancel()
        let error = await #expect(throws: BlocktreeError.self) { try await lost.value }
        #expect(error?.reason == .actorStopped)
        _ = await silent.result
        group.cancelAll()
        while await group.nextResult() != nil {}
      }
    }
  }

  @Test("Messages share the connection for calls, keep their order, and fail with the connection")
  func order() async throws {
    try await Self.withProcess { connections, host, caller in
      let told = Told()
      let (attached, attach) = AsyncStream.makeStream(of: String.self)
      try await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask {
          try await Client.host(["double"], 1, at: host) { message in
            if !message.isCall { told.add(message.payload.bytes) }
            return MessagePayload(bytes: message.payload.bytes + message.payload.bytes)
          } attached: {
            attach.yield($0)
          }
        }
        #expect(await attached.first { _ in true }?.hasPrefix("/node1@") == true)
        let stream = Self.stream(caller, to: "double")
        group.addTask { await stream.run() }
        for number in 0..<100 as Range<UInt8> {
          #expect(try await stream.perform(Self.operation(number, isCall: false), at: 1) == nil)
          let answer = try await stream.perform(Self.operation(number, isCall: true), at: 1)
          #expect(answer?.bytes == [number, number])
        }
        #expect(told.all == Array(0..<100))
        #expect(connections.counts.open == 2)
        caller.close()
        try await eventually("the stream has ended") { connections.counts.open == 1 }
        await #expect(throws: BlocktreeError.self) {
          try await stream.perform(Self.operation(1, isCall: true), at: 1)
        }
        group.cancelAll()
        while await group.nextResult() != nil {}
      }
    }
  }
}

extension Client {
  /// Hosts services at one process until the stream to it ends.
  fileprivate static func host(
    _ services: [String], _ concurrency: Int, at connection: NodeConnection,
    _ handle: @escaping @Sendable (BlocktreeClient.ReceivedMessage) async throws -> BlocktreeClient.MessagePayload,
    attached: @escaping @Sendable (String) -> Void
  ) async throws {
    let inbox = MessageInbox()
    let handlers = MessageHandlers(of: inbox, countMax: concurrency) {
      await Self.runHandler($0, at: inbox.actor, handle)
    }
    do {
      try await Self.host(services, concurrency, at: connection, handlers, attached: attached)
    } catch {
      await handlers.finish()
      throw error
    }
    await handlers.finish()
  }
}
