// SPDX-License-Identifier: Apache-2.0

import Synchronization
import TestDomains
import Testing
import Trust

@testable import Relay

@Suite("Messages to a program that confirms them")
struct CachedConfirmationTests {
  private let sender = MessageSenderIdentity(path("/ann"))
  private let destination: MessageDestination
  private let note: Service

  init() throws {
    self.note = try Service("note")
    self.destination = .service(self.note, in: path("/site"))
  }

  /// Collects the outcomes that senders get, in order.
  private final class Outcomes: Sendable {
    struct Outcome: Hashable {
      let indices: Range<Int>
      let error: MessageError?
    }

    private let outcomes = Mutex<[Outcome]>([])

    var all: [Outcome] { self.outcomes.withLock { $0 } }
    func add(_ indices: Range<Int>, _ error: MessageError?) {
      self.outcomes.withLock { $0.append(Outcome(indices: indices, error: error)) }
    }
  }

  /// Attaches a program while `body` runs. `body` gets a stream of the delivered messages.
  private func attaching(
    confirms: Bool = true, takesNow: Bool = true,
    _ body: (MessageHub, Relay.ProgramAttachment, AsyncStream<IncomingMessage>) async throws -> Void
  ) async throws {
    let hub = MessageHub(process: path("/site/nas1"))
    let (messages, handed) = AsyncStream.makeStream(of: IncomingMessage.self)
    let result: Result<Void, any Error>
    do {
      try await hub.withAttachedProgram(
        [self.note], of: path("/ann"), concurrency: 1, confirms: confirms,
        hand: { message, _ in handed.yield(message) },
        handNow: { _ in takesNow }
      ) { try await body(hub, $0, messages) }
      result = .success(())
    } catch {
      result = .failure(error)
    }
    await hub.end()
    try result.get()
  }

  private func messages(_ count: Int) -> [IncomingMessage] {
    (0..<count).map { _ in
      IncomingMessage(service: self.note, sender: self.sender, payload: MessagePayload(data: [1]), deadline: nil)
    }
  }

  private func send(_ hub: MessageHub, _ index: Int, _ outcomes: Outcomes) throws {
    try hub.send(self.destination, from: self.sender, MessagePayload(data: [1]), lifetime: nil) {
      outcomes.add(index..<index + 1, $0)
    }
  }

  @Test("A message counts as received when the program confirms it, not when it is delivered")
  func confirmed() async throws {
    let outcomes = Outcomes()
    try await self.attaching { hub, program, messages in
      var iterator = messages.makeAsyncIterator()
      for index in 0..<4 {
        try self.send(hub, index, outcomes)
        _ = await iterator.next()
      }
      #expect(outcomes.all.isEmpty)
      try program.confirm(received: 1, refused: 0)
      try program.confirm(received: 1, refused: 1)
      #expect(outcomes.all.map(\.error) == [nil, nil, .mailboxFull])
      #expect(outcomes.all.map(\.indices) == [0..<1, 1..<2, 2..<3])
      // The program cannot confirm more messages than it got.
      #expect(throws: MessageError.invalid(field: "received")) { try program.confirm(received: 1, refused: 1) }
    }
    // The last message may or may not have arrived.
    #expect(outcomes.all.last == .init(indices: 3..<4, error: .stopped))
  }

  @Test("A program can confirm messages in other groups than they were sent in")
  func groups() async throws {
    let outcomes = Outcomes()
    try await self.attaching { hub, program, _ in
      for count in [3, 2] {
        #expect(hub.sendIfIdle(self.destination, self.messages(count), then: outcomes.add) == count)
      }
      try program.confirm(received: 2, refused: 0)
      try program.confirm(received: 2, refused: 1)
      #expect(outcomes.all.map(\.indices) == [0..<2, 2..<3, 0..<1, 1..<2])
      #expect(outcomes.all.map(\.error) == [nil, nil, nil, .mailboxFull])
    }
    #expect(outcomes.all.count == 4)
  }

  @Test("Messages are refused if too many are unconfirmed or the program cannot take them at once")
  func limits() async throws {
    let outcomes = Outcomes()
    try await self.attaching { hub, program, _ in
      let most = self.messages(MessageLimits.unconfirmedMessagesMax)
      #expect(hub.sendIfIdle(self.destination, most, then: outcomes.add) == most.count)
      #expect(hub.sendIfIdle(self.destination, self.messages(1), then: outcomes.add) == 0)
      #expect(outcomes.all.isEmpty)
      await #expect(throws: MessageError.mailboxFull) {
        try await hub.sendAndAwaitReceipt(self.destination, from: self.sender, MessagePayload(data: [1]), lifetime: nil)
      }
      try program.confirm(received: 1, refused: 0)
      // The actor may be about to become idle.
      while hub.sendIfIdle(self.destination, self.messages(1), then: outcomes.add) == 0 { await Task.yield() }
    }
    let none = Outcomes()
    try await self.attaching(takesNow: false) { hub, _, _ in
      #expect(hub.sendIfIdle(self.destination, self.messages(2), then: none.add) == 0)
    }
    #expect(none.all.isEmpty)
  }

  @Test("Senders wait for a confirmation as long as the message is valid")
  func waiting() async throws {
    try await self.attaching { hub, program, messages in
      @Sendable func send(_ lifetime: Duration?) async throws {
        try await hub.sendAndAwaitReceipt(
          self.destination, from: self.sender, MessagePayload(data: [1]), lifetime: lifetime)
      }
      await #expect(throws: MessageError.expired) { try await send(.milliseconds(20)) }
      let cancelled = Task { try await send(nil) }
      cancelled.cancel()
      await #expect(throws: CancellationError.self) { try await cancelled.value }
      // Earlier messages may have been delivered or dropped. The last one is delivered.
      async let last: Void = send(.seconds(120))
      var isConfirmed = false
      var iterator = messages.makeAsyncIterator()
      while !isConfirmed, let message = await iterator.next() {
        try program.confirm(received: 1, refused: 0)
        isConfirmed = message.deliveryDeadline.map { $0 > .now + .seconds(1) } ?? false
      }
      try await last
    }
  }

  @Test("If the program confirms nothing, a queued message counts as received")
  func unconfirmed() async throws {
    let outcomes = Outcomes()
    try await self.attaching(confirms: false) { hub, program, _ in
      #expect(hub.sendIfIdle(self.destination, self.messages(2), then: outcomes.add) == 2)
      try self.send(hub, 2, outcomes)
      #expect(outcomes.all == [.init(indices: 0..<2, error: nil), .init(indices: 2..<3, error: nil)])
      #expect(throws: MessageError.invalid(field: "received")) { try program.confirm(received: 1, refused: 0) }
    }
    #expect(outcomes.all.count == 2)
  }
}
