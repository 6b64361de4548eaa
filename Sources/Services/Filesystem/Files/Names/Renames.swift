// SPDX-License-Identifier: Apache-2.0

package import Inodes
package import Trust

/// Moves and exchanges names.
package struct Renames: Sendable {
  let core: Filesystem
  let trash: Trash

  /// Renames a file or directory atomically. Replaces an existing file or empty directory.
  ///
  /// - Parameters:
  ///   - exchanges: whether to exchange the two files. Both names must exist. If `from` is a former version of the file
  ///     at `to`, this restores the version, and the present file goes to the trash.
  ///   - acceptsReaders: whether to allow a directory whose key gives more principals access to the file.
  ///   - inheritance: the access rules that a file takes over from the file that it replaces; nil for none.
  /// - Throws: `moreReaders`.
  package func rename(
    _ from: some FileReferenceConvertible, to: some FileReferenceConvertible, noReplace: Bool, exchanges: Bool = false,
    acceptsReaders: Bool = false, inheriting inheritance: ReplacedFileInheritance? = nil, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    _ = try request.writingPrincipal()
    let repeated: RepeatedOperation = RepeatedOperation(request, at: to, in: self.core)
    // A retried rename no longer finds the old name. Look for its result before resolving the paths.
    if let file = try await self.core.results.find(
      request.identifiedOperation, at: from.fileReference, and: to.fileReference)
    {
      return try await repeated.describe(file)
    }
    let scan = ConsentScan()
    let protection: KeptProtection = KeptProtection(ledger: self.trash.ledger)
    var underNewRule: [TreePath] = []
    let result = try await self.core.retryingPathLookup { () throws(FilesystemError) -> DirectoryChangeResult? in
      let source = try await self.core.resolvedPath(
        of: from, for: request.caller, follow: false, rotating: .ofDirectories)
      guard let sourceParent = source.parentWithinHome, let sourceName = source.nameWithinHome else {
        throw self.core.errorForRootOrHome(source)
      }
      guard let moved = source.found else {
        // The first attempt may have completed just now, or its result may be stored by another cluster.
        guard
          let file = try await self.core.results.find(request.identifiedOperation, in: sourceParent.fileID.generation)
        else { throw .notFound }
        return .repeated(file)
      }
      let target = try await self.core.resolvedPath(
        of: to, for: request.caller, follow: false, rotating: .ofDirectories)
      guard let targetParent = target.parentWithinHome, let targetName = target.nameWithinHome else {
        guard self.core.home.path.isRoot || target.path != self.core.home.path else {
          throw self.core.errorForRootOrHome(target)
        }
        throw .alreadyExists
      }
      // Having the key lets the caller see that the name is free, but not add an entry.
      guard target.access.isOpen || target.found != nil else { throw .permissionDenied }
      try Filesystem.requireOutsideTrash(target.path)
      let version: TrashName? =
        exchanges && sourceParent.fileID == targetParent.fileID ? moved.entry.flatMap { TrashName(of: $0) } : nil
      let restoresVersion = version?.original == targetName && moved.state.type == .file
      if exchanges, !restoresVersion { try Filesystem.requireOutsideTrash(source.path) }
      if restoresVersion, version?.isCondemned == true { throw .notFound }
      guard sourceParent.fileID.generation == targetParent.fileID.generation else { throw .crossGeneration }
      guard target.found != nil || !exchanges else { throw .notFound }
      try await KeptAccess(self.core, for: request.caller).requireRestorable(source, to: target)
      try request.droppable?.dropIfAbandoned()
      underNewRule = []
      for (old, new) in exchanges ? [(source, target), (target, source)] : [(source, target)] {
        if try await protection.prepareMove(from: old, to: new, by: request.caller) { underNewRule.append(new.path) }
      }
      // Only a completed rename releases the items that are now held in the trash.
      if !underNewRule.isEmpty { request.droppable?.noteProposal() }
      let rename = Rename(
        from: sourceParent, fromName: sourceName, to: targetParent, toName: targetName,
        noReplace: noReplace && !restoresVersion, exchanges: exchanges && !restoresVersion,
        sourceAncestors: source.directories, targetAncestors: target.directories,
        acceptsReaders: acceptsReaders, inheritance: sourceName.isInTrash ? nil : inheritance,
        sourceAccess: source.access, targetAccess: target.access,
        targetParentName: target.parentName, trashedDirectories: self.trash.directories(onWayTo: source),
        expectsFreeName: target.found == nil && request.replacementTrashPolicy != .nothing,
        placeInTrash: sourceName.isInTrash ? source : nil, checkedTarget: target.found?.state.fileID)
      var request = request
      request.protectedFile = moved.state.fileID
      let policy: TrashPolicy = noReplace || target.found == nil ? .nothing : request.replacementTrashPolicy
      let displacement = await self.trash.displacement(
        at: target, Retention(restoresVersion ? .restoration : .rename, policy, request),
        restoring: restoresVersion ? version : nil, request)
      if try displacement.keepsContents() {
        try await RemovalRights(filesystem: self.core).requireContentsRemovable(at: target, for: request.caller)
      }
      return try await self.core.nilIfRemoved([sourceParent, targetParent]) { () throws(FilesystemError) in
        let movesDirectory = moved.state.type == .directory || exchanges && target.found?.state.type == .directory
        // Also block the queue of a directory that is replaced, so that no entry is added to it meanwhile.
        let replaced = target.found.map { $0.state.type == .directory ? [$0.state] : [] } ?? []
        guard movesDirectory else {
          return try await self.performRename(rename, displacement, scan, alone: replaced, request)
        }
        await ShareConsent.prepare(rename, scan, for: request.caller, in: self.core)
        return try await self.core.directoryMoveQueue.runExclusively { () async throws(FilesystemError) in
          try await self.performRename(rename, displacement, scan, alone: replaced, request)
        }
      }
    }
    for path in underNewRule { await protection.release(at: path, by: request.caller) }
    if from.fileReference.isInTrash { await self.trash.ledger.requestScan() }
    return try await repeated.answer(for: result)
  }

  /// Performs a rename with the directories' present entries.
  ///
  /// - Parameter others: more directories whose queues to block, in addition to the two parents.
  private func performRename(
    _ rename: Rename, _ displacement: Displacement, _ scan: ConsentScan, alone others: [InodeState],
    _ request: OperationContext
  ) async throws(FilesystemError) -> DirectoryChangeResult {
    let change = DirectoryChangeRequest(
      operation: request.identifiedOperation, estimatedByteCount: 2 * self.core.sectors.sectorSize,
      leaseHolder: request.leaseHolder, droppable: request.droppable
    ) { edit throws(FilesystemError) in
      edit.caller = request.caller
      edit.origin = request.origin
      return try await self.performRename(rename, displacement, scan, &edit)
    }
    return try await displacement.run { () throws(FilesystemError) in
      try await self.core.commitExclusiveDirectoryChange(rename.from, together: [rename.to] + others, change)
    }
  }

  func performRename(
    _ rename: Rename, _ displacement: Displacement, _ scan: ConsentScan, _ edit: inout Edit
  ) async throws(FilesystemError) -> FileID {
    try await edit.openDirectory(rename.to)
    try await edit.requireSameName(rename.to, rename.targetParentName)
    for (parent, directory) in rename.trashedDirectories {
      try await TrashEntries.requireNotCondemned(directory, in: parent, &edit)
    }
    try edit.requirePermission([.write, .execute], in: rename.from, rename.sourceAccess)
    try edit.requirePermission([.write, .execute], in: rename.to, rename.targetAccess)
    guard var entry = try await edit.entry(rename.fromName, in: rename.from) else { throw .notFound }
    guard entry.type != .credential else { throw .notRegularFile(try await edit.originalRecord(entry.fileID)) }
    try await EntryRemoval.checkSticky(entry.fileID, in: rename.from, rename.sourceAccess, &edit)
    // Read the record, which is the result if nothing needs to change.
    _ = try await edit.draft(entry.fileID)
    if rename.from.fileID == rename.to.fileID, rename.fromName == rename.toName { return entry.fileID }
    let target = try await edit.entry(rename.toName, in: rename.to)
    // Both names belong to the same file: POSIX requires that `rename` does nothing.
    if target?.fileID == entry.fileID, rename.exchanges || !rename.noReplace { return entry.fileID }
    var isVersion = false
    if let place = rename.placeInTrash { isVersion = try await Restoration.prepare(&entry, at: place, rename, &edit) }
    if rename.exchanges {
      guard let target else { throw .notFound }
      try await self.exchange(entry, with: target, rename, displacement, scan, &edit)
      return entry.fileID
    }
    let effect: CrossingEffect = try await self.requireMovable(entry, rename, scan, &edit)
    var history = isVersion ? FileHistory(in: rename.from) : try await FileHistory(of: entry, in: rename.from, &edit)
    let before = try await edit.attributes(of: entry.fileID)
    try await effect.apply(to: &entry, &edit)
    try await edit.removeEntry(rename.fromName, in: rename.from)
    var inherited: [FileHistory.Item] = []
    if let target, try await self.requireReplaceable(target, by: entry, rename, displacement, &edit) {
      let former = try await edit.attributes(of: target.fileID)
      if effect.newOwner == nil { try await Self.inheritAccess(from: former, for: entry, rename, &edit) }
      let successor = try await Displacement.Successor(entry.fileID, named: rename.toName, key: entry.key, &edit)
      // A removed file that comes back is unrelated to the file that it replaces. So is a version with another
      // owner, which would otherwise take that file and its history from their owner, except in a share.
      let keepsOwner = successor.attributes.rules.owner == former.rules.owner || rename.targetAccess.share != nil
      let isRelated = isVersion && keepsOwner || rename.placeInTrash == nil
      inherited = try await displacement.displace(target, in: rename.to, by: isRelated ? successor : nil, &edit)
      try await history.pass(from: before, to: successor.attributes, rename.sourceAccess, &edit)
    }
    try await displacement.move(&history, of: before, rename, &edit)
    let moved = try await rename.insertMoved(entry, as: rename.toName, &edit)
    if target == nil { inherited = try await displacement.versions(forNew: moved, in: rename.to, &edit) }
    history.add(inherited)
    try await history.store(in: moved, &edit)
    return entry.fileID
  }

  /// Gives each of two entries the name of the other one.
  private func exchange(
    _ entry: DirectoryEntry, with other: DirectoryEntry, _ rename: Rename, _ displacement: Displacement,
    _ scan: ConsentScan, _ edit: inout Edit
  ) async throws(FilesystemError) {
    guard other.type != .credential else { throw .notRegularFile(try await edit.originalRecord(other.fileID)) }
    try await EntryRemoval.checkSticky(other.fileID, in: rename.to, rename.targetAccess, &edit)
    let effect: CrossingEffect = try await self.requireMovable(entry, rename, scan, &edit)
    let otherEffect: CrossingEffect = try await self.requireMovable(other, rename.reversed, scan, &edit)
    var sides: [(entry: DirectoryEntry, rename: Rename, attributes: AttributesPart, history: FileHistory)] = []
    for (entry, rename) in [(entry, rename), (other, rename.reversed)] {
      let history = try await FileHistory(of: entry, in: rename.from, &edit)
      sides.append((entry, rename, try await edit.attributes(of: entry.fileID), history))
      try await edit.removeEntry(entry.name, in: rename.from)
    }
    for (var side, opposite) in zip(sides, sides.reversed()) {
      try await Self.inheritAccess(from: opposite.attributes, for: side.entry, side.rename, &edit)
      try await (side.entry.fileID == entry.fileID ? effect : otherEffect).apply(to: &side.entry, &edit)
      let after = try await edit.attributes(of: side.entry.fileID)
      try await side.history.pass(from: side.attributes, to: after, side.rename.sourceAccess, &edit)
      try await displacement.move(&side.history, of: side.attributes, side.rename, &edit)
      let moved = try await side.rename.insertMoved(side.entry, as: side.rename.toName, &edit)
      try await side.history.store(in: moved, &edit)
    }
  }

  /// Requires that an entry may take the name of another one.
  ///
  /// - Returns: false if the target had no inode, and was removed.
  private func requireReplaceable(
    _ target: DirectoryEntry, by entry: DirectoryEntry, _ rename: Rename, _ displacement: Displacement,
    _ edit: inout Edit
  ) async throws(FilesystemError) -> Bool {
    if rename.noReplace { throw .alreadyExists }
    // The file is new. Resolve the path again to find out whether it goes to the trash.
    if rename.expectsFreeName {
      throw .keyOutdated(target.fileID)
    }
    if try await EntryRemoval.removeDanglingEntry(target, from: rename.to, &edit) { return false }
    try await EntryRemoval.checkSticky(target.fileID, in: rename.to, rename.targetAccess, &edit)
    if try displacement.keepsContents() {
      guard target.fileID == rename.checkedTarget else { throw .keyOutdated(target.fileID) }
    } else if (entry.type == .directory) != (target.type == .directory) {
      throw entry.type == .directory ? .notDirectory : .isDirectory
    }
    guard target.type != .credential else { throw .notRegularFile(try await edit.originalRecord(target.fileID)) }
    // The renamed file is inside the directory that it would replace.
    guard target.fileID != rename.from.fileID, !rename.sourceAncestors.contains(target.fileID) else { throw .notEmpty }
    return true
  }

  /// Requires that a file or directory may be moved to the new parent. Does not check names.
  private func requireMovable(
    _ entry: DirectoryEntry, _ rename: Rename, _ scan: ConsentScan, _ edit: inout Edit
  ) async throws(FilesystemError) -> CrossingEffect {
    let effect: CrossingEffect = try await ShareConsent.requireMovable(entry, rename, scan, &edit)
    guard entry.type == .directory else { return effect }
    if rename.from.fileID != rename.to.fileID { try await edit.require(rename.to.fileID, outside: entry.fileID) }
    // Read the record first. If another request then adds a credential below, the directory gets a new version, and
    // this commit fails.
    _ = try await edit.draft(entry.fileID)
    if try await self.core.containsCredential(entry) { throw .containsCredential }
    return effect
  }

  /// Makes a file take over access rules of the file that it replaces. A file with several names takes over no mode,
  /// because the mode applies to all of its names: with `ReplacedFileInheritance.all`, this does nothing for it. It can
  /// still take over the group and access list, because some programs save a new version through a hard link.
  private static func inheritAccess(
    from former: AttributesPart, for entry: DirectoryEntry, _ rename: Rename, _ edit: inout Edit
  ) async throws(FilesystemError) {
    let draft = try await edit.draft(entry.fileID)
    guard let inheritance = rename.inheritance, former.type == .file, entry.type == .file,
      inheritance == .groupAndAccessList || draft.currentLinks?.count == 1, let own = draft.currentAttributes?.rules
    else { return }
    let group = try edit.originalRecord(of: rename.from).attributes.part.rules.group
    // In a share, the file keeps its owner.
    let passed: AttributesPart = rename.targetAccess.share == nil ? former : OwnerChange.transfer(former, to: own.owner)
    let granted: AttributesPart = rename.targetAccess.effective(passed)
    var inherited: AccessRules = passed.rules
    inherited.entries = granted.rules.entries
    let rules = own.inheritingFromReplacedFile(
      inherited, inheriting: inheritance, directoryGroup: group, by: edit.caller)
    guard rules != own else { return }
    try await edit.changeAttributes(of: entry.fileID) { $0.rules = rules }
    // Keys go with the access list.
    try await ReadcapChanges.shareKey(of: entry, withHoldersOf: granted.readcaps, &edit)
  }
}
