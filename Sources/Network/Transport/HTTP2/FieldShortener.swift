// SPDX-License-Identifier: Apache-2.0

internal import NIOCore
internal import Support

/// Replaces each compressed name or value that is too long for nghttp2, which would end the whole connection.
///
/// The replacement still exceeds our limits, so its call fails. Like the original, it also exceeds the table that all
/// streams share, and so has the same effect on it (RFC 7541, 4.4).
struct FieldShortener {
  /// The fixed limit of nghttp2.
  private static let stringByteCountMax: Int = 64 << 10
  /// The same number as the length of a string (RFC 7541, 5.2).
  private static let replacementLength: [UInt8] = [0x7F, 0x81, 0xFF, 0x03]
  private static let integerByteCountMax: Int = 6

  /// The received bytes of an index or a length.
  private var integer: [UInt8] = []
  /// The strings of the present field that have not begun.
  private var stringCount: Int = 0
  /// The bytes that are left of the present string.
  private var restByteCount: Int = 0
  private var dropsString: Bool = false

  /// Takes the next part of a block of fields. Returns nil if it is malformed.
  mutating func shorten(_ fragment: ByteBuffer, isLast: Bool) -> ByteBuffer? {
    var input: ByteBuffer = fragment
    var output: ByteBuffer = ByteBufferAllocator().buffer(capacity: input.readableBytes)
    while let text = input.readSlice(length: min(self.restByteCount, input.readableBytes)) {
      self.restByteCount -= text.readableBytes
      if !self.dropsString { output.writeImmutableBuffer(text) }
      guard let byte = input.readInteger(as: UInt8.self) else { break }
      guard self.integer.count < Self.integerByteCountMax else { return nil }
      self.integer.append(byte)
      self.writeIntegerIfComplete(to: &output)
    }
    let isWithinField: Bool = !self.integer.isEmpty || self.stringCount > 0 || self.restByteCount > 0
    return isLast && isWithinField ? nil : output
  }

  private mutating func writeIntegerIfComplete(to output: inout ByteBuffer) {
    guard let first = self.integer.first, let last = self.integer.last else { return }
    let form: (mask: UInt8, isLiteral: Bool) = self.stringCount > 0 ? (0x7F, false) : Self.form(ofField: first)
    let isComplete: Bool = self.integer.count == 1 ? first & form.mask != form.mask : last < 0x80
    guard isComplete else { return }
    var rest: ArraySlice<UInt8> = self.integer.dropFirst()
    let value: Int = Int(first & form.mask) + Int(Varint.read { rest.popFirst() } ?? 0)
    self.dropsString = self.stringCount > 0 && value > Self.stringByteCountMax
    output.writeBytes(self.dropsString ? Self.replacementLength : self.integer)
    if self.dropsString { output.writeRepeatingByte(UInt8(ascii: "x"), count: Self.stringByteCountMax) }
    self.integer.removeAll(keepingCapacity: true)
    if self.stringCount > 0 {
      self.stringCount -= 1
      self.restByteCount = value
    } else if form.isLiteral {
      // Without an index, the name precedes the value.
      self.stringCount = value == 0 ? 2 : 1
    }
  }

  /// The bits of a field's first byte that belong to its integer, and whether strings follow (RFC 7541, 6).
  private static func form(ofField first: UInt8) -> (mask: UInt8, isLiteral: Bool) {
    switch first {
    case 0x80...: (0x7F, false)
    case 0x40...: (0x3F, true)
    case 0x20...: (0x1F, false)
    default: (0x0F, true)
    }
  }
}
