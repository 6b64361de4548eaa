// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

/// Removes names, or moves them to the trash.
package struct Removals: Sendable {
  let core: Filesystem
  let trash: Trash
  let keys: KeyRotation

  /// Removes a name. Also deletes the file if this was its last name. Removes a name without an inode regardless of the
  /// expected type. If a certain file is expected without an inode, its version must be ``Version/absent``.
  ///
  /// - Parameters:
  ///   - keeping: which files go to the trash, if one is in use. A directory that contains only its own trash always
  ///     goes there.
  ///   - keysOnly: for the credential of a process: whether existing data keeps the former keys.
  ///   - isForced: for the credential of a site's node: whether to remove it without asking the site.
  /// - Returns: the new item in the trash; nil if nothing was moved there.
  @discardableResult
  package func remove(
    _ path: some FileReferenceConvertible, expecting kind: ExpectedFileType, keeping: TrashPolicy = .nothing,
    keysOnly: Bool = false, isForced: Bool = false, _ request: OperationContext
  ) async throws(FilesystemError) -> TrashItem? {
    _ = try request.writingPrincipal()
    // A retried removal no longer finds the name. Look for its result before resolving the path.
    if let file = try await self.core.results.find(request.identifiedOperation, at: path.fileReference) {
      guard let file else { return nil }
      do throws(FilesystemError) {
        let place: ResolvedPath = try await self.core.resolvedPath(of: path, for: request.caller, follow: false)
        guard let parent = place.parentWithinHome else { return nil }
        return try await self.trash.item(file, from: parent)
      } catch {
        guard error.dependsOnPath else { throw error }
        return nil
      }
    }
    let namesInode: Bool = path.fileReference.fileByID.map { $0.name == nil } ?? false
    let item = try await self.core.retryingPathLookup { () throws(FilesystemError) -> TrashItem?? in
      let place = try await self.resolveRemovalPath(path, request)
      guard let parent = place.parentWithinHome, let name = place.nameWithinHome else {
        throw self.core.errorForRootOrHome(place)
      }
      guard let found = place.found else {
        // The first attempt may have completed just now, or its result may be stored by another cluster.
        if let file = try await self.core.results.find(request.identifiedOperation, in: parent.fileID.generation) {
          guard let file else { return .some(nil) }
          return .some(try await self.trash.item(file, from: parent))
        }
        throw .notFound
      }
      if found.state.type == .credential, request.caller.isLogin { throw .permissionDenied }
      if place.isClosedInTrash { throw .permissionDenied }
      if kind == .credential, found.state.type != .credential { throw .wrongType }
      if keysOnly, try await !self.keys.isProcess(place) { throw .invalid(field: "keys_only") }
      // The files of a removed directory are in the trash already, too.
      let isInTrash: Bool = name.isInTrash || request.prefersTrash && place.isInTrash
      let policy: TrashPolicy = isInTrash ? .nothing : keeping
      let displacement = await self.trash.displacement(at: place, Retention(.removal, policy, request), request)
      if kind != .file, try displacement.keepsContents() {
        try await RemovalRights(filesystem: self.core).requireContentsRemovable(at: place, for: request.caller)
      }
      // The removal of a credential is one step in replacing keys, and must not be left out.
      let removal = DirectoryChangeRequest(
        operation: request.identifiedOperation, estimatedByteCount: 2 * self.core.sectors.sectorSize,
        leaseHolder: request.leaseHolder, droppable: found.state.type == .credential ? nil : request.droppable
      ) {
        edit throws(FilesystemError) in
        edit.caller = request.caller
        edit.origin = request.origin
        try edit.requirePermission([.write, .execute], in: parent, place.access)
        guard let entry = try await edit.entry(name, in: parent) else { throw .notFound }
        // Another file has this name now, so resolve the path again. That file may belong in the trash, and a request
        // that names an inode must not remove it.
        if keeping != .nothing || namesInode, entry.fileID != found.state.fileID { throw .keyOutdated(entry.fileID) }
        if entry.type == .credential || found.state.type == .credential {
          guard entry.fileID == found.state.fileID else { throw .keyOutdated(entry.fileID) }
          try await Self.requireRemovable(credential: entry.fileID, in: parent, place.access, expecting: kind, &edit)
        }
        return try await Self.remove(entry, from: parent, expecting: kind, place.access, displacement, &edit)
      }
      return try await self.core.nilIfRemoved([parent]) { () throws(FilesystemError) -> TrashItem? in
        if found.state.type == .credential {
          // Check before the site is asked and keys are replaced, so that a refused request has no effect.
          var check: Edit = Edit(self.core, caller: request.caller)
          try await check.openDirectory(parent)
          try check.requirePermission([.write, .execute], in: parent, place.access)
          let file: FileID = found.state.fileID
          try await Self.requireRemovable(credential: file, in: parent, place.access, expecting: kind, &check)
          var departure: SiteDeparture?
          if !isForced, let record = try await check.originalRecord(file) {
            departure = SiteDeparture(of: record, in: try check.originalRecord(of: parent), self.core.remoteLookups)
          }
          try await departure?.begin()
          try await self.keys.removeCredentialAndRekey(place.path, in: parent, keysOnly: keysOnly) {
            () throws(FilesystemError) in
            _ = try await self.core.commitDirectoryChange(parent, removal)
          }
          // If this fails, the task that replaces the person's keys does it later.
          try? await DeviceCredentials(keys: self.keys).removeOrphans(of: place.path)
          try await departure?.confirm()
          return nil
        }
        let result: DirectoryChangeResult = try await displacement.run { () throws(FilesystemError) in
          // Also block the queue of a directory to remove, so that no entry is added to it meanwhile.
          found.state.type == .directory
            ? try await self.core.commitExclusiveDirectoryChange(parent, together: [found.state], removal)
            : try await self.core.commitDirectoryChange(parent, removal)
        }
        if let item = displacement.newItem { return TrashItem(item, under: nil) }
        // An earlier attempt of the operation has moved the file to the trash.
        guard let file = result.file else { return nil }
        return try await self.trash.item(file, from: parent)
      }
    }
    if path.fileReference.isInTrash { await self.trash.ledger.requestScan() }
    return item
  }

  /// Removes an entry of a directory that the caller may write.
  ///
  /// - Returns: the entry's file if it has gone to the trash.
  static func remove(
    _ entry: DirectoryEntry, from parent: InodeState, expecting kind: ExpectedFileType, _ access: PathAccess,
    _ displacement: Displacement, _ edit: inout Edit
  ) async throws(FilesystemError) -> FileID? {
    try await Self.requireUnchanged(entry, if: kind, &edit)
    if try await EntryRemoval.removeDanglingEntry(entry, from: parent, &edit) { return nil }
    try await EntryRemoval.checkSticky(entry.fileID, in: parent, access, &edit)
    if entry.type == .directory, kind == .file { throw .isDirectory }
    if entry.type != .directory, kind == .directory { throw .notDirectory }
    try await displacement.remove(entry, in: parent, &edit)
    return displacement.newItem == nil ? nil : entry.fileID
  }

  /// Applies the rules for removing a credential file. A name without an inode locks no holder out, so a removal of any
  /// kind may take it.
  private static func requireRemovable(
    credential file: FileID, in parent: InodeState, _ access: PathAccess, expecting kind: ExpectedFileType,
    _ edit: inout Edit
  ) async throws(FilesystemError) {
    try await access.requireManagerIfShared(of: edit.attributes(of: parent.fileID), edit.caller, in: edit.filesystem)
    guard let record = try await edit.originalRecord(file) else { return }
    try await EntryRemoval.checkSticky(file, in: parent, access, &edit)
    guard kind == .credential else { throw .isCredential(CredentialHolder(record)) }
    try await RemainingFullNode.require(losing: file, &edit)
  }

  /// Resolves the path of a file to be removed. Credential files are stored by the cluster that stores their directory,
  /// even if other processes serve that directory.
  private func resolveRemovalPath(
    _ path: some FileReferenceConvertible, _ request: OperationContext
  ) async throws(FilesystemError) -> ResolvedPath {
    let place = try await self.core.resolvedPath(
      of: path, for: request.caller, follow: false, entersLastEvenIfDelegated: true, needsMember: true)
    guard place.found?.entry?.type == .credential else {
      // The options of the walk matter only at a directory that another cluster serves.
      let isLocal: Bool = place.wayRecords.allSatisfy { $0.attributes.part.servedByGeneration == nil }
      if isLocal, !place.wayRecords.isEmpty, place.path == path.fileReference.path { return place }
      return try await self.core.resolvedPath(of: path, for: request.caller, follow: false)
    }
    _ = try await self.core.requireMember()
    // The removal also replaces the key of the home. Only the parent cluster can do that, unless the home is cut off.
    if let parent = place.parentWithinHome, self.core.isHomeStoredElsewhere(parent.fileID),
      try await !self.core.isCutOff(parent.fileID)
    {
      throw self.core.parentRedirection(upTo: nil)
    }
    return place
  }

  /// Throws `fileChanged` if a removal expects another file than that of an entry, or another version of it.
  private static func requireUnchanged(
    _ entry: DirectoryEntry, if kind: ExpectedFileType, _ edit: inout Edit
  ) async throws(FilesystemError) {
    guard case .unchanged(let expected) = kind else { return }
    let stored = try await edit.originalRecord(entry.fileID)
    // An earlier request in the edit may have changed the file.
    let draft = edit.drafts[entry.fileID] ?? stored.map { Edit.RecordDraft($0) }
    try expected.requireUnchanged(
      entry.fileID, stored: stored,
      lastChange: max(draft?.currentContent?.plainVersion ?? .absent, draft?.currentAttributes?.version ?? .absent))
  }
}

/// The type of file that a removal expects.
package enum ExpectedFileType: Hashable, Sendable {
  case file, directory, any
  /// A credential file, which all other cases refuse.
  case credential
  /// Any type, but only this file, with unchanged content and attributes.
  case unchanged(ExpectedFile)
}

/// Takes a node out of its site's cluster when its credential is removed, without costing the site its quorum.
///
/// The parent cluster stores the node's credential, but only the site knows whether it needs the node.
struct SiteDeparture: Sendable {
  private let node: TreePath
  private let site: TreePath
  private let generation: Generation
  private let directory: FileID
  private let lookups: RemoteLookups

  /// The site's leader copies the credentials of its members every two seconds.
  private static let confirmationTimeout: Duration = .seconds(15)
  private static let pollInterval: Duration = .milliseconds(200)

  /// Nil unless the credential belongs to a member of a site. Programs, gateways and the nodes of drained sites are not
  /// members.
  init?(of credential: InodeRecord, in directory: InodeRecord, _ lookups: RemoteLookups) {
    guard let file = try? CredentialFile(bytes: credential.credential), file.claims.services.contains(.sector),
      let site = file.claims.domainPath.path.parent, !site.isRoot,
      let generation = directory.attributes.part.servedByGeneration
    else { return nil }
    self.node = file.claims.domainPath.path
    self.site = site
    self.generation = generation
    self.directory = directory.fileID
    self.lookups = lookups
  }

  /// Makes the node leave. If its credential is not removed after that, the node returns within a minute.
  func begin() async throws(FilesystemError) {
    do { _ = try await self.lookups.leaveSite(self.node, self.generation, self.directory) } catch {
      guard let refusal = error as? SectorError else { throw .siteDoesNotAnswer(self.site) }
      switch refusal {
      case .processNeeded, .onlyRelay, .delegated, .notLeader: throw .sector(refusal)
      default: throw .siteDoesNotAnswer(self.site)
      }
    }
  }

  /// Waits until the site knows that the credential is removed. Until then, a new leader would let the node join again.
  func confirm() async throws(FilesystemError) {
    let end: ContinuousClock.Instant = .now + Self.confirmationTimeout
    while (try? await self.lookups.leaveSite(self.node, self.generation, self.directory)) != false {
      guard ContinuousClock.now < end, !Task.isCancelled else { throw .nodeMayStayInSite(self.site) }
      try? await Task.sleep(for: Self.pollInterval)
    }
  }
}
