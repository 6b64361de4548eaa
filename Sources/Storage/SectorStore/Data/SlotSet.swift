// SPDX-License-Identifier: Apache-2.0

/// A set of slots. The slots of a very large file take far less memory here than in an array.
struct SlotSet: Sendable {
  /// For each 64 slots that include one of the set, a bit for each slot.
  private(set) var words: [UInt64: UInt64] = [:]
  private(set) var count = 0
  /// Whether a slot was added although it was in the set already.
  private(set) var hasDuplicate: Bool = false

  var isEmpty: Bool { self.count == 0 }

  /// Adds a slot that is not in the set.
  mutating func insert(_ slot: UInt64) { self.insert(1 << (slot & 63), word: slot >> 6) }

  /// Adds the slots of another set, which has none of this one.
  mutating func formUnion(_ other: SlotSet) {
    if self.isEmpty {
      (self.words, self.count) = (other.words, other.count)
      return
    }
    for (number, bits) in other.words { self.insert(bits, word: number) }
  }

  /// Removes the slots of another set.
  mutating func subtract(_ other: SlotSet) {
    for (number, bits) in other.words { _ = self.remove(bits, word: number) }
  }

  func containsAny(_ bits: UInt64, word number: UInt64) -> Bool { self.words[number, default: 0] & bits != 0 }

  /// Returns whether the slot was in the set.
  mutating func remove(_ slot: UInt64) -> Bool { self.remove(1 << (slot & 63), word: slot >> 6) }

  /// Divides this set into the slots that another set has, too, and the rest.
  func divided(by other: SlotSet) -> (common: SlotSet, rest: SlotSet) {
    if other.isEmpty { return (SlotSet(), self) }
    var (common, rest) = (SlotSet(), SlotSet())
    for (number, bits) in self.words {
      let shared = bits & other.words[number, default: 0]
      if shared != 0 { common.insert(shared, word: number) }
      if shared != bits { rest.insert(bits & ~shared, word: number) }
    }
    return (common, rest)
  }

  private mutating func insert(_ bits: UInt64, word number: UInt64) {
    let old: UInt64 = self.words[number, default: 0]
    if old & bits != 0 { self.hasDuplicate = true }
    self.words[number] = old | bits
    self.count += (bits & ~old).nonzeroBitCount
  }

  private mutating func remove(_ bits: UInt64, word number: UInt64) -> Bool {
    guard let old = self.words[number], old & bits != 0 else { return false }
    self.words[number] = old & ~bits == 0 ? nil : old & ~bits
    self.count -= (old & bits).nonzeroBitCount
    return true
  }
}
