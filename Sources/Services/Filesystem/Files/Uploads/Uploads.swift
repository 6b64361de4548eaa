// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import SectorStore
package import Trust

/// Checks and begins writes of whole files.
package struct Uploads: Sendable {
  let core: Filesystem
  let trash: Trash

  /// Begins to write a whole file.
  ///
  /// - Parameters:
  ///   - unix: owner, group and mode that only Unix machines use. Ignored when a file is replaced.
  ///   - mustBeNew: whether an existing file is an error.
  ///   - takesName: whether to replace the name itself, as a rename does. This replaces a symbolic link instead of
  ///     following it, and replaces the caller's own file even if its mode forbids writing.
  ///   - replaced: the file that must be there; nil to accept any file or none.
  package func beginUpload(
    _ path: some FileReferenceConvertible, mode: Mode, unix: UnixAttributes? = nil, mustBeNew: Bool,
    takesName: Bool = false,
    replaced: ExpectedFile? = nil, _ request: OperationContext
  ) async throws(FilesystemError) -> Upload {
    _ = try request.writingPrincipal()
    return try await self.core.retryingPathLookup { () throws(FilesystemError) -> Upload? in
      let (parent, _, place) = try await self.core.resolveParentAndName(path, for: request.caller, follow: !takesName)
      guard
        try await self.requireUploadPermission(
          to: place, parent, mustBeNew: mustBeNew, takesName: takesName, replaced: replaced, request),
        var upload = try await self.emptyUpload(
          to: path.fileReference, at: place, mode: mode, unix: unix, mustBeNew: mustBeNew, takesName: takesName,
          replaced: replaced, request)
      else { return nil }
      if upload.displacement.mayKeepFile, let file = place.found?.state, let known = file.lastCachedVersion {
        upload.replacedContent = ContentComparison(
          with: known.record, key: file.key, place.access, for: request.caller, in: self.core)
      }
      return upload
    }
  }

  /// A whole small file that the caller names in an edit of its own, which checks the permissions. Nothing is stored
  /// before that. Nil when the directory was removed.
  func sealedUpload(of data: [UInt8], to place: ResolvedPath, mode: Mode, _ request: OperationContext)
    async throws(FilesystemError) -> Upload?
  {
    guard var upload = try await self.emptyUpload(to: FileReference(place.path), at: place, mode: mode, request) else {
      return nil
    }
    try await self.core.content.write(data[...], at: 0, to: &upload.change, key: upload.key, version: nil)
    upload.change.finishTree()
    return upload
  }

  /// Nil when the directory was removed.
  private func emptyUpload(
    to path: FileReference, at place: ResolvedPath, mode: Mode, unix: UnixAttributes? = nil, mustBeNew: Bool = false,
    takesName: Bool = false, replaced: ExpectedFile? = nil, _ request: OperationContext
  ) async throws(FilesystemError) -> Upload? {
    guard let parent = place.parentWithinHome, let name = place.nameWithinHome,
      let volume = try await self.core.volumeForChildrenIfPresent(of: parent)
    else { return nil }
    let fileID: FileID = try await self.core.numbers.next(in: volume, for: request)
    let content: ContentPart = ContentPart(
      fileID: fileID, version: 1, sectorSize: volume.sectorSize, contentID: Filesystem.randomContentID(),
      modified: self.core.now())
    return Upload(
      uploads: self, volume: volume, fileID: fileID, key: FileKey.random(), path: path, parent: parent, name: name,
      hasRequestedName: place.isNamedDirectly(by: path), parentName: place.parentName, access: place.access,
      shareLocation: place.shareLocation, mustBeNew: mustBeNew, takesName: takesName, replaced: replaced, mode: mode,
      unix: unix, request: request,
      displacement: await self.displacement(byUploadTo: place, mustBeNew: mustBeNew, request),
      change: FileContentIO.ChangedContent(content: content, tree: IntegrityTree()), startTime: self.core.now())
  }

  func displacement(byUploadTo place: ResolvedPath, mustBeNew: Bool, _ request: OperationContext) async -> Displacement
  {
    let retention = Retention(.upload, mustBeNew ? .nothing : request.replacementTrashPolicy, request)
    return await self.trash.displacement(at: place, retention, request)
  }

  /// Begins an upload that the caller names in an edit of its own; nil when the directory was removed. Checks no
  /// permissions.
  func beginNamelessUpload(
    like name: PathComponent, in parent: InodeState, _ request: OperationContext
  ) async throws(FilesystemError) -> Upload? {
    guard let volume = try await self.core.volumeForChildrenIfPresent(of: parent) else { return nil }
    let fileID = try await self.core.numbers.next(in: volume)
    let content = ContentPart(
      fileID: fileID, version: 1, sectorSize: volume.sectorSize, contentID: Filesystem.randomContentID(),
      modified: self.core.now())
    return Upload(
      uploads: self, volume: volume, fileID: fileID, key: FileKey.random(), path: FileReference(.root), parent: parent,
      name: name,
      access: .belowClosedDirectory, mustBeNew: true, takesName: true, replaced: nil, mode: Mode(truncating: 0o600),
      unix: nil,
      request: request, displacement: Displacement(keepingNothing: self.trash, request),
      change: FileContentIO.ChangedContent(content: content, tree: IntegrityTree()), startTime: self.core.now())
  }

  /// Checks permissions early, so that a client does not send a long file in vain. They are checked again when the file
  /// gets its name.
  ///
  /// - Returns: false when the found file was removed meanwhile.
  func requireUploadPermission(
    to place: ResolvedPath, _ parent: InodeState, mustBeNew: Bool, takesName: Bool, replaced: ExpectedFile?,
    _ request: OperationContext
  ) async throws(FilesystemError) -> Bool {
    guard let found = place.found else {
      guard try await self.requireNameChangePermission(in: parent, place.access, request.caller) else { return false }
      if replaced != nil, try await !self.wasAlreadyPerformed(request, in: parent) { throw .fileChanged }
      if request.createsHeldFile { try await HeldFiles.requireMemberWithKey(of: parent, at: place, self.core) }
      return true
    }
    guard found.state.type != .directory else { throw .isDirectory }
    guard !mustBeNew else {
      if try await self.wasAlreadyPerformed(request, in: parent) { return true }
      throw .alreadyExists
    }
    if takesName, found.state.type == .symbolicLink {
      guard place.access.isOpen else { throw .permissionDenied }
      return try await self.requireNameChangePermission(in: parent, place.access, request.caller)
    }
    guard found.state.type == .file else {
      throw .notRegularFile(try await self.core.newestRecord(found.state.fileID))
    }
    guard let known = try await self.core.newestVersion(found.state) else {
      if let entry = found.entry { try await self.core.requireEntryRemoved(entry, from: parent) }
      return false
    }
    let rules = known.record.attributes.part.rules
    if takesName, place.access.isOpen, rules.owner == request.caller.path,
      !place.access.permits(.write, by: known.record.attributes.part, for: request.caller)
    {
      return try await self.requireNameChangePermission(in: parent, place.access, request.caller)
    }
    do throws(FilesystemError) {
      try self.core.requirePermission(.write, of: known.record, at: place, for: request.caller)
    } catch {
      // An earlier attempt of the request may have created this file, with a mode that forbids writing.
      if try await self.wasAlreadyPerformed(request, in: parent) { return true }
      throw error
    }
    if let replaced, try await !self.wasAlreadyPerformed(request, in: parent) {
      try replaced.requireUnchanged(
        found.state.fileID, stored: known.record, lastChange: known.record.content.part.plainVersion)
    }
    return true
  }

  /// Whether the request was performed before. The file at the path may then be the one that it created.
  func wasAlreadyPerformed(_ request: OperationContext, in directory: InodeState) async throws(FilesystemError)
    -> Bool
  {
    try await self.core.results.find(request.identifiedOperation, in: directory.fileID.generation) != nil
  }

  /// Requires that a caller may add and remove names in a directory; false when the directory was removed.
  private func requireNameChangePermission(
    in directory: InodeState, _ access: PathAccess, _ caller: CallerIdentity
  ) async throws(FilesystemError) -> Bool {
    guard let known = try await self.core.newestDirectory(directory) else { return false }
    guard access.permits([.write, .execute], by: known.record.attributes.part, for: caller) else {
      throw .permissionDenied
    }
    return true
  }

  /// Replaces an existing file by an empty one.
  ///
  /// - Throws: `fileChanged` if there is none.
  func replaceByEmpty(_ path: FileReference, _ request: OperationContext) async throws(FilesystemError) -> FileInfo {
    var upload: Upload = try await self.beginUpload(
      path, mode: Mode(truncating: 0o600), mustBeNew: false, replaced: ExpectedFile.any, request)
    // As for the writes that usually follow.
    upload.roomRequest = RoomRequest(writer: request.caller.path, reach: .deletableItems)
    do throws(FilesystemError) { return try await upload.finish(modified: nil) } catch {
      await upload.abandon()
      throw error
    }
  }

  /// Creates an empty file. Throws if the name exists.
  ///
  /// - Parameters:
  ///   - takesName: whether a symbolic link of that name is an error, instead of being followed.
  ///   - prepare: called before the file gets its name.
  func makeFileAfterPreparing(
    _ path: some FileReferenceConvertible, mode: Mode, unix: UnixAttributes? = nil, takesName: Bool,
    _ request: OperationContext,
    _ prepare: (FileID) async throws(FilesystemError) -> Void
  ) async throws(FilesystemError) -> (info: FileInfo, state: InodeState, sharedDirectory: DirectoryInShare?) {
    var upload = try await self.beginUpload(
      path, mode: mode, unix: unix, mustBeNew: true, takesName: takesName, request)
    // The file is opened for writing, so creating it may displace as much as those writes.
    upload.roomRequest = RoomRequest(writer: request.caller.path, reach: .deletableItems)
    do throws(FilesystemError) {
      try await prepare(upload.fileID)
      let info = try await upload.finish(modified: nil)
      let state: InodeState = self.core.inodes.state(upload.fileID, type: .file, key: upload.key)
      return (info, state, DirectoryInShare(upload.shareLocation, upload.access))
    } catch {
      await upload.abandon()
      throw error
    }
  }
}
