// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import SectorStore
internal import Sectors
internal import Trust

/// Changes the content of files in place.
package struct FileWrites: Sendable {
  let core: Filesystem
  let handles: FileHandles
  let trash: Trash
  /// Gives a file's name to a new, empty file, as an upload does.
  let replaceByEmpty: @Sendable (FileReference, Trash, OperationContext) async throws(FilesystemError) -> FileInfo

  /// Writes bytes into an existing file in one atomic step. The data is durable when this returns.
  ///
  /// - Parameters:
  ///   - data: at most `writeByteCountMax` bytes.
  ///   - offset: nil to append.
  ///   - file: the file that the path must lead to; nil for any.
  /// - Throws: `fileChanged` when the path leads to another file.
  package func write(
    _ data: ArraySlice<UInt8>, to path: some FileReferenceConvertible, at offset: UInt64?, in file: FileID? = nil,
    _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    try await self.changeContentAtPath(path, .write(data, at: offset), in: file, request)
  }

  /// The most bytes in one message, and in one atomic write to a path.
  package static let writeByteCountMax = FileContentIO.chunkByteCount

  /// The most bytes in one atomic write to an open file, which can arrive in several messages. Disks store a large
  /// write in little more time than a small one.
  package static let openFileWriteByteCountMax = 2 << 20

  /// Sets the size of a file in one atomic step. Added bytes read as zeros.
  ///
  /// If the new size is 0, the request can ask for the former content in the trash. If that is too large to copy, the
  /// result can be a new file, unless `path` has the id of the present one.
  package func truncate(
    _ path: some FileReferenceConvertible, to size: UInt64, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    try await self.changeContentAtPath(path, .truncate(to: size), request)
  }

  private func changeContentAtPath(
    _ path: some FileReferenceConvertible, _ change: ContentChange, in file: FileID? = nil, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    _ = try request.writingPrincipal()
    try change.checkDataSize()
    return try await self.core.retryingPathLookup { () throws(FilesystemError) -> FileInfo? in
      guard
        let (place, state, known, _) = try await self.core.attemptLookupForChange(
          path, for: request.caller, follow: true, rotating: .ofDirectoriesAndFile)
      else { return nil }
      try self.core.requirePermission(.write, of: known.record, at: place, for: request.caller)
      guard state.type != .directory else { throw .isDirectory }
      guard state.type == .file else { throw .notRegularFile(known.record) }
      guard file == nil || file == state.fileID else {
        throw .fileChanged
      }
      if try await self.handles.hardLinks.rotateCompromisedKeys(of: known.record.links.part) { return nil }
      if change.keepsContent(request),
        let info = try await self.replaceIfLarge(known.record, state, path.fileReference, at: place, request)
      {
        return info.seen(by: request.caller, place.access)
      }
      let emptying: Emptying? = change.keepsContent(request) ? try await Emptying(at: place, self.trash, request) : nil
      // Across clusters, the version gets its name before the commit that would recognize a retry.
      if emptying != nil, state.fileID.generation != place.parentWithinHome?.fileID.generation,
        let info = try await RepeatedOperation(request, in: self.core).answer(at: state)
      {
        return info.seen(by: request.caller, place.access)
      }
      let outcome: Outcome = try await self.changeContent(state, change, emptying, place.access, request) {
        record throws(FilesystemError) in
        // The file may have lost its name meanwhile. `Emptying` checks that itself, and can change the links part.
        guard emptying != nil || record.links.part.version == known.record.links.part.version else {
          throw .keyOutdated(record.fileID)
        }
        try self.core.requirePermission(.write, of: record, at: place, for: request.caller)
      }
      return outcome.info?.seen(by: request.caller, place.access)
    }
  }

  /// Empties a file that is too large to copy, and makes its inode the version. Nil if it must be emptied in place.
  private func replaceIfLarge(
    _ record: InodeRecord, _ state: InodeState, _ path: FileReference, at place: ResolvedPath,
    _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo? {
    // A caller that names the file by its id goes on using that id.
    if let known = path.fileByID, known.name == nil { return nil }
    guard try await Emptying.keepsInode(of: record, at: place, self.trash, request) else { return nil }
    // A lock outlives its opening if a node has failed.
    let lock: LockRequest = LockRequest(
      holder: .random(), kind: .exclusive, range: 0..<UInt64.max, owner: try request.writingPrincipal())
    guard try await self.handles.conflictingLock(against: lock, on: record.fileID) == nil else { return nil }
    var request: OperationContext = request
    let repeated: RepeatedOperation = RepeatedOperation(request, at: path, in: self.core)
    if let info = try await repeated.answer(orClaim: place.parentWithinHome ?? state, as: &request.operation) {
      return info
    }
    do throws(FilesystemError) { return try await self.replaceByEmpty(path, self.trash, request) } catch {
      // Emptying in place needs no space, and no change of the directory.
      guard error.mayBeCausedByKeeping || error == .fileChanged || error == .permissionDenied else { throw error }
      return nil
    }
  }

  /// Changes the content of an open file in one atomic step. The change is durable when this returns.
  ///
  /// - Parameter lock: must still be held when the change is committed.
  func changeContent(
    _ file: OpenFile, _ change: ContentChange, under lock: RequiredLock?, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    _ = try request.writingPrincipal()
    try change.checkDataSize()
    let outcome: Outcome = try await self.core.retryingPathLookup { () throws(FilesystemError) -> Outcome? in
      let state = try await self.handles.state(toWrite: file)
      var emptying: Emptying?
      if change.keepsContent(request) {
        var place: ResolvedPath?
        do throws(FilesystemError) {
          place = try await self.core.resolvedPath(
            of: FileReference(file.path, .init(file.fileID)), for: .principal(self.core.identity.path), follow: false,
            needsMember: true, rotating: .ofDirectories)
        } catch {
          // A removed file has no place, and gets no version. A file stays open here when a gateway comes back.
          if error.isOutage || error == .contended { throw error }
        }
        if let place { emptying = try await Emptying(at: place, self.trash, request) }
      }
      return try await self.changeContent(state, change, emptying, under: lock, file.access, request) { _ in }
    }
    guard let info = outcome.info else { throw .notFound }
    return info
  }

  private enum Outcome {
    case done(FileInfo)
    case fileRemoved

    var info: FileInfo? { if case .done(let info) = self { info } else { nil } }
  }

  /// - Parameter judge: checks the record that is about to change.
  private func changeContent(
    _ state: InodeState, _ change: ContentChange, _ emptying: Emptying?, under lock: RequiredLock? = nil,
    _ access: PathAccess, _ request: OperationContext, _ judge: (InodeRecord) throws(FilesystemError) -> Void
  ) async throws(FilesystemError) -> Outcome {
    guard let key = state.key else { throw .noKey(state.fileID) }
    try await SaveInPlace(change, access, by: request.caller, in: self.core)?
      .revokeFormerKeys(of: state.fileID, self.handles.keys, request.droppable)
    func attempt(after step: Emptying.Step?) async throws(FilesystemError) -> Outcome? {
      try await self.attemptContentChange(change, after: step, of: state, key: key, under: lock, access, request, judge)
    }
    return try await state.changes.runExclusively { () async throws(FilesystemError) in
      if let emptying { return try await emptying.run(attempt) }
      return try await Retry.whileNil { () throws(FilesystemError) -> Outcome? in try await attempt(after: nil) }
    }
  }

  /// Nil if another change interfered, and nothing was done.
  private func attemptContentChange(
    _ wanted: ContentChange, after step: Emptying.Step?, of state: InodeState, key: FileKey, under lock: RequiredLock?,
    _ access: PathAccess, _ request: OperationContext, _ judge: (InodeRecord) throws(FilesystemError) -> Void
  ) async throws(FilesystemError) -> Outcome? {
    try request.droppable?.dropIfAbandoned()
    var request: OperationContext = request
    let repeated: RepeatedOperation = RepeatedOperation(request, in: self.core)
    if let info = try await repeated.answer(orClaim: state, as: &request.operation) { return .done(info) }
    guard let known = try await self.core.newestVersion(state) else { return .fileRemoved }
    try judge(known.record)
    if wanted.isNeedlessEnlargement(in: known.record.content.part) {
      return .done(self.core.info(of: known.record, key: key))
    }
    let attributes = try await wanted.permittedAttributes(of: known.record, access, self.core, request)
    var change = FileContentIO.ChangedContent(content: known.record.content.part, tree: known.tree)
    do throws(FilesystemError) {
      try await wanted.apply(to: &change, self.core.content, key: key, version: known.record.version)
    } catch {
      if error.isConflict { return nil }
      throw error
    }
    change.finishTree()
    var edit = Edit(self.core, caller: request.caller)
    // More writes may follow, as when a program copies a large file into a mounted folder.
    edit.roomRequest = RoomRequest(writer: request.caller.path, reach: .deletableItems)
    if let lock { edit.requiredLocks = [lock] }
    try await edit.complete(request.identifiedOperation, about: state.fileID)
    try await step?(&edit)
    var draft: Edit.RecordDraft = edit.knownDraft(state.fileID) ?? Edit.RecordDraft(known.record)
    guard draft.old?.version == known.record.version else { return nil }
    edit.setContent(of: &draft, to: change)
    try await SaveInPlace(wanted, access, by: request.caller, in: self.core)?.changeOwner(of: &draft, edit)
    if let attributes {
      edit.setAttributes(
        of: &draft, attributes,
        extendedAttributes: try self.core.updatedExtendedAttributes(of: known.record, state, after: attributes))
    }
    edit.put(draft)
    try request.droppable?.willPropose()
    let record = try await self.core.commit(&edit, of: state, tree: &change.tree, entries: nil)
    return record.map { .done(self.core.info(of: $0, key: key)) }
  }
}

/// An atomic change to the content of a file.
enum ContentChange: Sendable {
  /// Writes at most `openFileWriteByteCountMax` bytes, at the end if `at` is nil.
  case write(
    ArraySlice<UInt8>, at: UInt64?, setting: AttributeChange? = nil, sealed: FileContentIO.PresealedSectors? = nil)
  case truncate(to: UInt64)
  /// Appends zeros up to this size. Does not shorten the file.
  case enlarge(to: UInt64)

  /// Whether the file already has the size that `enlarge` requests. Other changes are always committed.
  fileprivate func isNeedlessEnlargement(in content: ContentPart) -> Bool {
    if case .enlarge(let size) = self { size <= content.size } else { false }
  }

  /// Whether the change empties the file, and the request asks for a version.
  fileprivate func keepsContent(_ request: OperationContext) -> Bool {
    if case .truncate(to: 0) = self { request.replacementTrashPolicy != .nothing } else { false }
  }

  fileprivate func checkDataSize() throws(FilesystemError) {
    guard case .write(let data, _, _, _) = self, data.count > FileWrites.openFileWriteByteCountMax else { return }
    throw .tooLarge("data", limit: FileWrites.openFileWriteByteCountMax, found: data.count)
  }

  fileprivate func apply(
    to change: inout FileContentIO.ChangedContent, _ content: FileContentIO, key: FileKey, version: Version
  ) async throws(FilesystemError) {
    switch self {
    case .write(let data, let offset, _, let sealed):
      try await content.write(
        data, at: offset ?? change.content.size, to: &change, key: key, version: version, sealed: sealed)
    case .truncate(let size), .enlarge(let size):
      try await content.resize(to: size, &change, key: key, version: version)
    }
  }
}

/// Makes a member of a share the owner of a file that the member empties. Programs such as `cp` save files that way.
struct SaveInPlace: Sendable {
  private let caller: CallerIdentity
  private let core: Filesystem

  /// Nil for other changes, and outside shares.
  init?(_ change: ContentChange, _ access: PathAccess, by caller: CallerIdentity, in core: Filesystem) {
    guard case .truncate(to: 0) = change, access.share != nil else { return nil }
    (self.caller, self.core) = (caller, core)
  }

  /// Revokes the keys that the file loses with its owner, so that they do not open the new content. Call this before
  /// entering the file's queue.
  ///
  /// - Throws: `keyOutdated` if the file has a new key now.
  func revokeFormerKeys(of file: FileID, _ keys: KeyRotation, _ droppable: DroppableChange?)
    async throws(FilesystemError)
  {
    guard let record = try await self.core.newestRecord(file), !record.attributes.part.readcaps.isEmpty,
      let next = try await self.attributes(after: record)
    else { return }
    let lost: Set<TreePath> = Set(record.attributes.part.readcapHolders).subtracting(next.readcapHolders)
    guard !lost.isEmpty, let located = try await self.core.locateInode(file) else { return }
    try droppable?.willPropose()
    try await keys.beginKeyEpoch(
      of: located.state, in: located.directory, located.entry?.name, keeping: { !lost.contains($0.principal) })
    throw .keyOutdated(file)
  }

  /// Adds the change of the owner to the draft that empties the file.
  func changeOwner(of draft: inout Edit.RecordDraft, _ edit: Edit) async throws(FilesystemError) {
    guard let record = draft.old, var next = try await self.attributes(after: record) else { return }
    guard next.readcaps == record.attributes.part.readcaps else { throw .keyOutdated(record.fileID) }
    // The same edit may have added a version to the file's list.
    next.extendedAttributes = draft.currentAttributes?.extendedAttributes ?? next.extendedAttributes
    draft.change(next, at: edit.time, actingFor: edit.actingFor)
  }

  /// Nil if the owner stays. The records decide, because an open file may have left its share a moment ago.
  private func attributes(after record: InodeRecord) async throws(FilesystemError) -> AttributesPart? {
    guard let writer = self.caller.path, writer != record.attributes.part.rules.owner,
      try await CommonShare(core: self.core).hasWriter(self.caller, for: record)
    else { return nil }
    return OwnerChange.transfer(record.attributes.part, to: writer)
  }
}
