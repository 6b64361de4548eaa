// SPDX-License-Identifier: Apache-2.0

import Foundation
import SwiftProtobuf
import TestSupport
import Testing

@testable import BlocktreeSchema

/// Compares the hand-written message coding with SwiftProtobuf.
@Suite("Plain messages")
struct PlainMessagesTests {
  private static let roundCount = 2_000

  /// Creates random texts and numbers, many of them empty.
  private struct Maker {
    var random: SeededRandom

    mutating func text() -> String {
      ["", "a", "/site/nas1", "größer als fünfzehn", String(repeating: "x", count: 200)][self.random.number(0...4)]
    }

    mutating func number() -> UInt64 { self.random.next() >> UInt64(self.random.number(0...63)) }

    mutating func payload() -> Blocktree_V1_Payload {
      .with {
        $0.typeName = self.text()
        $0.data = Data(self.random.bytes([0, 1, 127, 128, 300][self.random.number(0...4)]))
      }
    }

    mutating func origin() -> Blocktree_V1_Origin {
      .with {
        $0.actor = self.text()
        $0.traceParent = self.text()
      }
    }

    mutating func outgoing() -> Blocktree_V1_OutgoingMessage {
      .with {
        $0.id = self.number()
        $0.address = UInt32(truncatingIfNeeded: self.number())
        $0.payload = self.payload()
        $0.timeoutMs = UInt32(truncatingIfNeeded: self.number())
        $0.isCall = self.random.bool()
        if self.random.bool() { $0.origin = self.origin() }
      }
    }

    mutating func result() -> Blocktree_V1_MessageResult {
      .with {
        $0.id = self.number()
        if self.random.chance(20) {
          $0.failure.reason = self.text()
          $0.failure.metadata = ["key": self.text()]
        } else if self.random.chance(95) {
          $0.payload = self.payload()
        }
      }
    }

    mutating func message() -> Blocktree_V1_Message {
      .with {
        $0.call = self.number()
        $0.service = self.text()
        $0.sender = self.text()
        $0.payload = self.payload()
        $0.timeLeftMs = UInt32(truncatingIfNeeded: self.number())
        if self.random.bool() { $0.origin = self.origin() }
      }
    }

    mutating func reply() -> Blocktree_V1_Reply {
      .with {
        $0.call = self.number()
        switch self.random.number(0...9) {
        case 0: break
        case 1: $0.refusal = self.text()
        default: $0.payload = self.payload()
        }
      }
    }

    mutating func some<Element>(_ make: (inout Maker) -> Element) -> [Element] {
      (0..<self.random.number(0...5)).map { _ in make(&self) }
    }

    /// Returns the bytes with a random error, an unusual encoding, or unchanged.
    mutating func spoilt(_ bytes: [UInt8]) -> [UInt8] {
      var bytes = bytes
      for _ in 0..<self.random.number(0...3) where !bytes.isEmpty {
        let index = self.random.number(0...(bytes.count - 1))
        switch self.random.number(0...3) {
        case 0: bytes[index] ^= 1 << self.random.number(0...7)
        case 1: bytes.remove(at: index)
        case 2: bytes.insert(UInt8(truncatingIfNeeded: self.random.next()), at: index)
        // Repeats fields, so that messages arrive in several parts.
        default: bytes += bytes[index...]
        }
      }
      return bytes
    }
  }

  /// Decodes bytes with both implementations. Both must fail, or both must give the same message.
  private static func compare<Message: SwiftProtobuf.Message & Equatable, Plain>(
    _ bytes: [UInt8], _ type: Message.Type, _ plain: ([UInt8]) throws -> Plain, _ message: (Plain) throws -> Message,
    known: (inout Message) -> Void
  ) throws {
    guard var expected = try? Message(serializedBytes: bytes) else {
      #expect(throws: (any Error).self) { try plain(bytes) }
      return
    }
    known(&expected)
    #expect(try message(plain(bytes)) == expected)
  }

  @Test("Read responses are encoded as by SwiftProtobuf")
  func readResponses() throws {
    var maker = Maker(random: SeededRandom())
    let info = Blocktree_V1_FileInfo.with {
      $0.fileID = .with { $0.inode = maker.number() }
      $0.size = maker.number()
      $0.owner = "/ann"
      $0.readcaps = ["/bob"]
    }
    let bytes = maker.random.bytes(200_000)
    let pieces = [0..<0, 0..<1, 3..<131, 5..<200_000].map { FastReadResponse.data(bytes[$0]) }
    for response in [.info(.init()), .info(info)] + pieces {
      let expected: [UInt8] = try response.message.serializedBytes()
      #expect(try Array(response.serializedParts().joined()) == expected)
    }
  }

  @Test("Bulk messages are encoded and decoded as by SwiftProtobuf, also with repeated or damaged fields")
  func bulk() throws {
    var maker = Maker(random: SeededRandom())
    let content = maker.random.bytes(40_000)
    for _ in 0..<Self.roundCount {
      var message = Blocktree_V1_UploadRequest.with { ($0.header.path, $0.zeros) = (maker.text(), maker.number()) }
      let data = content.prefix(maker.random.number(0...40_000))
      var bytes: [UInt8] = try message.serializedParts(bulk: [data.prefix(7), data.dropFirst(7)]).reduce([], +)
      message.data = Data(data)
      #expect(try Blocktree_V1_UploadRequest(serializedBytes: bytes) == message)
      if maker.random.chance(50) { bytes = try message.serializedBytes() }
      if maker.random.chance(20) { bytes = [18, 1, 9] + bytes }
      if maker.random.chance(20) { bytes += [18, 1, 9] }
      if maker.random.chance(20) { bytes += maker.random.bytes(3) }
      if maker.random.chance(30) { bytes[maker.random.number(0...min(30, bytes.count - 1))] = maker.random.bytes(1)[0] }
      let expected = try? Blocktree_V1_UploadRequest(serializedBytes: bytes)
      #expect((try? Blocktree_V1_UploadRequest(sharing: exchange(&bytes, with: []))) == expected)
    }
  }

  @Test("Empty data of a write stays present")
  func emptyBulk() throws {
    let bytes: [UInt8] = try Blocktree_V1_WriteRequest().serializedParts(bulk: [[]]).reduce([], +)
    #expect(try Blocktree_V1_WriteRequest(sharing: bytes).hasData)
    #expect(try !Blocktree_V1_WriteRequest(sharing: []).hasData)
  }

  @Test("Session requests are encoded and decoded as by SwiftProtobuf")
  func requests() throws {
    var maker = Maker(random: SeededRandom())
    for _ in 0..<Self.roundCount {
      let message = Blocktree_V1_RelayServiceSessionRequest.with {
        if maker.random.chance(10) { $0.addresses = [.with { $0.scope = maker.text() }] }
        $0.messages = maker.some { $0.outgoing() }
        $0.takesResultsOfSends = maker.random.chance(10)
      }
      let bytes: [UInt8] = try message.serializedBytes()
      #expect(try FastMessageSessionRequest(serializedBytes: bytes).serializedBytes() == bytes)
      try Self.compare(maker.spoilt(bytes), Blocktree_V1_RelayServiceSessionRequest.self) {
        try FastMessageSessionRequest(serializedBytes: $0)
      } _: { plain in
        .with {
          $0.addresses = plain.newDestinations
          $0.takesResultsOfSends = plain.acceptsResultsOfSends
          $0.messages = plain.messages.map { message in
            .with {
              $0.id = message.id
              $0.address = message.address
              $0.payload = message.payload.message
              $0.timeoutMs = message.timeoutMs
              $0.isCall = message.isCall
              if let origin = message.origin { $0.origin = origin.message }
            }
          }
        }
      } known: { request in
        request.unknownFields = UnknownStorage()
        request.messages = request.messages.map { old in
          .with {
            $0.id = old.id
            $0.address = old.address
            $0.payload = old.payload.known
            $0.timeoutMs = old.timeoutMs
            $0.isCall = old.isCall
            if old.hasOrigin { $0.origin = old.origin.known }
          }
        }
      }
    }
  }

  @Test("Session responses are encoded and decoded as by SwiftProtobuf")
  func responses() throws {
    var maker = Maker(random: SeededRandom())
    for _ in 0..<Self.roundCount {
      let message = Blocktree_V1_RelayServiceSessionResponse.with {
        $0.results = maker.some { $0.result() }
        $0.accepted = UInt32(truncatingIfNeeded: maker.number())
      }
      let bytes: [UInt8] = try message.serializedBytes()
      #expect(try FastMessageSessionResponse(serializedBytes: bytes).serializedBytes() == bytes)
      try Self.compare(maker.spoilt(bytes), Blocktree_V1_RelayServiceSessionResponse.self) {
        try FastMessageSessionResponse(serializedBytes: $0)
      } _: { plain in
        .with {
          $0.results = plain.results.map { result in
            .with {
              $0.id = result.id
              switch result.outcome {
              case .payload(let payload): $0.payload = payload.message
              case .failure(let failure): $0.failure = failure
              case nil: break
              }
            }
          }
          $0.accepted = plain.acceptedSendCount
        }
      } known: { response in
        response.unknownFields = UnknownStorage()
        response.results = response.results.map { old in
          .with {
            $0.id = old.id
            switch old.result {
            case .payload(let payload): $0.payload = payload.known
            case .failure(let failure): $0.failure = failure
            case nil: break
            }
          }
        }
      }
    }
  }

  @Test("Messages to programs are encoded and decoded as by SwiftProtobuf")
  func messages() throws {
    var maker = Maker(random: SeededRandom())
    for _ in 0..<Self.roundCount {
      let messages = maker.some { $0.message() }
      let bytes: [UInt8] = try Blocktree_V1_AttachResponse.with { $0.messages.messages = messages }.serializedBytes()
      guard case .messages(let plain) = try FastHostingResponse(serializedBytes: bytes) else {
        throw TestError("there are no messages")
      }
      let parts = plain.map { $0.serializedBytes() }
      #expect(FastHostingResponse.serializedBytes(messages: parts) == bytes)
      for (part, message) in zip(parts, messages) {
        let alone = FastHostingResponse.serializedBytes(message: part)
        #expect(try alone == Blocktree_V1_AttachResponse.with { $0.message = message }.serializedBytes())
      }
      try Self.compare(maker.spoilt(bytes), Blocktree_V1_AttachResponse.self) {
        try FastHostingResponse(serializedBytes: $0)
      } _: { plain in
        .with {
          switch plain {
          case .registered(let registered): $0.registered = registered
          case .messages(let messages): $0.messages.messages = messages.map(\.message)
          case .unknown: break
          }
        }
      } known: { response in
        let old = response
        response = .with {
          switch old.response {
          case .registered(let registered): $0.registered = registered
          case .message(let message): $0.messages.messages = [message.known]
          case .messages(let batch): $0.messages.messages = batch.messages.map(\.known)
          case nil: break
          }
        }
      }
    }
  }

  @Test("Replies from programs are encoded and decoded as by SwiftProtobuf")
  func replies() throws {
    var maker = Maker(random: SeededRandom())
    for _ in 0..<Self.roundCount {
      let message = Blocktree_V1_AttachRequest.with {
        $0.replies.replies = maker.some { $0.reply() }
        $0.replies.received = UInt32(truncatingIfNeeded: maker.number())
        if maker.random.chance(10) { $0.replies.refused = UInt32(truncatingIfNeeded: maker.number()) }
      }
      let bytes: [UInt8] = try message.serializedBytes()
      guard case .replies(let plain) = try FastHostingRequest(serializedBytes: bytes) else {
        throw TestError("there are no replies")
      }
      #expect(plain.serializedAttachRequest() == bytes)
      try Self.compare(maker.spoilt(bytes), Blocktree_V1_AttachRequest.self) {
        try FastHostingRequest(serializedBytes: $0)
      } _: { plain in
        .with {
          switch plain {
          case .registration(let registration): $0.registration = registration
          case .replies(let plain):
            $0.replies.replies = plain.replies.map(\.message)
            $0.replies.received = plain.receivedSendCount
            $0.replies.refused = plain.refusedSendCount
          case .unknown: break
          }
        }
      } known: { request in
        let old = request
        request = .with {
          switch old.request {
          case .registration(let registration): $0.registration = registration
          case .reply(let reply): $0.replies.replies = [reply.known]
          case .replies(let batch):
            $0.replies.replies = batch.replies.map(\.known)
            $0.replies.received = batch.received
            $0.replies.refused = batch.refused
          case nil: break
          }
        }
      }
    }
  }

  @Test("Ordinary messages are decoded without SwiftProtobuf")
  func direct() throws {
    var maker = Maker(random: SeededRandom())
    for _ in 0..<100 {
      let payload = maker.payload()
      #expect(try FastPayload(FieldReader(payload.serializedBytes())) == FastPayload(payload))
      let message = maker.message()
      // Numbers beyond 63 bits need SwiftProtobuf.
      guard message.call >> 63 == 0 else { continue }
      #expect(try FastMessage(FieldReader(message.serializedBytes())) == FastMessage(message))
    }
  }
}

// Drops unknown fields.
extension Blocktree_V1_Payload {
  fileprivate var known: Self { FastPayload(self).message }
}

extension Blocktree_V1_Origin {
  fileprivate var known: Self { FastOrigin(self).message }
}

extension Blocktree_V1_Message {
  fileprivate var known: Self { FastMessage(self).message }
}

extension Blocktree_V1_Reply {
  fileprivate var known: Self {
    .with {
      $0.call = self.call
      switch self.reply {
      case .payload(let payload): $0.payload = payload.known
      case .refusal(let why): $0.refusal = why
      case nil: break
      }
    }
  }
}

extension FastPayload {
  fileprivate var message: Blocktree_V1_Payload {
    .with {
      $0.typeName = self.typeName
      $0.data = Data(self.data)
    }
  }
}

extension FastOrigin {
  fileprivate var message: Blocktree_V1_Origin {
    .with {
      $0.actor = self.actor
      $0.traceParent = self.traceParent
    }
  }
}

extension FastMessage {
  fileprivate var message: Blocktree_V1_Message {
    .with {
      $0.call = self.call
      $0.service = self.service
      $0.sender = self.sender
      $0.payload = self.payload.message
      $0.timeLeftMs = self.timeLeftMs
      if let origin = self.origin { $0.origin = origin.message }
    }
  }
}

extension FastCallReply {
  fileprivate var message: Blocktree_V1_Reply {
    .with {
      $0.call = self.call
      switch self.answer {
      case .payload(let payload): $0.payload = payload.message
      case .refusal(let why): $0.refusal = why
      case nil: break
      }
    }
  }
}
