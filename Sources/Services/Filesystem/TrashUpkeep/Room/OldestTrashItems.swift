// SPDX-License-Identifier: Apache-2.0

internal import Inodes

/// Collects the oldest items in the trash, with limited memory.
struct OldestTrashItems: Sendable {
  struct Item: Sendable {
    let entry: DirectoryEntry
    let directory: InodeState
    /// When it was removed, in milliseconds since 1970 UTC.
    let removalTime: Int64
    /// The writer's access in the directory; nil unless the writer may remove the item from it.
    var writerAccess: PathAccess?
  }

  static let countMax: Int = 32_768

  private var items: [Item] = []
  private var addedCount: Int = 0

  mutating func add(_ item: Item) {
    self.addedCount += 1
    self.items.append(item)
    if self.items.count >= 2 * Self.countMax { self.items = self.oldest }
  }

  /// The oldest items, the oldest first.
  var oldest: [Item] { Array(self.items.sorted { $0.removalTime < $1.removalTime }.prefix(Self.countMax)) }

  /// Whether ``oldest`` has all items that were added.
  var retainsAllAddedItems: Bool { self.addedCount <= Self.countMax }
}
