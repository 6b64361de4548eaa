// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Transport
internal import Trust

/// The changes of one inode in a range of log entries.
struct ChangedInode: Hashable, Sendable {
  let fileID: FileID
  var firstVersion: Version
  var lastVersion: Version
}

/// A watched directory. Turns changes of inodes into events for the names and files that the caller may see.
///
/// The log only says which inodes have changed. So the watch reads their records to find out which parts have changed,
/// and compares each changed directory with its last known names (``WatchedNames``). These records and directories can
/// already contain later changes. The watch reports such changes at once, and not again when it reaches their log
/// entries.
///
/// In a directory that the caller only passes, the watch knows only the names that a ``ListingFilter`` selects. A name
/// that becomes visible is reported as created, and one that becomes hidden as removed.
struct DirectoryWatch: Sendable {
  private let watches: Watches
  private var filesystem: Filesystem { self.watches.core }
  private let path: TreePath
  private let caller: CallerIdentity
  private let isRecursive: Bool
  private let id: UInt64
  private var names: WatchedNames
  /// Inodes whose changes were reported before the watch has reached their log entries, with the last reported version.
  private var versionsReportedEarly: [FileID: Version] = [:]
  /// Directories for which the caller got an `unwatched` event.
  private var unwatched: Set<FileID> = []
  /// Directories whose names were filtered when they were last read.
  private var filtered: Set<FileID> = []

  /// - Parameters:
  ///   - path: must lead to `directory`, which the caller may list.
  ///   - id: from ``WatchTable``.
  init(
    _ directory: FileID, at path: TreePath, recursive: Bool, for caller: CallerIdentity, _ id: UInt64,
    in watches: Watches
  ) {
    self.watches = watches
    self.path = path
    self.caller = caller
    self.isRecursive = recursive
    self.id = id
    self.names = WatchedNames(root: directory, at: path, in: watches.core.sectors.generation)
  }

  /// Whether the changes of an inode concern this watch.
  func covers(_ file: FileID) -> Bool { self.names.covers(file) }

  /// Directories that other clusters store.
  var otherClusterDirectories: Set<FileID> { self.names.otherClusterDirectories }
  /// Everything else that other clusters store.
  var otherClusterFiles: Set<FileID> { self.names.otherClusterFiles }

  var hasFilters: Bool { !self.filtered.isEmpty }
  /// The visible names in all filtered directories, encoded.
  var filteredNames: [UInt8] { self.filtered.sorted().flatMap { self.names.encodedNames(of: $0) } }

  /// Reads all names.
  ///
  /// - Parameter reportsNames: whether to report each name as created.
  /// - Returns: also events for directories that other processes serve.
  mutating func load(reportsNames: Bool) async throws(FilesystemError) -> [WatchEvent] {
    var events: [WatchEvent] = []
    try await self.load([self.names.root], reportsNames: reportsNames, into: &events)
    return events
  }

  // MARK: Reading directories

  private enum Listing {
    case names(InodeRecord, Names)
    /// The caller may not list the directory, or it was removed. A removal is reported as a change of its parent.
    case closed
    /// Other processes serve the directory, or this process cannot read it.
    case unwatched
  }

  private enum Names {
    case all([DirectoryEntry])
    /// All that the caller may see in a directory that it only passes.
    case filtered([DirectoryEntry])
    /// Since the version whose names are known.
    case changed(WatchedNames.Changes)
  }

  private mutating func adopt(
    _ names: Names, of record: InodeRecord
  ) -> (added: [WatchedNames.NameChange], removed: [WatchedNames.NameChange]) {
    switch names {
    case .all(let entries):
      self.filtered.remove(record.fileID)
      return self.names.setNames(of: record.fileID, to: entries, at: record.content.part.version)
    case .filtered(let entries):
      self.filtered.insert(record.fileID)
      return self.names.setNames(of: record.fileID, to: entries, at: record.content.part.version)
    case .changed(let changes): return self.names.apply(changes, to: record.fileID, at: record.content.part.version)
    }
  }

  /// Reads the names of a directory, if the caller may list it.
  ///
  /// - Parameters:
  ///   - version: the version whose names are known. This saves reading a large directory again.
  ///   - refilters: whether to filter the names again even if the directory is unchanged.
  /// - Throws: for the root of the watch, also `permissionDenied`, `notFound` and redirects.
  private func list(_ directory: FileID, after version: Version? = nil, refilters: Bool = false)
    async throws(FilesystemError) -> Listing
  {
    guard let path = self.names.path(of: directory) else { return .closed }
    do throws(FilesystemError) {
      // Retry if the directory changes between reading its record and its sectors.
      return try await Retry.onConflict { () throws(FilesystemError) -> Listing? in
        let (state, known, filter, _) = try await self.watches.listableDirectory(
          directory == self.names.root ? FileReference(path) : FileReference(path, .init(directory)), for: self.caller)
        guard known.record.fileID == directory else { throw .notFound }
        let content: ContentPart = known.record.content.part
        let wasFiltered: Bool = self.filtered.contains(directory)
        let keepsFilter: Bool = filter == nil ? !wasFiltered : wasFiltered && !refilters
        if let version, content.version <= version, keepsFilter { return .names(known.record, .changed([:])) }
        if let filter {
          let visible: [DirectoryEntry] = try await self.visibleEntries(in: state, known, by: filter)
          return .names(known.record, .filtered(visible))
        }
        var entries: [DirectoryEntry]?
        func read() async throws(FilesystemError) -> [DirectoryEntry] {
          if let entries { return entries }
          var count = 0
          let found: [DirectoryEntry] = try await self.filesystem.entries(in: state, known) { entry in
            // Stop after one name too many: ``WatchTable`` then refuses the watch.
            guard count <= WatchLimits.namesPerWatchMax, !entry.name.isInTrash else { return false }
            count += 1
            return true
          }
          entries = found
          return found
        }
        if let version, !wasFiltered,
          let changes = try await self.watches.table.nameChanges.changes(in: content, since: version, read: read)
        {
          return .names(known.record, .changed(changes))
        }
        return .names(known.record, .all(try await read()))
      }
    } catch {
      if directory == self.names.root { throw error }
      switch error {
      case .permissionDenied, .notFound, .notDirectory, .loop, .invalidPath: return .closed
      case .redirected, .noKey, .dataLoss, .newerFormat: return .unwatched
      default: throw error
      }
    }
  }

  /// Filters a version of a directory, one page at a time. A known name stays while its visibility is undecided.
  private func visibleEntries(
    in state: InodeState, _ known: InodeState.VerifiedVersion, by filter: ListingFilter
  ) async throws(FilesystemError) -> [DirectoryEntry] {
    var filter: ListingFilter = filter
    var visible: [DirectoryEntry] = []
    var cursor: DirectoryCursor?
    repeat {
      let page = try await self.filesystem.page(of: state, known, from: cursor, count: Listings.pageEntryCountMax) {
        !$0.isInTrash
      }
      let selection: ListingFilter.Selection = try await filter.select(from: page.entries, turns: nil)
      for entry in page.entries {
        let location: WatchedNames.Location = WatchedNames.Location(directory: state.fileID, name: entry.name)
        let stays: Bool =
          selection.undecided.contains(entry.name) && self.names.inode(at: location)?.fileID == entry.fileID
        if stays || selection.shown.contains(entry.name) { visible.append(entry) }
      }
      cursor = page.next
    } while cursor != nil && visible.count <= WatchLimits.namesPerWatchMax
    return visible
  }

  /// Whether the caller may list a directory. If not, forgets its names. The caller then misses changes, and gets a
  /// `namesChanged` event when it may list the directory again.
  private mutating func isListable(_ directory: FileID) async throws(FilesystemError) -> Bool {
    let version = self.names.contentVersion(of: directory)
    if case .names(_, let names) = try await self.list(directory, after: version) {
      guard case .filtered = names else { return true }
      // Some known names may be hidden by now. The next check of the filters reads the directory again.
      self.filtered.insert(directory)
    }
    self.names.close(directory)
    return false
  }

  /// Reads directories whose names are unknown. If the watch is recursive, also reads everything below them.
  private mutating func load(
    _ directories: [FileID], reportsNames: Bool, into events: inout [WatchEvent]
  ) async throws(FilesystemError) {
    var queue = directories
    while let directory = queue.popLast() {
      await LongWork.pauseIfNeeded()
      switch try await self.list(directory) {
      case .closed: break
      case .unwatched: self.reportUnwatched(directory, into: &events)
      case .names(let record, let names):
        let (added, _) = self.adopt(names, of: record)
        try self.watches.table.setNameCount(self.names.count, of: self.id)
        for change in added {
          if reportsNames { events.append(try await self.event(.created, change)) }
          guard self.isRecursive, change.inode.type == .directory else { continue }
          self.names.setLocation(of: change.inode.fileID, to: change.location)
          queue.append(change.inode.fileID)
        }
      }
    }
  }

  private mutating func reportUnwatched(_ directory: FileID, into events: inout [WatchEvent]) {
    self.names.close(directory)
    guard self.unwatched.insert(directory).inserted, let path = self.names.path(of: directory) else { return }
    events.append(WatchEvent(.unwatched, path, directory, .directory))
  }

  // MARK: Changes

  /// Returns the events for changes in the log.
  ///
  /// - Parameters:
  ///   - changes: of inodes that this watch covers.
  ///   - resumption: set when a caller continues an earlier watch. The names were then read after these changes, so a
  ///     comparison does not show which names were removed.
  ///   - refilters: whether to filter all filtered directories again, not only those with changes.
  /// - Throws: `permissionDenied` when the caller may no longer list the directory; `notFound` when the path no longer
  ///   leads to it.
  mutating func events(
    for changes: [ChangedInode], resuming resumption: Resumption? = nil, refilters: Bool = false
  ) async throws(FilesystemError) -> [WatchEvent] {
    let changes = changes.compactMap { self.unreported($0) }
    if changes.isEmpty, !refilters { return [] }
    var results = BatchResults(resumption: resumption)
    // The change of a file may have hidden it.
    let parents: [FileID] =
      self.hasFilters ? changes.flatMap { self.names.locations(of: $0.fileID) }.map(\.directory) : []
    results.refiltered = refilters ? self.filtered : self.filtered.intersection(parents)
    // Check the permission for the path itself first.
    try await self.update(self.names.root, changes.first { $0.fileID == self.names.root }, &results)
    for change in changes where change.fileID != self.names.root && self.names.isWatchedDirectory(change.fileID) {
      try await self.update(change.fileID, change, &results)
    }
    for directory in results.refiltered.sorted() where results.listabilityByDirectory[directory] == nil {
      try await self.update(directory, nil, &results)
    }
    if results.hasChangedPermissions {
      for directory in self.names.unlistableDirectories where results.listabilityByDirectory[directory] == nil {
        try await self.update(directory, nil, &results)
      }
    }
    let known = try await self.reportNames(&results)
    self.filtered = self.filtered.filter { self.names.isWatchedDirectory($0) }
    try self.watches.table.setNameCount(self.names.count, of: self.id)
    for change in changes where !known.contains(change.fileID) { try await self.reportContents(change, &results) }
    return results.events
  }

  /// The versions of a change that were not reported yet; nil if there are none.
  private mutating func unreported(_ change: ChangedInode) -> ChangedInode? {
    guard let reported = self.versionsReportedEarly[change.fileID] else { return change }
    if change.lastVersion >= reported { self.versionsReportedEarly[change.fileID] = nil }
    guard change.lastVersion > reported else { return nil }
    var change = change
    change.firstVersion = max(change.firstVersion, reported.next)
    return change
  }

  /// Remembers that all changes of an inode up to this version were reported, although the watch has not reached their
  /// log entries yet.
  private mutating func noteReported(_ file: FileID, through version: Version) {
    // Entries of inodes that never change again would remain forever, so remove all when there are many. Then some
    // events may be repeated.
    if self.versionsReportedEarly.count >= Self.versionsReportedEarlyMax { self.versionsReportedEarly = [:] }
    self.versionsReportedEarly[file] = version
  }

  private static let versionsReportedEarlyMax = 4_096

  /// Information about the changes since the position at which an earlier watch has ended.
  struct Resumption: Sendable {
    /// Whether any names may have been removed or renamed.
    let mayHaveRemovedNames: Bool
  }

  /// Intermediate results of ``events(for:resuming:refilters:)``.
  private struct BatchResults {
    let resumption: Resumption?
    var events: [WatchEvent] = []
    /// The directories that were read, and whether the caller may list them.
    var listabilityByDirectory: [FileID: Bool] = [:]
    /// The directories whose names must be filtered again.
    var refiltered: Set<FileID> = []
    var added: [WatchedNames.NameChange] = []
    var removed: [WatchedNames.NameChange] = []
    /// Whether the attributes of a directory were set. This can change whether the caller may list the directories
    /// below it.
    var hasChangedPermissions = false
  }

  /// Reads a directory again, and notes how its names have changed.
  private mutating func update(
    _ directory: FileID, _ change: ChangedInode?, _ results: inout BatchResults
  ) async throws(FilesystemError) {
    let listing = try await self.list(
      directory, after: self.names.contentVersion(of: directory), refilters: results.refiltered.contains(directory))
    switch listing {
    case .closed:
      results.listabilityByDirectory[directory] = false
      self.names.close(directory)
    case .unwatched:
      results.listabilityByDirectory[directory] = false
      self.reportUnwatched(directory, into: &results.events)
    case .names(let record, let names):
      results.listabilityByDirectory[directory] = true
      self.unwatched.remove(directory)
      if let change, record.attributes.part.version >= change.firstVersion { results.hasChangedPermissions = true }
      let version = record.content.part.version
      guard let known = self.names.contentVersion(of: directory) else {
        // The caller may list this directory again, but has missed changes of its names.
        if let path = self.names.path(of: directory) {
          results.events.append(WatchEvent(.namesChanged, path, directory, .directory, record.version))
        }
        return try await self.load([directory], reportsNames: false, into: &results.events)
      }
      if let change { self.reportPossibleRemovals(change, &results) }
      // If the parent cluster cannot be reached, this version of the home can be older than the known one.
      guard version >= known else { return }
      if version == known, case .changed = names { return }
      let (added, removed) = self.adopt(names, of: record)
      results.added += added
      results.removed += removed
    }
  }

  /// When a caller continues a watch: reports that names may have been removed before the directory was read.
  private func reportPossibleRemovals(_ change: ChangedInode, _ results: inout BatchResults) {
    // The position covers the visible names of a filtered directory, so its changes were about hidden ones.
    if self.filtered.contains(change.fileID) { return }
    guard results.resumption?.mayHaveRemovedNames == true, let version = self.names.contentVersion(of: change.fileID),
      version >= change.firstVersion, let path = self.names.path(of: change.fileID)
    else { return }
    results.events.append(WatchEvent(.namesChanged, path, change.fileID, .directory, version))
  }

  /// Turns added and removed names into events.
  ///
  /// - Returns: the inodes whose other changes need no event.
  private mutating func reportNames(_ results: inout BatchResults) async throws(FilesystemError) -> Set<FileID> {
    var former: [FileID: [WatchedNames.NameChange]] = [:]
    /// The removed names for which there is no event yet.
    var removedWithoutEvent: [WatchedNames.Location: WatchedNames.NameChange] = [:]
    for change in results.removed {
      former[change.inode.fileID, default: []].append(change)
      removedWithoutEvent[change.location] = change
    }
    var newDirectories: [FileID] = []
    // Move directories first, because the paths of other events depend on them.
    for change in results.added where self.isRecursive && change.inode.type == .directory {
      if !self.names.isWatchedDirectory(change.inode.fileID) { newDirectories.append(change.inode.fileID) }
      self.names.setLocation(of: change.inode.fileID, to: change.location)
    }
    for change in results.removed { self.names.removeDirectory(change.inode.fileID, namedIn: change.location) }
    var added: [WatchedNames.NameChange] = []
    // Ignore names in directories that were changed, and then moved out of the watched directory.
    for change in results.added where self.names.isWatchedDirectory(change.location.directory) {
      guard let origin = former[change.inode.fileID]?.popLast() else {
        added.append(change)
        continue
      }
      results.events.append(try await self.event(.renamed(from: origin.path), change))
      if removedWithoutEvent[origin.location] == origin { removedWithoutEvent[origin.location] = nil }
      // A former file of this name was replaced, or has an event for its own new name. So it needs no `removed` event.
      removedWithoutEvent[change.location] = nil
    }
    var reported: Set<FileID> = []
    for change in added {
      reported.insert(change.inode.fileID)
      let replaced = removedWithoutEvent.removeValue(forKey: change.location)
      if let replaced, replaced.inode.type != .directory, change.inode.type != .directory {
        results.events.append(try await self.event(.changed, change))
        continue
      }
      if let replaced, Self.isReplacedByDrain(replaced, change) {
        results.events.append(try await self.event(.namesChanged, change))
        continue
      }
      if let replaced { results.events.append(Self.removal(replaced)) }
      results.events.append(try await self.event(.created, change))
    }
    for change in results.removed
    where removedWithoutEvent[change.location] == change && self.names.isWatchedDirectory(change.location.directory) {
      results.events.append(Self.removal(change))
    }
    try await self.load(newDirectories, reportsNames: true, into: &results.events)
    return reported
  }

  /// Whether a name has changed from an inode of a delegated cluster to one of the parent cluster, as in a drain.
  private static func isReplacedByDrain(_ old: WatchedNames.NameChange, _ new: WatchedNames.NameChange) -> Bool {
    let parent: Generation = new.location.directory.generation
    return old.inode.type == new.inode.type && old.inode.fileID.generation != parent
      && new.inode.fileID.generation == parent
  }

  private static func removal(_ change: WatchedNames.NameChange) -> WatchEvent {
    WatchEvent(.removed, change.path, change.inode.fileID, change.inode.type)
  }

  /// Reports changes of a file's content or attributes, under each of its names.
  private mutating func reportContents(
    _ change: ChangedInode, _ results: inout BatchResults
  ) async throws(FilesystemError) {
    var names: [(path: TreePath, type: FileType)] = []
    for location in self.names.locations(of: change.fileID) {
      if results.listabilityByDirectory[location.directory] == nil {
        results.listabilityByDirectory[location.directory] = try await self.isListable(location.directory)
      }
      guard results.listabilityByDirectory[location.directory] == true, let inode = self.names.inode(at: location),
        let path = self.names.path(of: location)
      else { continue }
      names.append((path, inode.type))
    }
    if change.fileID == self.names.root { names.append((self.path, .directory)) }
    guard !names.isEmpty, let record = try await self.filesystem.newestRecord(change.fileID) else { return }
    // Not for directories: their names are read separately, and can be older than this record.
    if record.version > change.lastVersion, !self.names.isWatchedDirectory(change.fileID) {
      self.noteReported(change.fileID, through: record.version)
    }
    for (path, type) in names {
      if results.resumption != nil, record.links.part.version >= change.firstVersion, change.fileID != self.names.root {
        // The names of the file have changed since the position, so this name may be new to the caller.
        results.events.append(WatchEvent(.created, path, change.fileID, type, record.version))
        // If the directory was moved here, files in it may be older than the position. They get no events.
        if type == .directory, self.isRecursive, change.firstVersion > 1 {
          results.events.append(WatchEvent(.namesChanged, path, change.fileID, type, record.version))
        }
        continue
      }
      if type != .directory, record.content.part.version >= change.firstVersion {
        results.events.append(WatchEvent(.changed, path, change.fileID, type, record.version))
      }
      if record.attributes.part.version >= change.firstVersion {
        results.events.append(WatchEvent(.attributesChanged, path, change.fileID, type, record.version))
      }
    }
  }

  /// Makes the event for a name. Remembers the version of a new or changed file, so that it is not reported again.
  private mutating func event(
    _ kind: WatchEvent.Kind, _ change: WatchedNames.NameChange
  ) async throws(FilesystemError) -> WatchEvent {
    let version = try await self.filesystem.newestRecord(change.inode.fileID)?.version
    // Not for renamed files, because their content can also have changed, which needs a separate event.
    if let version, kind == .created || kind == .changed {
      self.noteReported(change.inode.fileID, through: version)
    }
    let path = self.names.path(of: change.location) ?? change.path
    return WatchEvent(kind, path, change.inode.fileID, change.inode.type, version)
  }
}
