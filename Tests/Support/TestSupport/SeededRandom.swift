// SPDX-License-Identifier: Apache-2.0

/// Random numbers that follow from a seed, so that a failed test can be repeated: SplitMix64, from Steele, Lea and
/// Flood, "Fast splittable pseudorandom number generators", 2014.
package struct SeededRandom: RandomNumberGenerator, Sendable {
  package let seed: UInt64
  private var state: UInt64

  package init(seed: UInt64) {
    self.seed = seed
    self.state = seed
  }

  /// For a test without a seed argument: uses the seed of the run. Two such generators give the same numbers.
  package init() { self.init(seed: Seeds.wanted ?? Seeds.run) }

  package mutating func next() -> UInt64 {
    self.state &+= 0x9e37_79b9_7f4a_7c15
    var mixed = self.state
    mixed = (mixed ^ (mixed >> 30)) &* 0xbf58_476d_1ce4_e5b9
    mixed = (mixed ^ (mixed >> 27)) &* 0x94d0_49bb_1331_11eb
    return mixed ^ (mixed >> 31)
  }

  package mutating func bool() -> Bool { self.next() & 1 == 1 }
  package mutating func chance(_ percent: Int) -> Bool { self.next() % 100 < UInt64(percent) }
  package mutating func number(_ range: ClosedRange<Int>) -> Int { Int.random(in: range, using: &self) }
  package mutating func bytes(_ count: Int) -> [UInt8] {
    (0..<count).map { _ in UInt8(truncatingIfNeeded: self.next()) }
  }
}
