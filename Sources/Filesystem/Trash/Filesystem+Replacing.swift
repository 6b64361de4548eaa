// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

// A replaced file goes to the trash in the same commit that gives its name to the new file. So either both changes
// happen or none.
extension Filesystem {
  /// A file that goes to the trash when it is replaced.
  struct FileToTrash: Sendable {
    let file: FileID
    /// How long to keep the file. Ignored if ``mayBeDeleted``.
    var seconds: UInt32 = 0
    /// Whether the replaced file may be a directory with contents, or of another type than the new file.
    var mayTrashWholeTree = false
    /// Whether to delete the file instead: it is too new for the trash, or the trash already has a copy of it. Does not
    /// apply to another file that has taken the name since.
    var mayBeDeleted = false
    /// Whether one of the file's former versions is being restored, and replaces the file.
    var isReplacedByVersion = false
    /// Deletes the file if it was created less than this many seconds ago.
    var minimumAge: UInt32 = 0

    /// Whether to delete the file if there is no space to keep it.
    var mayBeDeletedIfFull: Bool { !self.mayBeDeleted && !self.mayTrashWholeTree && !self.isReplacedByVersion }
  }

  /// How long a removed or replaced file is kept, in seconds, by the rule of its directories or the default of the
  /// request; nil to delete it immediately.
  func trashRetentionSeconds(at place: ResolvedPath, _ request: OperationContext) async throws(FilesystemError)
    -> UInt32?
  {
    if let seconds = try await self.trashRetentionSeconds(at: place) { return seconds > 0 ? seconds : nil }
    return request.defaultSecondsInTrash > 0 ? min(request.defaultSecondsInTrash, TrashName.keptSecondsMax) : nil
  }

  /// How long a file is kept when another one takes its name, in seconds; nil to delete it immediately.
  func trashRetentionSeconds(replacing place: ResolvedPath, _ request: OperationContext) async throws(FilesystemError)
    -> UInt32?
  {
    // A gateway cannot keep files.
    guard request.replacementTrashPolicy != .nothing, self.member != nil, let name = place.nameWithinHome else {
      return nil
    }
    let seconds: UInt32?
    do throws(FilesystemError) { seconds = try await self.trashRetentionSeconds(at: place, request) } catch {
      // Without a file to replace, the error does not matter.
      if place.found == nil { return nil }
      throw error
    }
    guard let seconds else { return nil }
    let trashName = TrashName(
      name, removed: self.trashKeeper.timestamp, keptSeconds: seconds, mark: TrashName.uniqueNumbers.upperBound)
    guard trashName.encodedName != nil else { return nil }
    // On a member that does not lead, this may fail. Then the trash was already registered when the directory got its
    // rule.
    try? await self.trashKeeper.register()
    return seconds
  }

  /// The file that goes to the trash when one of its former versions is restored, regardless of any rule.
  func fileToTrash(
    of place: ResolvedPath, for version: TrashName, _ request: OperationContext, copiesLinkedFile: Bool
  ) async throws(FilesystemError) -> FileToTrash {
    guard let found = place.found, !version.isCondemned else { throw .notFound }
    let ruled = try await self.trashRetentionSeconds(at: place) ?? 0
    try await self.trashKeeper.register()
    var kept = FileToTrash(file: found.state.fileID, seconds: ruled > 0 ? ruled : version.keptSeconds)
    kept.isReplacedByVersion = true
    if copiesLinkedFile { kept.mayBeDeleted = try await self.copyReplacedFileIfLinked(place, kept, request) }
    return kept
  }

  /// Copies a file to the trash before a rename replaces it, if the file has other names. Returns whether it was
  /// copied. Does nothing if the caller may not replace the file, because then the rename will fail.
  private func copyReplacedFileIfLinked(
    _ place: ResolvedPath, _ kept: FileToTrash, _ request: OperationContext
  ) async throws(FilesystemError) -> Bool {
    guard let parent = place.parentWithinHome, let entry = place.found?.entry,
      let record = try await self.newestVersion(parent)?.record
    else { return false }
    let rules = record.attributes.part.rules
    guard
      (place.mayPassAllParents ? rules : rules.belowClosedDirectory).permits(
        [.write, .execute], caller: request.caller),
      try await self.mayRemove(entry, in: record, request.caller)
    else { return false }
    return try await self.copyToTrashIfLinked(place, for: kept.seconds)
  }

  /// The file that a rename replaces and moves to the trash; nil for none.
  ///
  /// - Parameter copiesLinkedFile: whether to copy a file to the trash if it has other names.
  /// - Throws: `notEmptyForTrash` if the replaced directory has contents that the caller may not remove.
  func fileToTrash(
    of place: ResolvedPath, _ request: OperationContext, copiesLinkedFile: Bool = false
  ) async throws(FilesystemError) -> FileToTrash? {
    guard let found = place.found, found.state.type != .credential, request.replacementTrashPolicy != .nothing else {
      return nil
    }
    // Check this first, because programs replace new files most often, and looking up the rule takes longer.
    if request.minimumAgeForTrash > 0, request.replacementTrashPolicy != .withContents, found.state.type == .file,
      let stored = try await self.newestRecord(found.state.fileID), self.isTooYoungForTrash(stored, request)
    {
      var kept = FileToTrash(file: found.state.fileID)
      (kept.mayBeDeleted, kept.minimumAge) = (true, request.minimumAgeForTrash)
      return kept
    }
    guard let seconds = try await self.trashRetentionSeconds(replacing: place, request) else { return nil }
    // A rename over a lock file must really remove it: see `presumedLockFileByteCountMax`.
    if request.defaultSecondsInTrash > 0, request.replacementTrashPolicy != .withContents, found.state.type == .file,
      let stored = try await self.newestRecord(found.state.fileID),
      stored.content.part.size <= Self.presumedLockFileByteCountMax
    {
      return nil
    }
    let mayTrashWholeTree = request.replacementTrashPolicy == .withContents
    if mayTrashWholeTree, found.state.type == .directory, let parent = place.parentWithinHome {
      // Check permission before revealing anything about the directory's contents.
      guard let record = try await self.newestVersion(parent)?.record else { throw .keyOutdated(parent.fileID) }
      guard place.mayPassAllParents, self.permits([.write, .execute], record, request.caller), let entry = found.entry,
        try await self.mayRemove(entry, in: record, request.caller)
      else { throw .permissionDenied }
      try await self.requireRemovable(
        found.state, request.replacementTrashPolicy, for: request.caller, isReached: place.mayPassAllParents)
    }
    var kept = FileToTrash(file: found.state.fileID, seconds: seconds, mayTrashWholeTree: mayTrashWholeTree)
    kept.minimumAge = request.minimumAgeForTrash
    if copiesLinkedFile, !mayTrashWholeTree {
      do throws(FilesystemError) {
        kept.mayBeDeleted = try await self.copyReplacedFileIfLinked(place, kept, request)
      } catch {
        guard request.defaultSecondsInTrash == 0, error.mayBeCausedByKeepingVersion else { throw error }
        kept.mayBeDeleted = true
      }
    }
    return kept
  }
}

extension Filesystem.Rename {
  /// A copy of this rename that moves the replaced file to the trash; nil to delete that file.
  func trashing(_ replacedFile: Filesystem.FileToTrash?) -> Self {
    var rename = self
    rename.fileToTrash = replacedFile
    return rename
  }
}

extension Edit {
  /// How long a rename keeps the replaced file as a version, in seconds; nil to delete it.
  ///
  /// - Throws: `keyOutdated` if the file must be copied first. The caller must resolve the path again.
  mutating func versionRetentionSeconds(
    replacing target: DirectoryEntry, _ rename: Filesystem.Rename
  ) async throws(FilesystemError) -> UInt32? {
    guard let fileToTrash = rename.fileToTrash else { return nil }
    if fileToTrash.mayBeDeleted, fileToTrash.file == target.fileID { return nil }
    // Programs in mounted folders, which set `minimumAge`, use symbolic links as locks. So delete their links, and move
    // those of other callers to the trash.
    guard target.type == .file else { return fileToTrash.minimumAge > 0 ? nil : fileToTrash.seconds }
    let draft = try await self.draft(target.fileID)
    guard let content = draft.currentContent, let attributes = draft.currentAttributes, let links = draft.currentLinks
    else { throw .dataLoss(target.fileID, .record) }
    if !fileToTrash.isReplacedByVersion {
      if Filesystem.isTooYoungForTrash(content, attributes, fileToTrash.minimumAge, self.time) { return nil }
      guard self.keepsVersion(draft, named: target.name, in: rename.to) else { return nil }
    }
    // Another file has this name now. Resolve the path again.
    if fileToTrash.mayBeDeleted { throw .keyOutdated(target.fileID) }
    if Filesystem.mustCopyToTrash(content, links) { throw .keyOutdated(target.fileID) }
    return fileToTrash.seconds
  }

  /// How long a rename keeps the replaced file, in seconds. For renames that may also replace a directory with its
  /// contents.
  mutating func replacedFileRetentionSeconds(
    replacing target: DirectoryEntry, _ rename: Filesystem.Rename
  ) async throws(FilesystemError) -> UInt32? {
    guard target.type != .credential else { throw .wrongType }
    // Another file has this name now. Resolve the path again.
    guard let fileToTrash = rename.fileToTrash, target.fileID == fileToTrash.file else {
      throw .keyOutdated(target.fileID)
    }
    // The renamed file is inside the directory that it would replace.
    guard !rename.sourceAncestors.contains(target.fileID) else { throw .notEmpty }
    if target.type == .directory {
      // Read the record first: adding a credential below gives the directory a new version, so the commit will fail.
      _ = try await self.draft(target.fileID)
      if try await self.filesystem.containsCredential(target) { throw .notEmptyForTrash("CREDENTIALS") }
    }
    return fileToTrash.seconds
  }
}
