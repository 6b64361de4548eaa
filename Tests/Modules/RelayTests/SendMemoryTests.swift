// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import NIOCore
import NIOEmbedded
import Synchronization
import TestDomains
import Testing
import Transport
import Trust

@testable import Relay

@Suite("The memory of messages that need no answer")
struct SendMemoryTests {
  private struct NoPipe: StreamPipe {
    let isWritable = true
    let hasReceivedAll = false
    func popMessage() -> [UInt8]? { nil }
    func isQuickToDecode(_ message: [UInt8]) -> Bool { true }
    func send(_ message: [UInt8]) {}
    func send(parts: [ArraySlice<UInt8>]) {}
    func flush(ifAtLeast byteCount: Int) {}
  }

  /// The messages that wait for a program's stream.
  private final class Unread: Sendable {
    private let messages = Mutex<[SerializedMessage]>([])

    var count: Int { self.messages.withLock { $0.count } }
    func add(_ more: [SerializedMessage]) { self.messages.withLock { $0 += more } }
    func read(_ count: Int) { self.messages.withLock { $0.removeFirst(count) } }
  }

  private let sender: VerifiedCredential
  private let note: Service
  private let hub = MessageHub(process: path("/site/nas1"))

  init() throws {
    self.sender = try TestDomain().principal(.user, "/ann").credential
    self.note = try Service("note")
  }

  /// Attaches a program that reads nothing by itself.
  private func attaching(_ body: (Unread) throws -> Void) async throws {
    let unread = Unread()
    let result: Result<Void, any Error>
    do {
      try await self.hub.withAttachedProgram(
        [self.note], of: path("/bob"), concurrency: 1, hand: { unread.add([SerializedMessage($0, call: $1)]) },
        handNow: { messages in
          unread.add(messages.map { SerializedMessage($0, call: 0) })
          return true
        }
      ) { _ in try body(unread) }
      result = .success(())
    } catch {
      result = .failure(error)
    }
    await self.hub.end()
    try result.get()
  }

  /// Sends messages together over a session.
  private func send(_ count: Int) throws {
    let loop = EmbeddedEventLoop()
    let port = StreamPort(NoPipe(), on: loop)
    let answers = Outbox<MessageSession.Answer>(countMax: .max)
    defer { answers.close() }
    let permissions = MessageRelayServiceHandler.MessagePermissions(confirms: { _ in true }, mayHost: { _, _ in true })
    let session = MessageSession(self.hub, self.sender, permissions, answers, port, traces: nil)
    var request = FastMessageSessionRequest()
    var address = Blocktree_V1_ServiceAddress()
    (address.number, address.scope, address.service) = (1, "/site", "note")
    request.newDestinations = [address]
    request.messages = (0..<count).map { number in
      var message = FastMessageSessionRequest.Message()
      (message.id, message.address, message.payload) = (UInt64(number) + 1, 1, FastPayload(data: [1]))
      return message
    }
    session.received(try request.serializedBytes())
    loop.run()
  }

  /// Reserves all that one sender can get if no other sender has a part. Nil if this sender has one already.
  private func reserveAll() -> SharedLimit.Reservation? {
    self.hub.reserveMemory(MessageLimits.memoryByteCountMax / 16 * 7, for: MessageSenderIdentity(self.sender.path))
  }

  @Test("is their sender's until the last of them has left for the program")
  func unread() async throws {
    try await self.attaching { unread in
      #expect(self.reserveAll() != nil)
      try self.send(3)
      #expect(unread.count == 3)
      #expect(self.reserveAll() == nil)
      unread.read(2)
      #expect(self.reserveAll() == nil)
      unread.read(1)
      #expect(self.reserveAll() != nil)
    }
  }

  @Test("is refused to a sender who has used up its share")
  func usedUp() async throws {
    try await self.attaching { unread in
      let all = self.reserveAll()
      #expect(all != nil)
      try self.send(1)
      #expect(unread.count == 0)
      withExtendedLifetime(all) {}
    }
  }
}
