// SPDX-License-Identifier: Apache-2.0

import Actors
import Foundation
import Synchronization
import TestDomains
import Testing
import Trust

@testable import Relay

@Suite("Services hosted by programs")
struct HubTests {
  private let sender = path("/ann")
  private let scope = path("/site")
  private let echo: Service

  init() throws { self.echo = try Service("echo") }

  private static func payload(_ text: String) -> MessagePayload { MessagePayload(data: Array(text.utf8)) }

  private func withHub(_ body: (MessageHub) async throws -> Void) async throws {
    let hub = MessageHub(process: path("/site/nas1"))
    do { try await body(hub) } catch {
      await hub.end()
      throw error
    }
    await hub.end()
  }

  /// A program whose answers the test gives.
  private final class Calls: Sendable {
    let stream: AsyncStream<(IncomingMessage, UInt64)>
    private let continuation: AsyncStream<(IncomingMessage, UInt64)>.Continuation

    init() { (self.stream, self.continuation) = AsyncStream.makeStream() }

    func hand(_ message: IncomingMessage, _ call: UInt64) { self.continuation.yield((message, call)) }
  }

  private func call(
    _ hub: MessageHub, _ text: String = "x", within patience: Duration = .seconds(60)
  ) async throws -> MessagePayload {
    try await hub.call(
      .service(self.echo, in: self.scope), from: MessageSenderIdentity(self.sender), Self.payload(text),
      within: patience)
  }

  @Test("A program answers calls and knows the caller")
  func answers() async throws {
    try await self.withHub { hub in
      let calls = Calls()
      try await hub.withAttachedProgram([self.echo], of: self.sender, concurrency: 4, hand: { calls.hand($0, $1) }) {
        program in
        async let answer = self.call(hub, "hello")
        var iterator = calls.stream.makeAsyncIterator()
        let (message, number) = try #require(await iterator.next())
        #expect(message.sender.path == self.sender && message.service == self.echo && number != 0)
        #expect(message.payload == Self.payload("hello") && message.deliveryDeadline != nil)
        program.reply(.payload(Self.payload("HELLO")), to: number)
        // The first answer counts. An answer to an unknown call does no harm.
        program.reply(.payload(Self.payload("again")), to: number)
        program.reply(.payload(Self.payload("nobody")), to: 99)
        #expect(try await answer == Self.payload("HELLO"))
      }
    }
  }

  @Test("Other directories and names, and ended programs, are reported as missing")
  func missing() async throws {
    try await self.withHub { hub in
      await #expect(throws: MessageError.noSuchService) { try await self.call(hub) }
      try await hub.withAttachedProgram([self.echo], of: self.sender, concurrency: 4, hand: { _, _ in }) { _ in
        #expect(hub.services == [self.echo])
        await #expect(throws: MessageError.noSuchService) {
          try await hub.call(
            .service(self.echo, in: .root), from: MessageSenderIdentity(self.sender), Self.payload("x"),
            within: .seconds(1))
        }
        await #expect(throws: MessageError.noSuchService) {
          try await hub.call(
            .service(try Service("other"), in: self.scope), from: MessageSenderIdentity(self.sender), Self.payload("x"),
            within: .seconds(1))
        }
      }
      #expect(hub.services.isEmpty)
      await #expect(throws: MessageError.noSuchService) { try await self.call(hub) }
      #expect(throws: MessageError.noSuchService) {
        try hub.send(
          .service(self.echo, in: self.scope), from: MessageSenderIdentity(self.sender), Self.payload("x"),
          lifetime: nil)
      }
    }
  }

  @Test("Pending calls fail at once when their program ends")
  func stopped() async throws {
    try await self.withHub { hub in
      let calls = Calls()
      let (answers, answer) = AsyncStream.makeStream(of: Result<MessagePayload, MessageError>.self)
      try await hub.withAttachedProgram([self.echo], of: self.sender, concurrency: 2, hand: { calls.hand($0, $1) }) {
        _ in
        // Two calls are being handled and one waits: all have arrived here.
        for _ in 0..<3 {
          hub.startCall(
            .service(self.echo, in: self.scope), from: MessageSenderIdentity(self.sender), Self.payload("x"),
            within: .seconds(60)
          ) { answer.yield($0) }
        }
        var iterator = calls.stream.makeAsyncIterator()
        for _ in 0..<2 { _ = await iterator.next() }
      }
      var iterator = answers.makeAsyncIterator()
      for _ in 0..<3 { #expect(await iterator.next() == .failure(.stopped)) }
    }
  }

  @Test("A program's own error reaches the caller, and calls time out")
  func refusals() async throws {
    try await self.withHub { hub in
      let calls = Calls()
      try await hub.withAttachedProgram([self.echo], of: self.sender, concurrency: 1, hand: { calls.hand($0, $1) }) {
        program in
        var iterator = calls.stream.makeAsyncIterator()
        let refused = Task { try await self.call(hub) }
        program.reply(.refusal("not today"), to: try #require(await iterator.next()).1)
        await #expect(throws: MessageError.refused("not today")) { try await refused.value }
        await #expect(throws: MessageError.expired) {
          try await self.call(hub, "late", within: .milliseconds(50))
        }
        // If the program got this call in time, it has not answered it. The caller no longer waits, so the call must
        // not block the next one.
        async let next = self.call(hub, "next")
        var (message, number) = try #require(await iterator.next())
        if message.payload == Self.payload("late") { (message, number) = try #require(await iterator.next()) }
        #expect(message.payload == Self.payload("next"))
        program.reply(.payload(Self.payload("done")), to: number)
        #expect(try await next == Self.payload("done"))
      }
    }
  }

  @Test("A program gets no more calls at once than it handles, and waiting calls keep their order")
  func concurrency() async throws {
    try await self.withHub { hub in
      let calls = Calls()
      try await hub.withAttachedProgram([self.echo], of: self.sender, concurrency: 2, hand: { calls.hand($0, $1) }) {
        program in
        for number in 0..<10 {
          try hub.send(
            .service(self.echo, in: self.scope), from: MessageSenderIdentity(self.sender), Self.payload("\(number)"),
            lifetime: nil)
        }
        var iterator = calls.stream.makeAsyncIterator()
        // Messages without an answer are delivered at once.
        for number in 0..<10 {
          let (message, call) = try #require(await iterator.next())
          #expect(message.payload == Self.payload("\(number)") && call == 0)
        }
        try await withThrowingTaskGroup(of: Void.self) { group in
          for _ in 0..<6 { group.addTask { _ = try await self.call(hub) } }
          var open: [UInt64] = []
          for _ in 0..<6 {
            open.append(try #require(await iterator.next()).1)
            #expect(open.count <= 2)
            if open.count == 2 { program.reply(.payload(Self.payload("")), to: open.removeFirst()) }
          }
          for call in open { program.reply(.payload(Self.payload("")), to: call) }
          try await group.waitForAll()
        }
      }
    }
  }

  @Test("Messages are delivered as a batch, in order, if the program accepts them and none is waiting")
  func together() async throws {
    try await self.withHub { hub in
      let destination = MessageDestination.service(self.echo, in: self.scope)
      func messages(_ numbers: Range<Int>) -> [IncomingMessage] {
        numbers.map {
          IncomingMessage(
            service: self.echo, sender: MessageSenderIdentity(self.sender), payload: Self.payload("\($0)"),
            deadline: nil)
        }
      }
      #expect(hub.sendIfIdle(destination, messages(0..<3)) == 0)
      let heard = Mutex<[MessagePayload]>([])
      let gate = Gate()
      let takesNow = Atomic(true)
      let hand: @Sendable (IncomingMessage, UInt64) async throws -> Void = { message, _ in
        await gate.pass()
        heard.withLock { $0.append(message.payload) }
      }
      let handNow: @Sendable ([IncomingMessage]) -> Bool = { messages in
        guard takesNow.load(ordering: .relaxed) else { return false }
        heard.withLock { $0 += messages.map(\.payload) }
        return true
      }
      try await hub.withAttachedProgram([self.echo], of: self.sender, concurrency: 1, hand: hand, handNow: handNow) {
        _ in
        #expect(hub.sendIfIdle(destination, messages(0..<3)) == 3)
        #expect(hub.sendIfIdle(.service(self.echo, in: .root), messages(3..<4)) == 0)
        takesNow.store(false, ordering: .relaxed)
        #expect(hub.sendIfIdle(destination, messages(3..<4)) == 0)
        takesNow.store(true, ordering: .relaxed)
        // Waiting messages come first.
        try hub.send(destination, from: MessageSenderIdentity(self.sender), Self.payload("3"), lifetime: nil)
        #expect(hub.sendIfIdle(destination, messages(4..<5)) == 0)
        gate.open()
        while hub.sendIfIdle(destination, messages(4..<5)) == 0 { await Task.yield() }
        #expect(heard.withLock { $0 } == (0..<5).map { Self.payload("\($0)") })
        // With several programs, each gets a part.
        try await hub.withAttachedProgram(
          [self.echo], of: self.sender, concurrency: 1, hand: hand, handNow: { _ in true }
        ) { _ in
          #expect(hub.sendIfIdle(destination, messages(5..<205)) == 200)
          #expect((6..<205).contains(heard.withLock { $0.count }))
        }
      }
    }
  }

  /// A program that accepts nothing until the test opens it.
  private final class Gate: Sendable {
    private let waiting = Mutex<(isOpen: Bool, continuations: [CheckedContinuation<Void, Never>])>((false, []))

    func pass() async {
      await withCheckedContinuation { continuation in
        let isOpen = self.waiting.withLock { waiting in
          if !waiting.isOpen { waiting.continuations.append(continuation) }
          return waiting.isOpen
        }
        if isOpen { continuation.resume() }
      }
    }

    func open() {
      let continuations = self.waiting.withLock { waiting in
        defer { waiting = (true, []) }
        return waiting.continuations
      }
      for continuation in continuations { continuation.resume() }
    }
  }

  /// Sends messages until they are refused, and returns the number of accepted ones.
  private func fill(_ hub: MessageHub, _ sender: MessageSenderIdentity, byteCount: Int = 1) -> Int {
    let payload = MessagePayload(data: Array(repeating: 0, count: byteCount))
    var count = 0
    do throws(MessageError) {
      while true {
        try hub.send(.service(self.echo, in: self.scope), from: sender, payload, lifetime: nil)
        count += 1
      }
    } catch {
      #expect(error == .mailboxFull)
    }
    return count
  }

  @Test("One sender cannot use up all space, and operators of the domain always get some")
  func full() async throws {
    let (bob, owner) = (path("/bob"), path("/owner"))
    try await self.withHub { hub in
      let gate = Gate()
      try await hub.withAttachedProgram(
        [self.echo], of: self.sender, concurrency: 1, hand: { _, _ in await gate.pass() }
      ) { _ in
        let greedy = self.fill(hub, MessageSenderIdentity(self.sender))
        // One message may be on its way.
        #expect((447...449).contains(greedy))
        #expect(self.fill(hub, MessageSenderIdentity(self.sender)) <= 1)
        #expect((223...225).contains(self.fill(hub, MessageSenderIdentity(bob))))
        let rest = self.fill(hub, MessageSenderIdentity(owner, mayUseReserve: true))
        #expect(rest >= MessageLimits.mailboxMessageCountMax / 8)
        #expect(self.fill(hub, MessageSenderIdentity(bob)) == 0)
        gate.open()
        // Delivering a message frees its space.
        while (try? hub.send(
          .service(self.echo, in: self.scope), from: MessageSenderIdentity(bob), Self.payload("x"), lifetime: nil))
          == nil
        {
          await Task.yield()
        }
      }
    }
  }

  @Test("One sender cannot use up all memory")
  func memory() async throws {
    let bob = path("/bob")
    try await self.withHub { hub in
      let gate = Gate()
      try await hub.withAttachedProgram(
        [self.echo], of: self.sender, concurrency: 1, hand: { _, _ in await gate.pass() }
      ) { _ in
        let size = MessageLimits.payloadByteCountMax
        let greedy = self.fill(hub, MessageSenderIdentity(self.sender), byteCount: size)
        #expect(greedy * size <= MessageLimits.memoryByteCountMax / 2)
        #expect(greedy > 64)
        #expect(self.fill(hub, MessageSenderIdentity(bob), byteCount: size) > greedy / 4)
        gate.open()
      }
    }
  }

  @Test("The number of services per principal is limited, and all end with the process")
  func bounds() async throws {
    try await self.withHub { hub in
      func attach(_ count: Int) async throws {
        guard count > 0 else {
          await #expect(throws: MessageError.self) {
            try await hub.withAttachedProgram([self.echo], of: self.sender, concurrency: 1, hand: { _, _ in }) { _ in }
          }
          await hub.end()
          await hub.waitUntilEnding()
          await #expect(throws: MessageError.stopped) {
            try await hub.withAttachedProgram([self.echo], of: .root, concurrency: 1, hand: { _, _ in }) { _ in }
          }
          return
        }
        try await hub.withAttachedProgram([self.echo], of: self.sender, concurrency: 1, hand: { _, _ in }) { _ in
          try await attach(count - 1)
        }
      }
      try await attach(MessageLimits.programsOfPrincipalMax)
    }
  }

  @Test("Each program has its own address, which is never reused")
  func addresses() async throws {
    try await self.withHub { hub in
      let (first, second) = (Calls(), Calls())
      let former = try await hub.withAttachedProgram(
        [self.echo], of: self.sender, concurrency: 1, hand: { first.hand($0, $1) }
      ) {
        one in
        try await hub.withAttachedProgram([self.echo], of: self.sender, concurrency: 1, hand: { second.hand($0, $1) }) {
          other in
          #expect(one.address != other.address)
          for _ in 0..<5 {
            try hub.send(
              .actor(other.address), from: MessageSenderIdentity(self.sender), Self.payload("x"), lifetime: nil)
          }
          var iterator = second.stream.makeAsyncIterator()
          for _ in 0..<5 {
            let (message, number) = try #require(await iterator.next())
            #expect(message.service == nil && number == 0)
          }
        }
        return one.address
      }
      await #expect(throws: MessageError.noSuchActor) {
        try await hub.call(
          .actor(former), from: MessageSenderIdentity(self.sender), Self.payload("x"), within: .seconds(1))
      }
      #expect(throws: MessageError.noSuchActor) {
        try hub.send(.actor(former), from: MessageSenderIdentity(self.sender), Self.payload("x"), lifetime: nil)
      }
      // The same number at another process, or after a restart, is another program.
      let elsewhere = try TreePath(parsing: "/site/nas2")
      let others: [ActorAddress: MessageError] = [
        try ActorAddress(process: "\(elsewhere)", incarnation: former.runID, number: former.number):
          .unreachable(elsewhere),
        try ActorAddress(process: former.processPath, incarnation: former.runID ^ 1, number: former.number):
          .noSuchActor,
      ]
      try await hub.withAttachedProgram([self.echo], of: self.sender, concurrency: 1, hand: { _, _ in }) { _ in
        for (address, error) in others {
          await #expect(throws: error) {
            try await hub.call(
              .actor(address), from: MessageSenderIdentity(self.sender), Self.payload("x"), within: .seconds(1))
          }
        }
      }
    }
  }

  @Test("A caller can watch a program, and learns of its end or of the timeout")
  func watching() async throws {
    try await self.withHub { hub in
      let watcher = MessageSenderIdentity(self.sender)
      let (left, leave) = AsyncStream.makeStream(of: Void.self)
      let (addresses, address) = AsyncStream.makeStream(of: ActorAddress.self)
      async let attached: Void = hub.withAttachedProgram(
        [self.echo], of: self.sender, concurrency: 1, hand: { _, _ in }
      ) {
        address.yield($0.address)
        _ = await left.first { _ in true }
      }
      let watched = try #require(await addresses.first { _ in true })
      #expect(try await hub.waitUntilAnyEnded([watched], within: .zero, for: watcher).isEmpty)
      #expect(try await hub.waitUntilAnyEnded([watched], within: .milliseconds(20), for: watcher).isEmpty)
      let foreign = try ActorAddress(process: "/site/nas2", incarnation: watched.runID, number: watched.number)
      await #expect(throws: MessageError.foreignActor(node: "/site/nas2")) {
        try await hub.waitUntilAnyEnded([watched, foreign], within: .zero, for: watcher)
      }
      async let ended = hub.waitUntilAnyEnded([watched], within: .seconds(60), for: watcher)
      leave.yield()
      #expect(try await ended == [watched])
      try await attached
      #expect(try await hub.waitUntilAnyEnded([watched], within: .seconds(60), for: watcher) == [watched])
    }
  }
}
