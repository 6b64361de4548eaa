// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema

// File times are nanoseconds since 1970 UTC in 128 bits, because some filesystems store times before 1678 and after
// 2262, which 64 bits cannot hold. The schema's 64-bit fields then have the nearest possible value, with the exact
// `FileTime` beside them.

extension Blocktree_V1_FileTime {
  package init(nanoseconds: Int128) {
    self.init()
    let (quotient, remainder) = nanoseconds.quotientAndRemainder(dividingBy: 1_000_000_000)
    self.seconds = Int64(clamping: remainder < 0 ? quotient - 1 : quotient)
    self.nanoseconds = UInt32(remainder < 0 ? remainder + 1_000_000_000 : remainder)
  }

  /// The exact time if a 64-bit field cannot hold it, otherwise nil.
  package static func beyondInt64(nanoseconds: Int128) -> Self? {
    Int64(exactly: nanoseconds) == nil ? Self(nanoseconds: nanoseconds) : nil
  }

  /// The time in nanoseconds since 1970 UTC.
  package func time() throws(RecordError) -> Int128 {
    guard self.nanoseconds < 1_000_000_000 else { throw .malformed("nanoseconds") }
    return Int128(self.seconds) * 1_000_000_000 + Int128(self.nanoseconds)
  }
}
