// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// A step of a transaction, with everything that must not wait inside an edit: its inode number, its sealed content,
/// and its trash rule. It changes the edit with the code of its single call.
enum PlannedStep: Sendable {
  case write(Upload)
  case remove(at: ResolvedPath, Displacement)
  case rename(Rename, Displacement)
  case makeDirectory(at: ResolvedPath, Creations.NewDirectory, FileID, sectorSize: Int)
  /// The error counts only if the checks hold, and the caller may know of the step's names.
  case refused(FilesystemError)

  init(_ step: Transaction.Step, in base: BaseDirectory, _ uploads: Uploads, _ request: OperationContext)
    async throws(FilesystemError)
  {
    guard let directory = try? base.directory(of: step.path), let name = step.path.name else {
      self = .refused(.notFound)
      return
    }
    let (core, trash, parent): (Filesystem, Trash, InodeState) = (uploads.core, uploads.trash, directory.state)
    var place: ResolvedPath = directory.place(of: name)
    switch step.change {
    case .write(let data, let mode):
      guard let upload = try await uploads.sealedUpload(of: data, to: place, mode: mode, request) else {
        throw .keyOutdated(parent.fileID)
      }
      self = .write(upload)
    case .remove:
      // A directory can have a trash rule of its own, and its queue must be blocked.
      if let entry = try await core.newestEntry(name, in: parent)?.entry, entry.type == .directory {
        place = directory.place(of: name, .init(state: try await core.state(of: entry), entry: entry))
      }
      let retention: Retention = Retention(.removal, request.replacementTrashPolicy, request)
      self = .remove(at: place, await trash.displacement(at: place, retention, request))
    case .rename(let path):
      guard let to = try? base.directory(of: path), let toName = path.name else {
        self = .refused(.notFound)
        return
      }
      let target: ResolvedPath = to.place(of: toName)
      guard KeptProtection(ledger: trash.ledger).needsNoPreparation(from: place, to: target) else {
        self = .refused(directory.showsNames && to.showsNames ? .movesBetweenRules : .permissionDenied)
        return
      }
      let rename: Rename = Rename(
        from: parent, fromName: name, to: to.state, toName: toName, noReplace: false,
        sourceAncestors: place.directories, targetAncestors: target.directories, sourceAccess: place.access,
        targetAccess: target.access)
      let retention: Retention = Retention(.rename, request.replacementTrashPolicy, request)
      self = .rename(rename, await trash.displacement(at: target, retention, request))
    case .makeDirectory(let mode):
      let volume: any Volume = try await core.volumes.volume(of: parent.fileID)
      self = .makeDirectory(
        at: place, Creations.NewDirectory(mode: mode, owner: try request.writingPrincipal()),
        try await core.numbers.next(in: volume), sectorSize: volume.sectorSize)
    }
  }

  var displacement: Displacement? {
    switch self {
    case .write(let upload): upload.displacement
    case .remove(_, let displacement), .rename(_, let displacement): displacement
    case .makeDirectory, .refused: nil
    }
  }

  var removedDirectory: InodeState? { if case .remove(let place, _) = self { place.found?.state } else { nil } }

  /// Whether the step is a complete change that needs space, so that it may displace any item in the trash.
  var addsInode: Bool {
    switch self {
    case .write, .makeDirectory: true
    case .remove, .rename, .refused: false
    }
  }

  /// Makes the change, and returns the inode that it is about; nil for a removal.
  ///
  /// - Parameter entries: the present entries at the step's `paths`.
  func apply(to entries: [DirectoryEntry?], _ renames: Renames, _ edit: inout Edit) async throws(FilesystemError)
    -> FileID?
  {
    let entry: DirectoryEntry? = entries.first.flatMap(\.self)
    // Having the key lets the caller see that a name is free, but not add an entry.
    func requireOpen(_ access: PathAccess) throws(FilesystemError) {
      guard access.isOpen || entries.last.flatMap(\.self) != nil else { throw .permissionDenied }
    }
    switch self {
    case .refused(let error): throw error
    case .write(let upload):
      try requireOpen(upload.access)
      try await UploadNaming.nameUpload(upload, change: upload.change, &edit)
      return upload.fileID
    case .remove(let place, let displacement):
      guard let parent = place.parentWithinHome else { throw .notFound }
      try edit.requirePermission([.write, .execute], in: parent, place.access)
      guard let entry else { throw .notFound }
      guard entry.type != .credential else { throw .notRegularFile(try await edit.originalRecord(entry.fileID)) }
      guard place.found?.state.fileID == (entry.type == .directory ? entry.fileID : nil) else {
        throw .keyOutdated(entry.fileID)
      }
      _ = try await Removals.remove(entry, from: parent, expecting: .any, place.access, displacement, &edit)
      return nil
    case .rename(let rename, let displacement):
      try requireOpen(rename.targetAccess)
      guard entry?.type != .directory else { throw .isDirectory }
      return try await renames.performRename(rename, displacement, ConsentScan(), &edit)
    case .makeDirectory(let place, let new, let file, let sectorSize):
      guard let parent = place.parentWithinHome, let name = place.nameWithinHome else { throw .notFound }
      try requireOpen(place.access)
      try await Creations.requireFree(name, in: parent, at: place, &edit)
      try await new.add(file, named: name, in: parent, sectorSize: sectorSize, &edit)
      return file
    }
  }
}
