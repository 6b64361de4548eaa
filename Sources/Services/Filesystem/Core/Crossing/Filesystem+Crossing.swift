// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
private import Support
internal import Trust

// Changes across clusters: the parent cluster stores the names in a delegated directory, and the directory's own
// cluster stores the inodes. One commit cannot change both, so there are three:
//
//   1. In the generation of the inodes: mark each inode that gains or loses a name, with the directory and the
//      operation. This also stores new inodes, without a name.
//   2. In the generation of the directory: change the entries. This makes the change visible to everyone.
//   3. In the generation of the inodes: remove the marks, update the links and the copies of the entries, and delete
//      inodes without names.
//
// An inode is stored before its entry and deleted after it. So after a crash, each entry still leads to an existing
// inode, and only marks are left over. `reconcileMark` then updates the marked inodes to match the directory.
//
// Each removed or moved name changes the inode's links part. So a process can cache names, and check the inode to see
// whether they are still valid.
extension Filesystem {
  /// Commits an edit of a directory together with inodes of another generation. Returns nil after a conflict; the names
  /// are unchanged then.
  func attemptCrossClusterCommit(_ edit: inout Edit) async throws(FilesystemError) -> [FileID: InodeRecord]? {
    let parted = try edit.splitByDirectoryGeneration()
    var own = parted.own
    guard let directory = parted.directory else { throw .crossGeneration }
    guard !parted.others.isEmpty else {
      return try await self.commit(try await own.prepare(), of: own, makingRoomFor: edit)
    }
    guard let marked = try await self.markInodes(parted.others, of: directory, for: edit) else { return nil }
    let sealed = try await own.sealDirectories()
    let prepared = Edit.PreparedCommit(commit: try own.sign(), directories: sealed)
    guard var records = try await self.commit(prepared, of: own, makingRoomFor: edit) else { return nil }
    // The change is visible now. If the rest fails, a process that finds the marks completes it.
    for file in marked.keys { self.pendingCrossClusterInodes.removeInodeAwaitingName(file) }
    let state = own.directories[directory]?.state
    var drafts: [Edit.RecordDraft] = parted.others
    for (index, draft) in parted.others.enumerated() where !draft.isRemoved {
      guard var links = draft.currentLinks, let record = marked[draft.fileID] else { continue }
      if !links.parents.contains(directory) {
        links.entryCopy = nil
      } else if own.crossingEntries[draft.fileID] != nil || draft.old?.links.part.pending != nil {
        links.entryCopy = await EntryCopies(core: self).copy(
          of: own.crossingEntries[draft.fileID], for: record, in: records[directory])
      }
      drafts[index].links = links
    }
    let finished = await self.removeMarks(drafts, marked, in: state)
    records.merge(marked) { first, _ in first }
    records.merge(finished) { _, second in second }
    return records
  }

  /// The first commit: marks inodes, and stores new ones.
  ///
  /// - Returns: the marked records; nil after a conflict.
  func markInodes(
    _ drafts: [Edit.RecordDraft], of directory: FileID, for edit: Edit
  ) async throws(FilesystemError) -> [FileID: InodeRecord]? {
    var marked: [FileID: InodeRecord] = [:]
    var changed: [Edit.RecordDraft] = []
    var term: UInt64 = 0
    if drafts.contains(where: { $0.old?.entryCopy != nil }) {
      term = try await OutdatedMarks(core: self).term(of: directory)
    }
    for draft in drafts {
      // An earlier attempt has stored this inode. If another process has treated it as abandoned since then, its
      // version has changed. If that happens after this check, the directory gets a new version, and the second commit
      // fails.
      if let record = self.pendingCrossClusterInodes.inodeAwaitingName(draft.fileID) {
        guard try await self.newestRecord(draft.fileID)?.version == record.version else {
          self.pendingCrossClusterInodes.removeInodeAwaitingName(draft.fileID)
          return nil
        }
        // Fail if the inode's cluster is being drained, because marked inodes may not be copied. If draining begins
        // after this check, it changes the directory's version, and the second commit fails.
        marked[draft.fileID] = try await self.renewedIfNotFrozen(record)
        continue
      }
      var step = draft
      step.isRemoved = false
      var links =
        draft.old?.links.part ?? LinksPart(fileID: draft.fileID, version: draft.version, count: 0, parents: [])
      links.version = draft.version
      links.pending = PendingMark(
        directory: directory, operation: edit.operations.last?.id, since: edit.time)
      links.pending?.directoryTerm = term
      links.actingFor = draft.links?.actingFor
      // The third commit may never happen. A file with a name keeps its lineage, because the second one may fail.
      links.lastShared = draft.links?.lastShared ?? links.lastShared
      if links.count == 0 { links.lineage = draft.links?.lineage ?? 0 }
      step.links = links
      changed.append(step)
    }
    guard !changed.isEmpty else { return marked }
    let step = Edit(self, of: changed)
    let commit = try step.sign()
    let stored: [FileID: InodeRecord]?
    do throws(FilesystemError) {
      stored = try await self.commit(Edit.PreparedCommit(commit: commit, directories: []), of: step)
    } catch {
      guard try await self.hooks.makeRoom(for: commit, edit.effectiveRoomRequest, after: error, in: self) else {
        throw error
      }
      // Making room may have changed the directory. Begin again, so that a conflict leaves no marks behind.
      return nil
    }
    guard let records = stored else { return nil }
    marked.merge(records) { _, second in second }
    // Reuse only marks of nameless inodes in a retry: other processes may remove the marks of inodes with names.
    for draft in changed where (draft.old?.links.part.count ?? 0) == 0 {
      if let record = records[draft.fileID] { self.pendingCrossClusterInodes.addInodeAwaitingName(record) }
    }
    return marked
  }

  /// The third commit: removes the marks.
  ///
  /// - Returns: the newest records of the inodes that still exist, even if another process has removed their marks.
  private func removeMarks(
    _ drafts: [Edit.RecordDraft], _ marked: [FileID: InodeRecord], in directory: InodeState?
  ) async -> [FileID: InodeRecord] {
    var steps: [Edit.RecordDraft] = []
    for draft in drafts {
      guard let record = marked[draft.fileID] else { continue }
      var step = Edit.RecordDraft(record)
      if draft.isRemoved {
        step.isRemoved = true
      } else {
        guard var links = draft.currentLinks else { continue }
        links.version = step.version
        // The mark of an open file that has lost its last name must stay.
        if links.pending?.isRemovedWhileOpen != true { links.pending = nil }
        step.links = links
        // An upload gets its final permissions together with its name, and the extended attributes of a replaced file.
        if var attributes = draft.attributes,
          attributes.rules != record.attributes.part.rules || attributes.readcaps != record.attributes.part.readcaps
            || attributes.extendedAttributes != record.attributes.part.extendedAttributes
        {
          attributes.version = step.version
          step.attributes = attributes
        }
      }
      steps.append(step)
    }
    if let records = try? await self.commit(steps) { return records }
    // The commit failed, usually because another process has changed one of the inodes. Finish them one by one.
    var records: [FileID: InodeRecord] = [:]
    for step in steps {
      if let done = try? await self.commit([step]) {
        records.merge(done) { _, second in second }
      } else if let directory {
        await self.reconcileMarkWithRetries(step.fileID, in: directory, mayDeleteNameless: false)
        if let record = try? await self.newestRecord(step.fileID) { records[step.fileID] = record }
      }
    }
    return records
  }

  /// Commits changes of inodes; nil after a conflict, or if a process has a removed inode open.
  private func commit(_ steps: [Edit.RecordDraft]) async throws(FilesystemError) -> [FileID: InodeRecord]? {
    var edit = Edit(self, of: steps)
    edit.failsIfRemovingOpenFile = true
    return try await self.commit(Edit.PreparedCommit(commit: try edit.sign(), directories: []), of: edit)
  }

  /// Cleans up a new inode whose naming failed. The naming may have succeeded although its answer was lost, so this
  /// checks the directory before deleting the inode. If it fails, cleanup does it later.
  func cleanUpAfterFailedNaming(_ file: FileID, in directory: InodeState) async {
    guard self.pendingCrossClusterInodes.removeInodeAwaitingName(file) != nil else { return }
    await self.reconcileMarkWithRetries(file, in: directory, mayDeleteNameless: true)
  }

  /// Updates a marked inode to match its directory, and retries after conflicts. Ignores other errors.
  func reconcileMarkWithRetries(_ file: FileID, in directory: InodeState, mayDeleteNameless: Bool) async {
    _ = try? await Retry.whileNil { () throws(FilesystemError) -> ReconcileResult? in
      let result = try await self.reconcileMark(file, in: directory, mayDeleteNameless: mayDeleteNameless)
      return result == .conflict ? nil : result
    }
  }

  /// Whether an inode has no mark of a change across clusters. If it has one, this tries to remove it, and returns
  /// false: the caller must read everything again.
  func wasUnmarkedBeforeCleanup(_ record: InodeRecord) async throws(FilesystemError) -> Bool {
    guard let mark = record.links.part.pending, mark.directory.generation != record.fileID.generation else {
      return true
    }
    if let directory = self.pendingCrossClusterInodes.directory(mark.directory, home: self.homeDirectory) {
      _ = try await self.reconcileMark(record.fileID, in: directory, mayDeleteNameless: false)
    }
    return false
  }

  // MARK: Reconciling marks

  /// The result of an attempt to remove the mark of an inode.
  enum ReconcileResult: Sendable {
    /// The inode has no mark any more.
    case done
    /// The mark must stay for now: the inode may still get its name, or a process has the file open.
    case waits
    /// A commit failed, usually because the inode or the directory was changed meanwhile.
    case conflict
  }

  /// Updates a marked inode to match the directory that the mark refers to.
  ///
  /// A new inode without a name may be about to get one, so deleting it takes three steps. First, the inode's mark is
  /// set to *condemned*, which a process that wants to name it checks. Then the directory gets a new version, so that a
  /// process that checked earlier cannot commit. Only then is the inode deleted. If the inode has got a name after all,
  /// only its mark is removed.
  ///
  /// An inode with a name also gets its mark removed only after the directory has a new version, so that the process
  /// that set the mark cannot continue with stale data.
  ///
  /// - Parameters:
  ///   - directory: the directory that the mark refers to.
  ///   - mayDeleteNameless: whether to delete a new inode without a name.
  func reconcileMark(
    _ file: FileID, in directory: InodeState, mayDeleteNameless: Bool
  ) async throws(FilesystemError) -> ReconcileResult {
    guard let record = try await self.newestRecord(file), let mark = record.links.part.pending,
      mark.directory == directory.fileID
    else { return .done }
    // Read the directory after the mark. An earlier copy could lack the change for which the inode was marked.
    guard let known = try await self.newestDirectory(directory) else { return .waits }
    let names = try await self.entries(in: directory, known) { $0.fileID == file }
    if try await OutdatedMarks(core: self).removeIfOutdated(from: record) { return .conflict }
    var links = record.links.part
    links.parents.removeAll { $0 == directory.fileID }
    links.parents += Array(repeating: directory.fileID, count: names.count)
    links.count = UInt32(links.parents.count)
    links.pending = nil
    links.actingFor = nil
    if names.contains(where: { !$0.name.isInTrash }) { links.isFrozen = false }
    if links.count > 0 {
      links.entryCopy = await EntryCopies(core: self).copy(of: names.first, for: record, in: known.record)
      guard try await self.makeStaleCommitsFail(directory, at: known.record.version) else { return .conflict }
      let updated = try await self.commit([Edit.RecordDraft(record).changing(links, actingFor: nil)])
      return updated == nil ? .conflict : .done
    }
    if record.links.part.count == 0, !mark.isRemovedWhileOpen {
      guard mayDeleteNameless else { return .waits }
      if !mark.isCondemned {
        links.pending = mark
        links.pending?.isCondemned = true
        let condemned = try await self.commit([Edit.RecordDraft(record).changing(links, actingFor: nil)])
        return condemned == nil ? .conflict : try await self.reconcileMark(file, in: directory, mayDeleteNameless: true)
      }
      guard try await self.makeStaleCommitsFail(directory, at: known.record.version) else { return .conflict }
    }
    var removal = Edit.RecordDraft(record)
    removal.isRemoved = true
    if try await self.commit([removal]) != nil { return .done }
    guard self.refusedOpenFileRemovals.contains(file, at: self.now()) else { return .conflict }
    // The file has lost its last name, but is open. Mark it as unlinked, so that it is deleted when it is closed. A
    // condemned inode never had a name: wait until its cluster learns that it is closed.
    if mark.isRemovedWhileOpen || mark.isCondemned { return .waits }
    links.pending = mark
    links.pending?.isRemovedWhileOpen = true
    let unlinked = try await self.commit([Edit.RecordDraft(record).changing(links, actingFor: nil)])
    return unlinked == nil ? .conflict : .waits
  }

  /// Gives a directory a new version, so that changes based on `version` can no longer be committed; false when the
  /// directory already has another version.
  private func makeStaleCommitsFail(_ directory: InodeState, at version: Version) async throws(FilesystemError)
    -> Bool
  {
    var touch = Edit(self, caller: .principal(self.identity.path))
    try await touch.openDirectory(directory)
    guard try touch.originalRecord(of: directory).version == version else { return false }
    try await touch.advanceVersion(directory.fileID)
    return try await self.commit(Edit.PreparedCommit(commit: try touch.sign(), directories: []), of: touch) != nil
  }
}

/// New inodes that are stored and marked, and that this process is about to name in a directory of another generation.
final class CrossClusterInodeTable: Sendable {
  private let inodesAwaitingName = Mutex<[FileID: InodeRecord]>([:])
  /// Known directories that another cluster serves. Marks refer to them by id.
  private let delegatedDirectories = Mutex<[FileID: InodeState]>([:])

  private static let directoryCountMax = 4_096

  func addDelegated(directory: InodeState) {
    self.delegatedDirectories.withLock { directories in
      if directories.count >= Self.directoryCountMax { directories.removeAll() }
      directories[directory.fileID] = directory
    }
  }

  /// The directory that a mark refers to; nil when this process has not seen it.
  func directory(_ file: FileID, home: InodeState) -> InodeState? {
    home.fileID == file ? home : self.delegatedDirectories.withLock { $0[file] }
  }

  func inodeAwaitingName(_ file: FileID) -> InodeRecord? { self.inodesAwaitingName.withLock { $0[file] } }
  func addInodeAwaitingName(_ record: InodeRecord) { self.inodesAwaitingName.withLock { $0[record.fileID] = record } }
  @discardableResult
  func removeInodeAwaitingName(_ file: FileID) -> InodeRecord? {
    self.inodesAwaitingName.withLock { $0.removeValue(forKey: file) }
  }
}
