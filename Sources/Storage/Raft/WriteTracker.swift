// SPDX-License-Identifier: Apache-2.0

/// Tracks which part of the state is durable, which is being written, and which must still be written.
///
/// These differ because a leader sends its log to other members while its own write is in progress (dissertation,
/// 10.2.1).
package struct WriteTracker: Hashable, Sendable {
  private struct Pending: Hashable, Sendable {
    var id: WriteID
    var through: LogIndex  // The last entry that this write makes durable. A truncation lowers it.
    var carriesHardState: Bool
    var submittedAt: Instant
    /// The values of `durableByteCount` and `submittedByteCount` after this write was issued.
    var durableByteCount: UInt64
    var submittedByteCount: UInt64
  }

  /// Entries through this index are durable, and belong to the present log.
  package private(set) var persisted: LogIndex
  /// The first entry that was not part of any write.
  package private(set) var nextEntryToWrite: LogIndex
  private var truncation: LogIndex?
  private var hardStateIsDirty = false
  private var pending: [Pending] = []
  private var lastID: UInt64 = 0
  private var submittedByteCount: UInt64 = 0
  private var durableByteCount: UInt64 = 0

  private static let slowDiskBytesPerSecond: UInt64 = 3 << 20
  private static let transferSecondsMax: UInt64 = 10

  package init(persisted: LogIndex) {
    self.persisted = persisted
    self.nextEntryToWrite = persisted.next
  }

  package mutating func hardStateChanged() { self.hardStateIsDirty = true }

  /// The entries at `index` and after it were removed from the log. Different ones may follow.
  package mutating func truncated(from index: LogIndex) {
    guard index < self.nextEntryToWrite else { return }
    self.truncation = min(self.truncation ?? index, index)
    self.nextEntryToWrite = index
    self.persisted = min(self.persisted, index.previous)
    for number in self.pending.indices {
      self.pending[number].through = min(self.pending[number].through, index.previous)
    }
  }

  /// A snapshot replaces the log through `index`. With `discardsLogOnDisk`, the whole log on disk becomes void, but not
  /// the one in memory.
  package mutating func snapshotInstalled(through index: LogIndex, discardsLogOnDisk: Bool) {
    if discardsLogOnDisk {
      self.truncated(from: LogIndex(1))
      self.truncation = LogIndex(1)
      self.nextEntryToWrite = index.next
    }
    self.persisted = max(self.persisted, index)
    self.nextEntryToWrite = max(self.nextEntryToWrite, index.next)
  }

  /// The write that makes the present term and vote durable; nil if they are durable.
  package var pendingHardStateWrite: WriteID? {
    if self.hardStateIsDirty { return WriteID(self.lastID + 1) }
    return self.pending.last { $0.carriesHardState }?.id
  }

  /// When the oldest unfinished write was issued.
  package var oldestPendingWriteTime: Instant? { self.pending.first?.submittedAt }

  /// Nanoseconds that a slow disk needs for the entries that the oldest unfinished write may wait for. Later writes
  /// count too, because they can share its sync.
  var transferAllowance: UInt64 {
    guard let oldest = self.pending.first else { return 0 }
    let seconds: UInt64 = (self.submittedByteCount &- oldest.durableByteCount) / Self.slowDiskBytesPerSecond
    return min(seconds, Self.transferSecondsMax) * 1_000_000_000
  }

  package func hasUnwrittenState(through last: LogIndex) -> Bool {
    self.hardStateIsDirty || self.truncation != nil || self.nextEntryToWrite <= last
  }

  /// The next write, or nil if there is nothing to write.
  package mutating func nextWrite(_ log: LogHeaders, _ hardState: HardState, at now: Instant) -> Write? {
    guard self.hasUnwrittenState(through: log.lastIndex) else { return nil }
    self.lastID += 1
    let write = Write(
      id: WriteID(self.lastID), hardState: self.hardStateIsDirty ? hardState : nil, truncation: self.truncation,
      firstIndex: self.nextEntryToWrite,
      entries: log.headers(from: self.nextEntryToWrite, countMax: .max, byteCountMax: .max))
    for entry in write.entries { self.submittedByteCount &+= UInt64(clamping: entry.byteCount) }
    self.pending.append(
      Pending(
        id: write.id, through: log.lastIndex, carriesHardState: self.hardStateIsDirty, submittedAt: now,
        durableByteCount: self.durableByteCount, submittedByteCount: self.submittedByteCount))
    self.hardStateIsDirty = false
    self.truncation = nil
    self.nextEntryToWrite = log.lastIndex.next
    return write
  }

  /// Marks a write and all earlier ones as durable. Returns false if the write does not exist.
  package mutating func completed(_ id: WriteID) -> Bool {
    guard id.rawValue <= self.lastID else { return false }
    while let first = self.pending.first, first.id <= id {
      self.persisted = max(self.persisted, first.through)
      self.durableByteCount = first.submittedByteCount
      self.pending.removeFirst()
    }
    return true
  }
}
