// SPDX-License-Identifier: Apache-2.0

/// The unread fields of a protobuf message. If the next field is not the wanted one, or is malformed, a method returns
/// nil and reads nothing.
struct OrderedFields {
  var index: Int
  let end: Int

  var isAtEnd: Bool { self.index == self.end }

  mutating func number(_ field: UInt8, in bytes: [UInt8]) -> UInt64? {
    guard let (value, next) = self.varint(after: field << 3, in: bytes) else { return nil }
    self.index = next
    return value
  }

  /// Reads a field with bytes or a message, and returns the indexes of its content.
  mutating func range(_ field: UInt8, in bytes: [UInt8]) -> Range<Int>? {
    guard let (count, start) = self.varint(after: field << 3 | 2, in: bytes), count <= UInt64(self.end - start) else {
      return nil
    }
    self.index = start + Int(count)
    return start..<self.index
  }

  private func varint(after tag: UInt8, in bytes: [UInt8]) -> (value: UInt64, next: Int)? {
    guard self.index < self.end, bytes[self.index] == tag else { return nil }
    var (value, shift): (UInt64, UInt64) = (0, 0)
    for index in self.index + 1..<self.end {
      let byte = bytes[index]
      // The tenth byte has room for only one bit.
      guard shift < 63 || byte <= 1 else { return nil }
      value |= UInt64(byte & 0x7f) &<< shift
      if byte < 0x80 { return (value, index + 1) }
      shift += 7
    }
    return nil
  }
}
