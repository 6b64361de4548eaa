// SPDX-License-Identifier: Apache-2.0

internal import SwiftProtobuf

/// A program's `Reply` to a call; see ``FastPayload``.
package struct FastCallReply: Hashable, Sendable {
  package enum Answer: Hashable, Sendable {
    case payload(FastPayload)
    case refusal(String)
  }

  package var call: UInt64
  /// Nil for an answer that this release does not know.
  package var answer: Answer?

  package init(call: UInt64, _ answer: Answer?) {
    self.call = call
    self.answer = answer
  }

  fileprivate init(_ message: Blocktree_V1_Reply) {
    let answer: Answer? =
      switch message.reply {
      case .payload(let payload): .payload(FastPayload(payload))
      case .refusal(let why): .refusal(why)
      case nil: nil
      }
    self.init(call: message.call, answer)
  }

  fileprivate init(_ fields: consuming FieldReader) throws(UnsupportedEncoding) {
    self.init(call: 0, nil)
    while let key = fields.next() {
      switch key {
      case .varint(1): self.call = try fields.uint64()
      case .bytes(2) where self.answer == nil: self.answer = .payload(try FastPayload(fields.message()))
      case .bytes(3) where self.answer == nil: self.answer = .refusal(try fields.string())
      default: throw UnsupportedEncoding()
      }
    }
  }

  fileprivate var byteCount: Int {
    let answerSize =
      switch self.answer {
      case .payload(let payload): FieldSize.of(byteCount: payload.byteCount)
      case .refusal(let why): FieldSize.of(byteCount: why.utf8.count)
      case nil: 0
      }
    return FieldSize.of(self.call) + answerSize
  }

  fileprivate func write(to writer: inout FieldWriter) {
    writer.write(.varint(1), self.call)
    switch self.answer {
    case .payload(let payload): payload.write(to: &writer, as: .bytes(2))
    case .refusal(let why): writer.writeEvenIfEmpty(.bytes(3), why)
    case nil: break
    }
  }
}

/// The `Replies` of a program: answers to calls, and counts of received and refused messages that need no reply.
package struct FastReplies: Hashable, Sendable {
  package var replies: [FastCallReply]
  package var receivedSendCount: UInt32
  package var refusedSendCount: UInt32

  package init(_ replies: [FastCallReply] = [], received: UInt32 = 0, refused: UInt32 = 0) {
    self.replies = replies
    self.receivedSendCount = received
    self.refusedSendCount = refused
  }

  fileprivate init(_ message: Blocktree_V1_Replies) {
    self.init(message.replies.map { FastCallReply($0) }, received: message.received, refused: message.refused)
  }

  fileprivate init(_ fields: consuming FieldReader) throws(UnsupportedEncoding) {
    self.init()
    while let key = fields.next() {
      switch key {
      case .bytes(1): self.replies.append(try FastCallReply(fields.message()))
      case .varint(2): self.receivedSendCount = try fields.uint32()
      case .varint(3): self.refusedSendCount = try fields.uint32()
      default: throw UnsupportedEncoding()
      }
    }
  }

  /// Encodes an `AttachRequest` with these replies.
  package func serializedAttachRequest() -> [UInt8] {
    let sizes = self.replies.map(\.byteCount)
    let byteCount =
      sizes.reduce(0) { $0 + FieldSize.of(byteCount: $1) } + FieldSize.of(self.receivedSendCount)
      + FieldSize.of(self.refusedSendCount)
    var writer = FieldWriter(reserving: byteCount + 8)
    writer.beginField(.bytes(3), byteCount: byteCount)
    for (reply, size) in zip(self.replies, sizes) {
      writer.beginField(.bytes(1), byteCount: size)
      reply.write(to: &writer)
    }
    writer.write(.varint(2), self.receivedSendCount)
    writer.write(.varint(3), self.refusedSendCount)
    return writer.bytes
  }
}

/// An `AttachRequest`: sent by a program that hosts services.
package enum FastHostingRequest: Sendable {
  case registration(Blocktree_V1_Registration)
  case replies(FastReplies)
  /// A request that this release does not know. The process must refuse it.
  case unknown

  /// - Throws: `BinaryDecodingError`.
  package init(serializedBytes bytes: [UInt8]) throws {
    do throws(UnsupportedEncoding) { self = .replies(try Self.decodeReplies(FieldReader(bytes))) } catch {
      self =
        switch try Blocktree_V1_AttachRequest(serializedBytes: bytes).request {
        case .registration(let registration): .registration(registration)
        case .reply(let reply): .replies(FastReplies([FastCallReply(reply)]))
        case .replies(let replies): .replies(FastReplies(replies))
        case nil: .unknown
        }
    }
  }

  private static func decodeReplies(_ fields: consuming FieldReader) throws(UnsupportedEncoding) -> FastReplies {
    guard case .bytes(3)? = fields.next() else { throw UnsupportedEncoding() }
    let replies = try fields.message()
    guard fields.next() == nil else { throw UnsupportedEncoding() }
    return try FastReplies(replies)
  }
}
