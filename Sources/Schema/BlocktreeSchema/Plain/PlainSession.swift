// SPDX-License-Identifier: Apache-2.0

internal import SwiftProtobuf

/// A `RelayServiceSessionRequest`; see ``FastPayload``.
package struct FastMessageSessionRequest: Sendable {
  /// An `OutgoingMessage`.
  package struct Message: Hashable, Sendable {
    package var id: UInt64 = 0
    package var address: UInt32 = 0
    package var payload = FastPayload()
    package var timeoutMs: UInt32 = 0
    package var isCall = false
    package var origin: FastOrigin?

    package init() {}
  }

  /// Usually empty: each service is named only once in a session.
  package var newDestinations: [Blocktree_V1_ServiceAddress] = []
  package var messages: [Message] = []
  package var acceptsResultsOfSends = false
  /// False if the fast parser has read the request, because it accepts only known fields.
  package private(set) var mayHaveUnknownFields: Bool = false

  package init() {}

  /// - Throws: `BinaryDecodingError`.
  package init(serializedBytes bytes: [UInt8]) throws {
    do throws(UnsupportedEncoding) {
      self.init()
      var fields = FieldReader(bytes)
      while let key = fields.next() {
        guard case .bytes(2) = key else { throw UnsupportedEncoding() }
        self.messages.append(try Message(fields.message()))
      }
    } catch {
      let request = try Blocktree_V1_RelayServiceSessionRequest(serializedBytes: bytes)
      self.newDestinations = request.addresses
      self.messages = request.messages.map(Message.init)
      self.acceptsResultsOfSends = request.takesResultsOfSends
      self.mayHaveUnknownFields = true
    }
  }

  package func serializedBytes() throws -> [UInt8] {
    let sizes = self.messages.map(\.messageByteCount)
    var writer = FieldWriter(reserving: sizes.reduce(0) { $0 + FieldSize.of(byteCount: $1) })
    if !self.newDestinations.isEmpty {
      // Concatenated parts of a protobuf message form one message.
      writer.append(
        try Blocktree_V1_RelayServiceSessionRequest.with { $0.addresses = self.newDestinations }.serializedBytes())
    }
    for (message, byteCount) in zip(self.messages, sizes) {
      writer.beginField(.bytes(2), byteCount: byteCount)
      message.writeMessage(to: &writer)
    }
    writer.write(.varint(3), self.acceptsResultsOfSends)
    return writer.bytes
  }
}

extension FastMessageSessionRequest.Message {
  fileprivate init(_ message: Blocktree_V1_OutgoingMessage) {
    self.id = message.id
    self.address = message.address
    self.payload = FastPayload(message.payload)
    self.timeoutMs = message.timeoutMs
    self.isCall = message.isCall
    self.origin = message.hasOrigin ? FastOrigin(message.origin) : nil
  }

  fileprivate init(_ fields: consuming FieldReader) throws(UnsupportedEncoding) {
    var hasPayload = false
    while let key = fields.next() {
      switch key {
      case .varint(1): self.id = try fields.uint64()
      case .varint(2): self.address = try fields.uint32()
      case .bytes(3) where !hasPayload:
        self.payload = try FastPayload(fields.message())
        hasPayload = true
      case .varint(4): self.timeoutMs = try fields.uint32()
      case .varint(5): self.isCall = try fields.bool()
      case .bytes(6) where self.origin == nil: self.origin = try FastOrigin(fields.message())
      default: throw UnsupportedEncoding()
      }
    }
  }

  fileprivate var messageByteCount: Int {
    FieldSize.of(self.id) + FieldSize.of(self.address) + FieldSize.of(byteCount: self.payload.byteCount)
      + FieldSize.of(self.timeoutMs) + FieldSize.of(self.isCall)
      + (self.origin.map { FieldSize.of(byteCount: $0.byteCount) } ?? 0)
  }

  fileprivate func writeMessage(to writer: inout FieldWriter) {
    writer.write(.varint(1), self.id)
    writer.write(.varint(2), self.address)
    self.payload.write(to: &writer, as: .bytes(3))
    writer.write(.varint(4), self.timeoutMs)
    writer.write(.varint(5), self.isCall)
    self.origin?.write(to: &writer, as: .bytes(6))
  }
}

/// A `RelayServiceSessionResponse`; see ``FastPayload``.
package struct FastMessageSessionResponse: Sendable {
  /// A `MessageResult`.
  package struct Result: Sendable {
    package enum Outcome: Sendable {
      case payload(FastPayload)
      case failure(Blocktree_V1_Failure)
    }

    package var id: UInt64
    /// Nil for an outcome that this release does not know.
    package var outcome: Outcome?

    package init(id: UInt64, _ outcome: Outcome?) {
      self.id = id
      self.outcome = outcome
    }
  }

  package var results: [Result] = []
  package var acceptedSendCount: UInt32 = 0

  package init() {}

  /// - Throws: `BinaryDecodingError`.
  package init(serializedBytes bytes: [UInt8]) throws {
    do throws(UnsupportedEncoding) {
      self.init()
      var fields = FieldReader(bytes)
      while let key = fields.next() {
        switch key {
        case .bytes(1): self.results.append(try Result(fields.message()))
        case .varint(2): self.acceptedSendCount = try fields.uint32()
        default: throw UnsupportedEncoding()
        }
      }
    } catch {
      let response = try Blocktree_V1_RelayServiceSessionResponse(serializedBytes: bytes)
      self.results = response.results.map(Result.init)
      self.acceptedSendCount = response.accepted
    }
  }

  package func serializedBytes() throws -> [UInt8] {
    var writer = FieldWriter(reserving: self.results.reduce(8) { $0 + $1.resultSizeHint })
    for result in self.results { try result.writeResult(to: &writer) }
    writer.write(.varint(2), self.acceptedSendCount)
    return writer.bytes
  }
}

extension FastMessageSessionResponse.Result {
  fileprivate init(_ message: Blocktree_V1_MessageResult) {
    let outcome: Outcome? =
      switch message.result {
      case .payload(let payload): .payload(FastPayload(payload))
      case .failure(let failure): .failure(failure)
      case nil: nil
      }
    self.init(id: message.id, outcome)
  }

  /// Failures are rare, so SwiftProtobuf reads them.
  fileprivate init(_ fields: consuming FieldReader) throws(UnsupportedEncoding) {
    self.init(id: 0, nil)
    while let key = fields.next() {
      switch key {
      case .varint(1): self.id = try fields.uint64()
      case .bytes(2) where self.outcome == nil: self.outcome = .payload(try FastPayload(fields.message()))
      default: throw UnsupportedEncoding()
      }
    }
  }

  fileprivate var resultSizeHint: Int {
    if case .payload(let payload)? = self.outcome { payload.byteCount + 24 } else { 256 }
  }

  fileprivate func writeResult(to writer: inout FieldWriter) throws {
    guard case .payload(let payload)? = self.outcome else {
      let message =
        try Blocktree_V1_MessageResult.with {
          $0.id = self.id
          if case .failure(let failure)? = self.outcome { $0.failure = failure }
        }.serializedBytes() as [UInt8]
      writer.beginField(.bytes(1), byteCount: message.count)
      return writer.append(message)
    }
    writer.beginField(.bytes(1), byteCount: FieldSize.of(self.id) + FieldSize.of(byteCount: payload.byteCount))
    writer.write(.varint(1), self.id)
    payload.write(to: &writer, as: .bytes(2))
  }
}
