// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

/// Finds, keeps and locks the inodes of open files.
///
/// Open files are found by their ids. Their names are needed only for keys: if a file was rekeyed, the new key is in
/// its directory entry, and the old one must not be used for writing.
struct FileHandles: Sendable {
  let core: Filesystem
  let keys: KeyRotation
  let hardLinks: HardLinkKeys
  let collector: PendingCollector

  /// Finds an existing file, and the caller's permissions for it.
  func file(_ path: some FileReferenceConvertible, for caller: CallerIdentity) async throws(FilesystemError)
    -> FoundFile
  {
    let (place, state, known, _) = try await self.core.resolveExistingFile(path, for: caller, follow: true)
    guard state.type != .directory else { throw .isDirectory }
    guard state.type == .file else { throw .notRegularFile(known.record) }
    var permitted: Permission = []
    for single in [Permission.read, .write] {
      do throws(FilesystemError) {
        try self.core.requirePermission(single, of: known.record, at: place, for: caller)
        permitted.insert(single)
      } catch {
        guard case .permissionDenied = error else { throw error }
      }
    }
    return FoundFile(
      path: place.path, inode: state, info: self.core.info(of: known.record, key: state.key), permitted: permitted,
      sharedDirectory: DirectoryInShare(place.shareLocation, place.access))
  }

  /// Finds a file that a caller had open at a process that no longer runs.
  ///
  /// - Throws: `notFound` when the file was removed, or has neither a name nor a key that this process can decrypt.
  func file(reopenedBy proof: OpeningProof) async throws(FilesystemError) -> FoundFile {
    try await self.core.retryingOutdatedKeys { () async throws(FilesystemError) -> FoundFile in
      let (path, inode): (TreePath, InodeState)
      if let present = try await self.findByName(proof.fileID, seenAt: proof.lastKnownPath) {
        (path, inode) = (present.path, present.found.inode)
      } else if let directoryKey = self.core.homeDirectory.key, let key = proof.key?.open(with: directoryKey) {
        (path, inode) = (proof.lastKnownPath, self.core.inodes.state(proof.fileID, type: .file, key: key))
      } else {
        throw .notFound
      }
      guard let known = try await self.core.newestVersion(inode) else { throw .notFound }
      return FoundFile(
        path: path, inode: inode, info: self.core.info(of: known.record, key: inode.key), permitted: proof.permitted,
        wasPermittedWithoutReadcap: proof.wasPermittedWithoutReadcap)
    }
  }

  /// Whether the caller of an open file has lost all permissions for it. Always false for files of other clusters.
  func callerLostAllAccess(_ file: OpenFile) async throws(FilesystemError) -> Bool {
    guard let member = self.core.role.replica(of: file.fileID.generation) else { return false }
    do throws(SectorError) {
      guard let record = try await member.possiblyStaleRecord(file.fileID) else { return false }
      return file.callerLostAllAccess(by: record.attributes.part.rules)
    } catch {
      throw member.failure(error)
    }
  }

  // MARK: Proofs

  /// Makes a proof for the caller of an open file; nil if that fails.
  func makeProof(of file: OpenFile) -> [UInt8]? {
    let key = file.inode.key.flatMap { key in self.core.homeDirectory.key.flatMap { SealedOpenFileKey(key, under: $0) }
    }
    let proof = OpeningProof(of: file, at: self.core.identity.path, key: key)
    return try? SignedOpeningProof(proof, self.core.signer.key).bytes
  }

  /// Verifies a proof that a caller has sent for a file; nil when it is not valid. It may have expired.
  func checkProof(_ bytes: [UInt8], of file: FileID, for caller: CallerIdentity) -> OpeningProof? {
    guard !bytes.isEmpty, let signed = try? SignedOpeningProof(bytes: bytes) else { return nil }
    let proof = signed.proof
    guard proof.fileID == file, proof.principal == caller.path, self.mayIssueProofs(proof.process, signed.key)
    else { return nil }
    return proof
  }

  /// Limits a reopened file to the present permissions if its proof has expired, or the file has been in a share.
  func review(
    _ found: inout FoundFile, reopenedBy proof: OpeningProof, for caller: CallerIdentity
  ) async throws(FilesystemError) {
    // Outside shares, an owner can grant itself all permissions anyway.
    let hasExpired: Bool = proof.hasExpired(at: self.core.now()) && found.info.rules.owner != proof.principal
    let use = FileUse(
      fileID: proof.fileID, caller: caller, path: found.path, shareLocation: proof.shareLocation,
      checkedAt: proof.issued)
    var review = ShareReview(self.core)
    guard let verdict = try await review.verdict(on: use, evenIfUnshared: hasExpired) else {
      found.openedAt = proof.issued
      return
    }
    found.permitted.formIntersection(verdict.permitted)
    found.sharedDirectory = verdict.directory
    // The rules of a former version do not follow those of its file, so they cannot replace the proof.
    if verdict.directory == nil, found.path.components.last.flatMap({ TrashName($0) })?.kind == .version {
      found.permitted = []
    }
  }

  /// Whether a key belongs to a filesystem service for the same directory as this process. Such a process could grant
  /// the same access itself.
  private func mayIssueProofs(_ process: TreePath, _ key: VerifyingKey) -> Bool {
    if key == self.core.signer.key.verifyingKey { return true }
    guard process.parent == self.core.home.path, let claims = self.core.role.storedCredential(at: process)?.claims
    else {
      return false
    }
    return claims.keyID == key.keyID && claims.services.contains(.filesystem)
  }

  // MARK: Keeping

  /// Tells a file's cluster that the file is open, so that the cluster does not delete it.
  func keepOpen(_ opened: [OpenInode], in generation: Generation, forwards: Bool = Call.current.forwardsCommits)
    async throws(FilesystemError)
  {
    let volume = try await self.core.volumes.volume(of: generation, forwardsCommits: forwards)
    do { try await volume.keepOpen(opened, closed: []) } catch { throw volume.failure(error) }
  }

  /// Tells a file's cluster that the file is open; false if the cluster refuses that because the file was removed.
  func keepOpenUnlessRemoved(_ open: OpenInode) async throws(FilesystemError) -> Bool {
    do throws(FilesystemError) { try await self.keepOpen([open], in: open.fileID.generation, forwards: true) } catch {
      // Another cluster also answers `permissionDenied` for files that do not exist.
      guard case .permissionDenied = error, try await self.core.newestRecord(open.fileID) == nil else { throw error }
      return false
    }
    return true
  }

  /// Tells a file's cluster that an opening has ended. If that fails, the opening ends with its lease. Deletes a file
  /// without a name that no other process has open.
  func releaseHandle(of file: OpenFile) async { await self.releaseHandle(of: file.opening) }

  func releaseHandle(of open: OpenInode) async {
    guard let volume = try? await self.core.volumes.volume(of: open.fileID) else { return }
    guard (try? await volume.keepOpen([], closed: [open.handleID])) != nil else { return }
    // If this fails, cleanup deletes the file later.
    try? await self.collector.removeUnlinked(open.fileID)
  }

  // MARK: Writing

  /// Seals data for an open file while the write waits for earlier ones; nil if that is not possible.
  func presealWrite(
    _ data: ArraySlice<UInt8>, at offset: UInt64?, of file: OpenFile
  ) async -> FileContentIO.PresealedSectors? {
    let state = self.core.inodes.cachedState(file.inode)
    guard let offset, let key = state.key, let known = state.lastCachedVersion else { return nil }
    return await self.core.content.presealSectors(data, at: offset, of: known.record.content.part, key: key)
  }

  // MARK: Finding

  /// The newest version of an open file.
  ///
  /// - Throws: `notFound` when the file was deleted, because its cluster did not learn in time that it is open.
  func newestVersion(_ file: OpenFile) async throws(FilesystemError) -> (
    inode: InodeState, known: InodeState.VerifiedVersion
  ) {
    try await Retry.whileNil {
      () throws(FilesystemError) -> (inode: InodeState, known: InodeState.VerifiedVersion)? in
      let inode = self.core.inodes.cachedState(file.inode)
      do throws(FilesystemError) {
        guard let known = try await self.core.newestVersion(inode) else { throw .notFound }
        return (inode, known)
      } catch {
        guard case .keyOutdated = error else { throw error }
      }
      // A file that got a new key just before it lost its last name cannot be read any more.
      guard let found = try await self.findByName(file) else { throw .noKey(file.fileID) }
      file.inode = found.inode
      return nil
    }
  }

  /// The state for writing an open file. Replaces compromised keys on the way to the file first.
  func state(toWrite file: OpenFile) async throws(FilesystemError) -> InodeState {
    try await Retry.whileNil { () throws(FilesystemError) -> InodeState? in
      // These rounds are no retries, because each one replaces a key.
      for _ in 0..<TreePath.byteCountMax {
        // A file without a name never gets another key.
        guard let found = try await self.findByName(file) else { return self.core.inodes.cachedState(file.inode) }
        file.inode = found.inode
        guard let compromised = found.compromised else {
          if let links = found.links, try await self.hardLinks.rotateCompromisedKeys(of: links) { continue }
          return self.core.inodes.cachedState(found.inode)
        }
        guard try await self.keys.rotateKeyUnlessConflicting(compromised) else { return nil }
      }
      return nil
    }
  }

  private typealias Found = (inode: InodeState, compromised: CompromisedEntry?, links: LinksPart?)

  /// Finds an open file through one of its names, with the first entry on the way whose key is compromised; nil when
  /// the file has no name at or below the home.
  private func findByName(_ file: OpenFile) async throws(FilesystemError) -> Found? {
    guard let (path, found) = try await self.findByName(file.fileID, seenAt: file.path) else { return nil }
    file.path = path
    return found
  }

  /// Finds a file like ``findByName(_:)``, and also returns its path.
  private func findByName(
    _ file: FileID, seenAt path: TreePath
  ) async throws(FilesystemError) -> (path: TreePath, found: Found)? {
    var path = path
    return try await self.core.retryingPathLookup { () throws(FilesystemError) -> (path: TreePath, found: Found)?? in
      let seen = path
      let found = try await ReadConfirmation.groupReads { () async throws(FilesystemError) in
        try await self.resolvePath(seen, to: file)
      }
      if let found { return (seen, found) }
      if let present = try await self.path(of: file) {
        path = present
        return nil
      }
      // Another name may just replace the last one.
      return try await self.core.newestRecord(file)?.links.part.parents.isEmpty ?? true ? .some(nil) : nil
    }
  }

  /// Nil when the path leads to another file or to none.
  private func resolvePath(_ path: TreePath, to file: FileID) async throws(FilesystemError) -> Found? {
    guard self.core.home.path.isSameOrAncestor(of: path) else { return nil }
    var inode = self.core.homeDirectory
    var compromised: CompromisedEntry?
    for name in path.components.dropFirst(self.core.home.path.depth) {
      guard inode.type == .directory, let looked = try await self.core.recordAndEntry(for: name, in: inode),
        let entry = looked.entry
      else { return nil }
      if compromised == nil, entry.isCompromised(in: looked.record.content.part.keyEpoch) {
        compromised = CompromisedEntry(directory: inode, name: name)
      }
      inode = try await self.core.state(of: entry)
    }
    guard inode.fileID == file else { return nil }
    return (inode, compromised, try await self.core.newestRecord(file)?.links.part)
  }

  /// The path of a file through one of its names; nil when it has none at or below the home.
  private func path(of file: FileID) async throws(FilesystemError) -> TreePath? {
    guard let directory = try await self.core.newestRecord(file)?.links.part.parents.first else { return nil }
    return try await self.core.currentPathBelowHome(of: file, in: directory)
  }

  /// Releases all locks of a holder. If this fails, they end with their lease.
  func release(_ holder: LockHolder, on file: OpenFile) async throws(FilesystemError) {
    let request = LockRequest(holder: holder, kind: nil, range: 0..<UInt64.max, owner: file.principal)
    _ = try await self.changeLock(request, on: file.fileID)
  }

  func changeLock(_ request: LockRequest, on file: FileID) async throws(FilesystemError) -> SuccessfulLockChange {
    let volume = try await self.core.volumes.volume(of: file)
    do { return try await volume.changeLock(request, on: file) } catch {
      guard try await self.core.volumes.isCausedByRemoval(error, of: file, in: volume) else {
        throw volume.failure(error)
      }
      guard request.kind == nil else { throw .sector(.notFound(file)) }
      // Releasing succeeds, as in this process's own cluster. The stored locks end with their lease.
      return SuccessfulLockChange(token: 0, lease: .zero)
    }
  }

  /// The lock that conflicts with a request; nil when none does, or the file was removed.
  func conflictingLock(against request: LockRequest, on file: FileID) async throws(FilesystemError) -> ConflictingLock?
  {
    let volume = try await self.core.volumes.volume(of: file.generation, forwardsCommits: true)
    do { return try await volume.conflictingLock(against: request, on: file) } catch {
      if try await self.core.volumes.isCausedByRemoval(error, of: file, in: volume) { return nil }
      throw volume.failure(error)
    }
  }
}

/// A file that a caller opens.
struct FoundFile: Sendable {
  /// The path, without symbolic links.
  let path: TreePath
  let inode: InodeState
  var info: FileInfo
  /// The caller's permissions, limited to reading and writing.
  var permitted: Permission
  /// Whether the file's rules gave the caller any permission when the file was first opened; nil to check now.
  var wasPermittedWithoutReadcap: Bool?
  var sharedDirectory: DirectoryInShare?
  /// The time of the proof that the permissions come from; nil if they were checked now.
  var openedAt: Int64?
}
