// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema

// The schema's 64-bit fields have the nearest possible time. If that is not exact, a `FileTime` message is beside them.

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

  package func time() throws(RecordError) -> FileTime {
    guard self.nanoseconds < 1_000_000_000 else { throw .malformed("nanoseconds") }
    return FileTime(sinceEpoch: Int128(self.seconds) * 1_000_000_000 + Int128(self.nanoseconds))
  }
}
