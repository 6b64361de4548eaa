// SPDX-License-Identifier: Apache-2.0

/// Writes the bytes that get signed, and the small files of this module.
///
/// The encoding is one version byte, a label that names the kind of content, and its fields in a fixed order. Integers
/// are big-endian with a fixed width. Byte strings and texts are preceded by a 32-bit length, lists by a 32-bit count.
/// Sets are written in ascending order. So equal values have equal bytes, and different values have different bytes.
package struct CanonicalWriter {
  fileprivate static let version: UInt8 = 1

  package private(set) var bytes: [UInt8]

  package init(label: String) {
    self.bytes = [Self.version]
    self.write(label)
  }

  package mutating func write(_ value: some FixedWidthInteger & UnsignedInteger) {
    Swift.withUnsafeBytes(of: value.bigEndian) { self.bytes.append(contentsOf: $0) }
  }

  package mutating func write(bytes: [UInt8]) {
    self.write(UInt32(bytes.count))
    self.bytes.append(contentsOf: bytes)
  }

  package mutating func write(_ text: String) {
    self.write(bytes: Array(text.utf8))
  }

  package mutating func write(_ digest: Digest32) {
    digest.withUnsafeBytes { self.bytes.append(contentsOf: $0) }
  }

  package mutating func write(count: Int) {
    self.write(UInt32(count))
  }
}

/// Reads `CanonicalWriter`'s encoding. Checks every length and count against a limit before it allocates memory.
package struct CanonicalReader {
  private var rest: ArraySlice<UInt8>

  /// Checks version and label.
  package init(_ bytes: [UInt8], label: String) throws(TrustError) {
    self.rest = bytes[...]
    guard let first = self.rest.popFirst() else { throw .malformed }
    // Without the label, the first byte is no version.
    guard try self.bytes(countMax: 64).elementsEqual(label.utf8) else { throw .malformed }
    guard first == CanonicalWriter.version else { throw .unknownVersion }
  }

  package mutating func integer<Value: FixedWidthInteger & UnsignedInteger>(
    _: Value.Type = Value.self
  ) throws(TrustError) -> Value {
    let byteCount = Value.bitWidth / 8
    guard self.rest.count >= byteCount else { throw .malformed }
    defer { self.rest.removeFirst(byteCount) }
    return self.rest.prefix(byteCount).reduce(0) { $0 << 8 | Value($1) }
  }

  package mutating func bytes(countMax: Int) throws(TrustError) -> [UInt8] {
    let count = Int(try self.integer(UInt32.self))
    guard count <= countMax else { throw .tooLong }
    guard count <= self.rest.count else { throw .malformed }
    defer { self.rest.removeFirst(count) }
    return Array(self.rest.prefix(count))
  }

  package mutating func text(byteCountMax: Int) throws(TrustError) -> String {
    guard let text = String(validating: try self.bytes(countMax: byteCountMax), as: UTF8.self) else { throw .malformed }
    return text
  }

  package mutating func digest() throws(TrustError) -> Digest32 {
    guard let digest = Digest32(bytes: self.rest.prefix(Digest32.byteCount)) else { throw .malformed }
    self.rest.removeFirst(Digest32.byteCount)
    return digest
  }

  package mutating func count(max: Int) throws(TrustError) -> Int {
    let count = Int(try self.integer(UInt32.self))
    guard count <= max else { throw .tooLong }
    return count
  }

  package mutating func flag() throws(TrustError) -> Bool {
    switch try self.integer(UInt8.self) {
    case 0: false
    case 1: true
    default: throw .malformed
    }
  }

  /// Whether all bytes have been read.
  package var isAtEnd: Bool { self.rest.isEmpty }

  package func requireAtEnd() throws(TrustError) {
    guard self.isAtEnd else { throw .malformed }
  }
}
