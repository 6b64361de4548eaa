// SPDX-License-Identifier: Apache-2.0

/// A histogram of durations in microseconds. Its size does not depend on the number of operations.
package struct DurationHistogram: Hashable, Sendable {
  /// Eight ranges for each power of two, up to 19 hours. Longer durations count in the last range.
  private static let rangeCount = 272

  /// Number of operations in each range. Empty before the first operation.
  private var counts: [UInt64] = []
  package private(set) var count: UInt64 = 0
  package private(set) var slowestMicroseconds: UInt64 = 0

  package init() {}

  package mutating func add(_ microseconds: UInt64) {
    if self.counts.isEmpty { self.counts = Array(repeating: 0, count: Self.rangeCount) }
    self.counts[Self.rangeIndex(of: microseconds)] += 1
    self.count += 1
    self.slowestMicroseconds = max(self.slowestMicroseconds, microseconds)
  }

  /// The median, exact below 16 microseconds, and to a sixteenth beyond; 0 without any operation.
  package var medianMicroseconds: UInt64 {
    var rest = (self.count + 1) / 2
    for (index, count) in self.counts.enumerated() {
      if count >= rest { return min(Self.middle(of: index), self.slowestMicroseconds) }
      rest -= count
    }
    return 0
  }

  private static func rangeIndex(of time: UInt64) -> Int {
    guard time >= 8 else { return Int(time) }
    let exponent = 63 - time.leadingZeroBitCount
    return min((exponent - 2) * 8 + Int(time >> (exponent - 3) & 7), self.rangeCount - 1)
  }

  private static func middle(of range: Int) -> UInt64 {
    guard range >= 8 else { return UInt64(range) }
    let shift = range / 8 - 1
    return UInt64(8 + range % 8) << shift + (1 << shift) / 2
  }
}
