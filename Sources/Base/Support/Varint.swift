// SPDX-License-Identifier: Apache-2.0

/// The variable-length integers of protobuf: seven bits in each byte, the lowest first.
@usableFromInline package enum Varint {
  /// Reads one integer. Bits beyond the 64th are dropped.
  ///
  /// - Parameter nextByte: takes the next byte of the input; nil at its end.
  /// - Returns: nil if the integer does not end within the input, or within ten bytes.
  @inlinable @inline(__always) package static func read(nextByte: () -> UInt8?) -> UInt64? {
    var (value, shift): (UInt64, UInt64) = (0, 0)
    while shift < 64, let byte = nextByte() {
      value |= UInt64(byte & 0x7f) &<< shift
      if byte < 0x80 { return value }
      shift &+= 7
    }
    return nil
  }
}
