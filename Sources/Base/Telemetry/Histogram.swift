// SPDX-License-Identifier: Apache-2.0

/// The distribution of values over buckets, and their sum.
package struct Histogram: Hashable, Sendable {
  /// For durations in seconds, from a tenth of a millisecond to ten seconds.
  package static let durationBounds: [Double] = [
    0.0001, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 10,
  ]
  package static let boundCountMax = 64

  /// The inclusive upper bounds of the buckets, ascending. One more bucket has no upper bound.
  package let bounds: [Double]
  /// The count of each bucket. Not cumulative. The last one has the values above all bounds.
  package private(set) var counts: [UInt64]
  package private(set) var sum = 0.0

  /// - Parameter bounds: in any order. Infinite values, NaN and duplicates are ignored, and so are the largest bounds
  ///   beyond ``boundCountMax``.
  package init(bounds: [Double]) {
    let sorted = Set(bounds.filter(\.isFinite)).sorted().prefix(Self.boundCountMax)
    self.bounds = Array(sorted)
    self.counts = Array(repeating: 0, count: sorted.count + 1)
  }

  package var count: UInt64 { self.counts.reduce(0, &+) }

  /// Adds a value. NaN is ignored.
  package mutating func record(_ value: Double) {
    guard !value.isNaN else { return }
    // With so few bounds, a linear search is fastest.
    let index = self.bounds.firstIndex { value <= $0 } ?? self.bounds.count
    self.counts[index] &+= 1
    self.sum += value
  }
}
