// SPDX-License-Identifier: Apache-2.0

internal import SwiftProtobuf

/// A `Message` to a program that hosts a service; see ``FastPayload``.
package struct FastMessage: Hashable, Sendable {
  package var call: UInt64 = 0
  package var service = ""
  package var sender = ""
  package var payload = FastPayload()
  package var timeLeftMs: UInt32 = 0
  package var origin: FastOrigin?

  package init() {}

  package init(_ message: Blocktree_V1_Message) {
    self.call = message.call
    self.service = message.service
    self.sender = message.sender
    self.payload = FastPayload(message.payload)
    self.timeLeftMs = message.timeLeftMs
    self.origin = message.hasOrigin ? FastOrigin(message.origin) : nil
  }

  init(_ fields: consuming FieldReader) throws(UnsupportedEncoding) {
    var hasPayload = false
    while let key = fields.next() {
      switch key {
      case .varint(1): self.call = try fields.uint64()
      case .bytes(2): self.service = try fields.string()
      case .bytes(3): self.sender = try fields.string()
      case .bytes(4) where !hasPayload:
        self.payload = try FastPayload(fields.message())
        hasPayload = true
      case .varint(5): self.timeLeftMs = try fields.uint32()
      case .bytes(6) where self.origin == nil: self.origin = try FastOrigin(fields.message())
      default: throw UnsupportedEncoding()
      }
    }
  }

  /// The encoded message, without the response around it.
  package func serializedBytes() -> [UInt8] {
    let payloadSize = FieldSize.of(byteCount: self.payload.byteCount)
    let originSize = self.origin.map { FieldSize.of(byteCount: $0.byteCount) } ?? 0
    var writer = FieldWriter(
      reserving: payloadSize + originSize + self.service.utf8.count + self.sender.utf8.count + 24)
    writer.write(.varint(1), self.call)
    writer.write(.bytes(2), self.service)
    writer.write(.bytes(3), self.sender)
    self.payload.write(to: &writer, as: .bytes(4))
    writer.write(.varint(5), self.timeLeftMs)
    self.origin?.write(to: &writer, as: .bytes(6))
    return writer.bytes
  }
}

/// An `AttachResponse`: sent to a program that hosts services.
package enum FastHostingResponse: Sendable {
  case registered(Blocktree_V1_Registered)
  case messages([FastMessage])
  /// A response that this release does not know. The program must treat it as malformed.
  case unknown

  /// - Throws: `BinaryDecodingError`.
  package init(serializedBytes bytes: [UInt8]) throws {
    do throws(UnsupportedEncoding) { self = .messages(try Self.messages(FieldReader(bytes))) } catch {
      self =
        switch try Blocktree_V1_AttachResponse(serializedBytes: bytes).response {
        case .registered(let registered): .registered(registered)
        case .message(let message): .messages([FastMessage(message)])
        case .messages(let batch): .messages(batch.messages.map { FastMessage($0) })
        case nil: .unknown
        }
    }
  }

  private static func messages(_ fields: consuming FieldReader) throws(UnsupportedEncoding) -> [FastMessage] {
    guard case .bytes(3)? = fields.next() else { throw UnsupportedEncoding() }
    var batch = try fields.message()
    guard fields.next() == nil else { throw UnsupportedEncoding() }
    var messages: [FastMessage] = []
    while let key = batch.next() {
      guard case .bytes(1) = key else { throw UnsupportedEncoding() }
      messages.append(try FastMessage(batch.message()))
    }
    return messages
  }

  /// Encodes a response with several messages, which are already serialised.
  package static func serializedBytes(messages: [[UInt8]]) -> [UInt8] {
    let byteCount = messages.reduce(0) { $0 + FieldSize.of(byteCount: $1.count) }
    var writer = FieldWriter(reserving: byteCount + 8)
    writer.beginField(.bytes(3), byteCount: byteCount)
    for message in messages {
      writer.beginField(.bytes(1), byteCount: message.count)
      writer.append(message)
    }
    return writer.bytes
  }

  /// Encodes a response with one message, for a program that does not accept batches.
  package static func serializedBytes(message: [UInt8]) -> [UInt8] {
    var writer = FieldWriter(reserving: message.count + 8)
    writer.beginField(.bytes(2), byteCount: message.count)
    writer.append(message)
    return writer.bytes
  }
}
