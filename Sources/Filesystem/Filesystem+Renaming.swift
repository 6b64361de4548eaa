// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import Sectors
package import Trust

extension Filesystem {
  /// Renames a file or directory atomically. Replaces an existing file or empty directory.
  ///
  /// - Parameters:
  ///   - exchanges: whether to exchange the two files. Both names must exist. If `from` is a former version of the file
  ///     at `to`, this restores the version, and the present file goes to the trash.
  ///   - acceptsReaders: whether to allow a directory whose key gives more principals access to the file.
  ///   - inheritance: the access rules that a file takes over from the file that it replaces; nil for none.
  /// - Throws: `moreReaders`.
  package func rename(
    _ from: some FileReferenceConvertible, to: some FileReferenceConvertible, noReplace: Bool, exchanges: Bool = false,
    acceptsReaders: Bool = false, inheriting inheritance: ReplacedFileInheritance? = nil, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    _ = try request.writingPrincipal()
    // A retried rename no longer finds the old name. Look for its result before resolving the paths.
    if let identified = request.identifiedOperation,
      let file = try await self.operationResult(ofStepAt: from, identified.id, by: identified.principal)
    {
      return self.info(of: try await self.recordAfterRename(of: file))
    }
    var isFirstLookup = true
    var usesTrash = from.fileReference.isInTrash
    let record = try await self.retryingPathLookup { () throws(FilesystemError) -> InodeRecord?? in
      // If the replaced file has other names, the trash needs a copy of it, and the first attempt fails. Copy the file
      // before the second attempt.
      let copiesLinkedFile = !isFirstLookup
      isFirstLookup = false
      let source = try await self.resolvedPath(of: from, for: request.caller, follow: false, rotating: .ofDirectories)
      guard let sourceParent = source.parentWithinHome, let sourceName = source.nameWithinHome else {
        throw self.errorForRootOrHome(source)
      }
      guard let moved = source.found else {
        // The first attempt may have completed just now, or its result may be stored by another cluster.
        guard let identified = request.identifiedOperation,
          let file = try await self.operationResult(
            of: identified.id, by: identified.principal, in: sourceParent.fileID.generation)
        else { throw .notFound }
        return try await self.recordAfterRename(of: file)
      }
      let target = try await self.resolvedPath(of: to, for: request.caller, follow: false, rotating: .ofDirectories)
      guard let targetParent = target.parentWithinHome, let targetName = target.nameWithinHome else {
        guard self.home.path.isRoot || target.path != self.home.path else {
          throw self.errorForRootOrHome(target)
        }
        throw .alreadyExists
      }
      // Having the key lets the caller see that the name is free, but not add an entry.
      guard target.mayPassAllParents || target.found != nil else { throw .permissionDenied }
      try Self.requireOutsideTrash(target.path)
      let version = exchanges && sourceParent.fileID == targetParent.fileID ? TrashName(sourceName) : nil
      let restoresVersion = version?.original == targetName && moved.state.type == .file
      if exchanges, !restoresVersion { try Self.requireOutsideTrash(source.path) }
      if sourceName.isInTrash {
        try await self.requireAccessToPresentFile(ofVersionAt: source, for: request.caller)
      }
      guard sourceParent.fileID.generation == targetParent.fileID.generation else { throw .crossGeneration }
      guard target.found != nil || !exchanges else { throw .notFound }
      let rename = Rename(
        from: sourceParent, fromName: sourceName, to: targetParent, toName: targetName,
        noReplace: noReplace && !restoresVersion, exchanges: exchanges && !restoresVersion,
        sourceAncestors: source.directories, targetAncestors: target.directories,
        acceptsReaders: acceptsReaders, inheritance: inheritance,
        isSourceReached: source.mayPassAllParents, isTargetReached: target.mayPassAllParents,
        targetParentName: target.parentName, trashedDirectories: self.trashedDirectories(onWayTo: source),
        expectsFreeName: target.found == nil && request.replacementTrashPolicy != .nothing)
      let kept: FileToTrash? =
        if restoresVersion, let version {
          try await self.fileToTrash(of: target, for: version, request, copiesLinkedFile: copiesLinkedFile)
        } else if !noReplace {
          try await self.fileToTrash(of: target, request, copiesLinkedFile: copiesLinkedFile)
        } else {
          nil
        }
      // A file that is deleted because it is new does not change the trash.
      if let kept, !kept.mayBeDeleted || copiesLinkedFile { usesTrash = true }
      return try await self.nilIfRemoved([sourceParent, targetParent]) { () throws(FilesystemError) in
        let movesDirectory = moved.state.type == .directory || exchanges && target.found?.state.type == .directory
        // Also block the queue of a directory that is replaced, so that no entry is added to it meanwhile.
        let replaced = target.found.map { $0.state.type == .directory ? [$0.state] : [] } ?? []
        guard movesDirectory else {
          return try await self.performRename(rename.trashing(kept), alone: replaced, request)
        }
        let outcome = await self.directoryMoveQueue.runExclusively { () async -> DirectoryChangeResponse in
          do throws(FilesystemError) {
            return .success(try await self.performRename(rename.trashing(kept), alone: replaced, request))
          } catch {
            return .failure(error)
          }
        }
        return try outcome.get()
      }
    }
    guard let record else { throw .notFound }
    if usesTrash { await self.trashKeeper.requestScan() }
    return self.info(of: record)
  }

  /// The record of a file that an earlier attempt of the request renamed.
  private func recordAfterRename(of file: FileID?) async throws(FilesystemError) -> InodeRecord {
    guard let file, let record = try await self.newestRecord(file) else { throw .notFound }
    return record
  }

  struct Rename: Sendable {
    let from: InodeState
    let fromName: PathComponent
    let to: InodeState
    let toName: PathComponent
    let noReplace: Bool
    var exchanges = false
    /// The directories from the home to the old parent, and in `targetAncestors` to the new one.
    let sourceAncestors: [FileID]
    let targetAncestors: [FileID]
    /// Whether to allow a directory whose key gives more principals access to the file.
    var acceptsReaders = false
    /// The access rules that a file takes over from the file that it replaces.
    var inheritance: ReplacedFileInheritance?
    /// Whether the caller may pass all directories on the way to the old parent, and in `isTargetReached` to the new
    /// one.
    var isSourceReached = true
    var isTargetReached = true
    /// The new parent's own name when the path was looked up.
    var targetParentName: FoundDirectoryName?
    /// The directories in the trash that contain the old name, each with its parent.
    var trashedDirectories: [(parent: InodeState, directory: InodeState)] = []
    /// Whether the lookup found no file with the new name. If a file has taken it since then, the path must be resolved
    /// again, because that file may have to go to the trash.
    var expectsFreeName = false
    /// The replaced file, if it goes to the trash.
    var fileToTrash: FileToTrash?

    /// For an exchange: the rename of the other file, in the opposite direction.
    var reversed: Rename {
      Rename(
        from: self.to, fromName: self.toName, to: self.from, toName: self.fromName, noReplace: self.noReplace,
        exchanges: self.exchanges, sourceAncestors: self.targetAncestors, targetAncestors: self.sourceAncestors,
        acceptsReaders: self.acceptsReaders, inheritance: self.inheritance, isSourceReached: self.isTargetReached,
        isTargetReached: self.isSourceReached)
    }
  }

  /// The directories of `first` below the last one that both paths have in common.
  static func unsharedAncestors(_ first: [FileID], for second: [FileID]) -> [FileID] {
    Array(first.dropFirst(zip(first, second).prefix { $0 == $1 }.count))
  }

  /// Performs a rename with the directories' present entries.
  ///
  /// - Parameter others: more directories whose queues to block, in addition to the two parents.
  private func performRename(
    _ rename: Rename, alone others: [InodeState], _ request: OperationContext
  ) async throws(FilesystemError) -> InodeRecord? {
    let change = DirectoryChangeRequest(
      operation: request.identifiedOperation, estimatedByteCount: 2 * self.sectors.sectorSize,
      leaseHolder: request.leaseHolder
    ) { edit throws(FilesystemError) in
      edit.caller = request.caller
      return try await self.performRename(rename, &edit)
    }
    do throws(FilesystemError) {
      return try await self.commitExclusiveDirectoryChange(rename.from, together: [rename.to] + others, change)
    } catch {
      guard request.defaultSecondsInTrash == 0, error.mayBeCausedByKeepingVersion, let fileToTrash = rename.fileToTrash,
        fileToTrash.mayBeDeletedIfFull
      else { throw error }
      // At a limit, users must still be able to save files. So delete the replaced one.
      var rename = rename
      rename.fileToTrash?.mayBeDeleted = true
      return try await self.performRename(rename, alone: others, request)
    }
  }

  func performRename(_ rename: Rename, _ edit: inout Edit) async throws(FilesystemError) -> FileID {
    try await edit.openDirectory(rename.to)
    try await edit.requireSameName(rename.to, rename.targetParentName)
    for (parent, directory) in rename.trashedDirectories { try await edit.requireNotCondemned(directory, in: parent) }
    if !InjectedServiceFault.renameOutOfReadOnlyDirectories.isEnabled {
      try edit.requirePermission([.write, .execute], in: rename.from, isReached: rename.isSourceReached)
    }
    try edit.requirePermission([.write, .execute], in: rename.to, isReached: rename.isTargetReached)
    guard let entry = try await edit.entry(rename.fromName, in: rename.from) else { throw .notFound }
    guard entry.type != .credential else { throw .wrongType }
    try await edit.checkSticky(entry.fileID, in: rename.from)
    // Read the record, which is the result if nothing needs to change.
    _ = try await edit.draft(entry.fileID)
    if rename.from.fileID == rename.to.fileID, rename.fromName == rename.toName { return entry.fileID }
    try await self.requireMovable(entry, rename, &edit)
    if rename.exchanges {
      guard let other = try await edit.entry(rename.toName, in: rename.to) else { throw .notFound }
      if other.fileID == entry.fileID { return entry.fileID }
      guard other.type != .credential else { throw .wrongType }
      try await edit.checkSticky(other.fileID, in: rename.to)
      try await self.requireMovable(other, rename.reversed, &edit)
      let former = (try await edit.regularFileRules(of: entry), try await edit.regularFileRules(of: other))
      try await edit.removeEntry(rename.fromName, in: rename.from)
      try await edit.removeEntry(rename.toName, in: rename.to)
      try await self.put(entry, rename, replacing: former.1, &edit)
      try await self.put(other, rename.reversed, replacing: former.0, &edit)
      return entry.fileID
    }
    let present =
      entry.type == .file ? try await edit.presentFileRules(ofVersion: rename.fromName, in: rename.from) : nil
    var former: AccessRules?
    if let target = try await edit.entry(rename.toName, in: rename.to) {
      if rename.noReplace { throw .alreadyExists }
      // Both names belong to the same file: POSIX requires that `rename` does nothing.
      if target.fileID == entry.fileID { return entry.fileID }
      // The file is new. Resolve the path again to find out whether it goes to the trash.
      if rename.expectsFreeName, !InjectedServiceFault.deleteFilesCreatedDuringRename.isEnabled {
        throw .keyOutdated(target.fileID)
      }
      // An entry without an inode can be replaced by any file.
      if try await !edit.removeDanglingEntry(target, from: rename.to) {
        try await edit.checkSticky(target.fileID, in: rename.to)
        former = try await edit.regularFileRules(of: target)
        var keptSeconds: UInt32?
        switch (entry.type, target.type) {
        case (_, _) where rename.fileToTrash?.mayTrashWholeTree ?? false:
          keptSeconds = try await edit.replacedFileRetentionSeconds(replacing: target, rename)
        case (.directory, .directory): keptSeconds = try await edit.requireEmptyButForTrash(target)
        case (.directory, _): throw .notDirectory
        case (_, .directory): throw .isDirectory
        case (_, .credential): throw .wrongType
        default: keptSeconds = try await edit.versionRetentionSeconds(replacing: target, rename)
        }
        if let keptSeconds {
          try await edit.renameIntoTrash(target, in: rename.to, for: keptSeconds)
        } else {
          try await edit.removeEntry(rename.toName, in: rename.to)
          try await edit.removeInodeLink(target.fileID, from: rename.to.fileID)
          edit.updateChangeTime(of: target.fileID, in: rename.to.fileID)
        }
      }
    }
    try await edit.removeEntry(rename.fromName, in: rename.from)
    try await self.put(entry, rename, replacing: former, &edit)
    if let present {
      let isReplaced =
        rename.from.fileID == rename.to.fileID && TrashName(rename.fromName)?.original == rename.toName
      try await edit.setRules(ofRestored: entry.fileID, present: present, isReplaced: isReplaced)
    }
    return entry.fileID
  }

  /// Requires that a file or directory may be moved to the new parent. Does not check names.
  private func requireMovable(
    _ entry: DirectoryEntry, _ rename: Rename, _ edit: inout Edit
  ) async throws(FilesystemError) {
    try await edit.requireNoMoreReaders(
      of: entry.fileID, from: rename.sourceAncestors, to: rename.targetAncestors, isAccepted: rename.acceptsReaders)
    guard entry.type == .directory else { return }
    if rename.from.fileID != rename.to.fileID { try await edit.require(rename.to.fileID, outside: entry.fileID) }
    // Read the record first. If another request then adds a credential below, the directory gets a new version, and
    // this commit fails.
    _ = try await edit.draft(entry.fileID)
    if try await self.containsCredential(entry) { throw .wrongType }
  }

  /// Adds the new entry of a renamed inode.
  ///
  /// - Parameter former: the access rules of the replaced file; nil for none.
  private func put(
    _ entry: DirectoryEntry, _ rename: Rename, replacing former: AccessRules?, _ edit: inout Edit
  ) async throws(FilesystemError) {
    if let inheritance = rename.inheritance, let former, entry.type == .file {
      let group = try edit.originalRecord(of: rename.from).attributes.part.rules.group
      try await edit.inheritReplacedFileRules(inheritance, from: former, for: entry.fileID, madeWithGroup: group)
    }
    var entry = entry
    entry.name = rename.toName
    if rename.from.fileID != rename.to.fileID {
      // Principals with a readcap for a former directory of the inode may also have the inode's key.
      let wasExposed = entry.isCompromised(in: try edit.originalRecord(of: rename.from).content.part.keyEpoch)
      let left = Self.unsharedAncestors(rename.sourceAncestors, for: rename.targetAncestors)
      entry.isMarkedCompromised = try await edit.anyHasReadcaps(left) || wasExposed
      entry.safeInDirectoryEpoch = try edit.originalRecord(of: rename.to).content.part.keyEpoch
    }
    try await edit.insertUnchecked(entry, in: rename.to)
    try await edit.changeParent(entry.fileID, from: rename.from.fileID, to: rename.to.fileID)
  }

  /// Whether there is a credential at any depth below a directory. Credentials contain their path, so nothing above one
  /// may be renamed.
  func containsCredential(_ entry: DirectoryEntry) async throws(FilesystemError) -> Bool {
    let volume = try await self.volumes.volume(of: entry.fileID)
    do { return try await volume.holdsCredentials(atOrBelow: entry.fileID) } catch {
      if try await self.volumes.isCausedByRemoval(error, of: entry.fileID, in: volume) { throw .contended }
      throw FilesystemError(error, sectorSize: volume.sectorSize)
    }
  }
}

extension Edit {
  /// The access rules of a file; nil for other types.
  fileprivate mutating func regularFileRules(of entry: DirectoryEntry) async throws(FilesystemError) -> AccessRules? {
    guard entry.type == .file else { return nil }
    return try await self.draft(entry.fileID).currentAttributes?.rules
  }

  /// Makes a file take over access rules of the file that it replaces. A file with several names takes over no mode,
  /// because the mode applies to all of its names: with `ReplacedFileInheritance.all`, this does nothing for it. It can
  /// still take over the group and access list, because some programs save a new version through a hard link.
  fileprivate mutating func inheritReplacedFileRules(
    _ inheritance: ReplacedFileInheritance, from former: AccessRules, for file: FileID, madeWithGroup group: TreePath
  ) async throws(FilesystemError) {
    var draft = try await self.draft(file)
    guard inheritance == .groupAndAccessList || draft.currentLinks?.count == 1, var attributes = draft.currentAttributes
    else { return }
    let rules = attributes.rules.inheritingFromReplacedFile(
      former, inheriting: inheritance, directoryGroup: group, by: self.caller)
    guard rules != attributes.rules else { return }
    attributes.rules = rules
    attributes.version = draft.version
    attributes.changed = self.time
    attributes.actingFor = Self.actingFor(self.caller, self.filesystem.identity.path)
    draft.attributes = attributes
    self.put(draft)
  }

  /// Whether any of these directories has readcaps.
  mutating func anyHasReadcaps(_ directories: [FileID]) async throws(FilesystemError) -> Bool {
    for file in directories {
      guard let record = try await self.originalRecord(file) else { throw .contended }
      if !record.attributes.part.readcaps.isEmpty { return true }
    }
    return false
  }

  /// Replaces one parent directory in an inode's links part. Does not change directory entries.
  mutating func changeParent(_ file: FileID, from: FileID, to: FileID) async throws(FilesystemError) {
    let draft = try await self.draft(file)
    guard var links = draft.currentLinks, let place = links.parents.firstIndex(of: from) else {
      if let old = draft.old, try await !self.filesystem.wasUnmarkedBeforeCleanup(old) { throw .contended }
      throw try await self.damageOrConflict(.dataLoss(file, .record))
    }
    links.parents[place] = to
    // Within one directory the links stay the same, but signing them again gives the inode a new version.
    self.put(draft.changing(links, actingFor: Self.actingFor(self.caller, self.filesystem.identity.path)))
  }
}
