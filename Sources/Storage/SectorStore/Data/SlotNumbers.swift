// SPDX-License-Identifier: Apache-2.0

/// A set of slots of sectors, and one of slots of tree nodes.
struct SlotNumbers: Sendable {
  var sectors: SlotSet = SlotSet()
  var nodes: SlotSet = SlotSet()

  var isEmpty: Bool { self.sectors.isEmpty && self.nodes.isEmpty }
  /// Whether a slot was added although it was in the set already.
  var hasDuplicate: Bool { self.sectors.hasDuplicate || self.nodes.hasDuplicate }

  /// Adds a slot that is not in the set.
  mutating func append(_ slot: UInt64, level: UInt8) {
    if level == 0 { self.sectors.insert(slot) } else { self.nodes.insert(slot) }
  }

  /// Adds the slots of an entry's blocks, which are not in the set.
  mutating func append(_ blocks: [LoggedChange.BlockPlacement]) {
    for block in blocks {
      for run in block.runs {
        for slot in run.first..<run.first + UInt64(run.count) { self.append(slot, level: block.level) }
      }
    }
  }

  /// Adds the slots of another set, which has none of this one.
  mutating func append(_ other: SlotNumbers) {
    self.sectors.formUnion(other.sectors)
    self.nodes.formUnion(other.nodes)
  }

  mutating func subtract(_ other: SlotNumbers) {
    self.sectors.subtract(other.sectors)
    self.nodes.subtract(other.nodes)
  }

  /// Returns whether the slot was in the set.
  mutating func remove(_ slot: UInt64, level: UInt8) -> Bool {
    level == 0 ? self.sectors.remove(slot) : self.nodes.remove(slot)
  }

  /// Divides this set into the slots that another set has, too, and the rest.
  func divided(by other: SlotNumbers) -> (common: SlotNumbers, rest: SlotNumbers) {
    let (sectors, nodes) = (self.sectors.divided(by: other.sectors), self.nodes.divided(by: other.nodes))
    return (
      SlotNumbers(sectors: sectors.common, nodes: nodes.common), SlotNumbers(sectors: sectors.rest, nodes: nodes.rest)
    )
  }
}
