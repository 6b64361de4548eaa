// SPDX-License-Identifier: Apache-2.0

/// Takes fields from the front of bytes, without copying. A method returns nil if too few bytes remain.
package struct BinaryFieldReader {
  package private(set) var bytes: ArraySlice<UInt8>

  package init(bytes: ArraySlice<UInt8>) { self.bytes = bytes }

  package mutating func take(_ count: Int) -> ArraySlice<UInt8>? {
    guard count >= 0, self.bytes.count >= count else { return nil }
    defer { self.bytes = self.bytes.dropFirst(count) }
    return self.bytes.prefix(count)
  }

  /// Reads a little-endian number of at most 8 bytes.
  package mutating func number(_ byteCount: Int) -> UInt64? {
    self.take(byteCount)?.reversed().reduce(0) { $0 << 8 | UInt64($1) }
  }

  /// Takes elements that are preceded by their number (4 bytes).
  mutating func counted(elementSize: Int = 1) -> ArraySlice<UInt8>? {
    guard let count = self.number(4) else { return nil }
    return self.take(Int(count) * elementSize)
  }
}
