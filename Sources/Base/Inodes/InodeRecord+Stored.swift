// SPDX-License-Identifier: Apache-2.0

internal import Trust

// Parses records without SwiftProtobuf's outer messages, which allocate and copy each part, signature and digest twice.

extension InodeRecord {
  /// Parses a record with its fields in the order in which we write them. Does not check that its parts belong
  /// together. Returns nil if the record is invalid, or has another encoding.
  init?(usualEncoding bytes: [UInt8]) {
    var fields: OrderedFields = OrderedFields(index: 0, end: bytes.count)
    guard let file = fields.message(1, in: bytes).flatMap({ FileID(fields: $0, in: bytes) }),
      let version = fields.number(2, in: bytes), let content: Signed<ContentPart> = fields.signedPart(3, in: bytes),
      let attributes: Signed<AttributesPart> = fields.signedPart(4, in: bytes),
      let links: Signed<LinksPart> = fields.signedPart(5, in: bytes), let acceptance = fields.acceptance(6, in: bytes),
      fields.isAtEnd
    else { return nil }
    self.init(
      fileID: file, version: Version(version), content: content, attributes: attributes, links: links,
      acceptance: acceptance)
  }
}

extension OrderedFields {
  fileprivate mutating func signedPart<Part>(_ field: Int, in bytes: [UInt8]) -> Signed<Part>? {
    guard var fields = self.message(field, in: bytes), let body = fields.range(1, in: bytes),
      let signature = fields.signature(2, in: bytes), let signer = fields.digest(3, in: bytes), fields.isAtEnd
    else { return nil }
    return try? Signed(body: Array(bytes[body]), signature: signature, signer: signer)
  }

  fileprivate mutating func acceptance(_ field: Int, in bytes: [UInt8]) -> Acceptance? {
    guard var fields = self.message(field, in: bytes), let signature = fields.signature(1, in: bytes),
      let signer = fields.digest(2, in: bytes), let accepted = fields.number(3, in: bytes), fields.isAtEnd
    else { return nil }
    return Acceptance(signature: signature, signer: signer, accepted: Int64(bitPattern: accepted))
  }

  private mutating func signature(_ field: Int, in bytes: [UInt8]) -> BatchSignature? {
    guard var fields = self.message(field, in: bytes), let encoded = fields.range(1, in: bytes), fields.isAtEnd else {
      return nil
    }
    return try? BatchSignature(encoded: Array(bytes[encoded]))
  }

  private mutating func digest(_ field: Int, in bytes: [UInt8]) -> Digest32? {
    self.range(field, in: bytes).flatMap { Digest32(bytes: bytes[$0]) }
  }
}
