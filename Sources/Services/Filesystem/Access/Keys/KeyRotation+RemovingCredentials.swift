// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Support
internal import Trust

extension KeyRotation {
  /// Removes a credential file, and replaces all keys that its principal had readcaps for: the key of its directory
  /// immediately, the others in the background.
  func removeCredentialAndRekey(
    _ principal: TreePath, in directory: InodeState, keysOnly: Bool, _ remove: () async throws(FilesystemError) -> Void
  ) async throws(FilesystemError) {
    try await self.removeOrReplaceCredentialAndRekey(
      principal, try await self.credentialFile(at: principal), in: directory, isReplaced: false, keysOnly: keysOnly,
      remove)
  }

  /// Removes a credential file, or replaces it by one with other keys. Then replaces all keys that its principal had
  /// readcaps for.
  ///
  /// - Parameters:
  ///   - file: the present credential file; nil if it cannot be read. All readcaps of the principal are removed then.
  ///   - successor: the principal's new key-agreement key, which gets new readcaps; nil for none.
  func removeOrReplaceCredentialAndRekey(
    _ principal: TreePath, _ file: CredentialFile?, in directory: InodeState, isReplaced: Bool,
    by successor: AgreementPublicKey? = nil, keysOnly: Bool = false, _ remove: () async throws(FilesystemError) -> Void
  ) async throws(FilesystemError) {
    let member = try await self.core.requireMember()
    // The person may have just got the root directory. A disconnected site must still be able to lock people out.
    if file?.isForPerson == true, !self.core.home.path.isRoot {
      try? await withTimeout(.seconds(2)) { try await self.core.refreshAncestors() }
    }
    // The cluster that stores the file records its removal. This cluster must do so, too, because it may store the next
    // credential for this path. Only the leader can.
    var former: FormerCredential?
    if directory.fileID.generation != member.generation {
      try await self.core.role.refuseIfFollowing()
      former = file.map {
        FormerCredential($0, removed: self.core.now(), isReplaced: isReplaced, verifier: member.verifier)
      }
    }
    if let former {
      do { try await member.credentialRemovals.announceRemoval(of: former) } catch { throw member.failure(error) }
    }
    let keyID = file.map { Digest32(sha256: $0.claims.agreementKey.x963Representation) }
    // A login holds no keys, so it could open nothing.
    let isLogin: Bool = file?.device?.isLogin == true
    let holder = TaskRecord.RevokedPrincipal(
      principal: principal, keyID: keyID, successor: successor, keysOnly: keysOnly || isLogin)
    // Store the task first, so that it survives a crash, but do not run it until the file is removed. After a crash,
    // the task waits while the credential exists, and finally ends without doing anything.
    let task = try await self.tasks.beginTask(
      .rekey, self.core.home.path, self.core.home.fileID, withdrawing: holder, isStopped: true)
    do throws(FilesystemError) { try await remove() } catch {
      // If it is unknown whether the file was removed, the task finds out.
      if error.provesNothingChanged, let present = try? await self.validCredentialFile(at: principal),
        file == nil || present.claims.agreementKey == file?.claims.agreementKey
      {
        try? await self.tasks.cancel(task)
      } else {
        task.resume()
      }
      throw error
    }
    task.resume()
    // If this fails, the announcement keeps the credential from returning.
    if let former { try? await member.credentialRemovals.remember(former) }
    guard let record = try? await self.core.newestRecord(directory.fileID),
      record.attributes.part.readcaps.contains(where: holder.has)
    else { return }
    // Replace the directory's key now. If this fails, the task does it later.
    try? await self.core.retryingOutdatedKeys { () throws(FilesystemError) in
      try await self.revokeReadcaps(holder, from: directory.fileID)
    }
  }

  /// Removes a principal's readcaps for a file or directory, which gets a new key. If the principal has replaced its
  /// own credential, the new key is sealed to the new credential.
  ///
  /// - Parameter heir: gets the new key if the holder's recorded successor does not; see ``KeyInheritance``.
  func revokeReadcaps(_ holder: TaskRecord.RevokedPrincipal, from file: FileID, heir: AgreementPublicKey? = nil)
    async throws(FilesystemError)
  {
    guard let located = try await self.core.locateInode(file) else { return }
    let present = try await self.credentialFile(at: holder.principal)?.claims.agreementKey
    let successor = present.flatMap { holder.isSuperseded(by: $0) ? $0 : nil } ?? heir
    let isKept: @Sendable (Readcap) -> Bool = { !holder.has($0) }
    try await self.beginKeyEpoch(
      of: located.state, in: located.directory, located.entry?.name, keysOnly: holder.keysOnly, keeping: isKept
    ) { edit, record throws(FilesystemError) in
      guard let successor, let key = located.state.key else { return }
      let readcap = try self.core.makeReadcap(key, of: record.fileID, to: successor, at: holder.principal)
      try await ReadcapChanges.replaceMatchingReadcaps(of: record.fileID, where: holder.has, by: readcap, &edit)
    }
  }

  /// The credential file at a path at or below the home, in any cluster; nil when it does not exist or only other
  /// processes can read it.
  func credentialFile(at path: TreePath) async throws(FilesystemError) -> CredentialFile? {
    if let stored = self.core.role.storedCredential(at: path) { return stored }
    guard let place = try await self.resolvedCredentialPath(path) else { return nil }
    return try await self.credentialFile(at: place)
  }

  /// The credential file at a path, unless it is locked out. The keys of such a credential must be replaced even if its
  /// file stays.
  func validCredentialFile(at path: TreePath) async throws(FilesystemError) -> CredentialFile? {
    if self.core.role.isLockedOut(path) { return nil }
    return try await self.credentialFile(at: path)
  }

  /// Resolves the path of a credential; nil when its directory does not exist or only other processes can read it.
  func resolvedCredentialPath(_ path: TreePath) async throws(FilesystemError) -> ResolvedPath? {
    do throws(FilesystemError) {
      return try await self.core.resolvedPath(
        of: path, for: .principal(self.core.identity.path), follow: false, entersLastEvenIfDelegated: true,
        needsMember: true
      )
    } catch {
      switch error {
      case .notFound, .notDirectory, .permissionDenied, .redirected: return nil
      default: throw error
      }
    }
  }

  /// Whether a path leads to the credential file of a process.
  func isProcess(_ place: ResolvedPath) async throws(FilesystemError) -> Bool {
    let (file, member) = (try await self.credentialFile(at: place), try await self.core.requireMember())
    return (try? file?.verifyAsOfIssue(with: member.verifier))?.credential.kind == .process
  }

  /// The credential file at a resolved path; nil if the path leads to another file or to none.
  func credentialFile(at place: ResolvedPath) async throws(FilesystemError) -> CredentialFile? {
    guard let entry = place.found?.entry, entry.type == .credential else { return nil }
    return try await self.core.newestRecord(entry.fileID).flatMap { try? CredentialFile(bytes: $0.credential) }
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
