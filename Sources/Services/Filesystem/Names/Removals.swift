// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

/// Removes names, or moves them to the trash.
package struct Removals: Sendable {
  let core: Filesystem
  let trash: Trash
  let keys: KeyRotation

  /// Removes a name. Also deletes the file if this was its last name. Removes a name without an inode regardless of the
  /// expected type. If a certain file is expected without an inode, its version must be ``Version/absent``.
  ///
  /// - Parameters:
  ///   - keeping: which files go to the trash, if one is in use. A directory that contains only its own trash always
  ///     goes there.
  ///   - keysOnly: for the credential of a process: whether existing data keeps the former keys.
  /// - Returns: the new item in the trash; nil if nothing was moved there.
  @discardableResult
  package func remove(
    _ path: some FileReferenceConvertible, expecting kind: ExpectedFileType, keeping: TrashPolicy = .nothing,
    keysOnly: Bool = false, _ request: OperationContext
  ) async throws(FilesystemError) -> TrashItem? {
    _ = try request.writingPrincipal()
    // A retried removal no longer finds the name. Look for its result before resolving the path.
    if let file = try await self.core.results.find(request.identifiedOperation, at: path.fileReference) {
      guard let file,
        let parent = try await self.core.resolvedPath(of: path, for: request.caller, follow: false).parentWithinHome
      else {
        return nil
      }
      return try await self.trash.item(file, from: parent)
    }
    let item = try await self.core.retryingPathLookup { () throws(FilesystemError) -> TrashItem?? in
      let place = try await self.resolveRemovalPath(path, request)
      guard let parent = place.parentWithinHome, let name = place.nameWithinHome else {
        throw self.core.errorForRootOrHome(place)
      }
      guard let found = place.found else {
        // The first attempt may have completed just now, or its result may be stored by another cluster.
        if let file = try await self.core.results.find(request.identifiedOperation, in: parent.fileID.generation) {
          guard let file else { return .some(nil) }
          return .some(try await self.trash.item(file, from: parent))
        }
        throw .notFound
      }
      if found.state.type == .credential, request.caller.isLogin { throw .permissionDenied }
      if keysOnly, try await !self.keys.isProcess(place) { throw .invalid(field: "keys_only") }
      let policy: TrashPolicy = name.isInTrash ? .nothing : keeping
      let displacement = await self.trash.displacement(at: place, Retention(.removal, policy, request), request)
      if kind != .file, try displacement.keepsContents() {
        try await RemovalRights(filesystem: self.core).requireContentsRemovable(at: place, for: request.caller)
      }
      let removal = DirectoryChangeRequest(
        operation: request.identifiedOperation, estimatedByteCount: 2 * self.core.sectors.sectorSize,
        leaseHolder: request.leaseHolder
      ) {
        edit throws(FilesystemError) in
        edit.caller = request.caller
        try edit.requirePermission([.write, .execute], in: parent, place.access)
        guard let entry = try await edit.entry(name, in: parent) else { throw .notFound }
        // Another file has this name now. Resolve the path again, because that file may have to go to the trash.
        if keeping != .nothing, entry.fileID != found.state.fileID { throw .keyOutdated(entry.fileID) }
        if entry.type == .credential, found.state.type != .credential { throw .keyOutdated(entry.fileID) }
        if entry.type == .credential {
          try await place.access.requireManagerIfShared(
            of: edit.attributes(of: parent.fileID), request.caller, in: edit.filesystem)
        }
        try await edit.requireUnchanged(entry, if: kind)
        if try await edit.removeDanglingEntry(entry, from: parent) { return nil }
        try await edit.checkSticky(entry.fileID, in: parent, place.access)
        if entry.type == .directory, kind == .file { throw .isDirectory }
        if entry.type != .directory, kind == .directory { throw .notDirectory }
        try await displacement.remove(entry, in: parent, &edit)
        return displacement.newItem == nil ? nil : entry.fileID
      }
      return try await self.core.nilIfRemoved([parent]) { () throws(FilesystemError) -> TrashItem? in
        if found.state.type == .credential {
          try await self.keys.removeCredentialAndRekey(place.path, in: parent, keysOnly: keysOnly) {
            () throws(FilesystemError) in
            _ = try await self.core.commitDirectoryChange(parent, removal)
          }
          // If this fails, the task that replaces the person's keys does it later.
          try? await DeviceCredentials(keys: self.keys).removeOrphans(of: place.path)
          return nil
        }
        let record = try await displacement.run { () throws(FilesystemError) in
          // Also block the queue of a directory to remove, so that no entry is added to it meanwhile.
          found.state.type == .directory
            ? try await self.core.commitExclusiveDirectoryChange(parent, together: [found.state], removal)
            : try await self.core.commitDirectoryChange(parent, removal)
        }
        if let item = displacement.newItem { return TrashItem(item, under: nil) }
        // An earlier attempt of the operation has moved the file to the trash.
        guard let record else { return nil }
        return try await self.trash.item(record.fileID, from: parent)
      }
    }
    if path.fileReference.isInTrash { await self.trash.keeper.requestScan() }
    return item
  }

  /// Resolves the path of a file to be removed. Credential files are stored by the cluster that stores their directory,
  /// even if other processes serve that directory.
  private func resolveRemovalPath(
    _ path: some FileReferenceConvertible, _ request: OperationContext
  ) async throws(FilesystemError) -> ResolvedPath {
    let place = try await self.core.resolvedPath(
      of: path, for: request.caller, follow: false, entersLastEvenIfDelegated: true, needsMember: true)
    guard place.found?.entry?.type == .credential else {
      return try await self.core.resolvedPath(of: path, for: request.caller, follow: false)
    }
    _ = try await self.core.requireMember()
    // The removal also replaces the key of the home. Only the parent cluster can do that, unless the home is cut off.
    if let parent = place.parentWithinHome, self.core.isHomeStoredElsewhere(parent.fileID),
      try await !self.core.isCutOff(parent.fileID)
    {
      throw self.core.parentRedirection(upTo: nil)
    }
    return place
  }
}

extension Edit {
  /// Throws `fileChanged` if a removal expects another file than that of an entry, or another version of it.
  mutating func requireUnchanged(
    _ entry: DirectoryEntry, if kind: ExpectedFileType
  ) async throws(FilesystemError) {
    guard case .unchanged(let expected) = kind else { return }
    let stored = try await self.originalRecord(entry.fileID)
    // An earlier request in this edit may have changed the file.
    let draft = self.drafts[entry.fileID] ?? stored.map { RecordDraft($0) }
    try expected.requireUnchanged(
      entry.fileID, stored: stored,
      lastChange: max(draft?.currentContent?.plainVersion ?? .absent, draft?.currentAttributes?.version ?? .absent))
  }

  /// Removes an entry whose inode does not exist, as confirmed by the cluster that would store it. Throws if the inode
  /// is damaged or cannot be reached.
  ///
  /// No commit of a filesystem service leaves such an entry, so removing one is harmless. If the inode was removed
  /// after the directory was read, its entry was removed, too, and the commit fails.
  ///
  /// - Returns: false when the inode exists; then nothing was done.
  mutating func removeDanglingEntry(_ entry: DirectoryEntry, from parent: InodeState) async throws(FilesystemError)
    -> Bool
  {
    // Inodes that this edit creates are not stored yet.
    guard self.drafts[entry.fileID] == nil, try await self.originalRecord(entry.fileID) == nil else { return false }
    // The owner of the missing file is unknown, so only the owner of a sticky directory or of the root may remove it.
    let rules = try self.originalRecord(of: parent).attributes.part.rules
    if rules.mode.isSticky, let path = self.caller.path, rules.owner != path {
      guard try await self.filesystem.ownsRootDirectory(self.caller) else { throw .permissionDenied }
    }
    try await self.removeEntry(entry.name, in: parent)
    return true
  }

  /// Removes entries, and deletes each inode that loses its last name.
  mutating func deleteEntries(_ entries: [DirectoryEntry], from parent: InodeState) async throws(FilesystemError) {
    for (file, names) in Dictionary(grouping: entries, by: \.fileID) {
      for entry in names { try await self.removeEntry(entry.name, in: parent) }
      if try await self.handleMissingLink(file, from: parent.fileID) { continue }
      for entry in names {
        try await RemainingNames(lost: entry, directory: parent, core: self.filesystem).markIfCompromised(&self)
      }
      try await self.removeInodeLink(file, from: parent.fileID, count: names.count)
      self.updateChangeTime(of: file, in: parent.fileID)
    }
  }

  /// Call this after removing an entry, and before removing the link from its inode. If the inode does not name this
  /// directory as a parent, there is no link to remove. If it has no parents at all, this deletes the inode. No commit
  /// of a filesystem service leaves such an inode.
  ///
  /// - Returns: whether there is no link to remove. If false, nothing was done.
  mutating func handleMissingLink(_ file: FileID, from directory: FileID) async throws(FilesystemError) -> Bool {
    guard self.drafts[file] == nil, let record = try await self.originalRecord(file) else { return false }
    let links = record.links.part
    guard links.pending == nil, !links.parents.contains(directory) else { return false }
    if links.parents.isEmpty {
      var draft = RecordDraft(record)
      draft.isRemoved = true
      self.put(draft)
    }
    return true
  }

  /// Requires that a directory is empty, both now and when the edit is committed.
  mutating func requireEmpty(_ entry: DirectoryEntry) async throws(FilesystemError) {
    do throws(FilesystemError) { try await self.openDirectory(try await self.filesystem.state(of: entry)) } catch {
      // The key was replaced after the parent directory was read.
      if case .keyOutdated = error { throw .contended }
      // The entry existed when the parent directory was read.
      if case .notFound = error { throw try await self.damageOrConflict(.dataLoss(entry.fileID, .missing)) }
      throw error
    }
    guard self.directories[entry.fileID]?.entries.isEmpty == true else { throw .notEmpty }
  }

  /// In a sticky directory, only the owner of the file or of the directory may remove or rename a file.
  mutating func checkSticky(_ file: FileID, in parent: InodeState, _ access: PathAccess) async throws(FilesystemError) {
    let directory = try self.originalRecord(of: parent).attributes.part
    guard access.isSticky(directory, for: self.caller), let path = self.caller.path else { return }
    let owner = try await self.draft(file).currentAttributes?.rules.owner
    guard owner == path else { throw .permissionDenied }
  }

  /// Removes names on behalf of this process, and each file that has no other name. Removes only one name of each file.
  ///
  /// - Parameter areCopies: whether the entries are a drain's copies, whose keys and marks follow their originals.
  /// - Returns: false after a conflict, or if a directory is not empty; nothing was done then.
  mutating func removeNames(
    _ entries: [DirectoryEntry], from directory: InodeState, areCopies: Bool = false
  ) async throws(FilesystemError) -> Bool {
    do throws(FilesystemError) {
      try await self.openDirectory(directory)
      var files: Set<FileID> = []
      // A file with two names needs two commits.
      for entry in entries where files.insert(entry.fileID).inserted {
        guard let present = try await self.entry(entry.name, in: directory), present.fileID == entry.fileID else {
          continue
        }
        if entry.type == .directory { try await self.requireEmpty(entry) }
        try await self.removeEntry(entry.name, in: directory)
        if !areCopies {
          try await RemainingNames(lost: present, directory: directory, core: self.filesystem).markIfCompromised(&self)
        }
        try await self.removeInodeLink(entry.fileID, from: directory.fileID)
      }
      return try await self.filesystem.commit(&self) != nil
    } catch {
      guard error.isConflict || error == .notEmpty else { throw error }
      return false
    }
  }
}

/// The type of file that a removal expects.
package enum ExpectedFileType: Hashable, Sendable {
  case file, directory, any
  /// Any type, but only this file, with unchanged content and attributes.
  case unchanged(ExpectedFile)
}
