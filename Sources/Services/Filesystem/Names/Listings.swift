// SPDX-License-Identifier: Apache-2.0

internal import Inodes
package import Sectors
package import Trust

/// Reads directories and symbolic links.
package struct Listings: Sendable {
  let core: Filesystem
  let trash: Trash
  let leases: LeasedReads

  /// Returns one page of a directory's entries.
  ///
  /// - Parameters:
  ///   - count: the most entries to return. A page has fewer when it would exceed `listingPageByteCountMax`, or when it
  ///     leaves out entries that were removed meanwhile or that the caller may not see. It can even be empty.
  ///   - inTrash: whether to list only removed entries that are still in the trash. The caller needs permission to
  ///     remove them.
  ///   - lease: asks for a lease of the directory.
  /// - Returns: the entries, and the cursor of the next page. Only an empty cursor means that the list has ended.
  package func list(
    _ path: some FileReferenceConvertible, after cursor: [UInt8], count: Int, withInfo: Bool, inTrash: Bool = false,
    lease: LeaseRequest? = nil, for caller: CallerIdentity
  ) async throws(FilesystemError) -> (entries: [ListedEntry], next: [UInt8], isStale: Bool, grant: LeaseGrant?) {
    let page: Page = try await self.page(
      of: path, after: cursor, count: count, withInfo: withInfo, inTrash: inTrash, lease: lease, for: caller)
    guard let lease, let read = page.leasedRead else { return (page.entries, page.next, page.isStale, nil) }
    return (page.entries, page.next, page.isStale, await self.leases.grant(lease, for: read))
  }

  /// A page whose lease is not granted yet.
  struct Page: Sendable {
    var entries: [ListedEntry]
    var next: [UInt8]
    var isStale: Bool
    /// Nil if the caller has not asked for a lease, or may not have one.
    var leasedRead: LeasedRead?
    /// The directory's path without symbolic links, and its record.
    var directory: (path: TreePath, record: InodeRecord)?
  }

  /// - Parameter onlyIfLast: whether to save the work for a page that others follow. It has no entries then.
  func page(
    of path: some FileReferenceConvertible, after cursor: [UInt8] = [], count: Int, withInfo: Bool = true,
    inTrash: Bool = false, onlyIfLast: Bool = false, lease: LeaseRequest?, for caller: CallerIdentity
  ) async throws(FilesystemError) -> Page {
    var start: DirectoryCursor?
    if !cursor.isEmpty {
      start = DirectoryCursor(bytes: cursor)
      if start == nil { throw .invalid(field: "cursor") }
    }
    let (place, state, known, isStale, page) = try await self.core.retryingPathLookup {
      () throws(FilesystemError) -> (
        ResolvedPath, InodeState, InodeState.VerifiedVersion, Bool, (entries: [DirectoryEntry], next: DirectoryCursor?)
      )? in
      guard let (place, state, known, _) = try await self.core.attemptFileLookup(path, for: caller, follow: true) else {
        return nil
      }
      // Check permission before revealing whether this is a directory.
      try self.core.requirePermission(.read, of: known.record, at: place, for: caller)
      // Only its own processes can read the names of a directory that is delegated and cut off.
      if state.key == nil {
        try await self.core.redirectIfServedElsewhere(
          known.record, at: place.path, then: place.path == path.fileReference.path ? nil : place.path)
      }
      guard let found = try await self.core.newestDirectoryOrStaleHome(state) else { return nil }
      do throws(FilesystemError) {
        let page = try await self.core.page(of: state, found.known, from: start, count: count) {
          $0.isInTrash == inTrash
        }
        return (place, state, found.known, found.isStale, page)
      } catch {
        // The directory has changed since its record was read. Retry.
        guard error.isConflict else { throw error }
        return nil
      }
    }
    try self.core.requirePermission(.read, of: known.record, at: place, for: caller)
    // Redirect if other processes serve this directory: they also describe its files.
    try await self.core.redirectIfServedElsewhere(
      known.record, at: place.path, then: place.path == path.fileReference.path ? nil : place.path)
    if onlyIfLast, let next = page.next { return Page(entries: [], next: next.bytes, isStale: isStale) }
    var items: [PathComponent: TrashItem] = [:]
    if inTrash {
      items = try await self.trash.items(
        page.entries, in: state, known.record, at: place, withChanges: withInfo, for: caller)
    }
    var access: PathAccess = place.access.entering(known.record.attributes.part, for: caller)
    let isReadable = place.callerHoldsKey || self.core.holdsReadcap(caller, known.record)
    var entries: [ListedEntry] = []
    entries.reserveCapacity(page.entries.count)
    var byteCount = 0
    var next = page.next
    for entry in page.entries {
      var listed = ListedEntry(name: entry.name, fileID: entry.fileID, type: entry.type, info: nil)
      if inTrash {
        guard let item = items[entry.name] else { continue }
        listed.trash = item
      }
      if withInfo {
        // Skip entries that were removed meanwhile.
        guard let description = try await self.describeEntry(entry, in: state) else { continue }
        // Add a description only if the caller could get it with `stat`.
        let isShown = access.isOpen || isReadable && entry.key != nil
        switch description {
        case .info(let info):
          if let share = info.share {
            access = await StandIn(self.core, for: caller).applied(to: access, meeting: share)
          }
          if isShown || access.reveals(info, to: caller) { listed.info = info.seen(by: caller, access) }
          listed.isWithheld = listed.info == nil
        case .damaged: (listed.isDamaged, listed.isWithheld) = (isShown, !isShown)
        case .unreachable: break
        }
      }
      byteCount += listed.byteCount
      if byteCount > Self.listingPageByteCountMax, let last = entries.last {
        next = known.directory?.cursor(after: last.name, before: entry.name)
        break
      }
      entries.append(listed)
    }
    let read: LeasedRead? = lease.flatMap {
      self.leases.leasedRead(
        $0, of: known.record, at: place, named: path.fileReference, files: entries.map(\.fileID), for: caller)
    }
    return Page(
      entries: entries, next: next?.bytes ?? [], isStale: isStale, leasedRead: read,
      directory: (place.path, known.record))
  }

  static let pageEntryCountMax: Int = 1_000
  /// Estimated size limit of a page, in bytes.
  package static let listingPageByteCountMax = 1 << 20

  private enum EntryDescription {
    case info(FileInfo)
    case damaged
    /// Another cluster stores the file, and cannot be reached.
    case unreachable
  }

  /// Describes the file of an entry; nil when both were removed. Errors of one file do not fail the whole listing.
  private func describeEntry(
    _ entry: DirectoryEntry, in directory: InodeState
  ) async throws(FilesystemError) -> EntryDescription? {
    do throws(FilesystemError) {
      let state = try await self.core.state(of: entry)
      if let known = try await self.core.newestVersion(state) {
        return .info(self.core.info(of: known.record, key: state.key))
      }
      try await self.core.requireEntryRemoved(entry, from: directory)
      return nil
    } catch {
      switch error {
      case .dataLoss, .sector(.dataLoss): return .damaged
      case .sector(.unreachable): return .unreachable
      // The key was replaced after the directory was read. Without the key, the description lacks only the encrypted
      // attributes.
      case .keyOutdated: return try await self.core.newestRecord(entry.fileID).map { .info(self.core.info(of: $0)) }
      default: throw error
      }
    }
  }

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
