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
  /// Lower slots are neither allocated nor withdrawn, even if they are free; see ``ImportSavepoint``.
  var firstUsableSlot: Int = 0
  /// Where the next searches for short and for long runs start. Searching in a circle lets freed slots gather into long
  /// runs.
  private var cursors: (short: Int, long: Int) = (0, 0)
  /// Freeing a slot raises the bound of its region, and a search that finds nothing there lowers it.
  private var freeRuns: FreeRunIndex = FreeRunIndex()
  private var examinedBitmapWordCount: Int = 0

  /// Runs of this many slots keep a large file contiguous enough for a spinning disk.
  static let longRunLength: Int = 128
  private static let slotsPerRegion: Int = 512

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

  /// The cost of all searches so far.
  var examinedWordCount: Int { self.examinedBitmapWordCount + self.freeRuns.examinedGroupCount }

  package mutating func grow(to capacity: Int) {
    guard capacity > self.capacity else { return }
    let wordCount = (capacity + 63) / 64
    self.words.append(contentsOf: repeatElement(.max, count: wordCount - self.words.count))
    self.freeRuns.grow(to: (capacity + Self.slotsPerRegion - 1) / Self.slotsPerRegion)
    self.setBits(exchange(&self.capacity, with: capacity)..<capacity, isTaken: false)
  }

  /// Measures all regions, so that no allocation has to. Call it after marking the used slots.
  mutating func indexFreeRuns() {
    for start in stride(from: 0, to: self.capacity, by: Self.slotsPerRegion) {
      _ = self.firstRunInRegion(from: start, length: Self.longRunLength)
    }
  }

  /// Allocates `count` slots in few runs and appends these to `runs`. Returns false if fewer slots are free.
  ///
  /// - Parameter mayScatter: false to fail instead of splitting the slots into short runs.
  package mutating func allocate(_ count: Int, mayScatter: Bool = true, into runs: inout [SlotRun]) -> Bool {
    let (isLong, formerRunCount): (Bool, Int) = (count >= Self.longRunLength, runs.count)
    var cursor: Int = isLong ? self.cursors.long : self.cursors.short
    var (missing, shortest): (Int, Int) = (count, count <= self.freeCount ? Self.longRunLength : 0)
    while missing > 0, shortest > 0 {
      let length: Int = min(shortest, missing)
      guard let start = self.firstRun(from: cursor, length: length) ?? self.firstRun(from: 0, length: length) else {
        shortest = mayScatter ? length / 2 : 0
        continue
      }
      cursor = self.firstSlot(in: start..<min(start + missing, self.capacity), isTaken: true)
      self.setBits(start..<cursor, isTaken: true)
      runs.append(SlotRun(first: UInt64(start), count: cursor - start))
      missing -= cursor - start
    }
    guard missing == 0 else {
      for run in runs[formerRunCount...] { self.setBits(Int(run.first)..<Int(run.first) + run.count, isTaken: false) }
      runs.removeSubrange(formerRunCount...)
      // The pool will probably grow. Small writes should fill the holes before they take new slots.
      self.cursors.short = 0
      return false
    }
    if isLong { self.cursors.long = cursor } else { self.cursors.short = cursor }
    self.usedCount += count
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
    self.noteFreed(Int(number) << 6..<(Int(number) + 1) << 6)
  }

  /// Withdraws runs of free slots, the last ones first, until `count` slots are withdrawn.
  ///
  /// - Parameters:
  ///   - slots: the range to search.
  ///   - length: length of each run, which begins at a multiple of it. A power of two, at most 128.
  ///   - isWithdrawn: decides whether to withdraw this run. It must not change the pool.
  /// - Returns: the number of slots that were withdrawn.
  package mutating func withdrawFreeSlots(
    _ count: Int, from slots: Range<Int>, length: Int, where isWithdrawn: (SlotRun) -> Bool
  ) -> Int {
    var withdrawn = 0
    let lowest: Int = max(slots.lowerBound, self.firstUsableSlot)
    var end: Int = min(slots.upperBound, self.capacity) / length * length
    while end > lowest, withdrawn < count,
      let region = self.freeRuns.region(withRunOf: length, from: (end - 1) / Self.slotsPerRegion, step: -1)
    {
      let first: Int = region * Self.slotsPerRegion
      let last: Int = min(exchange(&end, with: first), first + Self.slotsPerRegion) - length
      guard self.firstRunInRegion(from: first, length: length) != nil else { continue }
      for start in stride(from: last, through: max(first, lowest), by: -length) where withdrawn < count {
        let run: SlotRun = SlotRun(first: UInt64(start), count: length)
        guard self.firstSlot(in: start..<start + length, isTaken: true) == start + length, isWithdrawn(run) else {
          continue
        }
        self.setBits(start..<start + length, isTaken: true)
        for slot in start..<start + length { self.withdrawnSlots.insert(UInt64(slot)) }
        self.withdrawn.append(run)
        withdrawn += length
      }
    }
    return withdrawn
  }

  /// Makes the last run of ``withdrawn`` available again.
  package mutating func restoreLastWithdrawnRun() {
    guard let run = self.withdrawn.popLast() else { return }
    for slot in run.first..<run.first + UInt64(run.count) { _ = self.withdrawnSlots.remove(slot) }
    self.setBits(Int(run.first)..<Int(run.first) + run.count, isTaken: false)
  }

  // MARK: The bitmap

  /// The start of the first `length` consecutive free slots from `start` on.
  private mutating func firstRun(from start: Int, length: Int) -> Int? {
    var slot: Int = max(start, self.firstUsableSlot)
    while let region = self.freeRuns.region(withRunOf: length, from: slot / Self.slotsPerRegion) {
      if let found = self.firstRunInRegion(from: max(slot, region * Self.slotsPerRegion), length: length) {
        return found
      }
      slot = (region + 1) * Self.slotsPerRegion
    }
    return nil
  }

  /// Like ``firstRun(from:length:)``, but the run must begin in the region of `start`.
  private mutating func firstRunInRegion(from start: Int, length: Int) -> Int? {
    let (region, offset): (Int, Int) = start.quotientAndRemainder(dividingBy: Self.slotsPerRegion)
    let end: Int = min((region + 1) * Self.slotsPerRegion, self.capacity)
    var (slot, longest): (Int, Int) = (start, 0)
    while slot < end, case let first = self.firstSlot(in: slot..<end, isTaken: false), first < end {
      slot = self.firstSlot(in: first..<min(first + length, self.capacity), isTaken: true)
      if slot - first == length { return first }
      longest = max(longest, slot - first)
    }
    if offset == 0 { self.freeRuns.setBound(longest, ofRegion: region) }
    return nil
  }

  /// The first of the slots that is taken, or that is free. Returns the end of the range if there is none.
  private mutating func firstSlot(in slots: Range<Int>, isTaken: Bool) -> Int {
    var slot: Int = slots.lowerBound
    while slot < slots.upperBound {
      self.examinedBitmapWordCount += 1
      let matches: UInt64 = (isTaken ? self.words[slot >> 6] : ~self.words[slot >> 6]) >> UInt64(slot & 63)
      if matches != 0 { return min(slot + matches.trailingZeroBitCount, slots.upperBound) }
      slot = (slot | 63) + 1
    }
    return slots.upperBound
  }

  private mutating func setBits(_ slots: Range<Int>, isTaken: Bool) {
    var slot: Int = slots.lowerBound
    while slot < slots.upperBound {
      let count: Int = min(slots.upperBound - slot, 64 - slot & 63)
      let mask: UInt64 = (UInt64.max >> UInt64(64 - count)) << UInt64(slot & 63)
      if isTaken { self.words[slot >> 6] |= mask } else { self.words[slot >> 6] &= ~mask }
      slot += count
    }
    if !isTaken { self.noteFreed(slots) }
  }

  private mutating func noteFreed(_ slots: Range<Int>) {
    // The slots can also extend a run that begins in the previous region.
    let first: Int = max(slots.lowerBound - Self.longRunLength, 0)
    for region in first / Self.slotsPerRegion...(slots.upperBound - 1) / Self.slotsPerRegion {
      self.freeRuns.setBound(Self.longRunLength, ofRegion: region)
    }
  }
}
