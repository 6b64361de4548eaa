// SPDX-License-Identifier: Apache-2.0

package import Trust

extension DirectoryTree {
  /// One page of a listing in the order of the hashes. Pass it to ``DirectoryTree/fill(_:where:)``.
  package struct Page: Sendable {
    package fileprivate(set) var entries: [DirectoryEntry] = []
    /// The hash at which the listing continues; nil after the last page.
    package fileprivate(set) var next: UInt64?
    fileprivate let count: Int
    fileprivate var lastHash: UInt64?
    fileprivate var leafCount = 0

    /// - Parameter count: about how many entries the page gets: more if several have the same hash, and fewer or none
    ///   if most names are not wanted.
    package init(from start: UInt64, count: Int) {
      self.next = start
      self.count = count
    }
  }

  /// The most leaves that one page of a listing reads.
  private static let leavesPerPageMax = 64

  /// Adds entries to a page until it is complete. If a sector is missing, the page keeps its entries, and the next call
  /// continues behind them.
  package func fill(
    _ page: inout Page, where isWanted: (PathComponent) -> Bool = { _ in true }
  ) throws(DirectoryTreeError) {
    while let position = page.next, page.leafCount < Self.leavesPerPageMax {
      let path = try self.leafPath(for: position)
      for found in try self.entries(from: position, along: path) where isWanted(found.entry.name) {
        if page.entries.count >= page.count, found.hash != page.lastHash {
          page.next = found.hash
          return
        }
        page.entries.append(found.entry)
        page.lastHash = found.hash
      }
      // Without this check, a malformed tree could cause an endless listing.
      guard path.end > position || path.end == Self.hashUpperBound else { throw .malformed }
      page.next = path.end < Self.hashUpperBound ? path.end : nil
      page.leafCount += 1
    }
  }

  /// The sorted entries from a hash to the end of its leaf, including those that were not converted yet.
  private func entries(from position: UInt64, along path: LeafPath) throws(DirectoryTreeError) -> [HashedEntry] {
    let leaf = try self.leaf(path.leaf)
    var found: [HashedEntry] = []
    found.reserveCapacity(leaf.slots.count)
    for index in leaf.indexes(from: position) {
      let slot = leaf.slots[index]
      found.append(HashedEntry(hash: slot.hash, entry: try leaf.entry(at: index), byteCount: slot.byteCountMax))
    }
    guard let unsortedStart = self.header.unsortedStart, unsortedStart < path.end else { return found }
    try self.requireUnsortedLoaded()
    return (found + self.unsortedEntries(in: position..<max(position, path.end))).sorted { $0.precedes($1) }
  }
}
