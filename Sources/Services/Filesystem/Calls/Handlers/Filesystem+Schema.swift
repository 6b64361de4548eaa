// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Inodes
internal import Sectors
internal import SwiftProtobuf
internal import Trust

// Conversions between schema messages and the filesystem's types.

extension Mode {
  /// Reads the mode bits of a request. 0 means the default.
  ///
  /// - Parameter exact: replaces `bits` if present. Here 0 means mode 0.
  init(request bits: UInt32, exact: UInt32?, default defaultBits: UInt32) throws(FilesystemError) {
    if bits == 0, exact == nil {
      self.init(truncating: defaultBits)
    } else {
      guard let bits = UInt16(exactly: exact ?? bits), let mode = Mode(rawValue: bits) else {
        throw .invalid(field: exact == nil ? "mode" : "exact_mode")
      }
      self = mode
    }
  }
}

extension OperationContext {
  init(_ caller: CallerIdentity, _ request: some IdentifiedRequest, droppable: DroppableChange? = nil)
    throws(FilesystemError)
  {
    self.init(caller: caller)
    self.droppable = droppable
    guard request.hasOperation else { return }
    let operation = request.operation
    do { self.operation = try OperationID(operation) } catch { throw .invalid(field: error.field) }
    self.fingerprint = try RequestFingerprint(request)
    if !operation.leaseHolder.isEmpty { self.leaseHolder = try LeaseHolderID(request: operation.leaseHolder, caller) }
    guard let holder = self.leaseHolder, !operation.forgottenFiles.isEmpty else { return }
    guard operation.forgottenFiles.count <= ForgottenFiles.countMax,
      let files = try? operation.forgottenFiles.map(FileID.init)
    else { throw .invalid(field: "forgotten_files") }
    self.forgottenFiles = ForgottenFiles(files, by: holder)
  }

  /// - Parameters:
  ///   - content: nil while the data is still arriving. The context has no fingerprint then.
  ///   - droppable: ignored for a write to an open file.
  init(
    _ caller: CallerIdentity, _ header: Blocktree_V1_WriteHeader, content: ContentChecksum?,
    droppable: DroppableChange? = nil
  ) throws(FilesystemError) {
    try self.init(caller, header, droppable: header.openFile.isEmpty ? droppable : nil)
    if let content { self.fingerprint?.add(content) } else { self.fingerprint = nil }
    try self.chooseTrash(header)
    self.isFirstAttempt = header.isFirstAttempt
    self.writesByPath = header.openFile.isEmpty
    self.requestedMode = try? header.requestedMode
    self.requestedModificationTime = try? header.requestedModificationTime
    if header.hasOrigin { self.origin = try RequestOrigin(header.origin) }
    guard !header.isHeld || header.writeMode == .create else { throw .invalid(field: "is_held") }
    self.createsHeldFile = header.isHeld
    guard header.hasPrepared else { return }
    guard header.writeMode == .create else { throw .invalid(field: "prepared") }
    self.preparedFile = try PreparedFile(header.prepared)
  }
}

extension RequestOrigin {
  init(_ message: Blocktree_V1_RequestOrigin) throws(FilesystemError) {
    guard message.ownContentToken.utf8.count <= ContentToken.textByteCountMax else { throw .invalid(field: "origin") }
    self.init(process: message.process == 0 ? nil : message.process, ownContentToken: message.ownContentToken)
  }
}

extension Blocktree_V1_WriteHeader {
  /// The write that must precede this one; nil for none.
  var precedingOperation: OperationID? {
    get throws(FilesystemError) {
      guard self.hasFollows else { return nil }
      guard !self.openFile.isEmpty, self.hasOperation else { throw .invalid(field: "follows") }
      do { return try OperationID(self.follows) } catch { throw .invalid(field: "follows") }
    }
  }
}

extension UnixAttributes {
  /// Reads the attributes of a new file from a request; nil if there are none.
  static func made(by message: Blocktree_V1_UnixAttributes?) throws(FilesystemError) -> UnixAttributes? {
    guard let message else { return nil }
    do { return try UnixAttributes(message) } catch { throw .invalid(field: "unix") }
  }
}

extension Blocktree_V1_WriteHeader {
  /// The mode of a new file.
  var requestedMode: Mode {
    get throws(FilesystemError) {
      try Mode(request: self.mode, exact: self.hasExactMode ? self.exactMode : nil, default: 0o644)
    }
  }

  /// The Unix owner, group and mode of a new file, which only machines that mount the domain use; nil for none. The
  /// domain's own permission checks ignore them.
  var requestedUnix: UnixAttributes? {
    get throws(FilesystemError) { try UnixAttributes.made(by: self.hasUnix ? self.unix : nil) }
  }

  /// Whether the file replaces the name itself, instead of following a symbolic link.
  var replacesSymbolicLink: Bool { self.takesName || self.hasPrepared || self.isHeld }

  /// The modification time to set; nil for none.
  var requestedModificationTime: FileTime? {
    get throws(FilesystemError) {
      if self.hasModified { return try self.modified.validatedTime("modified") }
      return self.modifiedNs == 0 ? nil : FileTime(nanoseconds: self.modifiedNs)
    }
  }
}

extension AttributeChange {
  init(_ request: Blocktree_V1_SetAttributesRequest) throws(FilesystemError) {
    self.init()
    if request.hasMode {
      guard let bits = UInt16(exactly: request.mode), let mode = Mode(rawValue: bits) else {
        throw .invalid(field: "mode")
      }
      self.mode = mode
    }
    if request.hasOwner { self.owner = try TreePath(request: request.owner) }
    if request.hasGroup { self.group = try TreePath(request: request.group) }
    if request.hasAccessedNs { self.accessed = FileTime(nanoseconds: request.accessedNs) }
    if request.hasModifiedNs { self.modified = FileTime(nanoseconds: request.modifiedNs) }
    if request.hasAccessed { self.accessed = try request.accessed.validatedTime("accessed") }
    if request.hasModified { self.modified = try request.modified.validatedTime("modified") }
    if request.hasUnix {
      guard request.unix.type == .unspecified, request.unix.device == 0 else { throw .invalid(field: "unix") }
      self.unix = try UnixAttributes.made(by: request.unix)
    }
    self.clearsSetID = request.clearsSetID
    if request.hasTrash {
      do { self.trash = try TrashRule(request.trash) } catch { throw .invalid(field: "trash") }
      self.trash?.isInherited = false
    }
    guard request.setAccess || request.access.isEmpty else { throw .invalid(field: "set_access") }
    if request.setAccess {
      do { self.access = try request.access.map { try AccessEntry($0) } } catch { throw .invalid(field: "access") }
    }
  }
}

extension TaskProgress {
  var message: Blocktree_V1_Task {
    let figures = self.figures
    return .with {
      $0.id = self.record.id
      $0.kind =
        switch self.record.kind {
        case .rekey: .rekey
        case .drain: .drain
        case .handover: .handover
        }
      $0.path = self.record.path.description
      $0.fileID = self.record.file.message
      $0.startedNs = self.record.started
      $0.state =
        switch figures.state {
        case .running: .running
        case .waiting: .waiting
        case .finished: .finished
        case .cancelled: .cancelled
        }
      $0.inodesDone = figures.inodesDone
      $0.inodesTotal = figures.inodesTotal
      $0.bytesDone = figures.bytesDone
      $0.bytesTotal = figures.bytesTotal
      $0.step = figures.step
      $0.problem = figures.problem
      $0.notes = figures.notes
    }
  }
}

extension ListedEntry {
  var message: Blocktree_V1_DirectoryEntry {
    .with {
      $0.name = self.name.description
      $0.fileID = self.fileID.message
      $0.type = self.type.message
      if let info = self.info { $0.info = info.message }
      $0.isDamaged = self.isDamaged
      $0.isWithheld = self.isWithheld
      if let trash = self.trash { $0.trash = trash.message }
    }
  }
}

extension AttributeChange {
  /// The attributes that a write sets on an open file; nil for none.
  ///
  /// - Parameter place: must be an open file. For other files, clients set attributes with a separate request.
  init?(_ header: Blocktree_V1_WriteHeader, of place: WriteTarget) throws(FilesystemError) {
    guard header.hasAttributes else { return nil }
    guard case .openFile = place else { throw .invalid(field: "attributes") }
    let attributes = header.attributes
    self.init()
    if attributes.hasMode {
      guard let bits = UInt16(exactly: attributes.mode), let mode = Mode(rawValue: bits) else {
        throw .invalid(field: "mode")
      }
      self.mode = mode
    }
    if attributes.hasAccessed { self.accessed = try attributes.accessed.validatedTime("accessed") }
    if attributes.hasModified { self.modified = try attributes.modified.validatedTime("modified") }
    self.clearsSetID = attributes.clearsSetID
  }
}

/// Reads what a request says about the trash. Every request uses the trash unless it is `permanent`, and a permanent
/// one is refused if another field asks for the trash.
extension OperationContext {
  mutating func chooseTrash(_ header: Blocktree_V1_WriteHeader) throws(FilesystemError) {
    if header.permanent, header.keptSeconds > 0 { throw .fieldConflicts("kept_seconds", with: "permanent") }
    self.replacementTrashPolicy = header.permanent ? .nothing : .filesAndEmptyDirectories
    self.defaultSecondsInTrash = header.keptSeconds
  }

  mutating func chooseTrash(_ request: Blocktree_V1_TruncateRequest) {
    self.replacementTrashPolicy = request.permanent ? .nothing : .filesAndEmptyDirectories
    self.minimumAgeForTrash = request.minimumAgeSeconds
  }

  mutating func chooseTrash(_ request: Blocktree_V1_RenameRequest) throws(FilesystemError) {
    if request.permanent, request.replacesContents { throw .fieldConflicts("replaces_contents", with: "permanent") }
    if request.permanent, request.keptSeconds > 0 { throw .fieldConflicts("kept_seconds", with: "permanent") }
    self.replacementTrashPolicy =
      request.permanent ? .nothing : request.replacesContents ? .withContents : .filesAndEmptyDirectories
    self.defaultSecondsInTrash = request.keptSeconds
    self.minimumAgeForTrash = request.minimumAgeSeconds
  }

  /// - Returns: which files the removal moves to the trash.
  mutating func chooseTrash(_ request: Blocktree_V1_RemoveRequest) throws(FilesystemError) -> TrashPolicy {
    if request.permanent || request.withVersions {
      let other: String = request.permanent ? "permanent" : "with_versions"
      if request.toTrash { throw .fieldConflicts("to_trash", with: other) }
      if request.withContents { throw .fieldConflicts("with_contents", with: other) }
      if request.keptSeconds > 0 { throw .fieldConflicts("kept_seconds", with: other) }
      self.deletesVersions = !request.leavesVersions
      return .nothing
    }
    if request.leavesVersions { throw .fieldNeeds("leaves_versions", other: "permanent") }
    // The trash never takes a credential, and looking for a rule could wait for the parent cluster.
    if request.kind == .credential { return .nothing }
    self.defaultSecondsInTrash = request.keptSeconds
    self.minimumAgeForTrash = request.minimumAgeSeconds
    // A minimum age has its own rules for files that the trash cannot take.
    self.prefersTrash = !request.toTrash && !request.withContents && request.minimumAgeSeconds == 0
    return request.withContents ? .withContents : .filesAndEmptyDirectories
  }
}
