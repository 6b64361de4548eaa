// SPDX-License-Identifier: Apache-2.0

internal import Inodes

/// Selects the oldest items in the trash, which are deleted to make room on a full disk or below a limit on space.
struct OldestTrashItems: Sendable {
  struct Item: Sendable {
    let entry: DirectoryEntry
    let directory: InodeState
    /// When it was removed, in milliseconds since 1970 UTC.
    let removalTime: Int64
    /// Bytes that deleting it frees; nil if they were not counted.
    let byteCount: UInt64?

    fileprivate var countedByteCount: UInt64 { self.byteCount ?? 0 }
  }

  /// How many bytes to free at once, but at most half of the trash. With less, the disk would soon be full again.
  static let targetByteCountToFree: UInt64 = 256 << 20
  /// The most items to delete at once. Limits the memory that the selection needs.
  private static let countMax = 4_096

  private var items: [Item] = []
  /// Items that were removed later than this cannot be among the oldest.
  private var latestRemovalTime = Int64.max
  private var totalByteCount: UInt64 = 0

  /// Adds an item. Items without content are ignored, because deleting them frees nothing.
  mutating func add(_ item: Item) {
    guard item.byteCount != 0 else { return }
    self.totalByteCount += min(item.countedByteCount, .max - self.totalByteCount)
    guard item.removalTime <= self.latestRemovalTime else { return }
    self.items.append(item)
    guard self.items.count >= 2 * Self.countMax else { return }
    self.items = self.oldest
    self.latestRemovalTime = self.items.last?.removalTime ?? .max
  }

  /// The oldest items, the oldest first.
  var oldest: [Item] {
    Array(self.items.sorted { $0.removalTime < $1.removalTime }.prefix(Self.countMax))
  }

  /// Whether ``oldest`` has all items that were added.
  var retainsAllAddedItems: Bool { self.latestRemovalTime == .max && self.items.count <= Self.countMax }

  /// The items to delete on a full disk, the oldest first.
  var toDelete: [Item] {
    let goal = min(Self.targetByteCountToFree, self.totalByteCount / 2 + 1)
    var byteCount: UInt64 = 0
    return Array(
      self.oldest.prefix { item in
        defer { byteCount += min(item.countedByteCount, .max - byteCount) }
        return byteCount < goal
      })
  }
}
