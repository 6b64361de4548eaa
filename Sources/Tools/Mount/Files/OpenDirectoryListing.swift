// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Glibc

/// The names of a directory for a program that is listing it. Positions in the list stay valid regardless of concurrent
/// changes, because listed names are kept until the program starts again; or for a shorter time if memory is short.
struct OpenDirectoryListing: Sendable {
  private var entries: [DirectoryEntry]
  /// Number of earlier names that were dropped.
  private var droppedCount = 0
  /// Index of the first entry of the last page. Only that page's entries may still have descriptions.
  private var lastPageStart = 0
  /// Where the next page begins; nil after the last one.
  private(set) var nextPageCursor: [UInt8]?
  /// Whether a program has begun to read. If it starts again from the beginning, it wants the present names.
  var wasRead = false
  /// Size in memory.
  private(set) var byteCount: Int

  init(_ page: DirectoryPage) {
    self.entries = page.entries
    self.nextPageCursor = page.nextCursor
    self.byteCount = Self.byteCount(of: page.entries[...])
  }

  /// A list of all names, from the cache.
  init(_ entries: [DirectoryEntry]) {
    self.entries = entries
    self.byteCount = Self.byteCount(of: entries[...])
  }

  private static func byteCount(of entries: ArraySlice<DirectoryEntry>) -> Int {
    entries.reduce(0) { $0 + MemoryLayout<DirectoryEntry>.stride + $1.name.utf8.count }
  }

  /// The entries from a position on, as far as they were received; nil if they were dropped.
  func entriesUnlessDropped(from position: Int) -> ArraySlice<DirectoryEntry>? {
    position < self.droppedCount ? nil : self.entries.dropFirst(position - self.droppedCount)
  }

  /// - Parameter cursor: the cursor with which the page was requested. A page that was already added is ignored.
  mutating func add(_ page: DirectoryPage, after cursor: [UInt8]) throws(MountErrno) {
    guard cursor == self.nextPageCursor else { return }
    guard self.droppedCount + self.entries.count + page.entries.count <= MountLimits.namesPerListingMax else {
      throw MountErrno(EOVERFLOW)
    }
    for index in self.lastPageStart..<self.entries.count { self.entries[index].info = nil }
    self.lastPageStart = self.entries.count
    self.entries += page.entries
    self.nextPageCursor = page.nextCursor
    self.byteCount += Self.byteCount(of: page.entries[...])
  }

  /// Drops names that the program was told long ago. The last page stays, because it may be unread.
  mutating func dropDeliveredNames() {
    let count = self.lastPageStart - MountLimits.deliveredNamesKeptMin
    // Drop many at once, because removing names moves all others.
    guard count >= MountLimits.deliveredNamesKeptMin else { return }
    self.byteCount -= Self.byteCount(of: self.entries.prefix(count))
    self.entries.removeFirst(count)
    self.lastPageStart -= count
    self.droppedCount += count
  }
}
