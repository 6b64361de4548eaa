// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import Sectors
package import Trust

/// Makes, changes and ends shares.
package struct Shares: Sendable {
  package struct Outcome: Sendable {
    package let info: FileInfo
    /// The holders of the folder's key and of the keys above that open it, without known processes.
    package let keyHolders: [TreePath]
    /// Nil if the folder was not shared, and for a retry.
    package let former: Share?
  }

  let core: Filesystem
  /// Closes the trash below a folder to people who get access later.
  let closeTrash: @Sendable (ResolvedPath) async throws(FilesystemError) -> Void

  /// - Throws: `shareRefused`.
  @discardableResult
  package func change(
    _ path: TreePath, _ change: ShareChange, _ request: OperationContext
  ) async throws(FilesystemError) -> Outcome {
    _ = try request.writingPrincipal()
    if case .process = request.caller { throw .permissionDenied }
    let member: SectorCluster = try await self.core.requireMember()
    let scan = ConsentScan()
    return try await self.core.retryingPathLookup { () throws(FilesystemError) -> Outcome? in
      guard let folder = try await self.lookUp(path, for: request.caller) else { return nil }
      let file: FileID = folder.state.fileID
      guard folder.state.type == .directory else { throw .notDirectory }
      let holders: [TreePath] = try await self.keyHolders(of: folder).filter {
        member.credentials.entry($0)?.credential.claims.services.isEmpty != false
      }
      var request: OperationContext = request
      let repeated: RepeatedOperation = RepeatedOperation(request, type: .directory, in: self.core)
      if let info = try await repeated.answer(orClaim: folder.state, as: &request.operation) {
        return Outcome(info: info, keyHolders: holders, former: nil)
      }
      // Do the slow checks before blocking the folder's queue.
      let initial: Share = try await self.initialShare(of: folder, change, for: request.caller, member)
      switch change {
      case .add, .appoint, .end: try await self.closeTrash(folder.place)
      case .remove: break
      }
      var trial = Edit(self.core, caller: request.caller)
      try await self.apply(change, to: initial, of: folder, scan, &trial)
      for person in change.peopleToVerify(in: initial) where await !self.isPerson(person, member) {
        throw .shareRefused(.notAPerson(person))
      }
      return try await self.core.inodes.cachedState(folder.state).changes.runExclusively {
        () async throws(FilesystemError) -> Outcome? in
        var edit = Edit(self.core, caller: request.caller)
        try await self.apply(change, to: initial, of: folder, scan, &edit)
        try await edit.complete(request.identifiedOperation, about: file)
        guard let record = try await self.core.commit(&edit)?[file] else { return nil }
        return Outcome(info: FileInfo(record), keyHolders: holders, former: folder.known.record.attributes.part.share)
      }
    }
  }

  /// Finds the folder. The owner of the root directory also reaches folders that are closed to it.
  private func lookUp(
    _ path: TreePath, for caller: CallerIdentity
  ) async throws(FilesystemError) -> Filesystem.ResolvedFile? {
    do throws(FilesystemError) {
      guard let file = try await self.core.attemptFileLookup(path, for: caller, follow: true, needsMember: true) else {
        return nil
      }
      try self.core.requirePermission([], of: file.known.record, at: file.place, for: caller)
      return file
    } catch {
      guard error == .permissionDenied, try await self.core.ownsRootDirectory(caller) else { throw error }
      return try await self.core.attemptFileLookup(
        path, for: .principal(self.core.identity.path), follow: true, needsMember: true)
    }
  }

  /// Requires that the caller may make the change, and returns the present share or a new one.
  private func initialShare(
    of folder: Filesystem.ResolvedFile, _ change: ShareChange, for caller: CallerIdentity, _ member: SectorCluster
  ) async throws(FilesystemError) -> Share {
    let (attributes, access): (AttributesPart, PathAccess) = (folder.known.record.attributes.part, folder.place.access)
    try await self.core.requireFileOrRootOwner(of: folder.known.record, access, caller)
    try await access.requireManagerIfShared(of: attributes, caller, in: self.core)
    if let share = attributes.share { return share }
    guard change.mayMakeShare, let manager = caller.path else { throw .shareRefused(.notShared) }
    guard attributes.fileID != .rootDirectory else { throw .shareRefused(.root) }
    try Filesystem.requireOutsideTrash(folder.place.path)
    let owner: TreePath = attributes.rules.owner
    guard access.share == nil, owner != manager, await self.isPerson(owner, member) else {
      return Share(manager: manager)
    }
    return Share(manager: manager, members: [Share.Member(owner, mayWrite: true)])
  }

  /// - Throws: `keyOutdated` if the folder's attributes or place have changed since the caller's rights were checked.
  private func apply(
    _ change: ShareChange, to initial: Share, of folder: Filesystem.ResolvedFile, _ scan: ConsentScan,
    _ edit: inout Edit
  ) async throws(FilesystemError) {
    let (file, checked): (FileID, AttributesPart) = (folder.state.fileID, folder.known.record.attributes.part)
    guard let record = try await edit.originalRecord(file), record.attributes.part.version == checked.version else {
      throw .keyOutdated(file)
    }
    let rootOwner: TreePath? = try await self.core.ownsRootDirectory(edit.caller) ? edit.caller.path : nil
    let share: Share? = try change.applied(to: initial, rootOwner: rootOwner)
    var effect = CrossingEffect()
    let makesOrEnds: Bool = checked.share == nil || share == nil
    if makesOrEnds {
      let around: Share? = try await self.share(around: record, at: folder.place, &edit)
      let own: Share? = await StandIn(self.core, for: edit.caller).applied(to: checked.share)
      let crossing = ShareCrossing(from: own ?? around, to: share ?? around)
      effect = try await scan.require(
        crossing, of: folder.state, named: folder.place.path.components.last, folder.place.access,
        endsShare: share == nil, &edit)
      let way: [FileID] = folder.place.directories.filter { $0 != file && $0.generation == file.generation }
      try await effect.findReceiver(of: crossing, on: way, &edit)
    }
    try await edit.changeAttributes(of: file) { attributes in
      attributes.share = share
      if makesOrEnds { (attributes.rules.mode, attributes.rules.entries) = (Mode(truncating: 0o700), []) }
    }
    try await effect.changeShares(at: file, &edit)
  }

  /// The share that decides about the directory above a folder, both now and at the commit.
  private func share(
    around folder: InodeRecord, at place: ResolvedPath, _ edit: inout Edit
  ) async throws(FilesystemError) -> Share? {
    let way: [FileID] = place.directories.filter { $0 != folder.fileID }
    guard let parent = way.last else { return place.access.share }
    let share = try await ShareCrossing.innermostShare(on: way, binding: folder.fileID.generation, &edit)
    guard share.map({ place.access.standIns[$0.manager] ?? $0.manager }) == place.access.share?.manager,
      parent.generation != folder.fileID.generation || folder.links.part.parents == [parent]
    else { throw .keyOutdated(folder.fileID) }
    return share
  }

  private func keyHolders(of folder: Filesystem.ResolvedFile) async throws(FilesystemError) -> [TreePath] {
    var records: [InodeRecord] = [folder.known.record]
    for directory in folder.place.way.reversed() {
      if let record = try await self.core.newestVersionOrStaleHome(directory)?.known.record { records.append(record) }
    }
    var holders: Set<TreePath> = []
    for record in records + (self.core.ancestors.ancestorRecords ?? []) {
      holders.formUnion(record.attributes.part.readcapHolders)
      if record.attributes.part.isCutOff { break }
    }
    return holders.sorted()
  }

  /// Whether a path has the credential of a person, not of a process or a device.
  private func isPerson(_ path: TreePath, _ member: SectorCluster) async -> Bool {
    let file: CredentialFile? = await self.core.credential(of: path)
    guard let credential = try? file?.verifyAsOfIssue(with: member.verifier).credential else { return false }
    return credential.kind == .user && credential.device == nil
  }
}

extension PathAccess {
  /// Requires that the caller manages the share that decides about a file, if any, or owns the root directory.
  func requireManagerIfShared(
    of file: AttributesPart, _ caller: CallerIdentity, in core: Filesystem
  ) async throws(FilesystemError) {
    guard let share = self.share(of: file), share.role(of: caller) != .manager else { return }
    guard try await core.ownsRootDirectory(caller) else { throw .permissionDenied }
  }

  /// A file's attributes without the mode, grants and keys that give no access in a share. Use these to pass access on
  /// to another inode: with another owner, the former owner's own grant would count.
  func effective(_ file: AttributesPart) -> AttributesPart {
    guard self.share != nil else { return file }
    var effective: AttributesPart = file
    effective.rules.mode = Mode(truncating: 0o600)
    effective.rules.entries.removeAll { $0.subject == .principal(file.rules.owner) }
    // The keys of the owner's devices do not count either.
    effective.readcaps.removeAll { "\($0.principal)@".hasPrefix("\(file.rules.owner)@") }
    return effective
  }
}
