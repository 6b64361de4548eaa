// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import Sectors
package import Trust

/// Creates directories and links.
package struct Creations: Sendable {
  /// A directory that has no inode yet.
  struct NewDirectory: Sendable {
    let mode: Mode
    let owner: TreePath
    var unix: UnixAttributes?
    let key: FileKey = FileKey.random()
    let contentID: [UInt8] = Filesystem.randomContentID()

    func add(_ file: FileID, named name: PathComponent, in parent: InodeState, sectorSize: Int, _ edit: inout Edit)
      async throws(FilesystemError)
    {
      var content: ContentPart = ContentPart(
        fileID: file, version: 1, sectorSize: sectorSize, contentID: self.contentID, modified: edit.time)
      (content.directoryFormat, content.directoryCount) = (DirectoryList.format, 0)
      try await edit.createInode(
        DirectoryEntry(name: name, fileID: file, type: .directory, key: self.key), in: parent, content: content,
        mode: self.mode, owner: self.owner, unix: self.unix)
    }
  }

  let core: Filesystem

  /// Creates a directory.
  ///
  /// - Parameter parents: whether to create missing parent directories, and to accept an existing directory.
  package func makeDirectory(
    _ name: some FileReferenceConvertible, mode: Mode, unix: UnixAttributes? = nil, parents: Bool,
    _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    let writer = try request.writingPrincipal()
    if parents {
      guard name.fileReference.fileByID == nil else { throw .invalid(field: "known") }
      let path = name.fileReference.path
      // Create only directories below the home: the home exists, and other processes serve the directories above it.
      for ancestor in path.ancestors.sorted(by: { $0.depth < $1.depth })
      where !ancestor.isSameOrAncestor(of: self.core.home.path) {
        if try await self.isMissing(ancestor, for: request.caller) {
          // A retry must not create a parent again that was renamed since.
          if let info = try await RepeatedOperation(request, at: path, type: .directory, in: self.core).answer() {
            return info
          }
          var step: OperationContext = OperationContext(caller: request.caller)
          step.droppable = request.droppable
          do throws(FilesystemError) {
            _ = try await self.makeDirectory(ancestor, mode: mode, unix: unix, parents: false, step)
          } catch {
            // Another caller may have created it meanwhile.
            guard case .alreadyExists = error else { throw error }
          }
        }
      }
      if let info = try await self.existingDirectoryInfo(path, for: request.caller) { return info }
    }
    let new: NewDirectory = NewDirectory(mode: mode, owner: writer, unix: unix)
    do throws(FilesystemError) {
      return try await self.makeInode(name, .directory, new.key, request) {
        edit, fileID, sectorSize, parent, name throws(FilesystemError) in
        try await new.add(fileID, named: name, in: parent, sectorSize: sectorSize, &edit)
      }
    } catch {
      // Programs create their target, and accept that it exists. A member needs no permission above the share for that.
      if case .permissionDenied = error,
        let present = try? await self.core.stat(name, follow: false, for: request.caller),
        present.share?.role(of: request.caller) != nil
      {
        throw .alreadyExists
      }
      // Another caller may have created it meanwhile.
      guard parents, case .alreadyExists = error else {
        throw error
      }
      if let info = try await self.existingDirectoryInfo(name.fileReference.path, for: request.caller) { return info }
      // Another caller has removed it since. This error makes the client retry.
      throw .contended
    }
  }

  /// Describes the directory at a path; nil when nothing exists there.
  ///
  /// - Throws: `alreadyExists` when the path leads to another type of file.
  private func existingDirectoryInfo(
    _ path: TreePath, for caller: CallerIdentity
  ) async throws(FilesystemError) -> FileInfo? {
    guard let found = try await self.core.resolvedPath(of: path, for: caller, follow: true).found else { return nil }
    guard found.state.type == .directory else { throw .alreadyExists }
    do throws(FilesystemError) { return try await self.core.stat(path, follow: true, for: caller) } catch {
      // Another caller has removed it meanwhile.
      if case .notFound = error { return nil }
      throw error
    }
  }

  /// Creates an inode and its name, in the generation that stores new files of the directory.
  ///
  /// - Parameters:
  ///   - key: the key of the new inode.
  ///   - make: adds the inode and the entry to the edit. Called with the file id and sector size, after permissions
  ///     were checked.
  private func makeInode(
    _ path: some FileReferenceConvertible, _ type: FileType, _ key: FileKey, _ request: OperationContext,
    _ make:
      @escaping @Sendable (inout Edit, FileID, Int, InodeState, PathComponent) async throws(FilesystemError) ->
      Void
  ) async throws(FilesystemError) -> FileInfo {
    try await self.core.retryingPathLookup { () throws(FilesystemError) -> FileInfo? in
      let (parent, name, place) = try await self.core.resolveParentAndName(path, for: request.caller, follow: false)
      guard let volume = try await self.core.volumeForChildrenIfPresent(of: parent) else { return nil }
      return try await self.core.nilIfRemoved([parent]) { () throws(FilesystemError) in
        let fileID = try await self.core.numbers.next(in: volume)
        let sectorSize = volume.sectorSize
        let change = DirectoryChangeRequest(
          operation: request.identifiedOperation, estimatedByteCount: sectorSize, leaseHolder: request.leaseHolder,
          onlyCreates: true, droppable: request.droppable
        ) {
          edit throws(FilesystemError) in
          edit.caller = request.caller
          edit.roomRequest = RoomRequest(writer: request.caller.path, reach: .allItems)
          try await Self.requireFree(name, in: parent, at: place, &edit)
          try await make(&edit, fileID, sectorSize, parent, name)
          return fileID
        }
        do throws(FilesystemError) {
          return try await RepeatedOperation(request, at: path, type: type, in: self.core)
            .answer(for: self.core.commitDirectoryChange(parent, change), key: key)
        } catch {
          await self.core.cleanUpAfterFailedNaming(fileID, in: parent)
          throw error
        }
      }
    }
  }

  /// Requires that the caller may add a name, and that it is not taken.
  static func requireFree(_ name: PathComponent, in parent: InodeState, at place: ResolvedPath, _ edit: inout Edit)
    async throws(FilesystemError)
  {
    try await edit.requireSameName(parent, place.parentName)
    try edit.requirePermission([.write, .execute], in: parent, place.access)
    guard try await edit.entry(name, in: parent) == nil else { throw .alreadyExists }
  }

  /// Commits another name for an existing file, and describes the file.
  ///
  /// - Parameter make: adds the name to the edit, and returns the file's id. Called after permissions were checked.
  private func commitHardLink(
    _ path: some FileReferenceConvertible, to source: ResolvedPath, _ request: OperationContext, byteCount: Int,
    _ make:
      @escaping @Sendable (inout Edit, InodeState, PathComponent, ResolvedPath) async throws(FilesystemError) -> FileID
  ) async throws(FilesystemError) -> FileInfo {
    try await self.core.retryingPathLookup { () throws(FilesystemError) -> FileInfo? in
      let (parent, name, place) = try await self.core.resolveParentAndName(path, for: request.caller, follow: false)
      let change = DirectoryChangeRequest(
        operation: request.identifiedOperation, estimatedByteCount: byteCount, leaseHolder: request.leaseHolder,
        droppable: request.droppable
      ) {
        edit throws(FilesystemError) in
        edit.caller = request.caller
        edit.roomRequest = RoomRequest(writer: request.caller.path, reach: .allItems)
        try await Self.requireFree(name, in: parent, at: place, &edit)
        return try await make(&edit, parent, name, place)
      }
      // Block the queues of the directories that the link depends on, so that busy ones cannot starve it.
      var bound: [InodeState] = []
      if try await ShareConsent.bindsLink(
        from: source.directories, to: place.directories, by: request.caller, self.core)
      {
        let common: Int = zip(source.directories, place.directories).prefix { $0 == $1 }.count
        bound += source.way.dropFirst(min(common, source.way.count - 1))
        bound += place.way.dropFirst(common)
      }
      return try await self.core.nilIfRemoved([parent]) { () throws(FilesystemError) in
        let result: DirectoryChangeResult =
          bound.isEmpty
          ? try await self.core.commitDirectoryChange(parent, change)
          : try await self.core.commitExclusiveDirectoryChange(parent, together: bound, change)
        return try await RepeatedOperation(request, at: path, in: self.core).answer(for: result)
      }
    }
  }

  private func isMissing(_ path: TreePath, for caller: CallerIdentity) async throws(FilesystemError) -> Bool {
    do throws(FilesystemError) {
      return try await self.core.resolvedPath(of: path, for: caller, follow: true).found == nil
    } catch {
      // A folder that is shared with the caller can lie below a closed directory.
      guard case .permissionDenied = error else { throw error }
      return false
    }
  }

  package func makeSymbolicLink(
    _ path: some FileReferenceConvertible, target: [UInt8], unix: UnixAttributes? = nil, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    let writer = try request.writingPrincipal()
    guard !target.isEmpty, target.count < TreePath.byteCountMax, !target.contains(0) else {
      throw .invalid(field: "target")
    }
    guard String(validating: target, as: UTF8.self) != nil else { throw .invalid(field: "target") }
    let key = FileKey.random()
    let contentID = Filesystem.randomContentID()
    let sealed: [UInt8]
    do { sealed = try SectorCipher(key: key, contentID: contentID).seal(target, as: .inlineContent) } catch {
      throw .sector(.internalFault("seal"))
    }
    return try await self.makeInode(path, .symbolicLink, key, request) {
      edit, fileID, sectorSize, parent, name throws(FilesystemError) in
      var content = ContentPart(
        fileID: fileID, version: 1, size: UInt64(target.count), sectorSize: sectorSize, contentID: contentID,
        modified: edit.time)
      content.inlineContent = sealed
      try await edit.createInode(
        DirectoryEntry(name: name, fileID: fileID, type: .symbolicLink, key: key), in: parent, content: content,
        mode: Mode(truncating: 0o777), owner: writer, unix: unix)
    }
  }

  /// Creates another name for a file (a hard link).
  ///
  /// - Parameter acceptsReaders: whether to allow a directory whose key gives more principals access to the file.
  /// - Throws: `moreReaders`.
  package func makeLink(
    _ existing: some FileReferenceConvertible, as path: some FileReferenceConvertible, acceptsReaders: Bool = false,
    _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    _ = try request.writingPrincipal()
    // Replace compromised keys now. Later, this task blocks the directory's queue, and replacing them could deadlock.
    let source: ResolvedPath = try await self.core.resolvedPath(
      of: existing, for: request.caller, follow: false, rotating: .ofDirectories)
    return try await self.commitHardLink(path, to: source, request, byteCount: self.core.sectors.sectorSize) {
      edit, parent, name, newPlace throws(FilesystemError) in
      // Resolve the path here, in the directory's queue, so that no other change to the directory comes between.
      let (place, state, _, _) = try await self.core.resolveExistingFile(existing, for: request.caller, follow: false)
      guard place.firstCompromisedEntry == nil else { throw .keyOutdated(state.fileID) }
      guard state.type != .directory else { throw .isDirectory }
      guard state.type != .credential, var entry = place.found?.entry else { throw .wrongType }
      guard parent.fileID.generation == state.fileID.generation else { throw .crossGeneration }
      guard let record = try await edit.originalRecord(state.fileID) else { throw .contended }
      guard record.content.part.keyEpoch == state.key?.epoch else { throw .contended }
      guard !record.attributes.part.isHeld else { throw .isHeld }
      // Under another name, a version would not be closed with its file, and could be changed.
      if state.type == .file, let item = TrashName(entry.name), item.kind != .removed { throw .permissionDenied }
      try await KeptAccess(self.core, for: request.caller).requireRestorable(place, to: newPlace)
      // A link prevents a file's deletion, so adding one needs write permission, except for the owner.
      let isOwn = place.access.hasOwnerRights(for: record.attributes.part, request.caller)
      try self.core.requirePermission(isOwn ? [] : .write, of: record, at: place, for: request.caller)
      try await KeyReaders.requireNoMoreReaders(
        of: state.fileID, from: place.directories, to: newPlace.directories, place.access, isAccepted: acceptsReaders,
        &edit)
      let effect: CrossingEffect = try await ShareConsent.requireLinkable(
        entry, from: place.directories, to: newPlace.directories, &edit)
      try await edit.addInodeLink(state.fileID, in: parent.fileID)
      edit.updateChangeTime(of: state.fileID, in: parent.fileID)
      entry.name = name
      entry.key = state.key
      entry.nextKey = nil
      entry.safeInDirectoryEpoch = try edit.originalRecord(of: parent).content.part.keyEpoch
      // Principals with a readcap for a directory above the existing name may also have the file's key.
      let isShared = try await KeyReaders.anyHasReadcaps(
        Filesystem.unsharedAncestors(place.directories, for: newPlace.directories), &edit)
      entry.isMarkedCompromised = isShared || place.isFoundKeyCompromised
      try await effect.apply(to: &entry, &edit)
      try await edit.insertUnchecked(entry, in: parent)
      try await FileHistory(in: parent).store(in: entry, &edit)
      return state.fileID
    }
  }
}
