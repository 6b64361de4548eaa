// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import Foundation
import GRPCCore
import SwiftProtobuf
import Synchronization
import TestSupport
import Testing

@testable import BlocktreeClient

/// Sends many messages over one stream, to a node in the test's own process.
@Suite("Sessions for messages", .needsMake, .serialized, OneNode(), .timeLimit(.minutes(15)), .timed)
struct MessageSessionTests {
  private let owner: Profile

  init() throws { self.owner = try #require(OneNode.owner) }

  /// Hosts services, and calls `body` with another client and its message session.
  private func hosting(
    _ services: [String], concurrency: Int = 16,
    _ handle: @escaping @Sendable (ReceivedMessage) async throws -> MessagePayload,
    _ body: (MessageSession, Client) async throws -> Void
  ) async throws {
    try await withClient(self.owner) { host in
      try await withClient(self.owner) { caller in
        let (attached, attach) = AsyncStream.makeStream(of: String.self)
        try await withThrowingTaskGroup(of: Void.self) { group in
          group.addTask {
            try await host.host(
              services, in: "/", concurrency: concurrency, attached: { attach.yield($0.process) }, handle)
          }
          _ = await attached.first { _ in true }
          try await caller.withMessageSession { try await body($0, caller) }
          group.cancelAll()
          // Wait for the cancelled task.
          while await group.nextResult() != nil {}
        }
      }
    }
  }

  private static func payload(_ number: Int) -> MessagePayload {
    MessagePayload(typeName: "number", bytes: Array("\(number)".utf8))
  }

  @Test("each call gets its own answer, no matter how many are pending")
  func calls() async throws {
    try await self.hosting(["double"], concurrency: 64) { message in
      guard let number = Int(String(decoding: message.payload.bytes, as: UTF8.self)) else { throw MessageRefusal("no") }
      #expect(message.isCall && message.sender == "/owner" && message.payload.typeName == "number")
      return Self.payload(number * 2)
    } _: { session, _ in
      let sum = try await withThrowingTaskGroup(of: Int.self) { group in
        for number in 0..<1_500 {
          group.addTask {
            let answer = try await session.call("double", scope: "/", Self.payload(number))
            let found = Int(String(decoding: answer.bytes, as: UTF8.self))
            #expect(found == number * 2)
            return found ?? 0
          }
        }
        return try await group.reduce(0, +)
      }
      #expect(sum == 1_499 * 1_500)
    }
  }

  @Test(
    "a call without timeout_ms gets the time until its gRPC deadline, at a node and through the endpoint",
    arguments: [nil, 300, 3_600] as [Int?])
  func plainTimeout(deadline: Int?) async throws {
    let told = Mutex<[Duration]>([])
    try await self.hosting(["clock"]) { message in
      told.withLock { $0.append(message.timeLeft ?? .zero) }
      return Self.payload(0)
    } _: { _, caller in
      let request = Blocktree_V1_CallRequest.with { ($0.scope, $0.service) = ("/", "clock") }
      let bytes: [UInt8] = try request.serializedBytes()
      let method = Blocktree_V1_RelayService.Method.Call.descriptor
      let timeout: Duration? = deadline.map { .seconds($0) }
      let call = ByteCall(timeout: timeout, next: { nil }, answered: { _ in })
      try await NodeCall(client: caller, method: method, call: call).pass(bytes, followsRedirects: false)
      try await RoutedAPI(caller).call(method, call.sending(only: bytes))
    }
    let limit: Duration = .seconds(min(deadline ?? 10, 600))
    let times = told.withLock { $0 }
    #expect(times.count == 2 && times.allSatisfy { $0 <= limit && ($0 > .seconds(10)) == (deadline != nil) })
  }

  @Test("messages of one caller are received in order, and each is acknowledged")
  func order() async throws {
    let heard = Mutex<[Int]>([])
    try await self.hosting(["list"], concurrency: 1) { message in
      let number = Int(String(decoding: message.payload.bytes, as: UTF8.self)) ?? -1
      return heard.withLock { heard in
        heard.append(number)
        return Self.payload(heard.count)
      }
    } _: { session, _ in
      // Some of them are calls. Each call is answered after all messages before it.
      for number in 0..<300 {
        if number % 10 == 9 {
          let answer = try await session.call("list", scope: "/", Self.payload(number))
          #expect(answer.bytes == Array("\(number + 1)".utf8))
        } else {
          try await session.send("list", scope: "/", Self.payload(number))
        }
      }
      #expect(heard.withLock { $0 } == Array(0..<300))
    }
  }

  @Test("posted messages are delivered in order, and 'flush' waits for all of them")
  func posts() async throws {
    let heard = Mutex<[Int]>([])
    try await self.hosting(["list"], concurrency: 1) { message in
      heard.withLock { $0.append(Int(String(decoding: message.payload.bytes, as: UTF8.self)) ?? -1) }
      return message.payload
    } _: { session, _ in
      for number in 0..<5_000 { try await session.post("list", scope: "/", Self.payload(number)) }
      try await session.flush()
      // A call is handled after all messages that were sent before it.
      _ = try await session.call("list", scope: "/", Self.payload(5_000))
      #expect(heard.withLock { $0 } == Array(0...5_000))
      let error = await #expect(throws: BlocktreeError.self) {
        try await session.post("unknown", scope: "/", Self.payload(1))
      }
      #expect(error?.reason == .noSuchService)
    }
  }

  @Test("posted messages are held back while a program does not keep up, and none is lost")
  func postsToFullMailbox() async throws {
    let (gate, open) = AsyncStream.makeStream(of: Void.self)
    let isOpen = Atomic(false)
    let heard = Mutex<Set<Int>>([])
    // More messages than can wait for a program.
    let count = 2_000
    let filling = [UInt8](repeating: UInt8(ascii: " "), count: 16 << 10)
    try await self.hosting(["stuck"], concurrency: 1) { message in
      if !isOpen.load(ordering: .relaxed) { _ = await gate.first { _ in true } }
      isOpen.store(true, ordering: .relaxed)
      let number = String(decoding: message.payload.bytes.prefix { $0 != UInt8(ascii: " ") }, as: UTF8.self)
      heard.withLock { _ = $0.insert(Int(number) ?? -1) }
      return message.payload
    } _: { session, _ in
      try await withThrowingTaskGroup(of: Void.self) { group in
        let posted = Atomic(0)
        group.addTask {
          for number in 0..<count {
            try await session.post("stuck", scope: "/", MessagePayload(bytes: Array("\(number)".utf8) + filling))
            posted.add(1, ordering: .relaxed)
          }
          try await session.flush()
        }
        try await eventually("so many wait that the rest is kept back") { posted.load(ordering: .relaxed) > 1_000 }
        open.finish()
        try await group.waitForAll()
      }
      try await eventually("all are heard") { heard.withLock { $0.count } >= count }
      #expect(heard.withLock { $0 } == Set(0..<count))
    }
  }

  @Test("a message names the actor that has sent it, which can be answered there, and its trace")
  func origins() async throws {
    let trace = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
    let (ends, end) = AsyncStream.makeStream(of: ReceivedMessage.self)
    try await withClient(self.owner) { client in
      try await self.hosting(["first", "second"]) { message in
        switch message.service {
        case "first": try await client.send("second", scope: "/", message.payload)
        case "second": try await client.send(actor: message.origin.actor, message.payload)
        default: end.yield(message)
        }
        return Self.payload(Int(message.origin.traceParent == trace ? 1 : 0))
      } _: { session, caller in
        func answer(
          _ origin: MessageOrigin, _ call: () async throws -> MessagePayload
        ) async throws -> MessagePayload {
          try await MessageOrigin.$current.withValue(origin) { try await call() }
        }
        let origin = MessageOrigin(traceParent: trace)
        let one = try await answer(origin) { try await session.call("first", scope: "/", Self.payload(7)) }
        let other = try await answer(origin) { try await caller.call("first", scope: "/", Self.payload(7)) }
        #expect(one == Self.payload(1) && other == Self.payload(1))
        var iterator = ends.makeAsyncIterator()
        for _ in 0..<2 {
          let last = try #require(await iterator.next())
          #expect(last.origin.traceParent == trace && last.payload == Self.payload(7))
          #expect(last.service.isEmpty && last.origin.actor.hasPrefix("/node1@"))
        }
        // An invalid trace is ignored, and an invalid address is refused.
        let none = try await answer(MessageOrigin(traceParent: trace.uppercased())) {
          try await session.call("first", scope: "/", Self.payload(7))
        }
        #expect(none == Self.payload(0))
        let error = await #expect(throws: BlocktreeError.self) {
          try await answer(MessageOrigin(actor: "somebody")) {
            try await session.call("first", scope: "/", Self.payload(7))
          }
        }
        #expect(error?.metadata["field"] == "origin")
      }
    }
  }

  @Test("the caller gets the beginning of a long refusal, without half a character at its end")
  func longRefusal() async throws {
    try await self.hosting(["strict"]) { _ in
      throw MessageRefusal(String(repeating: "語", count: 400))
    } _: { session, _ in
      let error = await #expect(throws: BlocktreeError.self) {
        try await session.call("strict", scope: "/", Self.payload(1))
      }
      #expect(error?.metadata["refusal"] == String(repeating: "語", count: 333))
    }
  }

  @Test("each failed message has its own reason, and the session goes on")
  func failures() async throws {
    try await self.hosting(["slow", "strict"], concurrency: 4) { message in
      if message.service == "strict" { throw MessageRefusal("never") }
      try await Task.sleep(for: .seconds(20))
      return message.payload
    } _: { session, _ in
      func reason(_ body: () async throws -> Void) async -> String? {
        do {
          try await body()
          return nil
        } catch {
          return (error as? BlocktreeError)?.reason?.rawValue ?? "\(error)"
        }
      }
      let one = Self.payload(1)
      let first = await reason { _ = try await session.call("strict", scope: "/", one) }
      let second = await reason { _ = try await session.call("nobody", scope: "/", one) }
      let third = await reason { try await session.send("nobody", scope: "/", one) }
      let late = await reason { _ = try await session.call("slow", scope: "/", one, patience: .milliseconds(200)) }
      let large = MessagePayload(bytes: [UInt8](repeating: 1, count: (1 << 20) + 1))
      let fourth = await reason { _ = try await session.call("strict", scope: "/", large) }
      let after = await reason { _ = try await session.call("strict", scope: "/", one) }
      #expect(
        [first, second, third, late, fourth, after] == [
          "MESSAGE_REFUSED", "NO_SUCH_SERVICE", "NO_SUCH_SERVICE", "MESSAGE_EXPIRED", "TOO_LARGE", "MESSAGE_REFUSED",
        ])
      // A cancelled call does not wait for its answer.
      let task = Task { try await session.call("slow", scope: "/", one) }
      try await Task.sleep(for: .milliseconds(50))
      task.cancel()
      await #expect(throws: CancellationError.self) { try await task.value }
    }
  }

  @Test("closing a session ends all its streams, including one that has no room for more services")
  func manyServices() async throws {
    try await withClient(self.owner) { client in
      let session = MessageSession(client)
      let running = Task { await session.run() }
      // A stream has room for 1,024 services.
      for number in 0...1_024 {
        let error = await #expect(throws: BlocktreeError.self) {
          try await session.send("unknown\(number)", scope: "/", Self.payload(1))
        }
        #expect(error?.reason == .noSuchService)
      }
      session.close()
      // Without a cancellation, this ends only when all streams are closed.
      await running.value
    }
  }

  @Test("a full mailbox refuses messages, and no accepted message is lost")
  func fullMailbox() async throws {
    let (gate, open) = AsyncStream.makeStream(of: Void.self)
    let heard = Atomic(0)
    let isOpen = Atomic(false)
    try await self.hosting(["stuck"], concurrency: 1) { message in
      if !isOpen.load(ordering: .relaxed) { _ = await gate.first { _ in true } }
      isOpen.store(true, ordering: .relaxed)
      heard.add(1, ordering: .relaxed)
      return message.payload
    } _: { session, _ in
      var accepted = 0
      var refusal: String?
      // Streams and sockets hold some of these messages, too: some thousands at most.
      let large = MessagePayload(bytes: [UInt8](repeating: 1, count: 16 << 10))
      while refusal == nil, accepted < 100_000 {
        do {
          try await session.send("stuck", scope: "/", large)
          accepted += 1
        } catch let error as BlocktreeError {
          refusal = error.reason?.rawValue
        }
      }
      #expect(refusal == "MAILBOX_FULL")
      open.finish()
      let expected = accepted
      try await eventually("all are heard") { heard.load(ordering: .relaxed) >= expected }
      #expect(heard.load(ordering: .relaxed) == expected)
    }
  }

  @Test("a program that stops hosting still handles the messages that it has received")
  func leaving() async throws {
    let (begun, begin) = AsyncStream.makeStream(of: Void.self)
    let (attached, attach) = AsyncStream.makeStream(of: Void.self)
    let (heard, hear) = AsyncStream.makeStream(of: [UInt8].self)
    try await withClient(self.owner) { client in
      try await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask {
          try await client.host(["list"], in: "/", concurrency: 1, attached: { _ in attach.yield() }) { message in
            begin.yield()
            // The first message outlasts the grace period. The others need a task that is not cancelled.
            let time: Duration = message.payload == Self.payload(0) ? .seconds(3_600) : .milliseconds(1)
            try await Task.sleep(for: time)
            hear.yield(message.payload.bytes)
            return message.payload
          }
        }
        _ = await attached.first { _ in true }
        try await client.withMessageSession { session in
          for number in 0..<4 { try await session.send("list", scope: "/", Self.payload(number)) }
        }
        _ = await begun.first { _ in true }
        group.cancelAll()
        await #expect(throws: CancellationError.self) { try await group.next() }
      }
    }
    hear.finish()
    let payloads = await heard.reduce(into: []) { $0.append($1) }
    #expect(payloads == (1..<4).map { Self.payload($0).bytes })
  }
}

/// Runs one node for all tests of a suite.
struct OneNode: SuiteTrait, TestScoping {
  /// The profile of the domain's owner.
  @TaskLocal static var owner: Profile?

  func provideScope(
    for test: Test, testCase: Test.Case?, performing body: @concurrent @Sendable () async throws -> Void
  ) async throws {
    try await EmbeddedCluster.with { cluster in
      try await Self.$owner.withValue(try cluster.profile) { try await body() }
    }
  }
}
