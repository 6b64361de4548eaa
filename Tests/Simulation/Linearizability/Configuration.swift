// SPDX-License-Identifier: Apache-2.0

/// A set of integers from 0 up to a fixed count.
struct Bits {
  private(set) var words: [UInt64]
  /// All words from this index on have always been zero, so scans can stop here.
  private var highWater = 0

  init(count: Int) { self.words = Array(repeating: 0, count: (count + 63) / 64) }

  subscript(index: Int) -> Bool {
    get { self.words[index >> 6] & (1 << UInt64(index & 63)) != 0 }
    set {
      let bit: UInt64 = 1 << UInt64(index & 63)
      guard newValue else {
        self.words[index >> 6] &= ~bit
        return
      }
      self.words[index >> 6] |= bit
      self.highWater = max(self.highWater, (index >> 6) + 1)
    }
  }

  /// The index after the last word that is not zero.
  var end: Int {
    var end = self.highWater
    while end > 0, self.words[end - 1] == 0 { end -= 1 }
    return end
  }

  /// Whether this set contains all members of another set, except the ignored ones. `other` has the other set's words
  /// without trailing zeros.
  func contains(_ other: [UInt64], except isIgnored: (Int) -> Bool) -> Bool {
    for (index, word) in other.enumerated() {
      var missing = word & ~self.words[index]
      while missing != 0 {
        if !isIgnored((index << 6) + missing.trailingZeroBitCount) { return false }
        missing &= missing - 1
      }
    }
    return true
  }
}

/// The set of completed operations that were placed, and the state after them.
///
/// Usually the set is a full prefix with a few later operations, so only the words in between are stored. Most often
/// that is a single word, which needs no array.
struct Configuration: Hashable {
  private let state: Int
  private let firstWord: Int
  private let word: UInt64
  private let rest: [UInt64]

  /// All operations before `first` are placed, and `first` is not.
  init(_ placed: Bits, from first: Int, state: Int) {
    self.state = state
    self.firstWord = first >> 6
    self.word = placed.words[self.firstWord]
    // One slow operation can have many placed operations far behind it, with empty words in between: find the last
    // word.
    let second = self.firstWord + 1
    self.rest = Array(placed.words[second..<max(placed.end, second)])
  }
}
