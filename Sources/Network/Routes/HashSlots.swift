// SPDX-License-Identifier: Apache-2.0

/// An open-addressing table that finds elements of an array by the hash of their keys. It stores neither keys nor
/// elements. A slot has eight bytes: half of the hash, and the element's index. The caller compares the keys.
///
/// Probing is linear. Removing an element leaves no tombstone: later elements move up.
struct HashSlots: Sendable {
  static let none = UInt32.max

  private struct Slot: Sendable {
    var tag: UInt32
    var index: UInt32
  }

  private var slots: [Slot] = []
  private(set) var count = 0

  var byteCount: Int { self.slots.capacity * MemoryLayout<Slot>.stride }

  /// The size in bytes after adding this many elements.
  func byteCount(adding additional: Int) -> Int {
    let needed = Self.slotCount(for: self.count + additional)
    return needed <= self.slots.count
      ? self.byteCount : AllocationSize.roundedByteCount(needed * MemoryLayout<Slot>.stride)
  }

  /// Returns the first element with this hash for which `matches` holds.
  @inline(__always)
  func find(_ hash: UInt64, where matches: (UInt32) -> Bool) -> UInt32? {
    guard !self.slots.isEmpty else { return nil }
    let tag = Self.tag(of: hash)
    let mask = self.slots.count - 1
    var position = Int(tag) & mask
    while true {
      let slot = self.slots[position]
      if slot.index == Self.none { return nil }
      if slot.tag == tag && matches(slot.index) { return slot.index }
      position = (position + 1) & mask
    }
  }

  /// Adds an element that is not in the table yet.
  mutating func insert(_ index: UInt32, hash: UInt64) {
    let needed = Self.slotCount(for: self.count + 1)
    if needed > self.slots.count { self.grow(to: needed) }
    self.storeInFreeSlot(Slot(tag: Self.tag(of: hash), index: index))
    self.count += 1
  }

  /// Does nothing when the element is not in the table.
  mutating func remove(_ index: UInt32, hash: UInt64) {
    guard !self.slots.isEmpty else { return }
    let mask = self.slots.count - 1
    var hole = Int(Self.tag(of: hash)) & mask
    while self.slots[hole].index != index {
      if self.slots[hole].index == Self.none { return }
      hole = (hole + 1) & mask
    }
    self.count -= 1
    // Fill the hole with the next element that a search would no longer find behind it. That element leaves a new hole.
    var position = hole
    while true {
      position = (position + 1) & mask
      let slot = self.slots[position]
      if slot.index == Self.none { break }
      let distance = (position - Int(slot.tag) & mask) & mask
      if distance >= (position - hole) & mask {
        self.slots[hole] = slot
        hole = position
      }
    }
    self.slots[hole].index = Self.none
  }

  private mutating func grow(to slotCount: Int) {
    let old = self.slots
    self.slots = Array(repeating: Slot(tag: 0, index: Self.none), count: slotCount)
    for slot in old where slot.index != Self.none { self.storeInFreeSlot(slot) }
  }

  private mutating func storeInFreeSlot(_ slot: Slot) {
    let mask = self.slots.count - 1
    var position = Int(slot.tag) & mask
    while self.slots[position].index != Self.none { position = (position + 1) & mask }
    self.slots[position] = slot
  }

  /// The upper half of the hash. The hash is computed by multiplication, which mixes the upper bits best.
  private static func tag(of hash: UInt64) -> UInt32 { UInt32(truncatingIfNeeded: hash >> 32) }

  /// The number of slots for this many elements: a power of two, of which at most four fifths are used.
  private static func slotCount(for count: Int) -> Int {
    guard count > 0 else { return 0 }
    let least = max(8, count + count / 4 + 1)
    return 1 << (Int.bitWidth - (least - 1).leadingZeroBitCount)
  }
}

/// Hashes names with a seed. An attacker who does not know the seed cannot choose names that all collide.
struct NameHash: Sendable {
  let seed: UInt64

  /// The hash of a name in a directory. Fast, not cryptographic: it folds products, eight bytes a step.
  @inline(__always)
  func hash(_ name: UnsafeRawBufferPointer, in directory: UInt32) -> UInt64 {
    var hash = Self.fold(self.seed ^ UInt64(directory), 0x9e37_79b9_7f4a_7c15)
    var position = 0
    while position + 8 <= name.count {
      hash = Self.fold(hash ^ name.loadUnaligned(fromByteOffset: position, as: UInt64.self), 0xa076_1d64_78bd_642f)
      position += 8
    }
    var rest = UInt64(name.count) << 56
    while position < name.count {
      rest = rest << 8 ^ UInt64(name[position])
      position += 1
    }
    return Self.fold(hash ^ rest, 0xe703_7ed1_a0b4_28db)
  }

  @inline(__always)
  private static func fold(_ left: UInt64, _ right: UInt64) -> UInt64 {
    let product = left.multipliedFullWidth(by: right)
    return product.high ^ product.low
  }
}
