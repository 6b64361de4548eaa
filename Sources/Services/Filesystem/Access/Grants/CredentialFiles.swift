// SPDX-License-Identifier: Apache-2.0

internal import Foundation
package import Inodes
internal import Sectors
package import Trust

/// Adds and replaces the credential files of people and processes.
package struct CredentialFiles: Sendable {
  let core: Filesystem
  let keys: KeyRotation

  package var own: OwnCredentials { OwnCredentials(keys: self.keys) }

  /// Adds a credential file to the tree, or replaces an older one. An authority for the path must have signed it, and
  /// the caller must be allowed to write its directory. A process with the filesystem service gets the directory's key.
  ///
  /// If the new credential has other keys, all keys that its principal had readcaps for are replaced. The principal
  /// gets readcaps for the new ones only if a person has replaced their own credential, which proves possession of the
  /// old keys.
  ///
  /// - Parameters:
  ///   - refusesFormerPath: whether to refuse a new person the path of a removed one, whose files and permissions the
  ///     new person would inherit.
  ///   - mustBeNew: whether to throw `alreadyExists` instead of replacing a credential file.
  ///   - becomesOwner: whether the root key has ordered this, so that no permission is needed; see `OwnerRecovery`.
  /// - Throws: `badCredential` when the credential does not verify; `credentialNotNewer`; `sector`
  ///   (`credentialOutdated`) when it is older than one that was removed from the path; `formerPrincipal`; `notFound`
  ///   when the directory does not exist.
  package func addCredential(
    _ bytes: [UInt8], _ request: OperationContext, refusesFormerPath: Bool, mustBeNew: Bool, becomesOwner: Bool = false
  ) async throws(FilesystemError) -> JoinData {
    _ = try request.writingPrincipal()
    let member = try await self.core.requireMember()
    let file: CredentialFile
    let verified: VerifiedCredentialFile
    do throws(TrustError) {
      file = try CredentialFile(bytes: bytes)
      verified = try file.verify(
        with: member.verifier, at: Date(timeIntervalSince1970: Double(self.core.now()) / 1e9))
    } catch {
      throw .badCredential(error.rawValue)
    }
    guard bytes.count <= RecordLimits.credentialByteCountMax else {
      throw .tooLarge("credential", limit: RecordLimits.credentialByteCountMax, found: bytes.count)
    }
    guard let directory = verified.credential.path.parent else { throw .badCredential("PATH_NOT_COVERED") }
    // The parent cluster stores the credential files in the home, and must add them if it has the home's key.
    if directory == self.core.home.path, !directory.isRoot, try await !self.core.isCutOff(self.core.home.fileID) {
      throw self.core.parentRedirection(upTo: nil)
    }
    // Wait for this process's renames of directories, which would conflict. `storeCredential` detects renames by other
    // members.
    let joinData = try await self.core.directoryMoveQueue.runExclusively { () async throws(FilesystemError) in
      try await self.core.retryingPathLookup { () throws(FilesystemError) -> JoinData? in
        try await self.storeCredential(
          file, verified, in: directory, request, refusesFormerPath: refusesFormerPath, mustBeNew: mustBeNew,
          becomesOwner: becomesOwner)
      }
    }
    if verified.services.contains(.sector) || verified.services.contains(.filesystem) {
      try? await InheritedTrashRules(filesystem: self.core).update(directory)
    }
    // If this fails, the task that replaces the person's keys does it later.
    if !mustBeNew { try? await DeviceCredentials(keys: self.keys).removeOrphans(of: verified.credential.path) }
    return joinData
  }

  /// Stores a verified credential file; nil when the directory was removed meanwhile.
  private func storeCredential(
    _ file: CredentialFile, _ verified: VerifiedCredentialFile, in directory: TreePath, _ request: OperationContext,
    refusesFormerPath: Bool, mustBeNew: Bool, becomesOwner: Bool
  ) async throws(FilesystemError) -> JoinData? {
    let path = verified.credential.path
    let member = try await self.core.requireMember()
    // This member must know all removals of credentials that another member has acknowledged.
    do { try await member.waitUntilCurrent() } catch { throw member.failure(error) }
    // The caller must be able to reach the directory. This process need not: directories can be closed to it.
    let walker: CallerIdentity = becomesOwner ? .principal(self.core.identity.path) : request.caller
    let place: ResolvedPath = try await self.core.resolvedPath(
      of: path, for: walker, follow: false, entersLastEvenIfDelegated: true, needsMember: true, rotating: .ofDirectories
    )
    guard becomesOwner || place.access.isOpen || place.found != nil else { throw .permissionDenied }
    try Filesystem.requireOutsideTrash(place.path)
    guard let parent = place.parentWithinHome, let name = place.nameWithinHome else {
      throw self.core.home.path.isRoot ? .alreadyExists : self.core.parentRedirection(upTo: nil)
    }
    // The credential is valid only at its own path, so symbolic links are not allowed.
    guard place.path == path else { throw .notDirectory }
    let volume = try await self.core.volumes.volume(of: parent.fileID)
    let fileID = try await self.core.numbers.next(in: volume)
    guard let key = parent.key else { throw .noKey(parent.fileID) }
    var readcap: Readcap?
    if verified.services.contains(.filesystem) {
      readcap = try self.core.makeReadcap(key, of: parent.fileID, to: verified.agreementKey, at: path)
    }
    let owner = try request.writingPrincipal()
    let contentID = Filesystem.randomContentID()
    let change = DirectoryChangeRequest(operation: request.identifiedOperation, estimatedByteCount: volume.sectorSize) {
      [readcap] edit throws(FilesystemError) in
      edit.caller = request.caller
      if !becomesOwner {
        // The authority's signature proves who the principal is. The caller still needs permission to add the file now,
        // because old credentials that were removed are known to many principals.
        try edit.requirePermission([.write, .execute], in: parent, place.access)
        try await place.access.requireManagerIfShared(
          of: edit.attributes(of: parent.fileID), request.caller, in: edit.filesystem)
        var signers: [[Digest32]] = [verified.credential.authorityKeyIDs]
        if let chain = file.claimsSigner {
          signers.append((try? member.verifier.verifyAuthorityAsOfIssue(chain))?.keyIDs ?? [])
        }
        try await SoleAuthority.require(for: signers, in: parent.fileID, &edit)
      }
      let present = try await edit.entry(name, in: parent)
      guard present == nil || !mustBeNew else { throw .alreadyExists }
      try await DeviceCredentials(keys: self.keys).requireAddable(verified, over: present, in: parent, &edit)
      let about: FileID
      var unrecorded: FormerCredential?
      do throws(SectorError) {
        if present == nil { unrecorded = try member.credentialRemovals.announcedRemoval(at: path) }
      } catch {
        throw .sector(error)
      }
      if refusesFormerPath, let former = unrecorded ?? member.credentials.formerPerson(at: path), former.kind == .user,
        former.keyID != verified.credential.keyID, verified.credential.kind == .user, verified.credential.device == nil
      {
        throw .formerPrincipal(removed: former.removedAtNanoseconds)
      }
      // A restore can leave the file of a removed principal behind. Renewing that file must not readmit it.
      if refusesFormerPath, member.credentials.isLockedOut(path), let former = member.credentials.former(path) {
        throw .formerPrincipal(removed: former.removedAtNanoseconds)
      }
      if let present {
        about = present.fileID
        let replaced: CredentialFile = try await Self.replaceCredential(present, by: file, &edit)
        try Self.refuseDemotion(file, replacing: replaced, in: member)
      } else {
        try Self.refuseDemotion(file, replacing: nil, in: member)
        let refused = [member.credentials.highestRefusedSerial(at: path), unrecorded?.serial].compactMap(\.self).max()
        if let refused, file.claims.serial <= refused {
          throw .sector(.credentialOutdated(path, refused: refused))
        }
        about = fileID
        // The credential contains its path, so no directory above it may be renamed. (Directories above this process's
        // own credential cannot be renamed anyway.)
        for directory in place.directories.dropFirst() {
          // The directory was removed after the path was resolved, and its contents were moved.
          guard try await edit.originalRecord(directory) != nil else { throw .keyOutdated(directory) }
          // One commit cannot change the directories of two clusters.
          guard directory.generation == parent.fileID.generation else { throw .credentialAtStorageOnlySite }
          try await edit.advanceVersion(directory)
        }
        // Do not replace compromised keys here: that would wait for the queues of other directories, and could
        // deadlock.
        let again = try await self.core.resolvedPath(
          of: path, for: walker, follow: false, entersLastEvenIfDelegated: true, needsMember: true)
        guard again.directories == place.directories else { throw .keyOutdated(parent.fileID) }
        try await Self.createCredential(
          name: name, fileID: fileID, in: parent, bytes: file.bytes, owner: owner, contentID: contentID,
          sectorSize: volume.sectorSize, &edit)
      }
      if let readcap { try await ReadcapChanges.add(readcap, to: parent.fileID, &edit) }
      if becomesOwner { try await OwnerRecovery.giveRootDirectory(to: verified, &edit) }
      return about
    }
    let old = try await self.keys.credentialFile(at: place)
    return try await self.core.nilIfRemoved([parent]) { () throws(FilesystemError) in
      var result: DirectoryChangeResult = .performed(nil)
      if let old, !mustBeNew, old.claims.agreementKey != file.claims.agreementKey {
        let isOwn = verified.credential.kind == .user && request.caller == .principal(path)
        try await self.keys.removeOrReplaceCredentialAndRekey(
          path, old, in: parent, isReplaced: true, by: isOwn ? file.claims.agreementKey : nil
        ) { () throws(FilesystemError) in
          result = try await self.core.commitDirectoryChange(parent, change)
        }
      } else {
        result = try await self.core.commitDirectoryChange(parent, change)
      }
      // Read the directory after the commit: it may just have been taken back from its cluster.
      guard let home = try await self.core.newestRecord(parent.fileID) else { throw .notFound }
      let repeated: RepeatedOperation = RepeatedOperation(request, at: path, type: .credential, in: self.core)
      let state: InodeState? = result.file.map { self.core.inodes.state($0, type: .credential, key: nil) }
      return JoinData(
        file: try await repeated.answer(for: result, visible: state),
        readcap: readcap.map { (directory, parent.fileID, $0) },
        credentialDirectory: parent.fileID,
        generation: home.attributes.part.servedByGeneration ?? parent.fileID.generation)
    }
  }

  /// Creates a credential file. It is signed, not encrypted.
  private static func createCredential(
    name: PathComponent, fileID: FileID, in parent: InodeState, bytes: [UInt8], owner: TreePath, contentID: [UInt8],
    sectorSize: Int, _ edit: inout Edit
  ) async throws(FilesystemError) {
    let content = ContentPart(
      fileID: fileID, version: 1, sectorSize: sectorSize, contentID: contentID,
      modified: edit.time)
    try await edit.createInode(
      DirectoryEntry(name: name, fileID: fileID, type: .credential, key: nil), in: parent, content: content,
      mode: Mode(truncating: 0o644), owner: owner, credential: bytes)
  }

  /// The cluster refuses a demotion, too, but its error does not say what to do.
  private static func refuseDemotion(_ file: CredentialFile, replacing old: CredentialFile?, in member: SectorCluster)
    throws(FilesystemError)
  {
    let isDemotion: Bool
    do throws(SectorError) { isDemotion = try member.isDemotion(file.claims, replacing: old?.claims) } catch {
      throw .sector(error)
    }
    if isDemotion { throw .keyDemoted }
  }

  /// Replaces a credential file by a newer one, and returns the old one.
  private static func replaceCredential(_ entry: DirectoryEntry, by file: CredentialFile, _ edit: inout Edit)
    async throws(FilesystemError) -> CredentialFile
  {
    guard entry.type == .credential else { throw .alreadyExists }
    var draft = try await edit.draft(entry.fileID)
    guard let old = draft.old.flatMap({ try? CredentialFile(bytes: $0.credential) }) else {
      throw .dataLoss(entry.fileID, .record)
    }
    guard file.claims.serial > old.claims.serial else {
      throw .credentialNotNewer(than: old.claims.serial)
    }
    try await RemainingFullNode.require(losing: entry.fileID, for: file, &edit)
    draft.credential = file.bytes
    if let attributes = draft.currentAttributes {
      draft.change(attributes, at: edit.time, actingFor: edit.actingFor)
    }
    edit.put(draft)
    return old
  }
}

/// The information that a new principal needs to start, in addition to its credential.
package struct JoinData: Sendable {
  package let file: FileInfo
  /// The directory's key, sealed to the new process; nil if the process does not host the filesystem service.
  package let readcap: (directory: TreePath, fileID: FileID, readcap: Readcap)?
  package let credentialDirectory: FileID
  /// The generation that stores new files in that directory.
  package let generation: Generation
}

/// After the recovery of the owner, only the new authority and the root key can sign new credentials.
enum SoleAuthority {
  /// Requires that no retired authority has signed a credential for a directory.
  ///
  /// - Parameter signers: for each signature, the key ids of the authorities from its signer up to the root.
  static func require(for signers: [[Digest32]], in directory: FileID, _ edit: inout Edit)
    async throws(FilesystemError)
  {
    guard let sole = try await self.rootAttributes(editing: directory, &edit).soleAuthority else { return }
    guard signers.allSatisfy({ $0.count == 1 || $0.contains(sole) }) else { throw .badCredential("RETIRED_AUTHORITY") }
  }

  private static func rootAttributes(editing directory: FileID, _ edit: inout Edit)
    async throws(FilesystemError) -> AttributesPart
  {
    if directory == .rootDirectory { return try await edit.attributes(of: directory) }
    let core: Filesystem = edit.filesystem
    let root: InodeRecord? =
      core.home.path.isRoot ? try await core.newestRecord(.rootDirectory) : core.ancestors.ancestorRecords?.last
    guard let root else { throw .parentUnreachable }
    return root.attributes.part
  }
}
