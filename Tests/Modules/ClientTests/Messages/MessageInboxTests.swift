// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import NIOCore
import NIOPosix
import SwiftProtobuf
import Synchronization
import TestSupport
import Testing

@testable import BlocktreeClient
@testable import Transport

@Suite("The inbox of a program", .timeLimit(.minutes(5)))
struct MessageInboxTests {
  /// A pipe that discards everything.
  private struct NoPipe: StreamPipe {
    let isWritable = false
    let hasReceivedAll = false
    func popMessage() -> [UInt8]? { nil }
    func isQuickToDecode(_ message: [UInt8]) -> Bool { true }
    func send(_ message: [UInt8]) {}
    func send(parts: [ArraySlice<UInt8>]) {}
    func flush(ifAtLeast byteCount: Int) {}
  }

  private final class Numbers: Sendable {
    private let numbers = Mutex<Set<UInt64>>([])

    var all: Set<UInt64> { self.numbers.withLock { $0 } }
    func add(_ number: UInt64) { _ = self.numbers.withLock { $0.insert(number) } }
  }

  @Test("Messages that arrive together are handled concurrently by all free handlers")
  func together() async throws {
    let eventLoop = MultiThreadedEventLoopGroup.singleton.next()
    let inbox = MessageInbox()
    let begun = Numbers()
    let numbers = Set<UInt64>(1...8)
    try await withThrowingTaskGroup(of: Void.self) { group in
      for _ in numbers {
        group.addTask {
          while let message = await inbox.next() {
            begun.add(message.call)
            // No handler finishes before all have started.
            try await eventually("all have begun") { begun.all == numbers }
          }
        }
      }
      // A handler that starts after the messages have arrived would find one without being woken.
      try await eventually("all wait") { inbox.waitingHandlerCount == numbers.count }
      try await eventLoop.submit {
        let port = StreamPort(NoPipe(), on: eventLoop)
        let messages = numbers.sorted().map { number in
          var message = FastMessage()
          message.call = number
          return message
        }
        inbox.put(messages, byteCount: 8, from: port)
      }.get()
      try await eventually("all have begun") { begun.all == numbers }
      inbox.end()
      try await group.waitForAll()
    }
  }

  private static func message(_ call: UInt64, byteCount: Int = 1) -> FastMessage {
    var message = FastMessage()
    message.call = call
    message.payload = FastPayload(data: [UInt8](repeating: 0, count: byteCount))
    return message
  }

  /// Adds messages like a stream. Returns how many were received and how many were refused.
  private static func put(
    _ messages: [FastMessage], in inbox: MessageInbox, isRefusing: Bool = false
  ) async throws -> [Int] {
    let eventLoop = MultiThreadedEventLoopGroup.singleton.next()
    return try await eventLoop.submit {
      let port = StreamPort(NoPipe(), on: eventLoop)
      let (received, refused) = inbox.putOrRefuse(messages, from: port, isRefusing: isRefusing)
      return [received, refused]
    }.get()
  }

  @Test("Confirmed messages are handled even if the next stream has started, but calls are not")
  func nextStream() async throws {
    let inbox = MessageInbox()
    inbox.prepareForNextStream()
    inbox.begin(as: "first")
    #expect(try await Self.put([1, 0, 0, 2].map { Self.message($0) }, in: inbox) == [2, 0])
    inbox.end()
    #expect(await inbox.next() == nil)
    #expect(try await Self.put([Self.message(0)], in: inbox) == [0, 0])
    inbox.prepareForNextStream()
    let next = Task { await inbox.next() }
    inbox.begin(as: "second")
    let message = try #require(await next.value)
    #expect(message.call == 0)
    #expect(inbox.actor == "second")
    inbox.end()
    // The stream has ended before this message was handled.
    inbox.putBack(message)
    inbox.finish()
    for _ in 1...2 { #expect(await inbox.next()?.call == 0) }
    #expect(await inbox.next() == nil)
  }

  @Test("In an ordered inbox, a sent message waits for the previous one, even across streams, and calls pass")
  func ordered() async throws {
    let inbox = MessageInbox(keepsOrder: true)
    #expect(try await Self.put([Self.message(0), Self.message(0), Self.message(7)], in: inbox) == [2, 0])
    inbox.putBack(try #require(await inbox.next()))
    #expect(await inbox.next()?.call == 0)
    #expect(await inbox.next()?.call == 7)
    inbox.finish()
    #expect(await inbox.next() == nil)
    inbox.finishSentMessage()
    #expect(await inbox.next()?.call == 0)
    inbox.finishSentMessage()
    #expect(await inbox.next() == nil)
  }

  /// Stops hosting in a cancelled task while `handle` runs for a message without a reply.
  private static func stopHosting(
    gracePeriod: Duration, while handle: @escaping @Sendable (_ isStopping: () -> Bool) async -> Void
  ) async throws {
    let inbox = MessageInbox()
    let (begun, stopping) = (Numbers(), Numbers())
    let handlers = MessageHandlers(of: inbox, countMax: 1) { message in
      begun.add(message.call)
      await handle { !stopping.all.isEmpty }
      return nil
    }
    handlers.begin(Outbox(countMax: 1))
    #expect(try await Self.put([Self.message(0)], in: inbox) == [1, 0])
    try await eventually("the handler has begun") { !begun.all.isEmpty }
    await handlers.endStream()
    let host = Task { await handlers.finish(gracePeriod: gracePeriod) }
    host.cancel()
    stopping.add(0)
    await host.value
  }

  @Test("A running handler of a sent message is not cancelled when the program stops hosting")
  func stopping() async throws {
    let finished = Numbers()
    try await Self.stopHosting(gracePeriod: .seconds(3_600)) { isStopping in
      try? await eventually("the program stops") { isStopping() }
      // The work fails if it is cancelled.
      if (try? await Task.sleep(for: .milliseconds(100))) != nil { finished.add(0) }
    }
    #expect(finished.all == [0])
  }

  @Test("A handler that outlasts the grace period is cancelled")
  func gracePeriod() async throws {
    let cancelled = Numbers()
    try await Self.stopHosting(gracePeriod: .milliseconds(1)) { _ in
      if (try? await Task.sleep(for: .seconds(3_600))) == nil { cancelled.add(0) }
    }
    #expect(cancelled.all == [0])
  }

  @Test("Messages beyond the limit are refused, except calls")
  func refused() async throws {
    let inbox = MessageInbox()
    let large = Self.message(0, byteCount: 1 << 20)
    var count = 0
    while try await Self.put([large], in: inbox) == [1, 0] { count += 1 }
    #expect(count == 16)
    #expect(try await Self.put([large, Self.message(1), large], in: inbox) == [0, 2])
    #expect(await inbox.next() != nil)
    #expect(try await Self.put([Self.message(0)], in: inbox, isRefusing: true) == [0, 1])
    #expect(try await Self.put([Self.message(0)], in: inbox) == [1, 0])
    for _ in 0..<count - 1 { #expect(await inbox.next()?.call == 0) }
    #expect(await inbox.next()?.call == 1)
  }
}
