// SPDX-License-Identifier: Apache-2.0

/// A file's modification or access time, in nanoseconds since 1970 UTC.
///
/// Some filesystems store times before 1678 and after 2262, which need more than 64 bits. The value is kept in two
/// words because Swift 6.3 miscompiles async calls that pass an `Int128`, even inside a struct.
package struct FileTime: Hashable, Sendable, ExpressibleByIntegerLiteral {
  private let high: Int64
  private let low: UInt64

  package init(sinceEpoch: Int128) {
    self.high = Int64(sinceEpoch >> 64)
    self.low = UInt64(truncatingIfNeeded: sinceEpoch)
  }

  package init(nanoseconds: Int64) { self.init(sinceEpoch: Int128(nanoseconds)) }

  package init(integerLiteral nanoseconds: Int128) { self.init(sinceEpoch: nanoseconds) }

  /// The exact number of nanoseconds, for arithmetic.
  package var sinceEpoch: Int128 { Int128(self.high) << 64 | Int128(self.low) }

  /// The nearest time that fits into 64 bits.
  package var nanoseconds: Int64 { Int64(clamping: self.sinceEpoch) }
}
