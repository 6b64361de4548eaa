// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
private import Support
internal import Trust

/// Gives one file or directory a new key, together with other changes of its attributes.
struct KeyRotation: Sendable {
  let core: Filesystem
  let tasks: TaskQueue

  /// Replaces the key of a file or directory that has sealed too many sectors.
  func rotateOverusedKey(of file: FileID) async throws(FilesystemError) {
    guard let located = try await self.core.locateInode(file) else { return }
    // Begin a task that seals the old sectors with the new key, so that the old key can be dropped. Keys replaced by
    // members that do not lead wait for the next task.
    if self.core.role.isLeading, let path = try await self.absolutePath(of: file) {
      _ = try await self.tasks.beginTask(.rekey, path, file)
    }
    try await self.beginKeyEpoch(of: located.state, in: located.directory, located.entry?.name) { _ in true }
  }

  /// The change to the key in the directory entry.
  enum EntryKeyChange: Sendable {
    /// Replace the key, if the entry has one.
    case replaceExisting
    /// Remove the key, or add one.
    case without, with
  }

  /// Replaces the key of the file at a path, and makes other changes to it in the same commit.
  ///
  /// - Parameter file: the file that the caller may change.
  /// - Throws: `contended` when the path leads to another file now, for example through a changed symbolic link.
  func rotateKey(
    of file: FileID, at path: TreePath, _ request: OperationContext, entry: EntryKeyChange = .replaceExisting,
    keeping isKept: @escaping @Sendable (Readcap) -> Bool,
    changing: @escaping @Sendable (inout Edit, InodeRecord) async throws(FilesystemError) -> Void = {
      _, _ throws(FilesystemError) in
    }
  ) async throws(FilesystemError) -> FileInfo {
    try await self.core.retryingPathLookup { () throws(FilesystemError) -> FileInfo? in
      guard
        let (place, state, _, _) = try await self.core.attemptFileLookup(
          path, for: request.caller, follow: true, needsMember: true, rotating: .ofDirectories)
      else { return nil }
      guard state.fileID == file else { throw .contended }
      let drawn: Void? = try await self.core.nilIfRemoved([state]) { () throws(FilesystemError) in
        try await self.beginKeyEpoch(
          of: state, in: place.parentWithinHome, place.found?.entry?.name, request.identifiedOperation, entry: entry,
          keeping: isKept,
          changing: changing)
      }
      guard drawn != nil else { return nil }
      return try await self.core.newestRecord(state.fileID).map { FileInfo($0) }
    }
  }

  /// Replaces the key of an inode in its record, readcaps and directory entry.
  ///
  /// - Parameters:
  ///   - directory: the directory that holds the entry; nil for the home.
  ///   - operation: the operation that this change completes.
  ///   - keysOnly: whether the only reason is that a trusted process is retired.
  func beginKeyEpoch(
    of state: InodeState, in directory: InodeState?, _ name: PathComponent?,
    _ operation: IdentifiedOperation? = nil, entry entryKey: EntryKeyChange = .replaceExisting, keysOnly: Bool = false,
    keeping isKept: @escaping @Sendable (Readcap) -> Bool,
    changing: @escaping @Sendable (inout Edit, InodeRecord) async throws(FilesystemError) -> Void = {
      _, _ throws(FilesystemError) in
    }
  ) async throws(FilesystemError) {
    guard let key = state.key, key.epoch < .max else { throw .noKey(state.fileID) }
    let file = state.fileID
    guard let directory, let name else {
      // The key of the root directory, or of a cut-off home, is only in readcaps. Otherwise it is also in the parent
      // directory, and the parent cluster must replace it.
      let isCutOff = try await self.core.isCutOff(file)
      guard self.core.home.path.isRoot || isCutOff else { throw self.core.parentRedirection(upTo: nil) }
      return try await self.rotateKeyInReadcaps(
        of: file, from: key, operation, keysOnly: keysOnly, keeping: isKept, changing: changing)
    }
    let parents = try await self.core.newestRecord(file)?.links.part.parents ?? []
    if let foreign = parents.first(where: { $0.generation != file.generation }), foreign != directory.fileID {
      // Another cluster stores one of the entries, and the key must be replaced there.
      guard let state = try await self.core.directory(at: foreign),
        let entry = try await self.core.newestEntries(in: state, where: { $0.fileID == file })?.first
      else { throw .contended }
      return try await self.beginKeyEpoch(
        of: try await self.core.state(of: entry), in: state, entry.name, operation, entry: entryKey, keeping: isKept,
        changing: changing)
    }
    if directory.fileID.generation != file.generation {
      guard entryKey == .replaceExisting else { throw .crossGeneration }
      // The entry and the inode are in different clusters, so the key is replaced after the change.
      let epoch = try await self.changeBeforeKeyRotation(
        file, named: name, in: directory, operation, keeping: isKept, changing: changing)
      return try await Retry.whileNil { () throws(FilesystemError) -> Void? in
        try await self.markCompromised(name, of: file, in: directory)
        // Another process may be about to switch to a key that was created before the change.
        try await self.rotateKey(CompromisedEntry(directory: directory, name: name))
        guard let record = try await self.core.newestRecord(file), record.content.part.keyEpoch <= epoch else {
          return ()
        }
        return nil
      }
    }
    let request = DirectoryChangeRequest(operation: operation, estimatedByteCount: self.core.sectors.sectorSize) {
      edit throws(FilesystemError) in
      edit.caller = operation.map { .principal($0.principal) } ?? .principal(self.core.identity.path)
      guard var entry = try await edit.entry(name, in: directory), entry.fileID == file else {
        throw .keyOutdated(file)
      }
      guard entry.key == nil || entry.key == key else { throw .keyOutdated(file) }
      guard let record = try await edit.originalRecord(file) else { throw .contended }
      try await changing(&edit, record)
      if entry.key != nil, entryKey == .replaceExisting {
        try await KeyEpochs.rotateKey(of: entry, in: directory, mayKeepData: keysOnly, keeping: isKept, &edit)
        return file
      }
      let next = FileKey.random(epoch: key.epoch + 1)
      try await KeyEpochs.beginEpoch(of: file, from: key, to: next, keysOnly: keysOnly, keeping: isKept, &edit)
      if entryKey != .with { try await KeyEpochs.requireRemainingReadcap(of: file, &edit) }
      if entryKey == .replaceExisting { return file }
      entry.key = entryKey == .with ? next : nil
      entry.nextKey = nil
      entry.isMarkedCompromised = false
      entry.safeInDirectoryEpoch = try edit.originalRecord(of: directory).content.part.keyEpoch
      try await edit.update(entry, in: directory)
      return file
    }
    _ = try await self.core.commitDirectoryChange(directory, request)
  }

  /// Replaces the key of an inode whose key is only in readcaps, not in a directory entry.
  private func rotateKeyInReadcaps(
    of file: FileID, from key: FileKey, _ operation: IdentifiedOperation?, keysOnly: Bool,
    keeping isKept: @Sendable (Readcap) -> Bool,
    changing: @Sendable (inout Edit, InodeRecord) async throws(FilesystemError) -> Void
  ) async throws(FilesystemError) {
    try await Retry.onConflict { () throws(FilesystemError) -> Void? in
      var edit = Edit(
        self.core, caller: operation.map { .principal($0.principal) } ?? .principal(self.core.identity.path))
      try await edit.complete(operation, about: file)
      guard let record = try await edit.originalRecord(file) else { throw .notFound }
      guard record.content.part.keyEpoch == key.epoch else { throw .keyOutdated(file) }
      try await changing(&edit, record)
      let next = FileKey.random(epoch: key.epoch + 1)
      try await KeyEpochs.beginEpoch(of: file, from: key, to: next, keysOnly: keysOnly, keeping: isKept, &edit)
      try await KeyEpochs.requireRemainingReadcap(of: file, &edit)
      if try await self.core.commit(&edit) != nil { return self.core.keysFromReadcaps.note(next, of: file) }
      return try await self.core.results.find(operation, in: file.generation) != nil ? () : nil
    }
  }

  /// Changes attributes and removes readcaps, before the key is replaced. The key is marked as compromised at the time
  /// of the change, so it is replaced even after a crash.
  ///
  /// - Returns: the epoch of the inode's key at that time.
  private func changeBeforeKeyRotation(
    _ file: FileID, named name: PathComponent, in directory: InodeState,
    _ operation: IdentifiedOperation?, keeping isKept: @Sendable (Readcap) -> Bool,
    changing: @Sendable (inout Edit, InodeRecord) async throws(FilesystemError) -> Void
  ) async throws(FilesystemError) -> UInt32 {
    try await Retry.onConflict { () throws(FilesystemError) -> UInt32? in
      let markedEpoch = try await self.markCompromised(name, of: file, in: directory)
      var edit = Edit(
        self.core, caller: operation.map { .principal($0.principal) } ?? .principal(self.core.identity.path))
      try await edit.complete(operation, about: file)
      guard let record = try await edit.originalRecord(file) else { throw .notFound }
      if let markedEpoch, markedEpoch != record.content.part.keyEpoch {
        // Another process has sealed a new key to all principals, and that process removes the mark. Complete its key
        // change, and mark the new key.
        try await self.rotateKey(CompromisedEntry(directory: directory, name: name))
        return nil
      }
      try await changing(&edit, record)
      try await ReadcapChanges.filterReadcaps(of: file, keeping: isKept, &edit)
      if let committed = try await self.core.commit(&edit)?[file] { return committed.content.part.keyEpoch }
      return try await self.core.results.find(operation, in: file.generation) != nil
        ? record.content.part.keyEpoch : nil
    }
  }

  /// Marks the key in an entry as compromised, and returns its epoch; nil if the entry has no key.
  @discardableResult
  private func markCompromised(
    _ name: PathComponent, of file: FileID, in directory: InodeState
  ) async throws(FilesystemError) -> UInt32? {
    let epoch = ResultBox<UInt32>()
    let request = DirectoryChangeRequest(operation: nil, estimatedByteCount: self.core.sectors.sectorSize) {
      edit throws(FilesystemError) in
      edit.caller = .principal(self.core.identity.path)
      guard var entry = try await edit.entry(name, in: directory), entry.fileID == file else {
        throw .keyOutdated(file)
      }
      epoch.value = entry.key?.epoch
      guard !entry.isMarkedCompromised else { return nil }
      entry.isMarkedCompromised = true
      try await edit.update(entry, in: directory)
      return nil
    }
    _ = try await self.core.commitDirectoryChange(directory, request)
    return epoch.value
  }

  /// Runs `change`, which replaces the key of a file, and makes sure that a task runs afterwards. The task is stored
  /// first, so that it exists if this process crashes. The module's page names a remaining gap.
  ///
  /// - Returns: the result of `change`, and the task that will run.
  func withRekeyTask<Result>(
    for file: FileID, at path: TreePath, _ reason: TaskReason, _ change: () async throws(FilesystemError) -> Result
  ) async throws(FilesystemError) -> (Result, TaskProgress) {
    let task = try await self.tasks.beginTask(.rekey, path, file, for: reason)
    let result: Result
    do throws(FilesystemError) {
      task.hold()
      defer { task.releaseHold() }
      result = try await change()
    } catch {
      // The change may have been committed, even if the call was cancelled.
      await Task { _ = try? await self.runAgainOrReplace(task, for: reason) }.value
      throw error
    }
    return (result, try await self.runAgainOrReplace(task, for: reason))
  }

  /// Returns a task that will visit all files of a rekey task from now on: that task itself, or a new one.
  private func runAgainOrReplace(
    _ task: TaskProgress, for reason: TaskReason
  ) async throws(FilesystemError) -> TaskProgress {
    if self.core.role.isLeading, task.requestAnotherRun() { return task }
    // A hold works only on the leader, so the task may have passed the file already.
    let next = reason.requester.map { TaskReason.revocationBy($0) } ?? reason
    return try await self.tasks.beginTask(.rekey, task.record.path, task.record.file, for: next)
  }

  /// Replaces the keys that end with this commit, as ``KeyUsageLimit`` decides at random. Runs in the background,
  /// because the committing task may block a directory queue that the replacement needs. If it fails, a later commit
  /// triggers it again.
  func rotateOverusedKeys(by commit: Commit, sectorSize: Int) {
    for record in commit.records where record.content.part.version == record.version {
      let byteCount = commit.blocks[record.fileID]?.runs.reduce(0) { $0 + $1.ciphertext.count } ?? 0
      // Tiny contents are sealed as one piece in the record.
      guard self.core.keyUsageLimit.randomlyEndsKey(afterSealing: max(1, byteCount / sectorSize)) else { continue }
      Task {
        try? await self.core.retryingOutdatedKeys { () throws(FilesystemError) in
          try await self.rotateOverusedKey(of: record.fileID)
        }
      }
    }
  }
}

/// A result of a ``DirectoryChangeRequest`` that its `work` closure passes to the caller. The closure can run several
/// times, and must set the value each time.
final class ResultBox<Value: Sendable>: Sendable {
  private let state = Mutex<Value?>(nil)

  var value: Value? {
    get { self.state.withLock { $0 } }
    set { self.state.withLock { $0 = newValue } }
  }
}

/// A count that the `work` closure of a ``DirectoryChangeRequest`` passes to the caller.
final class ResultCounter: Sendable {
  private let state = Mutex(0)

  var value: Int { self.state.withLock { $0 } }
  func add(_ count: Int = 1) { self.state.withLock { $0 += count } }
  func reset() { self.state.withLock { $0 = 0 } }
}
