// SPDX-License-Identifier: Apache-2.0

internal import Foundation

/// A `Payload`, as a plain value.
///
/// The types named `Fast…` represent the schema's most frequent messages as ordinary values. They are read and written
/// in one pass, several times as fast as by SwiftProtobuf, whose messages also preserve unknown fields. The bytes are
/// the same, and SwiftProtobuf still reads unusual encodings.
package struct FastPayload: Hashable, Sendable {
  package var typeName: String
  package var data: [UInt8]

  package init(typeName: String = "", data: [UInt8] = []) {
    self.typeName = typeName
    self.data = data
  }

  package init(_ message: Blocktree_V1_Payload) {
    self.init(typeName: message.typeName, data: Array(message.data))
  }

  init(_ fields: consuming FieldReader) throws(UnsupportedEncoding) {
    self.init()
    while let key = fields.next() {
      switch key {
      case .bytes(1): self.typeName = try fields.string()
      case .bytes(2): self.data = try fields.data()
      default: throw UnsupportedEncoding()
      }
    }
  }

  var byteCount: Int { FieldSize.of(self.typeName) + FieldSize.of(self.data) }

  func write(to writer: inout FieldWriter, as key: FieldKey) {
    writer.beginField(key, byteCount: self.byteCount)
    writer.write(.bytes(1), self.typeName)
    writer.write(.bytes(2), self.data)
  }
}

/// An `Origin`; see ``FastPayload``.
package struct FastOrigin: Hashable, Sendable {
  package var actor: String
  package var traceParent: String

  package init(actor: String = "", traceParent: String = "") {
    self.actor = actor
    self.traceParent = traceParent
  }

  package init(_ message: Blocktree_V1_Origin) {
    self.init(actor: message.actor, traceParent: message.traceParent)
  }

  init(_ fields: consuming FieldReader) throws(UnsupportedEncoding) {
    self.init()
    while let key = fields.next() {
      switch key {
      case .bytes(1): self.actor = try fields.string()
      case .bytes(2): self.traceParent = try fields.string()
      default: throw UnsupportedEncoding()
      }
    }
  }

  var byteCount: Int { FieldSize.of(self.actor) + FieldSize.of(self.traceParent) }

  func write(to writer: inout FieldWriter, as key: FieldKey) {
    writer.beginField(key, byteCount: self.byteCount)
    writer.write(.bytes(1), self.actor)
    writer.write(.bytes(2), self.traceParent)
  }
}
