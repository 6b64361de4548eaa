// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// The directory that holds the copies of a delegated directory's contents until they replace the originals. It is in
/// the home of the cluster that takes the directory back, so that this cluster stores the copies. After a crash,
/// another process finds it by its name.
///
/// Its record can have the drained directory as its parent, although its name stays in the home: see
/// ``countAsDrainedDirectory(_:)``.
struct DrainStaging: Sendable {
  let drains: Drains
  /// The directory that is being taken back.
  let drainedDirectory: FileID

  static let removalsPerCommitMax = 64

  private var filesystem: Filesystem { self.drains.core }
  private var mark: StagingMark { StagingMark(filesystem: self.filesystem, drainedDirectory: self.drainedDirectory) }
  var caller: CallerIdentity { .principal(self.filesystem.identity.path) }

  var stagingDirectoryName: PathComponent {
    get throws(FilesystemError) {
      do { return try PathComponent("\(StagingMark.prefix)\(self.drainedDirectory.inode)") } catch {
        throw .invalidPath(error)
      }
    }
  }

  /// Whether copies have begun to replace their originals. They may have been changed since, so nothing may be copied
  /// over them.
  func hasLiveCopies(_ staging: InodeState) async throws(FilesystemError) -> Bool {
    guard let known = try await self.filesystem.newestVersion(staging) else { throw .contended }
    return Self.hasLiveCopies(known.record)
  }

  private static func hasLiveCopies(_ record: InodeRecord) -> Bool {
    UInt32(record.attributes.part.rules.mode.rawValue) == StagingMark.modeWithLiveCopies
  }

  /// Makes an edit fail if the copies are live, because another process may be working on the same drain.
  ///
  /// - Throws: `contended` when they are live already.
  static func requireNoLiveCopies(_ staging: InodeState, in edit: inout Edit) async throws(FilesystemError) {
    guard let record = try await edit.requireUnchanged(staging.fileID), !Self.hasLiveCopies(record) else {
      throw .contended
    }
  }

  /// Marks the copies as live. Call this in the edit that replaces the first original.
  static func markCopiesLive(_ staging: InodeState, in edit: inout Edit) async throws(FilesystemError) {
    var draft = try await edit.draft(staging.fileID)
    guard var attributes = draft.currentAttributes, UInt32(attributes.rules.mode.rawValue) == StagingMark.mode else {
      return
    }
    attributes.rules.mode = Mode(truncating: StagingMark.modeWithLiveCopies)
    draft.change(attributes, at: edit.time, actingFor: nil)
    edit.put(draft)
  }

  /// The staging directory; nil when it does not exist.
  ///
  /// - Throws: `alreadyExists` when another file has its name.
  func find() async throws(FilesystemError) -> InodeState? {
    let home = self.filesystem.homeDirectory
    guard let found = try await self.filesystem.newestEntry(try self.stagingDirectoryName, in: home) else {
      throw .notFound
    }
    guard let entry = found.entry else { return nil }
    let state = try await self.filesystem.state(of: entry)
    guard state.type == .directory, let known = try await self.filesystem.newestVersion(state),
      self.mark.isStagingDirectory(known.record)
    else {
      throw .alreadyExists
    }
    return state
  }

  /// Finds or creates the staging directory.
  func findOrMake() async throws(FilesystemError) -> InodeState {
    let filesystem = self.filesystem
    return try await Retry.whileNil { () throws(FilesystemError) -> InodeState? in
      if let found = try await self.find() { return found }
      let file = try await filesystem.numbers.next(in: filesystem.sectors)
      let entry = DirectoryEntry(name: try self.stagingDirectoryName, fileID: file, type: .directory, key: .random())
      let home = filesystem.homeDirectory
      let (caller, contentID) = (self.caller, self.mark.contentID)
      let request = DirectoryChangeRequest(operation: nil, estimatedByteCount: filesystem.sectors.sectorSize) {
        edit throws(FilesystemError) in
        edit.caller = caller
        edit.roomRequest = RoomRequest(writer: nil, reach: .nothing)
        guard try await edit.entry(entry.name, in: home) == nil else { throw .alreadyExists }
        var content = ContentPart(
          fileID: file, version: 1, sectorSize: filesystem.sectors.sectorSize, contentID: contentID,
          modified: edit.time)
        (content.directoryFormat, content.directoryCount) = (DirectoryList.format, 0)
        try await edit.createInode(
          entry, in: home, content: content, mode: Mode(truncating: StagingMark.mode), owner: filesystem.identity.path)
        return file
      }
      try self.drains.queue.notifyWillCommit()
      do throws(FilesystemError) { _ = try await filesystem.commitDirectoryChange(home, request) } catch {
        await filesystem.cleanUpAfterFailedNaming(file, in: home)
        // Another process may have created it meanwhile.
        guard case .alreadyExists = error else { throw error }
      }
      return try await self.find()
    }
  }

  /// Makes the copies count towards the limits of the drained directory and of the directories above it.
  ///
  /// Limits follow the parents in records. So from now on, the copies hold the space that they need, and switching over
  /// changes no count: no limit can refuse it, whenever that limit was set.
  ///
  /// - Throws: `quotaExceeded`, `quotaMoveTooLarge`.
  func countAsDrainedDirectory(_ staging: InodeState) async throws(FilesystemError) {
    let home: FileID = self.filesystem.home.fileID
    var edit = Edit(self.filesystem, caller: self.caller)
    guard try await edit.originalRecord(staging.fileID)?.links.part.parents == [home] else { return }
    try await edit.changeParent(staging.fileID, from: home, to: self.drainedDirectory)
    try await self.commit(&edit)
  }

  /// Commits a change of the copies. Deletes nothing from the trash to make room, because the drain may still fail or
  /// be cancelled.
  ///
  /// - Throws: `contended` after a conflict. Only another process that took over this drain can cause one.
  @discardableResult
  func commit(_ edit: inout Edit) async throws(FilesystemError) -> [FileID: InodeRecord] {
    try self.drains.queue.notifyWillCommit()
    edit.roomRequest = RoomRequest(writer: nil, reach: .nothing)
    guard let records = try await self.filesystem.commit(&edit) else { throw .contended }
    return records
  }

  /// Removes the staging directory and its contents.
  func remove() async throws(FilesystemError) {
    try await Retry.whileNil { () throws(FilesystemError) -> Void? in
      guard let staging = try await self.find() else { return () }
      try await self.deleteContents(staging)
      let (home, name, caller) = (self.filesystem.homeDirectory, try self.stagingDirectoryName, self.caller)
      let request = DirectoryChangeRequest(operation: nil, estimatedByteCount: self.filesystem.sectors.sectorSize) {
        edit throws(FilesystemError) in
        edit.caller = caller
        guard let entry = try await edit.entry(name, in: home), entry.fileID == staging.fileID else { return nil }
        try await edit.requireEmpty(entry)
        try await edit.removeEntry(name, in: home)
        let parent: FileID? = try await edit.originalRecord(entry.fileID)?.links.part.parents.first
        try await edit.removeInodeLink(entry.fileID, from: parent ?? home.fileID)
        return nil
      }
      try self.drains.queue.notifyWillCommit()
      do throws(FilesystemError) {
        _ = try await self.filesystem.commitExclusiveDirectoryChange(home, together: [staging], request)
        return ()
      } catch {
        guard error == .notEmpty || error.isConflict else { throw error }
        return nil
      }
    }
  }

  /// Removes the contents of a directory.
  ///
  /// - Parameter staging: the staging directory, to fail once its copies are live; nil to skip this check.
  func deleteContents(_ directory: InodeState, whileUnused staging: InodeState? = nil) async throws(FilesystemError) {
    var isEmpty = false
    while !isEmpty {
      isEmpty = try await Retry.whileNil { () throws(FilesystemError) -> Bool? in
        guard let entries = try await self.filesystem.firstEntries(in: directory, count: Self.removalsPerCommitMax),
          !entries.isEmpty
        else { return true }
        for entry in entries where entry.type == .directory {
          try await self.deleteContents(try await self.filesystem.state(of: entry), whileUnused: staging)
        }
        return try await self.unlinkCopies(entries, from: directory, whileUnused: staging) ? false : nil
      }
    }
  }

  /// Removes names, and each file that has no other name.
  ///
  /// - Parameter staging: the staging directory, to fail once its copies are live; nil to skip this check.
  /// - Returns: false after a conflict, or if a directory is not empty; nothing was done then.
  func unlinkCopies(
    _ entries: [DirectoryEntry], from directory: InodeState, whileUnused staging: InodeState? = nil
  ) async throws(FilesystemError) -> Bool {
    try self.drains.queue.notifyWillCommit()
    var edit = Edit(self.filesystem, caller: self.caller)
    if let staging { try await DrainStaging.requireNoLiveCopies(staging, in: &edit) }
    return try await EntryRemoval.removeNames(entries, from: directory, areCopies: true, &edit)
  }
}
