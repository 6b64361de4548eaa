// SPDX-License-Identifier: Apache-2.0

private import Support
package import Trust

/// Finds items in the trash. They remain in their directories, so the search lists these directories, including removed
/// ones.
package struct TrashSearch: Sendable {
  package struct Findings: Sendable {
    /// The most recently removed file comes last.
    package var files: [TrashedFile] = []
    /// The directories whose trash could not be listed, by their original paths.
    package var unsearched: [TreePath: BlocktreeError] = [:]
    /// The sticky directories in which the caller sees only the caller's own items.
    package var partlySearched: Set<TreePath> = []

    /// The first directory whose trash the caller may not see.
    package var hiddenDirectory: TreePath? {
      self.unsearched.filter { $0.value.reason == .permissionDenied }.keys.min()
    }

    /// The part of ``unsearched`` that is not closed to the caller.
    var unreadable: [TreePath: BlocktreeError] { self.unsearched.filter { LookupFailure($0.value) == .unknown } }

    fileprivate mutating func add(_ files: [TrashedFile], from listing: Listing) {
      self.files += files
      if let error = listing.error { self.unsearched[listing.originalPath] = error }
      if listing.isPartial { self.partlySearched.insert(listing.originalPath) }
    }
  }

  /// The trash of one directory. Only ``TrashSearch/walk(_:originally:)`` looks at the entries outside the trash.
  struct Listing: Sendable {
    let originalPath: TreePath
    /// The oldest item comes first.
    var trash: [TrashedFile] = []
    var error: BlocktreeError?
    var isPartial: Bool = false
    var hasEntries: Bool = false
    var subdirectories: [String] = []
    /// The original paths of items whose names belong to other entries now.
    var takenPaths: Set<TreePath> = []
  }

  private struct Directory: Sendable {
    let originalPath: TreePath
    let currentPath: TreePath
    /// The nearest removed directory at or above this one.
    var removal: TrashedFile?
  }

  private static let parallelCount: Int = 64

  private let operations: any FileOperations
  private let caller: String?
  /// Set this to let ``all(at:)`` reuse listings. They do not fill ``Findings/partlySearched``.
  var cache: TrashListingCache?

  /// - Parameter caller: the caller's path, for ``Findings/partlySearched``. This costs a request for each directory.
  package init(_ operations: any FileOperations, caller: String? = nil) {
    self.operations = operations
    self.caller = caller
  }

  /// The items that were removed from a path, and if it is a directory, all items below it.
  ///
  /// - Parameter shares: finds the caller's shared folders, so that the search continues below closed directories.
  package func all(atOrBelow text: String, asking client: Client, shares: () async -> [String] = { [] }) async throws
    -> Findings
  {
    let path = try self.operations.parsedPath(text)
    let isDirectory = try await self.operations.statIfPresent(path, followsLink: true)?.type == .directory
    var exact: Findings = Findings()
    do {
      exact = try await self.all(at: text)
    } catch let error as BlocktreeError where isDirectory && LookupFailure(error) == .unknown {
      // That search reads all directories above. A site without its uplink still has the items below this one.
      exact.unsearched[path.parent ?? path] = error
    }
    guard isDirectory else { return exact }
    var listings: [TreePath: Listing] = try await self.listingsWithTrash(below: [path], asking: client)
    let closed: [TreePath] = listings.filter { $0.value.error?.reason == .permissionDenied }.map(\.key)
    var folders: [TreePath] = []
    if !closed.isEmpty {
      folders = try await shares().map(self.operations.parsedPath).filter { folder in
        closed.contains { $0.isAncestor(of: folder) }
      }
      listings.merge(try await self.listingsWithTrash(below: folders, asking: client)) { first, _ in first }
    }
    // Report a directory that cannot be listed at all as an error.
    if listings[path]?.error != nil, folders.isEmpty { _ = try await self.operations.listPage(text, count: 1) }
    var findings = Findings(files: exact.files.filter { $0.removedWith == nil }, unsearched: exact.unreadable)
    for listing in listings.values { findings.add(listing.trash, from: listing) }
    findings.files.sort(by: TrashedFile.isOlder)
    return findings
  }

  /// The listings with items or errors at and below some directories, also in removed ones. The keys are the current
  /// paths.
  private func listingsWithTrash(below tops: [TreePath], asking client: Client) async throws -> [TreePath: Listing] {
    let listings: Mutex<[TreePath: Listing]> = Mutex([:])
    var level: [Directory] = tops.map { Directory(originalPath: $0, currentPath: $0) }
    while !level.isEmpty {
      let originals: [TreePath: TreePath] = Dictionary(level.map { ($0.currentPath, $0.originalPath) }) { $1 }
      func directory(at path: TreePath) -> Directory {
        guard let top = (path.ancestors + [path]).filter({ originals[$0] != nil }).max(), let original = originals[top]
        else { return Directory(originalPath: path, currentPath: path) }
        return Directory(
          originalPath: TreePath(found: original.components + path.components.dropFirst(top.depth)), currentPath: path)
      }
      let found: TreeSearch.Findings = try await TreeSearch(client, for: .trash).run(from: Array(originals.keys))
      let removed: Mutex<[Directory]> = Mutex([])
      try await Parallel.forEach(found.trashDirectories.map(directory), limit: Self.parallelCount) { directory in
        var listing: Listing = Listing(originalPath: directory.originalPath)
        // A cluster that is down must cost only its own part.
        do { listing = try await self.listing(of: directory) } catch let error as BlocktreeError {
          listing.error = error
        }
        listings.withLock { $0[directory.currentPath] = listing }
        removed.withLock { $0 += Self.directories(among: listing.trash) }
      }
      for (path, error) in found.failures where error.reason != .notFound {
        let empty: Listing = Listing(originalPath: directory(at: path).originalPath)
        listings.withLock { $0[path, default: empty].error = error }
      }
      level = removed.withLock { $0 }
    }
    return listings.withLock { $0 }
  }

  /// The removed files and versions that had a path, and the files there that went to the trash with a directory.
  package func all(at text: String) async throws -> Findings {
    let path = try self.operations.parsedPath(text)
    var findings = Findings()
    guard let name = path.last?.description, let parent = path.parent else { return findings }
    for directory in try await self.presentAndRemovedDirectories(at: parent, &findings) {
      let listing: Listing = try await self.listing(of: directory, removedFrom: path)
      findings.add(listing.trash, from: listing)
      let place = try directory.currentPath.child(name)
      guard let removal = directory.removal, let info = try await self.info(at: place, originally: path, &findings)
      else { continue }
      findings.files.append(
        TrashedFile(
          originalPath: path, currentPath: place,
          entry: DirectoryEntry(name: name, id: info.id, type: info.type, info: info), item: removal.item,
          removedWith: removal.originalPath))
    }
    findings.files.sort(by: TrashedFile.isOlder)
    return findings
  }

  /// The item with a current path, which ends with a name in the trash.
  package func item(at text: String) async throws -> TrashedFile {
    let path = try self.operations.parsedPath(text)
    guard
      let file = try await self.items(in: (path.parent ?? .root).description).first(where: { $0.currentPath == path })
    else { throw TrashError.gone(path) }
    return file
  }

  /// The items in the trash of one directory, the oldest first.
  package func items(in text: String) async throws -> [TrashedFile] {
    let path = try self.operations.parsedPath(text)
    let listing = try await self.listing(of: Directory(originalPath: path, currentPath: path))
    if let error = listing.error { throw error }
    return listing.trash
  }

  /// The former versions of a file. Follows a symbolic link, as a write does.
  package func versions(of text: String) async throws -> FileVersions {
    let path = try await self.operations.followingLink(at: self.operations.parsedPath(text))
    let (present, parent) = (try await self.operations.statIfPresent(path), path.parent ?? .root)
    do {
      return FileVersions(of: path, present: present, among: try await self.items(in: parent.description))
    } catch let error as BlocktreeError where error.reason == .permissionDenied {
      throw TrashError.hidden(path, directory: parent)
    }
  }

  /// Lists a directory and all present and removed directories below it. The keys are their current paths.
  func walk(_ top: TreePath, originally originalPath: TreePath) async throws -> [TreePath: Listing] {
    let listings = Mutex<[TreePath: Listing]>([:])
    var level = [Directory(originalPath: originalPath, currentPath: top)]
    while !level.isEmpty {
      let below = Mutex<[Directory]>([])
      try await Parallel.forEach(level, limit: Self.parallelCount) { directory in
        let listing = try await self.listingWithEntries(of: directory)
        let present = try listing.subdirectories.map {
          try Directory(originalPath: directory.originalPath.child($0), currentPath: directory.currentPath.child($0))
        }
        listings.withLock { $0[directory.currentPath] = listing }
        below.withLock { $0 += present + Self.directories(among: listing.trash) }
      }
      level = below.withLock { $0 }
    }
    return listings.withLock { $0 }
  }

  /// The directories that are or were at a path. Each of them, or one of its parents, may have been removed.
  private func presentAndRemovedDirectories(at path: TreePath, _ findings: inout Findings) async throws -> [Directory] {
    guard let name = path.last?.description, let parent = path.parent else {
      return [Directory(originalPath: path, currentPath: path)]
    }
    var directories: [Directory] = []
    for above in try await self.presentAndRemovedDirectories(at: parent, &findings) {
      let place = try above.currentPath.child(name)
      let directory: Directory = Directory(originalPath: path, currentPath: place, removal: above.removal)
      if try await self.mayExist(directory, &findings) { directories.append(directory) }
      let listing: Listing = try await self.listing(of: above, removedFrom: path)
      if let error = listing.error, LookupFailure(error) == .unknown { findings.unsearched[parent] = error }
      directories += Self.directories(among: listing.trash)
    }
    return directories
  }

  /// A hidden path counts as a directory, because a folder below it can be shared with the caller.
  private func mayExist(_ directory: Directory, _ findings: inout Findings) async throws -> Bool {
    let isPresent: Bool = directory.removal == nil
    do {
      // A link in a removed directory can lead to files that are not in the trash.
      return try await self.operations.stat(directory.currentPath.description, followsLink: isPresent).type
        == .directory
    } catch let error as BlocktreeError where LookupFailure(error) != .unknown {
      return isPresent && error.reason == .permissionDenied
    } catch let error as BlocktreeError where error.affectsOneFile {
      findings.unsearched[directory.originalPath] = error
      return false
    }
  }

  /// Describes a visible file. Records damage in `findings`, so that the search can continue.
  private func info(at place: TreePath, originally path: TreePath, _ findings: inout Findings) async throws -> FileInfo?
  {
    do {
      return try await self.operations.statIfVisible(place)
    } catch let error as BlocktreeError where error.affectsOneFile {
      findings.unsearched[path] = error
      return nil
    }
  }

  private static func directories(among files: [TrashedFile]) -> [Directory] {
    files.filter { $0.entry.type == .directory }.map {
      Directory(originalPath: $0.originalPath, currentPath: $0.currentPath, removal: $0)
    }
  }

  /// A listing with only the items that had one path.
  private func listing(of directory: Directory, removedFrom path: TreePath) async throws -> Listing {
    if let items = self.cache?.items(from: path, in: directory.currentPath) {
      return Listing(originalPath: directory.originalPath, trash: items)
    }
    var listing: Listing = try await self.listing(of: directory)
    self.cache?.store(listing, of: directory.currentPath)
    listing.trash.removeAll { $0.originalPath != path }
    return listing
  }

  private func listing(of directory: Directory) async throws -> Listing {
    var listing = Listing(originalPath: directory.originalPath)
    do {
      for entry in try await self.operations.trash(of: directory.currentPath.description, includesInfo: true) {
        guard let item = entry.trash else { continue }
        listing.trash.append(
          try TrashedFile(
            originalPath: directory.originalPath.child(item.originalName),
            currentPath: directory.currentPath.child(item.name), entry: entry, item: item))
      }
      listing.trash.sort(by: TrashedFile.isOlder)
      if let caller {
        let info = try await self.operations.stat(directory.currentPath.description)
        listing.isPartial =
          info.sharePermission == nil && info.mode.rawValue & 0o1000 != 0 && !info.owner.utf8.elementsEqual(caller.utf8)
      }
    } catch let error as BlocktreeError where error.affectsOneFile {
      if error.reason != .notFound { listing.error = error }
    }
    return listing
  }

  private func listingWithEntries(of directory: Directory) async throws -> Listing {
    var listing = try await self.listing(of: directory)
    let names = Set(listing.trash.map(\.item.originalName))
    do {
      try await self.operations.forEachEntry(in: directory.currentPath) { entry in
        listing.hasEntries = true
        if entry.type == .directory { listing.subdirectories.append(entry.name) }
        if names.contains(entry.name) { listing.takenPaths.insert(try directory.originalPath.child(entry.name)) }
      }
    } catch let error as BlocktreeError where error.affectsOneFile {
      if error.reason != .notFound { listing.error = error }
    }
    return listing
  }
}
