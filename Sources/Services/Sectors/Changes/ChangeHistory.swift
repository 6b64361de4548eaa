// SPDX-License-Identifier: Apache-2.0

package import Inodes

/// A change of one inode, without names or contents.
package struct InodeChange: Hashable, Sendable {
  package let inode: InodeNumber
  /// The new version; ``Version/absent`` if the inode was removed.
  package let version: Version

  package init(_ inode: InodeNumber, _ version: Version) {
    self.inode = inode
    self.version = version
  }
}

/// The latest changes of a cluster, by log index. All members apply the same log, so an index means the same changes on
/// all of them.
package struct ChangeHistory: Sendable {
  private struct Entry: Sendable {
    let index: UInt64
    let change: InodeChange
  }

  /// All changes after this log index are known.
  package private(set) var completeAfterIndex: UInt64
  /// The last applied log index.
  package private(set) var lastIndex: UInt64
  /// In the order of the log. Entries before `start` are no longer part of the history, and will be removed.
  private var entries: [Entry] = []
  private var start = 0
  private let countMax: Int

  /// - Parameters:
  ///   - index: the last applied log index. Earlier changes are unknown.
  ///   - countMax: the number of changes to remember. Twice as many can be in memory.
  package init(after index: UInt64, countMax: Int) {
    self.completeAfterIndex = index
    self.lastIndex = index
    self.countMax = max(countMax, 1)
  }

  /// Adds the changes of the next log entry.
  package mutating func append(_ changes: some Sequence<InodeChange>, at index: UInt64) {
    if index != self.lastIndex + 1 {
      // Some log entries are missing, for example after a snapshot. So forget all changes before this entry.
      self.entries = []
      self.start = 0
      self.completeAfterIndex = max(index, 1) - 1
    }
    self.lastIndex = index
    for change in changes { self.entries.append(Entry(index: index, change: change)) }
    let surplus = self.entries.count - self.start - self.countMax
    if surplus > 0 {
      self.start += surplus
      self.completeAfterIndex = self.entries[self.start - 1].index
    }
    if self.start > self.countMax {
      self.entries.removeFirst(self.start)
      self.start = 0
    }
  }

  /// The changes after a log index, in the order of the log. Nil if some of them are no longer known.
  package func changes(after index: UInt64) -> [InodeChange]? {
    guard index >= self.completeAfterIndex else { return nil }
    var (low, high) = (self.start, self.entries.count)
    while low < high {
      let middle = (low + high) / 2
      if self.entries[middle].index > index { high = middle } else { low = middle + 1 }
    }
    return self.entries[low...].map(\.change)
  }
}
