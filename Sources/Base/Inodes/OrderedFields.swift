// SPDX-License-Identifier: Apache-2.0

internal import Support

/// The unread fields of a protobuf message, for readers that expect them in the order of their numbers.
///
/// If the next field is not the wanted one, or is malformed, a method returns nil and reads nothing. So a reader must
/// check ``isAtEnd`` before it trusts the result. Field numbers must be below 2,048.
struct OrderedFields {
  var index: Int
  let end: Int

  var isAtEnd: Bool { self.index == self.end }

  mutating func number(_ field: Int, in bytes: [UInt8]) -> UInt64? {
    guard let (value, next) = self.varint(after: field << 3, in: bytes) else { return nil }
    self.index = next
    return value
  }

  /// Reads a field with bytes or a message, and returns the indexes of its content.
  mutating func range(_ field: Int, in bytes: [UInt8]) -> Range<Int>? {
    guard let (count, start) = self.varint(after: field << 3 | 2, in: bytes), count <= UInt64(self.end - start) else {
      return nil
    }
    self.index = start + Int(count)
    return start..<self.index
  }

  mutating func message(_ field: Int, in bytes: [UInt8]) -> OrderedFields? {
    self.range(field, in: bytes).map { OrderedFields(index: $0.lowerBound, end: $0.upperBound) }
  }

  mutating func skipNumbers(_ fields: ClosedRange<Int>, in bytes: [UInt8]) {
    for field in fields { _ = self.number(field, in: bytes) }
  }

  mutating func skipFixed64(_ field: Int, in bytes: [UInt8]) {
    if let start = self.index(after: field << 3 | 1, in: bytes), self.end - start >= 8 { self.index = start + 8 }
  }

  private func index(after tag: Int, in bytes: [UInt8]) -> Int? {
    if tag < 0x80 { return self.index < self.end && bytes[self.index] == tag ? self.index + 1 : nil }
    guard self.end - self.index >= 2, bytes[self.index] == tag & 0x7f | 0x80, bytes[self.index + 1] == tag >> 7 else {
      return nil
    }
    return self.index + 2
  }

  private func varint(after tag: Int, in bytes: [UInt8]) -> (value: UInt64, next: Int)? {
    guard let start = self.index(after: tag, in: bytes) else { return nil }
    var next: Int = start
    let value: UInt64? = Varint.read {
      guard next < self.end else { return nil }
      next += 1
      return bytes[next - 1]
    }
    // The tenth byte has room for only one bit.
    guard let value, next - start < 10 || bytes[next - 1] <= 1 else { return nil }
    return (value, next)
  }
}

extension FileID {
  /// Reads a `FileId` message. Returns nil if it is invalid, or has an unusual encoding.
  init?(fields message: OrderedFields, in bytes: [UInt8]) {
    var fields: OrderedFields = message
    guard let generation = fields.number(1, in: bytes), let inode = fields.number(2, in: bytes), fields.isAtEnd,
      generation > 0, inode > 0
    else { return nil }
    self.init(generation: Generation(generation), inode: InodeNumber(inode))
  }
}
