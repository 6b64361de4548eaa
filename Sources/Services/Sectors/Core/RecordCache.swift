// SPDX-License-Identifier: Apache-2.0

internal import Inodes

/// A bounded cache of parsed records by inode, with the bytes that they were parsed from.
///
/// To make room, it uses the *clock* algorithm: the eviction cursor moves round in a circle, and removes the first
/// record not used since it last passed. So a cache hit only sets a flag.
struct RecordCache: Sendable {
  private struct Slot {
    let inode: InodeNumber
    let bytes: [UInt8]
    let record: InodeRecord
    var wasUsed = false

    /// Approximate memory use: the parsed parts copy the bytes into about a dozen arrays.
    var byteCount: Int { 2 * self.bytes.count + 1_024 }
  }

  private let byteCountMax: Int
  private var byteCount = 0
  private var evictionRing: [Slot] = []
  private var indexes: [InodeNumber: Int] = [:]
  private var evictionCursor = 0

  /// - Parameter byteCountMax: the approximate limit of memory.
  init(byteCountMax: Int) { self.byteCountMax = byteCountMax }

  /// The cached record for these bytes, if any. The comparison is cheap if `bytes` is the same array that was parsed,
  /// as it is while the store holds it in memory.
  mutating func cachedRecord(_ inode: InodeNumber, bytes: [UInt8]) -> InodeRecord? {
    guard let index = self.indexes[inode], self.evictionRing[index].bytes == bytes else { return nil }
    self.evictionRing[index].wasUsed = true
    return self.evictionRing[index].record
  }

  /// Adds a record, and removes the former one of the same inode.
  mutating func insert(_ record: InodeRecord, bytes: [UInt8]) {
    self.remove(record.fileID.inode)
    let slot = Slot(inode: record.fileID.inode, bytes: bytes, record: record)
    guard slot.byteCount <= self.byteCountMax else { return }
    while self.byteCount + slot.byteCount > self.byteCountMax { self.evictOne() }
    self.byteCount += slot.byteCount
    self.indexes[slot.inode] = self.evictionRing.count
    self.evictionRing.append(slot)
    // Insert just behind the eviction cursor, which reaches this position last.
    if self.evictionCursor > 0, self.evictionCursor < self.evictionRing.count {
      self.evictionRing.swapAt(self.evictionCursor - 1, self.evictionRing.count - 1)
      for index in [self.evictionCursor - 1, self.evictionRing.count - 1] {
        self.indexes[self.evictionRing[index].inode] = index
      }
    }
  }

  mutating func remove(_ inode: InodeNumber) {
    if let index = self.indexes[inode] { self.remove(at: index) }
  }

  /// Removes the next record that was not used since the cursor last passed. Takes two rounds at most, because the
  /// first one clears all flags.
  private mutating func evictOne() {
    while !self.evictionRing.isEmpty {
      if self.evictionCursor >= self.evictionRing.count { self.evictionCursor = 0 }
      defer { self.evictionCursor += 1 }
      guard self.evictionRing[self.evictionCursor].wasUsed else { return self.remove(at: self.evictionCursor) }
      self.evictionRing[self.evictionCursor].wasUsed = false
    }
  }

  /// Removes a slot, and moves the last one into the gap.
  private mutating func remove(at index: Int) {
    let slot = self.evictionRing[index]
    self.byteCount -= slot.byteCount
    self.indexes[slot.inode] = nil
    let last = self.evictionRing.removeLast()
    guard index < self.evictionRing.count else { return }
    self.evictionRing[index] = last
    self.indexes[last.inode] = index
  }
}
