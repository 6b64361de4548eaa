// SPDX-License-Identifier: Apache-2.0

internal import Support

/// ``FieldReader`` cannot read these bytes. They may be valid, so SwiftProtobuf must decide.
struct UnsupportedEncoding: Error {}

/// Reads the fields of a serialised protobuf message in order.
///
/// It knows the usual encoding of fields with numbers up to 15, and throws at anything else. The caller then uses
/// SwiftProtobuf. Bytes that this reader accepts have the same meaning to both.
struct FieldReader {
  private let bytes: [UInt8]
  private(set) var index: Int
  private let end: Int

  init(_ bytes: [UInt8]) { self.init(bytes, 0..<bytes.count) }

  private init(_ bytes: [UInt8], _ range: Range<Int>) {
    self.bytes = bytes
    self.index = range.lowerBound
    self.end = range.upperBound
  }

  /// The number and wire type of the next field; nil at the end. Read the value with the method for its type.
  mutating func next() -> FieldKey? {
    guard self.index < self.end else { return nil }
    defer { self.index += 1 }
    return FieldKey(rawValue: self.bytes[self.index])
  }

  mutating func uint64() throws(UnsupportedEncoding) -> UInt64 {
    // Longer varints are left to SwiftProtobuf. No real counter needs ten bytes.
    let end: Int = min(self.end, self.index + 9)
    let value: UInt64? = Varint.read {
      guard self.index < end else { return nil }
      self.index += 1
      return self.bytes[self.index - 1]
    }
    guard let value else { throw UnsupportedEncoding() }
    return value
  }

  mutating func uint32() throws(UnsupportedEncoding) -> UInt32 {
    guard let value = UInt32(exactly: try self.uint64()) else { throw UnsupportedEncoding() }
    return value
  }

  mutating func bool() throws(UnsupportedEncoding) -> Bool {
    switch try self.uint64() {
    case 0: false
    case 1: true
    default: throw UnsupportedEncoding()
    }
  }

  mutating func data() throws(UnsupportedEncoding) -> [UInt8] { Array(self.bytes[try self.lengthDelimitedRange()]) }

  mutating func string() throws(UnsupportedEncoding) -> String {
    let bytes = self.bytes[try self.lengthDelimitedRange()]
    // Most texts are ASCII. The validating initializer is not specialised, and takes several times as long.
    if bytes.allSatisfy({ $0 < 0x80 }) { return String(decoding: bytes, as: UTF8.self) }
    guard let text = String(validating: bytes, as: UTF8.self) else { throw UnsupportedEncoding() }
    return text
  }

  mutating func message() throws(UnsupportedEncoding) -> FieldReader {
    FieldReader(self.bytes, try self.lengthDelimitedRange())
  }

  mutating func lengthDelimitedRange() throws(UnsupportedEncoding) -> Range<Int> {
    let byteCount = try self.uint64()
    guard byteCount <= UInt64(self.end - self.index) else { throw UnsupportedEncoding() }
    let start = self.index
    self.index += Int(byteCount)
    return start..<self.index
  }
}

/// A field's number, up to 15, and its wire type, in their encoded form.
struct FieldKey: RawRepresentable, Hashable {
  let rawValue: UInt8

  init(rawValue: UInt8) { self.rawValue = rawValue }

  /// The key of a number or Boolean.
  static func varint(_ number: UInt8) -> FieldKey { FieldKey(rawValue: number << 3) }
  /// The key of a string, bytes or a message.
  static func bytes(_ number: UInt8) -> FieldKey { FieldKey(rawValue: number << 3 | 2) }

  static func ~= (pattern: FieldKey, value: FieldKey) -> Bool { pattern.rawValue == value.rawValue }
}
