// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

// A file in the trash is a former version of the file that has the same name now. A version has its own inode, access
// rules and readcaps, which stay the same when the owner restricts access to the present file. So reading a version
// also requires access to the present file, and revoking access to a file also revokes it for all versions.
extension Filesystem {
  // MARK: Access

  /// Throws if a caller may not use a file in the trash. If another file has its name now, the caller must be permitted
  /// to read that file, because the owner may have restricted access since.
  func requireAccessToPresentFile(
    ofVersionAt place: ResolvedPath, for caller: CallerIdentity
  ) async throws(FilesystemError) {
    guard let name = place.nameWithinHome.flatMap({ TrashName($0) }), place.found?.state.type == .file,
      let parent = place.parentWithinHome,
      let present = try await self.newestEntry(name.original, in: parent)?.entry, present.type == .file,
      let record = try await self.newestRecord(present.fileID),
      !InjectedServiceFault.openVersionsOfClosedFiles.isEnabled
    else { return }
    try self.requirePermission(.read, of: record, at: place, for: caller)
  }

  /// Removes a principal's readcaps for all former versions of a file, and replaces the keys of these versions.
  ///
  /// Call this before revoking access to the file itself. If this fails, the client can retry the whole request.
  func revokeReadcapsForVersions(
    of place: ResolvedPath, from principal: TreePath, _ writer: TreePath
  ) async throws(FilesystemError) {
    guard let name = place.nameWithinHome, let parent = place.parentWithinHome,
      let versions = try await self.newestEntries(
        in: parent, where: { $0.type == .file && TrashName($0.name)?.original == name })
    else { return }
    let holder = TaskRecord.RevokedPrincipal(principal: principal, keyID: nil, successor: nil)
    for entry in versions {
      guard let record = try await self.newestRecord(entry.fileID),
        record.attributes.part.readcaps.contains(where: { $0.principal == principal })
      else { continue }
      let path = TreePath(found: place.path.components.dropLast() + [entry.name])
      _ = try await self.withRekeyTask(for: entry.fileID, at: path, .revocationBy(writer)) {
        () throws(FilesystemError) in
        try await self.retryingOutdatedKeys { () throws(FilesystemError) in
          try await self.revokeReadcaps(holder, from: entry.fileID)
        }
      }
    }
  }

  // MARK: Copies

  /// The largest file that is copied to the trash. Larger ones would delay the change that replaces them for too long.
  static let trashCopyByteCountMax: UInt64 = 16 << 20

  /// Whether a file is copied to the trash instead of being renamed. If it has another name, programs can change it
  /// there, and a former version must stay as it was.
  static func mustCopyToTrash(_ content: ContentPart, _ links: LinksPart) -> Bool {
    links.count > 1 && (1...Self.trashCopyByteCountMax).contains(content.size)
  }

  /// Copies the file at a path to the trash if it has other names. Returns whether it was copied.
  func copyToTrashIfLinked(_ place: ResolvedPath, for keptSeconds: UInt32) async throws(FilesystemError) -> Bool {
    guard let found = place.found, found.state.type == .file,
      let record = try await self.newestRecord(found.state.fileID),
      Self.mustCopyToTrash(record.content.part, record.links.part)
    else { return false }
    try await self.copyToTrash(place, for: keptSeconds)
    return true
  }

  /// Copies the file at a path to the trash.
  func copyToTrash(_ place: ResolvedPath, for keptSeconds: UInt32) async throws(FilesystemError) {
    guard let parent = place.parentWithinHome, let name = place.nameWithinHome, let found = place.found,
      let entry = found.entry, let known = try await self.newestVersion(found.state),
      var reader = try await self.reader(of: known, found.state),
      var copy = try await self.beginTrashCopy(of: name, at: place.path, in: parent)
    else { throw .contended }
    do throws(FilesystemError) {
      var offset: UInt64 = 0
      while offset < reader.info.size {
        let bytes = try await reader.read(offset: offset, count: Self.readByteCountMax)
        guard !bytes.isEmpty else { throw .contended }
        try await copy.append(bytes)
        offset += UInt64(bytes.count)
      }
      let trashName = TrashName(
        name, removed: self.trashKeeper.timestamp, keptSeconds: keptSeconds, mark: .random(in: TrashName.uniqueNumbers))
      copy.modificationTime = reader.info.modified
      try await copy.finish(as: trashName, copying: known.record, entry)
    } catch {
      await copy.abandon()
      throw error
    }
  }

  /// Copies the content of a file to the trash before it is truncated, if the request asks for that and a trash rule
  /// applies. Check before that the caller is permitted to write the file.
  func keepVersionBeforeTruncating(
    _ place: ResolvedPath, _ request: OperationContext
  ) async throws(FilesystemError) {
    guard let found = place.found, found.state.type == .file, let parent = place.parentWithinHome,
      let name = place.nameWithinHome, !name.isInTrash, let record = try await self.newestRecord(found.state.fileID),
      (1...Self.trashCopyByteCountMax).contains(record.content.part.size),
      !self.isTooYoungForTrash(record, request)
    else { return }
    // Truncating a file does not change when it was created. So also check when its last version was made.
    let entries = try await self.newestDirectory(parent)?.directory
    let minimumAge = Int64(max(request.minimumAgeForTrash, 1)) * 1_000
    if let last = self.versionTimes(of: name, in: parent.fileID, entries).max(),
      self.trashKeeper.timestamp - last < minimumAge
    {
      return
    }
    guard let seconds = try await self.trashRetentionSeconds(replacing: place, request) else { return }
    do throws(FilesystemError) { try await self.copyToTrash(place, for: seconds) } catch {
      // Continue without a copy. Truncating the file frees space, or removes the damaged data.
      if error.mayBeCausedByKeepingVersion { return }
      throw error
    }
    self.recentVersions.note(found.state.fileID, at: self.trashKeeper.timestamp, of: name, in: parent.fileID)
    await self.trashKeeper.requestScan()
  }

  /// When the last versions of a file were kept, in milliseconds since 1970 UTC, without that of the inode `file`.
  func versionTimes(
    of name: PathComponent, in directory: FileID, _ entries: DirectoryEntries?, without file: FileID? = nil
  ) -> [Int64] {
    if case .list(let list)? = entries { return list.trashNames(of: name).map(\.removalTimeMilliseconds) }
    return self.recentVersions.times(of: name, in: directory, without: file)
  }

  /// Copies the content of an open file to the trash before it is truncated.
  func keepVersionBeforeTruncating(_ file: OpenFile, _ request: OperationContext) async throws(FilesystemError) {
    guard request.replacementTrashPolicy != .nothing, file.permitted.contains(.write) else { return }
    try await WriteForwardingVolume.withLeaderForwarding { () async throws(FilesystemError) in
      // If the file was moved or removed, its former content could not be restored by name.
      let place = try? await self.resolvedPath(of: file.path, for: .principal(self.identity.path), follow: false)
      guard let place, place.found?.state.fileID == file.fileID else { return }
      try await self.keepVersionBeforeTruncating(place, request)
    }
  }
}

extension Filesystem {
  /// Whether a file is deleted instead of going to the trash because it is new, or so short that it may be a lock file.
  /// Applies only to requests of programs that do not know about the trash.
  ///
  /// - Parameter minimumAge: in seconds; 0 for other requests.
  static func isTooYoungForTrash(
    _ content: ContentPart, _ attributes: AttributesPart, _ minimumAge: UInt32, _ now: Int64
  ) -> Bool {
    guard minimumAge > 0, attributes.type == .file else { return false }
    return Int128(now) - Int128(attributes.created) < Int128(minimumAge) * 1_000_000_000
      || content.size <= Self.presumedLockFileByteCountMax
  }

  func isTooYoungForTrash(_ record: InodeRecord, _ request: OperationContext) -> Bool {
    Self.isTooYoungForTrash(record.content.part, record.attributes.part, request.minimumAgeForTrash, self.now())
  }
}

extension FilesystemError {
  /// Whether a change can succeed if the former version of the file is not kept: the disk or the directory is full, a
  /// limit on space is reached, or the file is damaged.
  ///
  /// Do not delete the file if the request has a default time for the trash: the caller relies on the trash then.
  var mayBeCausedByKeepingVersion: Bool {
    switch self {
    case .diskFull, .sector(.noSpace), .sector(.diskFull), .sector(.quotaExceeded), .limitReached, .dataLoss,
      .sector(.dataLoss):
      true
    default: false
    }
  }
}

extension AccessRules {
  /// The access rules of a former version after it was restored: those of the present file. But the version keeps its
  /// owner, unless it replaces the present file, and the caller may write that file.
  func restored(
    present: AccessRules, isReplaced: Bool, by caller: CallerIdentity
  ) -> AccessRules {
    var rules = present
    if present.owner != self.owner, !isReplaced || !present.permits(.write, caller: caller) {
      rules.owner = self.owner
      rules.mode = rules.mode.withoutEffectiveSetID
    }
    return rules
  }
}

extension Edit {
  /// Whether a replaced file stays in the trash as a version.
  ///
  /// If a program replaces a file again and again, only the first versions in each ten minutes are kept. Otherwise, the
  /// program could fill the directory before the leader deletes surplus versions.
  func keepsVersion(_ replaced: RecordDraft, named name: PathComponent, in directory: InodeState) -> Bool {
    let now = self.filesystem.trashKeeper.timestamp
    let versions = self.filesystem.versionTimes(
      of: name, in: directory.fileID, self.directories[directory.fileID]?.entries, without: replaced.fileID)
    guard
      versions.count < VersionThinning.burstCountMax
        || VersionThinning.keeps(
          created: (replaced.currentAttributes?.created ?? 0) / 1_000_000_000, replaced: now / 1_000,
          after: versions.map { $0 / 1_000 })
    else { return false }
    self.filesystem.recentVersions.note(replaced.fileID, at: now, of: name, in: directory.fileID)
    return true
  }

  /// The access rules of the file that now has the name of a file in the trash; nil if there is no such file.
  mutating func presentFileRules(
    ofVersion name: PathComponent, in directory: InodeState
  ) async throws(FilesystemError) -> AccessRules? {
    guard let original = TrashName(name)?.original, let present = try await self.entry(original, in: directory),
      present.type == .file
    else { return nil }
    // The rules must not change before the commit.
    _ = try await self.requireUnchanged(present.fileID)
    return try await self.draft(present.fileID).currentAttributes?.rules
  }

  /// Gives a restored version the access rules of the present file.
  ///
  /// - Parameters:
  ///   - present: the access rules of the present file.
  ///   - isReplaced: whether the version replaces the present file.
  mutating func setRules(
    ofRestored file: FileID, present: AccessRules, isReplaced: Bool
  ) async throws(FilesystemError) {
    var draft = try await self.draft(file)
    guard var attributes = draft.currentAttributes else { throw .dataLoss(file, .record) }
    let rules = attributes.rules.restored(present: present, isReplaced: isReplaced, by: self.caller)
    guard rules != attributes.rules else { return }
    attributes.rules = rules
    attributes.version = draft.version
    attributes.changed = self.time
    attributes.actingFor = Self.actingFor(self.caller, self.filesystem.identity.path)
    draft.attributes = attributes
    self.put(draft)
  }
}
