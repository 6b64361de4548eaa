// SPDX-License-Identifier: Apache-2.0

/// An element of an arena. The `link` of a free slot is the index of the next free slot.
protocol ArenaElement: Sendable {
  var link: UInt32 { get set }
}

/// An array that reuses the slots of removed elements. Elements are identified by index, in four bytes.
struct Arena<Element: ArenaElement>: Sendable {
  static var none: UInt32 { .max }

  private var elements: [Element] = []
  /// The first free slot. Each free slot links to the next.
  private var firstFree: UInt32 = .max
  private(set) var freeCount = 0

  /// The number of slots, including free ones.
  var endIndex: Int { self.elements.count }
  /// The number of slots in use.
  var count: Int { self.elements.count - self.freeCount }
  var byteCount: Int { self.elements.capacity * MemoryLayout<Element>.stride }

  /// The size in bytes after adding this many elements.
  func byteCount(adding additional: Int) -> Int {
    let needed = self.count + additional
    if needed <= self.elements.capacity { return self.byteCount }
    return AllocationSize.roundedByteCount(max(needed, self.grownCapacity) * MemoryLayout<Element>.stride)
  }

  subscript(index: UInt32) -> Element {
    @inline(__always) get { self.elements[Int(index)] }
    @inline(__always) set { self.elements[Int(index)] = newValue }
  }

  mutating func add(_ element: Element) -> UInt32 {
    if self.firstFree != Self.none {
      let index = self.firstFree
      self.firstFree = self.elements[Int(index)].link
      self.freeCount -= 1
      self.elements[Int(index)] = element
      return index
    }
    // Grow by half instead of doubling, because unused capacity counts against the memory limit, too.
    if self.elements.count == self.elements.capacity { self.elements.reserveCapacity(self.grownCapacity) }
    self.elements.append(element)
    return UInt32(self.elements.count - 1)
  }

  mutating func reserve(_ count: Int) { self.elements.reserveCapacity(count) }

  /// Frees a slot, and stores an element there that marks it as free.
  mutating func remove(_ index: UInt32, leaving remains: Element) {
    var remains = remains
    remains.link = self.firstFree
    self.elements[Int(index)] = remains
    self.firstFree = index
    self.freeCount += 1
  }

  private var grownCapacity: Int { max(16, self.elements.capacity + self.elements.capacity / 2) }
}

enum AllocationSize {
  /// The capacity in bytes that an array gets when it requests this many. Allocators round up, large allocations to
  /// whole pages, and arrays use all of it. Never too small.
  static func roundedByteCount(_ byteCount: Int) -> Int { byteCount + (byteCount < 1 << 16 ? 64 : 8_192) }
}
