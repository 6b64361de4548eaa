// SPDX-License-Identifier: Apache-2.0

package import Inodes
package import Sectors
internal import Transport
package import Trust

/// Reads directories and symbolic links.
package struct Listings: Sendable {
  let core: Filesystem
  let trash: Trash
  let leases: LeasedReads

  /// Returns one page of a directory's entries. A caller that only passes the directory gets those that a
  /// `ListingFilter` selects, and no lease.
  ///
  /// - Parameters:
  ///   - count: the most entries to return. A page has fewer when it would exceed `listingPageByteCountMax`, or when it
  ///     leaves out entries that were removed meanwhile or that the caller may not see. It can even be empty.
  ///   - inTrash: whether to list only removed entries that are still in the trash. The caller needs permission to
  ///     remove them.
  ///   - lease: asks for a lease of the directory.
  ///   - turns: nil to take no turns.
  ///   - filling: nil to read only a limited part of a large directory, even if few of its names are wanted.
  /// - Returns: the entries, and the cursor of the next page. Only an empty cursor means that the list has ended.
  package func list(
    _ path: some FileReferenceConvertible, after cursor: [UInt8], count: Int, withInfo: Bool, inTrash: Bool = false,
    lease: LeaseRequest? = nil, turns: ReadTurns? = nil, filling: PageFilling? = nil, for caller: CallerIdentity
  ) async throws(FilesystemError) -> (
    entries: [ListedEntry], next: [UInt8], isStale: Bool, isFiltered: Bool, grant: LeaseGrant?
  ) {
    let page: Page = try await self.page(
      of: path, after: cursor, count: count, withInfo: withInfo, inTrash: inTrash, lease: lease, turns: turns,
      filling: filling, for: caller)
    var grant: LeaseGrant?
    if let lease, let read = page.leasedRead { grant = await self.leases.grant(lease, for: read) }
    return (page.entries, page.next, page.isStale, page.isFiltered, grant)
  }

  /// A page whose lease is not granted yet.
  struct Page: Sendable {
    var entries: [ListedEntry]
    var next: [UInt8]
    var isStale: Bool
    var isFiltered: Bool = false
    /// Nil if the caller has not asked for a lease, or may not have one.
    var leasedRead: LeasedRead?
    /// The directory's path without symbolic links, and its record.
    var directory: (path: TreePath, record: InodeRecord)?
  }

  /// - Parameter onlyIfLast: whether to save the work for a page that others follow. It has no entries then.
  func page(
    of path: some FileReferenceConvertible, after cursor: [UInt8] = [], count: Int, withInfo: Bool = true,
    inTrash: Bool = false, onlyIfLast: Bool = false, lease: LeaseRequest?, turns: ReadTurns? = nil,
    filling: PageFilling? = nil, for caller: CallerIdentity
  ) async throws(FilesystemError) -> Page {
    var start: DirectoryCursor?
    if !cursor.isEmpty {
      start = DirectoryCursor(bytes: cursor)
      if start == nil { throw .invalid(field: "cursor") }
    }
    let (place, state, known, isCopy, unfiltered) = try await self.core.retryingPathLookup {
      () throws(FilesystemError) -> (
        ResolvedPath, InodeState, InodeState.VerifiedVersion, Bool, (entries: [DirectoryEntry], next: DirectoryCursor?)
      )? in
      guard let (place, state, known, _) = try await self.core.attemptFileLookup(path, for: caller, follow: true) else {
        return nil
      }
      // Check permission before revealing whether this is a directory.
      _ = try self.filter(of: known.record, at: place, inTrash: inTrash, for: caller)
      // Only its own processes can read the names of a directory that is delegated and cut off.
      if state.key == nil {
        try await self.core.redirectIfServedElsewhere(
          known.record, at: place.path, then: place.path == path.fileReference.path ? nil : place.path)
      }
      // Finding the entries is a step, too. Otherwise each waiting listing would do that, and most of them in vain.
      let isLarge: Bool =
        count > ReadTurns.smallListingEntryCountMax && known.record.size > Self.smallDirectoryByteCountMax
      let turn: ReadStep.Turn? = isLarge ? try await turns?.next(reading: CollectionOfOne(state.fileID)) : nil
      defer { turn?.end() }
      guard let found = try await self.core.newestDirectoryOrStaleHome(state) else { return nil }
      let isFiltered: Bool = try self.filter(of: found.known.record, at: place, inTrash: inTrash, for: caller) != nil
      let readCount: Int = isFiltered ? Self.pageEntryCountMax : count
      do throws(FilesystemError) {
        let page = try await self.core.page(of: state, found.known, from: start, count: readCount) {
          $0.isInTrash == inTrash
        }
        return (place, state, found.known, found.isStale, page)
      } catch {
        // The directory has changed since its record was read. Retry.
        guard error.isConflict else { throw error }
        return nil
      }
    }
    let filter: ListingFilter? = try self.filter(of: known.record, at: place, inTrash: inTrash, for: caller)
    // Redirect if other processes serve this directory: they also describe its files.
    try await self.core.redirectIfServedElsewhere(
      known.record, at: place.path, then: place.path == path.fileReference.path ? nil : place.path,
      hasKey: state.key != nil)
    var page: (entries: [DirectoryEntry], next: DirectoryCursor?) = unfiltered
    if let filling {
      page = try await filling.complete(
        page, to: count, inTrash: inTrash, of: state, staleCopy: isCopy ? known : nil, turns: turns, in: self.core)
    }
    var isStale: Bool = isCopy
    if var filter {
      let filtered = try await filter.page(from: page, of: known, after: start, count: count, turns: turns)
      page = (filtered.entries, filtered.next)
      isStale = isCopy || filtered.isIncomplete
    }
    if onlyIfLast, let next = page.next {
      return Page(entries: [], next: next.bytes, isStale: isStale, isFiltered: filter != nil)
    }
    var describer: EntryDescriber = EntryDescriber(
      self.core, in: state, known.record, at: place, withInfo: withInfo, for: caller,
      trash: inTrash ? try await TrashListing(self.trash, of: state, known.record, at: place, for: caller) : nil)
    var entries: [ListedEntry] = []
    entries.reserveCapacity(page.entries.count)
    var byteCount = 0
    var next = page.next
    let takesTurns: Bool = (withInfo || inTrash) && page.entries.count > ReadTurns.smallListingEntryCountMax
    batches: for first in stride(from: 0, to: page.entries.count, by: EntryBatch.entryCountMax) {
      let batch: [DirectoryEntry] = Array(page.entries[first...].prefix(EntryBatch.entryCountMax))
      let turn: ReadStep.Turn? = takesTurns ? try await turns?.next(reading: batch.lazy.map(\.fileID)) : nil
      defer { turn?.end() }
      for listed in try await describer.describe(batch) {
        byteCount += listed.byteCount
        if byteCount > Self.listingPageByteCountMax, let last = entries.last {
          next = known.directory?.cursor(after: last.name, before: listed.name)
          break batches
        }
        entries.append(listed)
      }
    }
    let read: LeasedRead? = lease.flatMap {
      self.leases.leasedRead(
        $0, of: known.record, at: place, named: path.fileReference, files: entries.map(\.fileID), for: caller)
    }
    return Page(
      entries: entries, next: next?.bytes ?? [], isStale: isStale, isFiltered: filter != nil, leasedRead: read,
      directory: (place.path, known.record))
  }

  /// Requires permission for a listing, and returns its filter, if any. Passing a directory does not open its trash.
  private func filter(
    of directory: InodeRecord, at place: ResolvedPath, inTrash: Bool, for caller: CallerIdentity
  ) throws(FilesystemError) -> ListingFilter? {
    if inTrash { try self.core.requirePermission(.read, of: directory, at: place, for: caller) }
    return try ListingFilter.required(toList: directory, at: place, for: caller, in: self.core)
  }

  /// One sector of the smallest size.
  private static let smallDirectoryByteCountMax: UInt64 = 4_096
  static let pageEntryCountMax: Int = 1_000
  /// Estimated size limit of a page, in bytes.
  package static let listingPageByteCountMax = 1 << 20

  package func readSymbolicLink(
    _ path: some FileReferenceConvertible, for caller: CallerIdentity
  ) async throws(FilesystemError) -> [UInt8] {
    try await self.core.retryingPathLookup { () throws(FilesystemError) -> [UInt8]? in
      guard let (place, state, known, _) = try await self.core.attemptFileLookup(path, for: caller, follow: false)
      else {
        return nil
      }
      try self.core.requirePermission([], of: known.record, at: place, for: caller)
      return try await self.core.symbolicLinkTargetIfPresent(of: state)
    }
  }
}

/// An entry in a directory listing.
package struct ListedEntry: Hashable, Sendable {
  package var name: PathComponent
  package var fileID: FileID
  package var type: FileType
  /// The file's description; nil if it was not requested, if the caller may not see it, or if the file is damaged or
  /// cannot be reached.
  package var info: FileInfo?
  /// Whether a description was requested, but the record is damaged or missing.
  package var isDamaged = false
  /// Whether a description was requested, but the caller may not see it.
  package var isWithheld: Bool = false
  /// Information about an item in the trash; nil for other entries.
  package var trash: TrashItem?

  /// Estimated size in a message.
  var byteCount: Int {
    let nameByteCount = self.name.bytes.count * (self.trash == nil ? 1 : 4)
    return 64 + nameByteCount + (self.info?.messageByteCount ?? 0)
  }
}
