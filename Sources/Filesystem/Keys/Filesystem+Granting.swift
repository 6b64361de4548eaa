// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import Sectors
package import Trust

extension Filesystem {
  /// Gives a principal or group a permission for a file and, with `withKey`, gives a principal the file's key.
  ///
  /// - Throws: `noKey` when this process does not have the key; `notFound` when the principal's credential file does
  ///   not exist.
  package func grantPermission(
    _ path: TreePath, to subject: AccessEntry.Subject, _ permission: Permission, withKey: Bool,
    _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    let writer = try request.writingPrincipal()
    _ = try await self.requireMember()
    guard !permission.isEmpty else { throw .invalid(field: "permission") }
    var recipient: (path: TreePath, key: AgreementPublicKey)?
    if withKey {
      guard case .principal(let principal) = subject else { throw .invalid(field: "with_key") }
      guard permission.contains(.read) else { throw .invalid(field: "permission") }
      guard let key = await self.agreementKey(of: principal) else { throw .notFound }
      recipient = (principal, key)
    }
    return try await self.retryingPathLookup { () throws(FilesystemError) -> FileInfo? in
      guard
        let (place, state, known, _) = try await self.attemptFileLookup(
          path, for: request.caller, follow: true, needsMember: true)
      else { return nil }
      try await self.requireFileOrRootOwner(of: known.record, at: place, writer, request.caller)
      guard state.type != .credential else { throw .wrongType }
      // A directory's key also opens other owners' files below, so only the owner of the root directory may share it.
      if withKey, state.type == .directory, try await !self.ownsRootDirectory(writer) { throw .permissionDenied }
      if let info = try await self.resultOfEarlierAttempt(request, state.fileID) { return info }
      var readcap: Readcap?
      if let recipient {
        let key = try await self.requireKey(state, known.record, at: place, path)
        readcap = try self.makeReadcap(key, of: state.fileID, to: recipient.key, at: recipient.path)
      }
      var edit = Edit(self, caller: request.caller)
      guard try await edit.originalRecord(state.fileID) != nil else { return nil }
      if let identified = request.identifiedOperation {
        edit.complete(identified.id, of: identified.principal, about: state.fileID)
      }
      try await edit.replaceAccessEntry(of: state.fileID, for: subject, permission)
      if let readcap { try await edit.add(readcap, to: state.fileID) }
      return try await self.commit(&edit)?[state.fileID].map { FileInfo($0) }
    }
  }

  /// Removes a principal or group from a file's access list. If the principal has the file's key, also removes its
  /// readcaps and replaces the key.
  ///
  /// - Returns: the file and, if the principal had the key, the task that replaces all keys below.
  package func revoke(
    _ path: TreePath, from subject: AccessEntry.Subject, _ request: OperationContext
  ) async throws(FilesystemError) -> (info: FileInfo, task: TaskProgress?) {
    let writer = try request.writingPrincipal()
    _ = try await self.requireMember()
    return try await self.retryingPathLookup { () throws(FilesystemError) -> (info: FileInfo, task: TaskProgress?)? in
      guard
        let (place, state, known, _) = try await self.attemptFileLookup(
          path, for: request.caller, follow: true, needsMember: true)
      else { return nil }
      try await self.requireFileOrRootOwner(of: known.record, at: place, writer, request.caller)
      guard state.type != .credential else { throw .wrongType }
      if case .principal(let principal) = subject, state.type == .file {
        try await self.revokeReadcapsForVersions(of: place, from: principal, writer)
      }
      if let info = try await self.resultOfEarlierAttempt(request, state.fileID) {
        // The earlier attempt may have failed after its commit, and its task may have ended before that commit. The
        // stored result does not tell whether the principal had the key.
        guard case .principal = subject, let key = state.key,
          key.epoch > 1 || place.found?.entry?.isMarkedCompromised == true
        else { return (info, nil) }
        return (info, try await self.beginTask(.rekey, place.path, state.fileID, for: .revocationBy(writer)))
      }
      if case .principal(let principal) = subject,
        known.record.attributes.part.readcaps.contains(where: { $0.principal == principal })
      {
        try self.requireOtherKeyHolders(than: principal, known.record)
        _ = try await self.requireKey(state, known.record, at: place, path)
        let (info, task) = try await self.withRekeyTask(for: state.fileID, at: place.path, .revocationBy(writer)) {
          () throws(FilesystemError) in
          try await self.rotateKey(of: state.fileID, at: path, request) {
            $0.principal != principal
          } changing: {
            edit, record throws(FilesystemError) in
            try await edit.replaceAccessEntry(of: record.fileID, for: subject, [])
          }
        }
        return (info, task)
      }
      var edit = Edit(self, caller: request.caller)
      // The file may have been replaced meanwhile, or the principal may have got the key.
      guard let record = try await edit.originalRecord(state.fileID), record.version == known.record.version else {
        return nil
      }
      guard record.attributes.part.rules.entries.contains(where: { $0.subject == subject }) else {
        return (FileInfo(record), nil)
      }
      if let identified = request.identifiedOperation {
        edit.complete(identified.id, of: identified.principal, about: state.fileID)
      }
      try await edit.replaceAccessEntry(of: state.fileID, for: subject, [])
      return try await self.commit(&edit)?[state.fileID].map { (FileInfo($0), nil) }
    }
  }

  /// Replaces the key of a file or directory. A background task then replaces all keys below.
  package func rekey(
    _ path: TreePath, _ request: OperationContext
  ) async throws(FilesystemError) -> (info: FileInfo, task: TaskProgress) {
    let writer = try request.writingPrincipal()
    _ = try await self.requireMember()
    let (place, state, known, _) = try await self.resolveExistingFile(
      path, for: request.caller, follow: true, needsMember: true)
    try await self.requireFileOrRootOwner(of: known.record, at: place, writer, request.caller)
    guard state.type != .credential else { throw .wrongType }
    _ = try await self.requireKey(state, known.record, at: place, path)
    if let info = try await self.resultOfEarlierAttempt(request, state.fileID) {
      return (info, try await self.beginTask(.rekey, place.path, state.fileID, for: .revocationBy(writer)))
    }
    return try await self.withRekeyTask(for: state.fileID, at: place.path, .principal(writer)) {
      () throws(FilesystemError) in
      try await self.rotateKey(of: state.fileID, at: path, request) { _ in true }
    }
  }

  /// Runs `change`, which replaces the key of a file, and makes sure that a task runs afterwards. The task is stored
  /// first, so that it exists if this process crashes. The module's page names a remaining gap.
  ///
  /// - Returns: the result of `change`, and the task that will run.
  func withRekeyTask<Result>(
    for file: FileID, at path: TreePath, _ reason: TaskReason, _ change: () async throws(FilesystemError) -> Result
  ) async throws(FilesystemError) -> (Result, TaskProgress) {
    let task = try await self.beginTask(.rekey, path, file, for: reason)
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
    if self.member?.isLeading ?? false, task.requestAnotherRun() { return task }
    // A hold works only on the leader, so the task may have passed the file already.
    let next = reason.requester.map { TaskReason.revocationBy($0) } ?? reason
    return try await self.beginTask(.rekey, task.record.path, task.record.file, for: next)
  }

  /// Cuts a directory off by removing its key from the parent directory, or undoes that. Also replaces the key.
  package func cutOff(
    _ path: TreePath, _ isCutOff: Bool, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    let writer = try request.writingPrincipal()
    _ = try await self.requireMember()
    let (place, state, known, _) = try await self.resolveExistingFile(
      path, for: request.caller, follow: true, needsMember: true)
    try await self.requireFileOrRootOwner(of: known.record, at: place, writer, request.caller)
    guard state.type == .directory else { throw .notDirectory }
    // The parent cluster stores the entry of the home. The root directory has none.
    guard place.parentWithinHome != nil else {
      throw self.home.path.isRoot ? .invalid(field: "path") : self.parentRedirection(upTo: nil)
    }
    guard known.record.attributes.part.isCutOff != isCutOff else {
      // The task of an earlier attempt may have ended before that attempt's commit.
      if !isCutOff, try await self.resultOfEarlierAttempt(request, state.fileID) != nil {
        _ = try await self.beginTask(.rekey, place.path, state.fileID, for: .revocationBy(writer))
      }
      return FileInfo(known.record)
    }
    func change() async throws(FilesystemError) -> FileInfo {
      try await self.rotateKey(of: state.fileID, at: path, request, entry: isCutOff ? .without : .with) { _ in
        true
      } changing: {
        edit, record throws(FilesystemError) in
        // A drain copies the contents to where the parent's key opens them, and makes the originals unreadable.
        if isCutOff, try self.isDrainingAtOr(below: place.path) { throw .drainRefused(.underWay) }
        try await edit.setCutOffAttribute(record.fileID, isCutOff)
      }
    }
    if isCutOff {
      try self.requireOtherKeyHolders(than: nil, known.record)
      return try await change()
    }
    guard state.key != nil else { throw .noKey(state.fileID) }
    return try await self.withRekeyTask(for: state.fileID, at: place.path, .revocationBy(writer), change).0
  }

  /// Removes a principal's readcaps for a file or directory, which gets a new key. If the principal has replaced its
  /// own credential, the new key is sealed to the new credential.
  func revokeReadcaps(_ holder: TaskRecord.RevokedPrincipal, from file: FileID) async throws(FilesystemError) {
    guard let located = try await self.locateInode(file) else { return }
    let present = try await self.credentialFile(at: holder.principal)?.claims.agreementKey
    let successor = present.flatMap { holder.isSuperseded(by: $0) ? $0 : nil }
    let isKept: @Sendable (Readcap) -> Bool = { !holder.has($0) }
    try await self.beginKeyEpoch(
      of: located.state, in: located.directory, located.entry?.name, keeping: isKept
    ) { edit, record throws(FilesystemError) in
      guard let successor, let key = located.state.key else { return }
      let readcap = try self.makeReadcap(key, of: record.fileID, to: successor, at: holder.principal)
      try await edit.replaceMatchingReadcaps(of: record.fileID, where: holder.has, by: readcap)
    }
  }

  /// Replaces the key of a file or directory that has sealed too many sectors.
  func rotateOverusedKey(of file: FileID) async throws(FilesystemError) {
    guard let located = try await self.locateInode(file) else { return }
    // Begin a task that seals the old sectors with the new key, so that the old key can be dropped. Keys replaced by
    // members that do not lead wait for the next task.
    if self.member?.isLeading ?? false, let path = try await self.absolutePath(of: file) {
      _ = try await self.beginTask(.rekey, path, file)
    }
    try await self.beginKeyEpoch(of: located.state, in: located.directory, located.entry?.name) { _ in true }
  }

  /// Removes a credential file, and replaces all keys that its principal had readcaps for: the key of its directory
  /// immediately, the others in the background.
  func removeCredentialAndRekey(
    _ principal: TreePath, in directory: InodeState, _ remove: () async throws(FilesystemError) -> Void
  ) async throws(FilesystemError) {
    try await self.removeOrReplaceCredentialAndRekey(
      principal, try await self.credentialFile(at: principal), in: directory, isReplaced: false, remove)
  }

  /// Removes a credential file, or replaces it by one with other keys. Then replaces all keys that its principal had
  /// readcaps for.
  ///
  /// - Parameters:
  ///   - file: the present credential file; nil if it cannot be read. All readcaps of the principal are removed then.
  ///   - successor: the principal's new key-agreement key, which gets new readcaps; nil for none.
  func removeOrReplaceCredentialAndRekey(
    _ principal: TreePath, _ file: CredentialFile?, in directory: InodeState, isReplaced: Bool,
    by successor: AgreementPublicKey? = nil, _ remove: () async throws(FilesystemError) -> Void
  ) async throws(FilesystemError) {
    let member = try await self.requireMember()
    // The cluster that stores the file records its removal. This cluster must do so, too, because it may store the next
    // credential for this path. Only the leader can.
    var former: FormerCredential?
    if directory.fileID.generation != member.generation {
      try await self.requireLeading()
      former = file.map { FormerCredential($0, removed: self.now(), isReplaced: isReplaced, verifier: member.verifier) }
    }
    if let former {
      do { try await member.announceRemoval(of: former) } catch {
        throw FilesystemError(error, sectorSize: member.sectorSize)
      }
    }
    let keyID = file.map { Digest32(sha256: $0.claims.agreementKey.x963Representation) }
    let holder = TaskRecord.RevokedPrincipal(principal: principal, keyID: keyID, successor: successor)
    // Store the task first, so that it survives a crash, but do not run it until the file is removed. After a crash,
    // the task waits while the credential exists, and finally ends without doing anything.
    let task = try await self.beginTask(.rekey, self.home.path, self.home.fileID, withdrawing: holder)
    task.stop()
    do throws(FilesystemError) { try await remove() } catch {
      // If it is unknown whether the file was removed, the task finds out.
      if error.provesNothingChanged, let present = try? await self.credentialFile(at: principal),
        file == nil || present.claims.agreementKey == file?.claims.agreementKey
      {
        try? await self.cancel(task)
      } else {
        task.resume()
      }
      throw error
    }
    task.resume()
    // If this fails, the announcement keeps the credential from returning.
    if let former { try? await member.remember(former) }
    guard let record = try? await self.newestRecord(directory.fileID),
      record.attributes.part.readcaps.contains(where: holder.has)
    else { return }
    // Replace the directory's key now. If this fails, the task does it later.
    try? await self.retryingOutdatedKeys { () throws(FilesystemError) in
      try await self.revokeReadcaps(holder, from: directory.fileID)
    }
  }

  // MARK: -

  /// The credential file at a path at or below the home, in any cluster; nil when it does not exist or only other
  /// processes can read it.
  func credentialFile(at path: TreePath) async throws(FilesystemError) -> CredentialFile? {
    if let entry = self.member?.credentials.entry(path) { return entry.credential }
    let place: ResolvedPath
    do throws(FilesystemError) {
      place = try await self.resolvedPath(
        of: path, for: .principal(self.identity.path), follow: false, entersLastEvenIfDelegated: true, needsMember: true
      )
    } catch {
      switch error {
      case .notFound, .notDirectory, .permissionDenied, .redirected: return nil
      default: throw error
      }
    }
    return try await self.credentialFile(at: place)
  }

  /// The credential file at a resolved path; nil if the path leads to another file or to none.
  func credentialFile(at place: ResolvedPath) async throws(FilesystemError) -> CredentialFile? {
    guard let entry = place.found?.entry, entry.type == .credential else { return nil }
    return try await self.newestRecord(entry.fileID).flatMap { try? CredentialFile(bytes: $0.credential) }
  }

  /// The key-agreement key of a principal; nil when its credential file does not exist, or no process that stores it
  /// can be reached.
  func agreementKey(of principal: TreePath) async -> AgreementPublicKey? {
    if let entry = self.member?.credentials.entry(principal) { return entry.credential.claims.agreementKey }
    return await self.remoteLookups.agreementKey(principal)
  }

  /// The key of a file or directory. Redirects to a cut-off directory's own processes, which have its key.
  private func requireKey(
    _ state: InodeState, _ record: InodeRecord, at place: ResolvedPath, _ asked: TreePath
  ) async throws(FilesystemError) -> FileKey {
    if let key = state.key { return key }
    try await self.redirectIfServedElsewhere(
      record, at: place.path, then: place.path == asked ? nil : place.path, needsMember: true)
    throw .noKey(state.fileID)
  }

  private func requireFileOrRootOwner(
    of record: InodeRecord, at place: ResolvedPath, _ writer: TreePath, _ caller: CallerIdentity
  ) async throws(FilesystemError) {
    try self.requirePermission([], of: record, at: place, for: caller)
    if record.attributes.part.rules.owner == writer { return }
    guard try await self.ownsRootDirectory(writer) else { throw .permissionDenied }
  }

  /// Throws if a cut-off directory would have no readcap left that can get the next key, because its data would be
  /// lost.
  ///
  /// - Parameter principal: the principal that loses its readcaps; nil if the directory is about to be cut off.
  private func requireOtherKeyHolders(than principal: TreePath?, _ record: InodeRecord) throws(FilesystemError) {
    let attributes = record.attributes.part
    guard attributes.isCutOff || principal == nil else { return }
    guard attributes.readcaps.contains(where: { $0.principal != principal && !$0.recipientPublicKey.isEmpty }) else {
      throw .invalid(field: principal == nil ? "is_cut_off" : "principal")
    }
  }

  private func resultOfEarlierAttempt(_ request: OperationContext, _ file: FileID) async throws(FilesystemError)
    -> FileInfo?
  {
    guard let identified = request.identifiedOperation,
      try await self.operationResult(of: identified.id, by: identified.principal, in: file.generation) != nil
    else { return nil }
    return try await self.newestRecord(file).map { FileInfo($0) }
  }

  /// The change to the key in the directory entry.
  private enum EntryKeyChange: Sendable {
    /// Replace the key, if the entry has one.
    case replaceExisting
    /// Remove the key, or add one.
    case without, with
  }

  /// Replaces the key of the file at a path, and makes other changes to it in the same commit.
  ///
  /// - Parameter file: the file that the caller may change.
  /// - Throws: `contended` when the path leads to another file now, for example through a changed symbolic link.
  private func rotateKey(
    of file: FileID, at path: TreePath, _ request: OperationContext, entry: EntryKeyChange = .replaceExisting,
    keeping isKept: @escaping @Sendable (Readcap) -> Bool,
    changing: @escaping @Sendable (inout Edit, InodeRecord) async throws(FilesystemError) -> Void = {
      _, _ throws(FilesystemError) in
    }
  ) async throws(FilesystemError) -> FileInfo {
    try await self.retryingPathLookup { () throws(FilesystemError) -> FileInfo? in
      guard
        let (place, state, _, _) = try await self.attemptFileLookup(
          path, for: request.caller, follow: true, needsMember: true, rotating: .ofDirectories)
      else { return nil }
      guard state.fileID == file else { throw .contended }
      let drawn: Void? = try await self.nilIfRemoved([state]) { () throws(FilesystemError) in
        try await self.beginKeyEpoch(
          of: state, in: place.parentWithinHome, place.found?.entry?.name, request.identifiedOperation, entry: entry,
          keeping: isKept,
          changing: changing)
      }
      guard drawn != nil else { return nil }
      return try await self.newestRecord(state.fileID).map { FileInfo($0) }
    }
  }

  /// Replaces the key of an inode in its record, readcaps and directory entry.
  ///
  /// - Parameters:
  ///   - directory: the directory that holds the entry; nil for the home.
  ///   - operation: the operation that this change completes.
  private func beginKeyEpoch(
    of state: InodeState, in directory: InodeState?, _ name: PathComponent?,
    _ operation: (id: OperationID, principal: TreePath)? = nil, entry entryKey: EntryKeyChange = .replaceExisting,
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
      let isCutOff = try await self.isCutOff(file)
      guard self.home.path.isRoot || isCutOff else { throw self.parentRedirection(upTo: nil) }
      return try await self.rotateKeyInReadcaps(of: file, from: key, operation, keeping: isKept, changing: changing)
    }
    let parents = try await self.newestRecord(file)?.links.part.parents ?? []
    if let foreign = parents.first(where: { $0.generation != file.generation }), foreign != directory.fileID {
      // Another cluster stores one of the entries, and the key must be replaced there.
      guard let state = try await self.directory(at: foreign),
        let entry = try await self.newestEntries(in: state, where: { $0.fileID == file })?.first
      else { throw .contended }
      return try await self.beginKeyEpoch(
        of: try await self.state(of: entry), in: state, entry.name, operation, entry: entryKey, keeping: isKept,
        changing: changing)
    }
    if directory.fileID.generation != file.generation {
      guard entryKey == .replaceExisting else { throw .crossGeneration }
      // The entry and the inode are in different clusters, so the key is replaced after the change.
      let epoch = try await self.changeBeforeKeyRotation(
        file, named: name, in: directory, operation, keeping: isKept, changing: changing)
      return try await self.retryingWhileNil { () throws(FilesystemError) -> Void? in
        try await self.markCompromised(name, of: file, in: directory)
        // Another process may be about to switch to a key that was created before the change.
        try await self.rotateKey(CompromisedEntry(directory: directory, name: name))
        guard let record = try await self.newestRecord(file), record.content.part.keyEpoch <= epoch else { return () }
        return nil
      }
    }
    let request = DirectoryChangeRequest(operation: operation, estimatedByteCount: self.sectors.sectorSize) {
      edit throws(FilesystemError) in
      edit.caller = operation.map { .principal($0.principal) } ?? .principal(self.identity.path)
      guard var entry = try await edit.entry(name, in: directory), entry.fileID == file else {
        throw .keyOutdated(file)
      }
      guard entry.key == nil || entry.key == key else { throw .keyOutdated(file) }
      guard let record = try await edit.originalRecord(file) else { throw .contended }
      try await changing(&edit, record)
      if entry.key != nil, entryKey == .replaceExisting {
        try await edit.rotateKey(of: entry, in: directory, keeping: isKept)
        return file
      }
      let next = FileKey.random(epoch: key.epoch + 1)
      try await edit.beginEpoch(of: file, from: key, to: next, keeping: isKept)
      if entryKey != .with { try await edit.requireRemainingReadcap(of: file) }
      if entryKey == .replaceExisting { return file }
      entry.key = entryKey == .with ? next : nil
      entry.nextKey = nil
      entry.isMarkedCompromised = false
      entry.safeInDirectoryEpoch = try edit.originalRecord(of: directory).content.part.keyEpoch
      try await edit.update(entry, in: directory)
      return file
    }
    _ = try await self.commitDirectoryChange(directory, request)
  }

  /// Replaces the key of an inode whose key is only in readcaps, not in a directory entry.
  private func rotateKeyInReadcaps(
    of file: FileID, from key: FileKey, _ operation: (id: OperationID, principal: TreePath)?,
    keeping isKept: @Sendable (Readcap) -> Bool,
    changing: @Sendable (inout Edit, InodeRecord) async throws(FilesystemError) -> Void
  ) async throws(FilesystemError) {
    try await self.retryingConflicts { () throws(FilesystemError) -> Void? in
      var edit = Edit(self, caller: operation.map { .principal($0.principal) } ?? .principal(self.identity.path))
      if let operation { edit.complete(operation.id, of: operation.principal, about: file) }
      guard let record = try await edit.originalRecord(file) else { throw .notFound }
      guard record.content.part.keyEpoch == key.epoch else { throw .keyOutdated(file) }
      try await changing(&edit, record)
      let next = FileKey.random(epoch: key.epoch + 1)
      try await edit.beginEpoch(of: file, from: key, to: next, keeping: isKept)
      try await edit.requireRemainingReadcap(of: file)
      if try await self.commit(&edit) != nil { return self.keysFromReadcaps.note(next, of: file) }
      return try await self.isOperationApplied(operation, in: file.generation) ? () : nil
    }
  }

  private func isOperationApplied(
    _ operation: (id: OperationID, principal: TreePath)?, in generation: Generation
  ) async throws(FilesystemError) -> Bool {
    guard let operation else { return false }
    return try await self.operationResult(of: operation.id, by: operation.principal, in: generation) != nil
  }

  /// Changes attributes and removes readcaps, before the key is replaced. The key is marked as compromised at the time
  /// of the change, so it is replaced even after a crash.
  ///
  /// - Returns: the epoch of the inode's key at that time.
  private func changeBeforeKeyRotation(
    _ file: FileID, named name: PathComponent, in directory: InodeState,
    _ operation: (id: OperationID, principal: TreePath)?, keeping isKept: @Sendable (Readcap) -> Bool,
    changing: @Sendable (inout Edit, InodeRecord) async throws(FilesystemError) -> Void
  ) async throws(FilesystemError) -> UInt32 {
    try await self.retryingConflicts { () throws(FilesystemError) -> UInt32? in
      let markedEpoch = try await self.markCompromised(name, of: file, in: directory)
      var edit = Edit(self, caller: operation.map { .principal($0.principal) } ?? .principal(self.identity.path))
      if let operation { edit.complete(operation.id, of: operation.principal, about: file) }
      guard let record = try await edit.originalRecord(file) else { throw .notFound }
      if let markedEpoch, markedEpoch != record.content.part.keyEpoch {
        // Another process has sealed a new key to all principals, and that process removes the mark. Complete its key
        // change, and mark the new key.
        try await self.rotateKey(CompromisedEntry(directory: directory, name: name))
        return nil
      }
      try await changing(&edit, record)
      try await edit.filterReadcaps(of: file, keeping: isKept)
      if let committed = try await self.commit(&edit)?[file] { return committed.content.part.keyEpoch }
      return try await self.isOperationApplied(operation, in: file.generation) ? record.content.part.keyEpoch : nil
    }
  }

  /// Marks the key in an entry as compromised, and returns its epoch; nil if the entry has no key.
  @discardableResult
  private func markCompromised(
    _ name: PathComponent, of file: FileID, in directory: InodeState
  ) async throws(FilesystemError) -> UInt32? {
    let epoch = ResultBox<UInt32>()
    let request = DirectoryChangeRequest(operation: nil, estimatedByteCount: self.sectors.sectorSize) {
      edit throws(FilesystemError) in
      edit.caller = .principal(self.identity.path)
      guard var entry = try await edit.entry(name, in: directory), entry.fileID == file else {
        throw .keyOutdated(file)
      }
      epoch.value = entry.key?.epoch
      guard !entry.isMarkedCompromised else { return nil }
      entry.isMarkedCompromised = true
      try await edit.update(entry, in: directory)
      return nil
    }
    _ = try await self.commitDirectoryChange(directory, request)
    return epoch.value
  }
}

extension FilesystemError {
  /// Whether the error proves that nothing was changed.
  fileprivate var provesNothingChanged: Bool {
    switch self {
    case .sector(.leadershipLost), .sector(.notServing), .sector(.unreachable), .sector(.internalFault),
      .sector(.operationTooOld), .ownerUnreachable, .taskStopped:
      false
    default: true
    }
  }
}

extension Edit {
  /// Replaces a subject's entry in the access list. An empty permission removes it.
  fileprivate mutating func replaceAccessEntry(
    of file: FileID, for subject: AccessEntry.Subject, _ permission: Permission
  ) async throws(FilesystemError) {
    try await self.setAttributes(of: file) { attributes in
      attributes.rules.entries.removeAll { $0.subject == subject }
      if !permission.isEmpty { attributes.rules.entries.append(AccessEntry(subject, permission)) }
    }
    let count = try await self.draft(file).currentAttributes?.rules.entries.count ?? 0
    guard count <= RecordLimits.accessEntriesMax else { throw .limitReached("access") }
  }

  fileprivate mutating func setCutOffAttribute(_ file: FileID, _ isCutOff: Bool) async throws(FilesystemError) {
    try await self.setAttributes(of: file) { $0.isCutOff = isCutOff }
  }

  fileprivate mutating func filterReadcaps(
    of file: FileID, keeping isKept: (Readcap) -> Bool
  ) async throws(FilesystemError) {
    try await self.setAttributes(of: file) { $0.readcaps.removeAll { !isKept($0) } }
  }

  /// Replaces readcaps by another one. Does nothing if none matches.
  fileprivate mutating func replaceMatchingReadcaps(
    of file: FileID, where isReplaced: (Readcap) -> Bool, by readcap: Readcap
  ) async throws(FilesystemError) {
    try await self.setAttributes(of: file) { attributes in
      guard attributes.readcaps.contains(where: isReplaced) else { return }
      attributes.readcaps.removeAll {
        isReplaced($0) || $0.principal == readcap.principal && $0.recipientKeyID == readcap.recipientKeyID
      }
      attributes.readcaps.append(readcap)
    }
  }

  private mutating func setAttributes(
    of file: FileID, _ change: (inout AttributesPart) -> Void
  ) async throws(FilesystemError) {
    var draft = try await self.draft(file)
    guard var attributes = draft.currentAttributes else { throw .dataLoss(file, .record) }
    change(&attributes)
    attributes.version = draft.version
    attributes.changed = self.time
    attributes.actingFor = Self.actingFor(self.caller, self.filesystem.identity.path)
    draft.attributes = attributes
    self.put(draft)
  }
}
