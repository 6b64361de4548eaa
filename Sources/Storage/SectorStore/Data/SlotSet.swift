// SPDX-License-Identifier: Apache-2.0

/// A set of slots. The slots of a very large file take far less memory here than in an array.
struct SlotSet: Sendable {
  /// For each 64 slots that include one of the set, a bit for each slot.
  private(set) var words: [UInt64: UInt64] = [:]
  private(set) var count = 0

  var isEmpty: Bool { self.count == 0 }

  /// Adds a slot that is not in the set.
  mutating func insert(_ slot: UInt64) { self.insert(1 << (slot & 63), word: slot >> 6) }

  /// Adds the slots of another set, which has none of this one.
  mutating func formUnion(_ other: SlotSet) {
    if self.isEmpty {
      self = other
      return
    }
    for (number, bits) in other.words { self.insert(bits, word: number) }
  }

  func contains(_ slot: UInt64) -> Bool { self.words[slot >> 6, default: 0] & (1 << (slot & 63)) != 0 }

  /// Returns whether the slot was in the set.
  mutating func remove(_ slot: UInt64) -> Bool {
    guard self.contains(slot) else { return false }
    let rest = self.words[slot >> 6, default: 0] & ~(1 << (slot & 63))
    self.words[slot >> 6] = rest == 0 ? nil : rest
    self.count -= 1
    return true
  }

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
    assert(self.words[number, default: 0] & bits == 0)
    self.words[number, default: 0] |= bits
    self.count += bits.nonzeroBitCount
  }
}
