// SPDX-License-Identifier: Apache-2.0

/// Consecutive slots.
package struct SlotRun: Hashable, Sendable {
  package var first: UInt64
  package var count: Int

  package init(first: UInt64, count: Int) {
    self.first = first
    self.count = count
  }
}

/// A bitmap of the used slots of one size. It does not access files.
package struct SlotPool: Sendable {
  /// One bit for each slot, 1 if it is used or withdrawn. Bits beyond the capacity are 1.
  private var words: [UInt64] = []
  package private(set) var capacity = 0
  package private(set) var usedCount = 0
  /// Free slots without disk space, which cannot be allocated until ``restoreLastWithdrawnRun()``.
  package private(set) var withdrawn: [SlotRun] = []
  private var withdrawnSlots: SlotSet = SlotSet()
  /// Where the next search for free slots starts. Searching in a circle lets freed slots gather into long runs.
  private var cursor = 0

  package init() {}

  /// Reads the result of ``encode(to:)`` for a pool of this capacity.
  init(capacity: Int, from reader: inout ByteReader) throws(ByteReader.Malformed) {
    self.grow(to: capacity)
    var start = 0
    while start < self.words.count {
      let word = try reader.read(UInt64.self)
      let count = word == 0 || word == .max ? Int(try reader.read(UInt16.self)) : 1
      guard count <= self.words.count - start else { throw ByteReader.Malformed() }
      for number in start..<start + count {
        self.usedCount += (word & ~self.words[number]).nonzeroBitCount
        self.words[number] |= word
      }
      start += count
    }
  }

  /// Writes the bitmap of the used slots. A word whose bits are all equal is followed by its number of occurrences.
  func encode(to writer: inout ByteWriter) {
    var pool = self
    while !pool.withdrawn.isEmpty { pool.restoreLastWithdrawnRun() }
    var rest = pool.words[...]
    while let word = rest.first {
      writer.append(word)
      var count = 1
      if word == 0 || word == .max {
        count = rest.prefix(Int(UInt16.max)).prefix { $0 == word }.count
        writer.append(UInt16(count))
      }
      rest = rest.dropFirst(count)
    }
  }

  package var freeCount: Int { self.capacity - self.usedCount - self.withdrawnSlots.count }

  package mutating func grow(to capacity: Int) {
    assert(capacity >= self.capacity)
    let wordCount = (capacity + 63) / 64
    self.words.append(contentsOf: repeatElement(.max, count: wordCount - self.words.count))
    var slot = self.capacity
    while slot < capacity {
      if slot & 63 == 0, slot + 64 <= capacity {
        self.words[slot >> 6] = 0
        slot += 64
      } else {
        self.words[slot >> 6] &= ~(1 << UInt64(slot & 63))
        slot += 1
      }
    }
    self.capacity = capacity
  }

  /// Allocates `count` slots in few runs and appends these to `runs`. Returns false if fewer slots are free.
  package mutating func allocate(_ count: Int, into runs: inout [SlotRun]) -> Bool {
    guard count <= self.freeCount else { return false }
    var missing = count
    // First take only runs long enough for a write of their own, then any.
    for shortest in [min(count, 32), 1] {
      var scanned = 0
      while missing > 0, scanned < self.capacity {
        if self.cursor >= self.capacity { self.cursor = 0 }
        let (start, length, skipped) = self.nextFreeRun(from: self.cursor, atMost: missing)
        scanned += skipped + length
        self.cursor = start + length
        guard length > 0, length >= min(shortest, missing) else { continue }
        self.setUsed(start, length)
        runs.append(SlotRun(first: UInt64(start), count: length))
        missing -= length
      }
      if missing == 0 { break }
    }
    assert(missing == 0)
    return true
  }

  /// Marks a slot as used. Returns false if it is already used or does not exist.
  package mutating func markUsed(_ slot: UInt64) -> Bool {
    guard slot < UInt64(self.capacity) else { return false }
    let mask: UInt64 = 1 << (slot & 63)
    guard self.words[Int(slot >> 6)] & mask == 0 else { return false }
    self.words[Int(slot >> 6)] |= mask
    self.usedCount += 1
    return true
  }

  /// Frees slots. Throws `damaged` if one of them is not in use; the pool must not be used after that.
  package mutating func release(_ runs: [SlotRun]) throws(StoreError) {
    for run in runs {
      for slot in run.first..<run.first + UInt64(run.count) { try self.release(1 << (slot & 63), word: slot >> 6) }
    }
  }

  mutating func release(_ slots: SlotSet) throws(StoreError) {
    for (number, bits) in slots.words { try self.release(bits, word: number) }
  }

  func isUsed(_ slots: SlotSet) -> Bool { slots.words.allSatisfy { self.isUsed($0.value, word: $0.key) } }

  private func isUsed(_ bits: UInt64, word number: UInt64) -> Bool {
    let last: UInt64 = number << 6 | UInt64(63 - (bits | 1).leadingZeroBitCount)
    return last < UInt64(self.capacity) && self.words[Int(number)] & bits == bits
      && !self.withdrawnSlots.containsAny(bits, word: number)
  }

  private mutating func release(_ bits: UInt64, word number: UInt64) throws(StoreError) {
    guard self.isUsed(bits, word: number) else { throw .slotFreedTwice }
    self.words[Int(number)] &= ~bits
    self.usedCount -= bits.nonzeroBitCount
  }

  /// Withdraws runs of free slots, the last ones first, until `count` slots are withdrawn.
  ///
  /// - Parameters:
  ///   - slots: the range to search.
  ///   - length: length of each run, which begins at a multiple of it.
  ///   - isWithdrawn: decides whether to withdraw this run. It must not change the pool.
  /// - Returns: the number of slots that were withdrawn.
  package mutating func withdrawFreeSlots(
    _ count: Int, from slots: Range<Int>, length: Int, where isWithdrawn: (SlotRun) -> Bool
  ) -> Int {
    var withdrawn = 0
    var start = min(slots.upperBound, self.capacity) / length * length - length
    while start >= slots.lowerBound, withdrawn < count {
      defer { start -= length }
      let free = self.nextFreeRun(from: start, atMost: length)
      guard free.start == start, free.length == length else { continue }
      let run = SlotRun(first: UInt64(start), count: length)
      guard isWithdrawn(run) else { continue }
      self.setUsed(start, length)
      self.usedCount -= length
      for slot in start..<start + length { self.withdrawnSlots.insert(UInt64(slot)) }
      self.withdrawn.append(run)
      withdrawn += length
    }
    return withdrawn
  }

  /// Makes the last run of ``withdrawn`` available again.
  package mutating func restoreLastWithdrawnRun() {
    guard let run = self.withdrawn.popLast() else { return }
    for slot in run.first..<run.first + UInt64(run.count) where self.withdrawnSlots.remove(slot) {
      self.words[Int(slot >> 6)] &= ~(1 << (slot & 63))
    }
  }

  /// The first run of free slots from `start` on, limited to `atMost`, and the number of used slots before it. The
  /// length is 0 if no slot is free up to the end.
  private func nextFreeRun(from start: Int, atMost: Int) -> (start: Int, length: Int, skipped: Int) {
    var slot = start
    while slot < self.capacity {
      let free = ~self.words[slot >> 6] >> UInt64(slot & 63)
      if free != 0 {
        slot += free.trailingZeroBitCount
        break
      }
      slot = (slot | 63) + 1
    }
    guard slot < self.capacity else { return (self.capacity, 0, self.capacity - start) }
    var end = slot
    while end < self.capacity, end - slot < atMost {
      let taken = self.words[end >> 6] >> UInt64(end & 63)
      if taken != 0 {
        end += taken.trailingZeroBitCount
        break
      }
      end = (end | 63) + 1
    }
    end = min(end, self.capacity, slot + atMost)
    return (slot, end - slot, slot - start)
  }

  private mutating func setUsed(_ start: Int, _ length: Int) {
    var slot = start
    let end = start + length
    while slot < end {
      if slot & 63 == 0, slot + 64 <= end {
        self.words[slot >> 6] = .max
        slot += 64
      } else {
        self.words[slot >> 6] |= 1 << UInt64(slot & 63)
        slot += 1
      }
    }
    self.usedCount += length
  }
}
