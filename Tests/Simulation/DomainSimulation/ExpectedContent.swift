// SPDX-License-Identifier: Apache-2.0

import Glibc

/// The bytes that a file must have after writes and truncations.
struct ExpectedContent: Sendable {
  private(set) var bytes: [UInt8] = []

  var size: Int { self.bytes.count }

  mutating func resize(to size: Int) {
    if size < self.size {
      self.bytes.removeLast(self.size - size)
    } else {
      self.bytes += [UInt8](repeating: 0, count: size - self.size)
    }
  }

  mutating func write(_ data: [UInt8], at offset: Int) {
    self.resize(to: max(self.size, offset + data.count))
    self.bytes.replaceSubrange(offset..<offset + data.count, with: data)
  }

  /// Describes how the result of a read is wrong; nil if it is right.
  ///
  /// - Parameter range: the requested range, which may extend beyond the end.
  func mismatch(of found: [UInt8], in range: Range<Int>) -> String? {
    let expected = Array(self.bytes[range.clamped(to: self.bytes.indices)])
    guard found.count == expected.count else { return "got \(found.count) bytes, not \(expected.count)" }
    // This module is usually not optimized, so comparing single bytes is slow.
    guard memcmp(found, expected, found.count) != 0,
      let index = found.indices.first(where: { found[$0] != expected[$0] })
    else { return nil }
    return "byte \(range.lowerBound + index) is \(found[index]), not \(expected[index])"
  }
}
