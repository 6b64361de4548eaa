// SPDX-License-Identifier: Apache-2.0

/// The entries of a directory, fetched a page at a time.
public struct DirectoryListing<Operations: FileOperations>: AsyncSequence, Sendable {
  public typealias Element = DirectoryEntry

  let operations: Operations
  let path: String
  let includesInfo: Bool
  let noteStale: (@Sendable () -> Void)?

  public func makeAsyncIterator() -> AsyncIterator {
    AsyncIterator(listing: self)
  }

  public struct AsyncIterator: AsyncIteratorProtocol {
    private let listing: DirectoryListing
    private var page: ArraySlice<DirectoryEntry> = []
    private var cursor: [UInt8]?
    private var isAtEnd = false

    init(listing: DirectoryListing) {
      self.listing = listing
    }

    public mutating func next() async throws -> DirectoryEntry? {
      // A page can be empty without being the last.
      while self.page.isEmpty {
        if self.isAtEnd { return nil }
        try Task.checkCancellation()
        let page = try await self.listing.operations.listPage(
          self.listing.path, from: self.cursor, includesInfo: self.listing.includesInfo)
        if page.isStale { self.listing.noteStale?() }
        self.page = page.entries[...]
        self.cursor = page.nextCursor
        self.isAtEnd = page.nextCursor == nil
      }
      return self.page.popFirst()
    }
  }
}

extension FileOperations {
  /// All pages of a listing as one.
  package func listAll(_ path: String, includesInfo: Bool = false) async throws -> DirectoryPage {
    var all: DirectoryPage = DirectoryPage(entries: [])
    repeat {
      try Task.checkCancellation()
      let page: DirectoryPage = try await self.listPage(path, from: all.nextCursor, includesInfo: includesInfo)
      all.entries += page.entries
      all.nextCursor = page.nextCursor
      (all.isStale, all.isFiltered) = (all.isStale || page.isStale, all.isFiltered || page.isFiltered)
    } while all.nextCursor != nil
    return all
  }

  /// The entries of a directory, with their descriptions. Fails if the listing is filtered, because an incomplete copy
  /// would pass as complete.
  package func entriesToCopy(in path: String) async throws -> [DirectoryEntry] {
    let all: DirectoryPage = try await self.listAll(path, includesInfo: true)
    if all.isFiltered { throw BlocktreeError.filteredListing }
    return all.entries
  }
}
