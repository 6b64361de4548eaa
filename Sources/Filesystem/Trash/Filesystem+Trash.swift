// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

// A removed file that is kept stays in its directory, under a `TrashName`. So removing and restoring are renames within
// the directory. Permissions and keys stay the same, and the trash moves together with its directory.
extension Filesystem {
  /// Which removed or replaced files go to the trash, if their directory has a trash rule or the request sets a
  /// default.
  package enum TrashPolicy: Hashable, Sendable {
    /// None. Removed files are deleted immediately.
    case nothing
    /// Files, and empty directories that are removed. An empty directory that is replaced is deleted.
    case filesAndEmptyDirectories
    /// All files and directories, including directories with contents.
    case withContents
  }

  /// A directory goes to the trash with its contents only if the caller may remove all of them. If more directories
  /// than this must be checked for that, the removal is refused.
  private static let directoriesPerTrashedTreeMax = 4_096

  /// The largest size of a lock file, in bytes. Such a file is empty or contains a process id. Programs that wait for
  /// the lock check the number of names to see whether the file was removed. So if a request sets a default retention,
  /// files of up to this size are deleted immediately, even if their directory has a trash rule.
  static let presumedLockFileByteCountMax: UInt64 = 12

  /// How long files removed at a place are kept, in seconds, by the rule of the nearest directory. The search goes from
  /// the removed directory up to the home. 0 if that rule keeps nothing; nil if no directory has a rule.
  func trashRetentionSeconds(at place: ResolvedPath) async throws(FilesystemError) -> UInt32? {
    var directories = place.way
    if let found = place.found?.state, found.type == .directory { directories.append(found) }
    for directory in directories.reversed() {
      // The directory was removed meanwhile. Resolve the path again.
      guard let record = try await self.newestVersionOrStaleHome(directory)?.known.record else {
        throw .keyOutdated(directory.fileID)
      }
      if let seconds = try Self.trashRule(of: directory, record)?.keptSeconds { return seconds }
    }
    return nil
  }

  /// The trash rule of a directory; nil if it has none.
  ///
  /// - Throws: when the rule cannot be read, so that files are not deleted by mistake.
  private static func trashRule(of directory: InodeState, _ record: InodeRecord) throws(FilesystemError) -> TrashRule? {
    let sealed = record.attributes.part.extendedAttributes
    if sealed.isEmpty { return nil }
    guard let key = directory.key else { throw .noKey(directory.fileID) }
    let cipher = SectorCipher(key: key, contentID: record.content.part.stableContentID)
    do { return try ExtendedAttributes(opening: sealed, with: cipher).trash } catch {
      throw .dataLoss(record.fileID, .record)
    }
  }

  /// Whether to delete a file instead of moving it to the trash. Applies only to requests of programs that do not know
  /// about the trash.
  ///
  /// If the file has other names, its content stays available, and the program expects that the number of names falls.
  /// Symbolic links may be locks. Gateways cannot use the trash.
  private func isDeletedAtOnce(_ file: InodeRecord, _ request: OperationContext) -> Bool {
    guard request.minimumAgeForTrash > 0, file.attributes.part.type != .directory else { return false }
    return self.member == nil || file.attributes.part.type == .symbolicLink || file.nameCount > 1
      || self.isTooYoungForTrash(file, request)
  }

  /// Moves the file at a place to the trash.
  ///
  /// - Returns: nil when the file does not go to the trash, and nothing was done; `.some(nil)` when the name had no
  ///   inode any more, and was removed.
  /// - Throws: `keyOutdated` when another file has the name now. The caller must resolve the path again.
  func renameIntoTrash(
    _ place: ResolvedPath, expecting kind: ExpectedFileType, _ keeping: TrashPolicy, _ request: OperationContext
  ) async throws(FilesystemError) -> TrashItem?? {
    guard let parent = place.parentWithinHome, let name = place.nameWithinHome, let found = place.found,
      found.state.type != .credential,
      !name.isInTrash, let stored = try await self.newestRecord(found.state.fileID),
      !self.isDeletedAtOnce(stored, request),
      let seconds = try await self.trashRetentionSeconds(at: place, request)
    else { return nil }
    if request.defaultSecondsInTrash > 0, found.state.type == .file,
      stored.content.part.size <= Self.presumedLockFileByteCountMax
    {
      return nil
    }
    if found.state.type == .directory {
      // Check permission before revealing anything about the directory's contents.
      guard let record = try await self.newestVersion(parent)?.record else { throw .keyOutdated(parent.fileID) }
      let rules = record.attributes.part.rules
      guard
        (place.mayPassAllParents ? rules : rules.belowClosedDirectory).permits(
          [.write, .execute], caller: request.caller),
        let entry = found.entry, try await self.mayRemove(entry, in: record, request.caller)
      else { throw .permissionDenied }
      if kind == .file { throw .isDirectory }
      try await self.requireRemovable(found.state, keeping, for: request.caller, isReached: place.mayPassAllParents)
    }
    let trashName = TrashName(
      name, removed: self.trashKeeper.timestamp, keptSeconds: seconds, mark: .random(in: TrashName.uniqueNumbers))
    // The name is too long for the trash. Delete the file, because these programs cannot request that themselves.
    if trashName.encodedName == nil, request.minimumAgeForTrash > 0 || request.defaultSecondsInTrash > 0 { return nil }
    let removal = DirectoryChangeRequest(
      operation: request.identifiedOperation, estimatedByteCount: 2 * self.sectors.sectorSize,
      leaseHolder: request.leaseHolder
    ) {
      edit throws(FilesystemError) in
      edit.caller = request.caller
      try edit.requirePermission([.write, .execute], in: parent, isReached: place.mayPassAllParents)
      guard let entry = try await edit.entry(name, in: parent) else { throw .notFound }
      guard entry.fileID == found.state.fileID else { throw .keyOutdated(entry.fileID) }
      try await edit.requireUnchanged(entry, if: kind)
      if try await edit.removeDanglingEntry(entry, from: parent) { return nil }
      try await edit.checkSticky(entry.fileID, in: parent)
      if entry.type == .directory {
        // Read the record first: adding a credential below gives the directory a new version, so the commit will fail.
        // Credentials never go to the trash: they are valid only at their path, and removing one locks its principal
        // out.
        _ = try await edit.draft(entry.fileID)
        if try await self.containsCredential(entry) { throw .notEmptyForTrash("CREDENTIALS") }
        // The directory may have been filled since it was checked.
        if keeping != .withContents { _ = try await edit.requireEmptyButForTrash(entry) }
      } else if kind == .directory {
        throw .notDirectory
      }
      try await edit.renameIntoTrash(entry, in: parent, as: trashName)
      return entry.fileID
    }
    // The cluster must know about the trash before it contains anything.
    try await self.trashKeeper.register()
    let record: InodeRecord?
    do throws(FilesystemError) {
      record =
        found.state.type == .directory
        ? try await self.commitExclusiveDirectoryChange(parent, together: [found.state], removal)
        : try await self.commitDirectoryChange(parent, removal)
    } catch {
      // The longer name can need another sector of the directory. Such programs cannot choose another way.
      if request.minimumAgeForTrash > 0, error.mayBeCausedByKeepingVersion { return nil }
      throw error
    }
    await self.trashKeeper.requestScan()
    return .some(record.map { _ in TrashItem(trashName, under: seconds) })
  }

  /// Requires that the caller may remove a directory and all of its contents, because the trash will delete them on the
  /// caller's behalf.
  ///
  /// - Parameter isReached: whether the caller may pass all directories above.
  func requireRemovable(
    _ directory: InodeState, _ keeping: TrashPolicy, for caller: CallerIdentity, isReached: Bool
  ) async throws(FilesystemError) {
    var directories = [directory]
    var count = 0
    while let state = directories.popLast() {
      var (scan, isMissing) = (DirectoryScan(state), true)
      var isCounted = false
      while let page = try await self.nextPage(of: &scan) {
        isMissing = false
        // Items in the directory's own trash expire by themselves.
        let entries = page.entries.filter { !$0.name.isInTrash }
        if entries.isEmpty { continue }
        if keeping != .withContents { throw .notEmpty }
        let record = page.known.record
        if record.attributes.part.servedByGeneration != nil { throw .notEmptyForTrash("DELEGATED") }
        if !isCounted { count += 1 }
        isCounted = true
        guard count <= Self.directoriesPerTrashedTreeMax else { throw .notEmptyForTrash("SIZE") }
        guard try await self.mayRemove(entries, in: record, caller, isReached: isReached) else {
          throw .notEmptyForTrash("PERMISSION")
        }
        for child in entries where child.type == .directory {
          let below = try await self.state(of: child)
          guard below.key != nil else { throw .notEmptyForTrash("PERMISSION") }
          directories.append(below)
        }
      }
      // The directory was removed meanwhile.
      if isMissing { throw .keyOutdated(state.fileID) }
    }
  }

  /// Whether a caller may list a directory and remove all of its entries.
  private func mayRemove(
    _ entries: [DirectoryEntry], in directory: InodeRecord, _ caller: CallerIdentity, isReached: Bool
  ) async throws(FilesystemError) -> Bool {
    let rules = directory.attributes.part.rules
    guard (isReached ? rules : rules.belowClosedDirectory).permits([.read, .write, .execute], caller: caller) else {
      return false
    }
    for entry in entries where try await !self.mayRemove(entry, in: directory, caller) { return false }
    return true
  }

  /// Whether a caller with write permission for a directory may remove this entry. Matters for sticky directories.
  func mayRemove(
    _ entry: DirectoryEntry, in directory: InodeRecord, _ caller: CallerIdentity
  ) async throws(FilesystemError) -> Bool {
    let rules = directory.attributes.part.rules
    guard rules.mode.isSticky, rules.owner != caller.path else { return true }
    return try await self.newestRecord(entry.fileID)?.attributes.part.rules.owner == caller.path
  }

  /// The item in the trash for an inode that was removed from a directory; nil when the inode was deleted.
  func trashItem(_ file: FileID, from directory: InodeState) async throws(FilesystemError) -> TrashItem? {
    let entries = try await self.newestEntries(in: directory) { $0.fileID == file } ?? []
    let names = entries.compactMap { TrashName($0.name) }
    return names.max { $0.removalTimeMilliseconds < $1.removalTimeMilliseconds }.map { TrashItem($0, under: nil) }
  }

  /// The directories on the way to a file that are in the trash, each with its parent.
  func trashedDirectories(onWayTo place: ResolvedPath) -> [(parent: InodeState, directory: InodeState)] {
    let names = place.path.components.dropFirst(self.home.path.components.count)
    return zip(names, zip(place.way, place.way.dropFirst())).filter { $0.0.isInTrash }.map { ($0.1.0, $0.1.1) }
  }

  /// Requires that a new path is outside the trash. A file in the trash would be invisible, and deleted after some
  /// time.
  static func requireOutsideTrash(_ path: TreePath) throws(FilesystemError) {
    if path.components.contains(where: \.isInTrash) { throw .invalid(field: "path") }
  }
}

extension Edit {
  /// Renames an entry to its name in the trash.
  ///
  /// - Throws: `limitReached` when the new name would be too long.
  mutating func renameIntoTrash(
    _ entry: DirectoryEntry, in directory: InodeState, as name: TrashName
  ) async throws(FilesystemError) {
    guard let component = name.encodedName else { throw .limitReached("name in the trash") }
    guard try await self.entry(component, in: directory) == nil else { throw .contended }
    try await self.removeEntry(entry.name, in: directory)
    var entry = entry
    entry.name = component
    try await self.insertUnchecked(entry, in: directory)
    try await self.changeParent(entry.fileID, from: directory.fileID, to: directory.fileID)
  }

  /// Moves an entry to the trash for a number of seconds.
  mutating func renameIntoTrash(
    _ entry: DirectoryEntry, in directory: InodeState, for keptSeconds: UInt32
  ) async throws(FilesystemError) {
    let name = TrashName(
      TrashName(entry.name)?.original ?? entry.name, removed: self.filesystem.trashKeeper.timestamp,
      keptSeconds: keptSeconds,
      mark: .random(in: TrashName.uniqueNumbers))
    try await self.renameIntoTrash(entry, in: directory, as: name)
  }

  /// Requires that a removed directory can still be restored, both now and at the commit. Otherwise the trash is
  /// deleting its contents, and would continue in a subdirectory that is moved out.
  mutating func requireNotCondemned(_ directory: InodeState, in parent: InodeState) async throws(FilesystemError) {
    // The trash renames the directory first, which also changes its record. So read the record before the name.
    guard try await self.requireUnchanged(directory.fileID) != nil,
      let entry = try await self.filesystem.newestEntries(in: parent, where: { $0.fileID == directory.fileID })?.first
    else { throw .keyOutdated(directory.fileID) }
    if TrashName(entry.name)?.isCondemned == true { throw .notFound }
  }

  /// Requires that a directory contains only items in the trash, both now and at the commit.
  ///
  /// - Returns: the longest time that one of them is kept, in seconds; nil when the directory is empty.
  mutating func requireEmptyButForTrash(_ entry: DirectoryEntry) async throws(FilesystemError) -> UInt32? {
    do throws(FilesystemError) {
      try await self.requireEmpty(entry)
      return nil
    } catch {
      guard error == .notEmpty, let open = self.directories[entry.fileID] else { throw error }
      var known = open.known
      // A small directory is in memory with the changes of this edit.
      if case .list = open.entries { known.directory = open.entries }
      var keptSeconds: UInt32 = 0
      var cursor: DirectoryCursor?
      repeat {
        let page = try await self.filesystem.page(of: open.state, known, from: cursor, count: 1_000)
        for entry in page.entries {
          guard let name = TrashName(entry.name) else { throw error }
          keptSeconds = max(keptSeconds, name.keptSeconds)
        }
        cursor = page.next
      } while cursor != nil
      return keptSeconds
    }
  }
}
