// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// The oldest items of each rank that a search has found for one writer. They may have changed since.
struct EvictionCandidates: Sendable {
  private struct Queue: Sendable {
    /// The newest first, so that the oldest is cheap to take.
    var items: [TrashItemLocation] = []
    /// The queue lacks items that were removed after this time; nil if it has all.
    var horizon: Int64?

    mutating func trim(to count: Int) {
      guard self.items.count > count else { return }
      self.items = Array(self.items.suffix(count))
      self.horizon = self.items.first?.removalTime
    }

    mutating func sort() { self.items.sort { $0.removalTime > $1.removalTime } }
  }

  /// The most items of one rank.
  static let countMax: Int = 32_768

  private var queues: [EvictionRank: Queue] = [:]
  /// Whether the writer may have further items, which must go before those of other users.
  var mayLackOwnItems: Bool = false
  /// The uploads for whose whole length these items were found to be enough.
  var coveredUploads: Set<FileID> = []

  var count: Int { self.queues.values.reduce(0) { $0 + $1.items.count } }

  /// Adds an item during a search. Call ``finishSearch()`` after the last one.
  mutating func collect(_ item: TrashItemLocation, as rank: EvictionRank) {
    self.queues[rank, default: Queue()].items.append(item)
    if self.queues[rank]?.items.count ?? 0 >= 2 * Self.countMax { self.finishSearch() }
  }

  mutating func finishSearch() {
    for rank in EvictionRank.allCases { self.queues[rank]?.sort() }
    self.trim(to: Self.countMax)
  }

  /// Keeps only so many of the oldest items of each rank.
  mutating func trim(to count: Int) {
    for rank in EvictionRank.allCases { self.queues[rank]?.trim(to: count) }
  }

  /// Adds an item after the search, unless it would get ahead of older ones that were left out.
  mutating func insert(_ item: TrashItemLocation, as rank: EvictionRank) {
    var queue: Queue = self.queues.removeValue(forKey: rank) ?? Queue()
    defer { self.queues[rank] = queue }
    guard item.removalTime <= queue.horizon ?? .max else { return }
    var (low, high): (Int, Int) = (0, queue.items.count)
    while low < high {
      let middle: Int = (low + high) / 2
      if queue.items[middle].removalTime >= item.removalTime { low = middle + 1 } else { high = middle }
    }
    queue.items.insert(item, at: low)
  }

  /// Whether a new search is likely to find more items of a rank.
  func mayLackItems(of rank: EvictionRank) -> Bool {
    self.queues[rank]?.horizon != nil || rank == .own && self.mayLackOwnItems
  }

  /// Whether only a new search can tell which item of these ranks is the next.
  func needsSearch(for ranks: [EvictionRank]) -> Bool {
    ranks.contains { self.queues[$0]?.items.isEmpty ?? true && self.mayLackItems(of: $0) }
  }

  /// Removes the oldest item of some ranks; nil if there is none, or if it is unknown.
  mutating func takeOldest(of ranks: [EvictionRank]) -> (item: TrashItemLocation, rank: EvictionRank)? {
    func time(_ rank: EvictionRank) -> Int64 { self.queues[rank]?.items.last?.removalTime ?? .max }
    guard !self.needsSearch(for: ranks),
      let rank = ranks.filter({ self.queues[$0]?.items.isEmpty == false }).min(by: { time($0) < time($1) })
    else { return nil }
    return self.queues[rank]?.items.popLast().map { ($0, rank) }
  }

  func containsOwnItem(_ file: FileID) -> Bool { self.queues[.own]?.items.contains { $0.file == file } ?? false }
}
