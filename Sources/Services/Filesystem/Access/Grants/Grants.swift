// SPDX-License-Identifier: Apache-2.0

package import Inodes
package import Trust

/// Gives and revokes permissions and keys.
package struct Grants: Sendable {
  let core: Filesystem
  let keys: KeyRotation
  let tasks: TaskQueue
  let versions: Versions

  /// Gives a principal or group a permission for a file and, with `withKey`, gives a principal the file's key.
  ///
  /// - Throws: `noKey` when this process does not have the key; `notFound` when the principal's credential file does
  ///   not exist.
  package func grantPermission(
    _ path: TreePath, to subject: AccessEntry.Subject, _ permission: Permission, withKey: Bool,
    _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    _ = try request.writingPrincipal()
    _ = try await self.core.requireMember()
    if withKey, request.caller.isLogin { throw .permissionDenied }
    guard !permission.isEmpty else { throw .invalid(field: "permission") }
    var recipient: (path: TreePath, key: AgreementPublicKey)?
    if withKey {
      guard case .principal(let principal) = subject else { throw .invalid(field: "with_key") }
      guard permission.contains(.read) else { throw .invalid(field: "permission") }
      guard let key = await self.core.credential(of: principal)?.claims.agreementKey else { throw .notFound }
      recipient = (principal, key)
    }
    return try await self.core.retryingPathLookup { () throws(FilesystemError) -> FileInfo? in
      guard
        let (place, state, known, _) = try await self.core.attemptLookupForChange(
          path, for: request.caller, follow: true, needsMember: true)
      else { return nil }
      try await self.requireFileOrRootOwner(of: known.record, at: place, request.caller)
      guard state.type != .credential else { throw .wrongType }
      // A directory's key also opens other owners' files below, so only the owner of the root directory may share it.
      if withKey, state.type == .directory, try await !self.core.ownsRootDirectory(request.caller) {
        throw .permissionDenied
      }
      var request: OperationContext = request
      let repeated: RepeatedOperation = RepeatedOperation(request, in: self.core)
      if let info = try await repeated.answer(orClaim: state, as: &request.operation) { return info }
      try await DeviceCredentials(keys: self.keys).requireGrantable(permission, to: subject, withKey: withKey)
      if !withKey, state.type == .directory, place.access.share(of: known.record.attributes.part) != nil {
        throw .shareRefused(.grantOnDirectory)
      }
      var readcap: Readcap?
      if let recipient {
        let key = try await self.requireKey(state, known.record, at: place, path)
        readcap = try self.core.makeReadcap(key, of: state.fileID, to: recipient.key, at: recipient.path)
      }
      var edit = Edit(self.core, caller: request.caller)
      // The file may have been replaced meanwhile.
      guard try await edit.originalRecord(state.fileID)?.links.part.version == known.record.links.part.version else {
        return nil
      }
      try await edit.complete(request.identifiedOperation, about: state.fileID)
      try await Self.replaceAccessEntry(of: state.fileID, for: subject, permission, &edit)
      if let readcap { try await ReadcapChanges.add(readcap, to: state.fileID, &edit) }
      guard let committed = try await self.core.commit(&edit)?[state.fileID] else { return nil }
      if let readcap,
        !known.record.attributes.part.readcaps.contains(where: { $0.recipientKeyID == readcap.recipientKeyID })
      {
        try await self.withdrawIfRemoved(readcap, from: state.fileID, at: place.path)
      }
      return FileInfo(committed)
    }
  }

  /// Takes a new readcap back if its principal was removed during the grant. The removal may have missed it.
  private func withdrawIfRemoved(_ readcap: Readcap, from file: FileID, at path: TreePath) async throws(FilesystemError)
  {
    let present: AgreementPublicKey? = await self.core.credential(of: readcap.principal)?.claims.agreementKey
    if present.map({ Digest32(sha256: $0.x963Representation) }) == readcap.recipientKeyID { return }
    let holder: TaskRecord.RevokedPrincipal = TaskRecord.RevokedPrincipal(
      principal: readcap.principal, keyID: readcap.recipientKeyID)
    _ = try await self.tasks.beginTask(.rekey, path, file, withdrawing: holder)
    throw .notFound
  }

  /// Removes a principal or group from a file's access list. If the principal or its devices have the file's key, also
  /// removes their readcaps and replaces the key.
  ///
  /// - Returns: the file and, if the principal had the key, the task that replaces all keys below.
  package func revoke(
    _ path: TreePath, from subject: AccessEntry.Subject, _ request: OperationContext
  ) async throws(FilesystemError) -> (info: FileInfo, task: TaskProgress?) {
    let writer = try request.writingPrincipal()
    _ = try await self.core.requireMember()
    return try await self.core.retryingPathLookup {
      () throws(FilesystemError) -> (info: FileInfo, task: TaskProgress?)? in
      guard
        let (place, state, known, _) = try await self.core.attemptLookupForChange(
          path, for: request.caller, follow: true, needsMember: true)
      else { return nil }
      try await self.requireMayRevoke(for: known.record, at: place, request.caller)
      guard state.type != .credential else { throw .wrongType }
      let holders: Set<TreePath> = await DeviceCredentials(keys: self.keys).keyHolders(of: known.record, for: subject)
      if request.caller.isLogin, !holders.isEmpty { throw .permissionDenied }
      if case .principal(let principal) = subject, state.type == .file {
        try await self.versions.revokeKeys(of: known.record, at: place, from: principal, writer)
      }
      var request: OperationContext = request
      let repeated: RepeatedOperation = RepeatedOperation(request, in: self.core)
      if let info = try await repeated.answer(orClaim: state, as: &request.operation) {
        // The earlier attempt may have failed after its commit, and its task may have ended before that commit. The
        // stored result does not tell whether the principal had the key.
        guard case .principal = subject, let key = state.key,
          key.epoch > 1 || place.found?.entry?.isMarkedCompromised == true
        else { return (info, nil) }
        return (info, try await self.tasks.beginTask(.rekey, place.path, state.fileID, for: .revocationBy(writer)))
      }
      if !holders.isEmpty {
        try self.requireOtherKeyHolders(than: holders, known.record)
        _ = try await self.requireKey(state, known.record, at: place, path)
        let (info, task) = try await self.keys.withRekeyTask(for: state.fileID, at: place.path, .revocationBy(writer)) {
          () throws(FilesystemError) in
          try await self.keys.rotateKey(of: state.fileID, at: path, request) {
            !holders.contains($0.principal)
          } changing: {
            edit, record throws(FilesystemError) in
            // A file that has replaced this one meanwhile has taken over its readcaps.
            if state.type == .file, record.links.part.version != known.record.links.part.version {
              throw .keyOutdated(record.fileID)
            }
            try await Self.replaceAccessEntry(of: record.fileID, for: subject, [], &edit)
            for holder in holders where subject != .principal(holder) {
              try await Self.replaceAccessEntry(of: record.fileID, for: .principal(holder), [], &edit)
            }
          }
        }
        return (info, task)
      }
      var edit = Edit(self.core, caller: request.caller)
      // The file may have been replaced meanwhile, or the principal may have got the key.
      guard let record = try await edit.originalRecord(state.fileID), record.version == known.record.version else {
        return nil
      }
      guard record.attributes.part.rules.entries.contains(where: { $0.subject == subject }) else {
        return (FileInfo(record), nil)
      }
      try await edit.complete(request.identifiedOperation, about: state.fileID)
      try await Self.replaceAccessEntry(of: state.fileID, for: subject, [], &edit)
      return try await self.core.commit(&edit)?[state.fileID].map { (FileInfo($0), nil) }
    }
  }

  /// Replaces the key of a file or directory. A background task then replaces all keys below.
  package func rekey(
    _ path: TreePath, _ request: OperationContext
  ) async throws(FilesystemError) -> (info: FileInfo, task: TaskProgress) {
    let writer = try request.writingPrincipal()
    _ = try await self.core.requireMember()
    let (place, state, known, _) = try await self.core.resolveExistingFile(
      path, for: request.caller, follow: true, needsMember: true)
    try await self.requireFileOrRootOwner(of: known.record, at: place, request.caller)
    guard state.type != .credential else { throw .wrongType }
    _ = try await self.requireKey(state, known.record, at: place, path)
    var request: OperationContext = request
    let repeated: RepeatedOperation = RepeatedOperation(request, in: self.core)
    if let info = try await repeated.answer(orClaim: state, as: &request.operation) {
      return (info, try await self.tasks.beginTask(.rekey, place.path, state.fileID, for: .revocationBy(writer)))
    }
    return try await self.keys.withRekeyTask(for: state.fileID, at: place.path, .principal(writer)) {
      () throws(FilesystemError) in
      try await self.keys.rotateKey(of: state.fileID, at: path, request) { _ in true }
    }
  }

  /// Cuts a directory off by removing its key from the parent directory, or undoes that. Also replaces the key.
  package func cutOff(
    _ path: TreePath, _ isCutOff: Bool, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    let writer = try request.writingPrincipal()
    _ = try await self.core.requireMember()
    let (place, state, known, _) = try await self.core.resolveExistingFile(
      path, for: request.caller, follow: true, needsMember: true)
    try await self.requireFileOrRootOwner(of: known.record, at: place, request.caller)
    guard state.type == .directory else { throw .notDirectory }
    try await place.access.requireManagerIfShared(of: known.record.attributes.part, request.caller, in: self.core)
    // The parent cluster stores the entry of the home. The root directory has none.
    guard place.parentWithinHome != nil else {
      throw self.core.home.path.isRoot ? .invalid(field: "path") : self.core.parentRedirection(upTo: nil)
    }
    guard known.record.attributes.part.isCutOff != isCutOff else {
      // The task of an earlier attempt may have ended before that attempt's commit.
      if !isCutOff, try await RepeatedOperation(request, in: self.core).answer(at: state) != nil {
        _ = try await self.tasks.beginTask(.rekey, place.path, state.fileID, for: .revocationBy(writer))
      }
      return FileInfo(known.record)
    }
    func change() async throws(FilesystemError) -> FileInfo {
      try await self.keys.rotateKey(of: state.fileID, at: path, request, entry: isCutOff ? .without : .with) { _ in
        true
      } changing: {
        edit, record throws(FilesystemError) in
        // A drain copies the contents to where the parent's key opens them, and makes the originals unreadable.
        if isCutOff, try self.tasks.isDrainingAtOr(below: place.path) { throw .drainRefused(.underWay) }
        try await edit.changeAttributes(of: record.fileID) { $0.isCutOff = isCutOff }
      }
    }
    if isCutOff {
      try self.requireOtherKeyHolders(than: [], known.record)
      return try await change()
    }
    guard state.key != nil else { throw .noKey(state.fileID) }
    return try await self.keys.withRekeyTask(for: state.fileID, at: place.path, .revocationBy(writer), change).0
  }

  // MARK: -

  /// The key of a file or directory. Redirects to a cut-off directory's own processes, which have its key.
  private func requireKey(
    _ state: InodeState, _ record: InodeRecord, at place: ResolvedPath, _ asked: TreePath
  ) async throws(FilesystemError) -> FileKey {
    if let key = state.key { return key }
    try await self.core.redirectIfServedElsewhere(
      record, at: place.path, then: place.path == asked ? nil : place.path, needsMember: true)
    throw .noKey(state.fileID)
  }

  /// Each save in a share can change a file's owner. So all writers may revoke, including the former owner.
  private func requireMayRevoke(
    for record: InodeRecord, at place: ResolvedPath, _ caller: CallerIdentity
  ) async throws(FilesystemError) {
    if record.attributes.part.type == .file, !place.isInTrash, place.access.share != nil,
      try await CommonShare(core: self.core).hasWriter(caller, for: record)
    {
      return
    }
    try await self.requireFileOrRootOwner(of: record, at: place, caller)
  }

  private func requireFileOrRootOwner(
    of record: InodeRecord, at place: ResolvedPath, _ caller: CallerIdentity
  ) async throws(FilesystemError) {
    try self.core.requirePermission([], of: record, at: place, for: caller)
    try await self.core.requireFileOrRootOwner(of: record, place.access, caller)
  }

  /// Throws if a cut-off directory would have no readcap left that can get the next key, because its data would be
  /// lost.
  ///
  /// - Parameter losers: the principals that lose their readcaps; empty if the directory is about to be cut off.
  private func requireOtherKeyHolders(than losers: Set<TreePath>, _ record: InodeRecord) throws(FilesystemError) {
    let attributes = record.attributes.part
    guard attributes.isCutOff || losers.isEmpty else { return }
    guard attributes.readcaps.contains(where: { !losers.contains($0.principal) && !$0.recipientPublicKey.isEmpty })
    else {
      throw .invalid(field: losers.isEmpty ? "is_cut_off" : "principal")
    }
  }

  /// Replaces a subject's entry in the access list. An empty permission removes it.
  private static func replaceAccessEntry(
    of file: FileID, for subject: AccessEntry.Subject, _ permission: Permission, _ edit: inout Edit
  ) async throws(FilesystemError) {
    try await edit.changeAttributes(of: file) { attributes in
      attributes.rules.entries.removeAll { $0.subject == subject }
      if !permission.isEmpty { attributes.rules.entries.append(AccessEntry(subject, permission)) }
    }
    let count = try await edit.draft(file).currentAttributes?.rules.entries.count ?? 0
    guard count <= RecordLimits.accessEntriesMax else { throw .limitReached("access") }
  }
}
