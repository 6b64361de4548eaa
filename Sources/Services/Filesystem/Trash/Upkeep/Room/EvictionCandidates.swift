// SPDX-License-Identifier: Apache-2.0

internal import Inodes

/// The oldest items that a search has found within one reach of one writer. They may have changed since.
struct EvictionCandidates: Sendable {
  static let countMax: Int = 32_768

  /// The newest first, so that the oldest is cheap to take.
  private var items: [TrashItemLocation] = []
  /// Items that were removed after this time are missing; nil if none is.
  private var horizon: Int64?
  /// The uploads for whose whole length these items were found to be enough.
  var coveredUploads: Set<FileID> = []

  var count: Int { self.items.count }
  /// False if a new search is likely to find more items.
  var isComplete: Bool { self.horizon == nil }

  /// Adds an item during a search. Call ``finishSearch()`` after the last one.
  mutating func collect(_ item: TrashItemLocation) {
    guard item.removalTime <= self.horizon ?? .max else { return }
    self.items.append(item)
    if self.items.count >= 2 * Self.countMax { self.finishSearch() }
  }

  mutating func finishSearch() {
    self.items.sort { $0.removalTime > $1.removalTime }
    self.trim(to: Self.countMax)
  }

  /// Keeps only so many of the oldest items.
  mutating func trim(to count: Int) {
    guard self.items.count > count else { return }
    self.items = Array(self.items.suffix(count))
    self.horizon = self.items.first?.removalTime ?? .min
  }

  /// Adds an item after the search, unless it would get ahead of older ones that were left out.
  mutating func insert(_ item: TrashItemLocation) {
    guard item.removalTime <= self.horizon ?? .max else { return }
    var (low, high): (Int, Int) = (0, self.items.count)
    while low < high {
      let middle: Int = (low + high) / 2
      if self.items[middle].removalTime >= item.removalTime { low = middle + 1 } else { high = middle }
    }
    self.items.insert(item, at: low)
  }

  mutating func takeOldest() -> TrashItemLocation? { self.items.popLast() }

  /// Drops all items, so that the next plan needs a new search.
  mutating func discard() { (self.items, self.horizon) = ([], .min) }
}
