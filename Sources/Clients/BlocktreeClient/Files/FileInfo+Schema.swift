// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Inodes
internal import SwiftProtobuf

// Conversions between the types of this module and the schema. If a server omits a required field, they throw instead
// of using a default.

extension FileID {
  init(_ message: Blocktree_V1_FileId) throws(BlocktreeError) {
    guard message.generation > 0, message.inode > 0 else { throw .malformedAnswer("file_id") }
    self.init(generation: message.generation, inode: message.inode)
  }

  var message: Blocktree_V1_FileId {
    .with {
      $0.generation = self.generation
      $0.inode = self.inode
    }
  }
}

extension FileType {
  init(_ message: Blocktree_V1_FileType) throws(BlocktreeError) {
    guard message != .unspecified else { throw .malformedAnswer("type") }
    self.init(rawValue: message.rawValue)
  }
}

extension AccessEntry {
  init(_ message: Blocktree_V1_AccessEntry) {
    self.init(path: message.path, isGroup: message.isGroup, permission: UInt8(truncatingIfNeeded: message.permission))
  }

  var message: Blocktree_V1_AccessEntry {
    .with {
      $0.path = self.path
      $0.isGroup = self.isGroup
      $0.permission = UInt32(self.permission)
    }
  }
}

extension Timestamp {
  /// - Parameter message: the exact time, if it does not fit into 64 bits of nanoseconds.
  init(_ nanoseconds: Int64, _ message: Blocktree_V1_FileTime?) throws(BlocktreeError) {
    guard let message else {
      self.init(nanoseconds: nanoseconds)
      return
    }
    let time: FileTime
    do { time = try message.time() } catch { throw .malformedAnswer("time") }
    self.init(sinceEpoch: time.sinceEpoch)
  }
}

extension Blocktree_V1_WriteHeader {
  /// Requests this modification time.
  mutating func setModified(_ time: Timestamp) {
    // 0 means "not set". This field gets the nearest time that it can express.
    self.modifiedNs = time.nanoseconds == 0 ? 1 : time.nanoseconds
    if Int128(self.modifiedNs) != time.sinceEpoch { self.modified = .init(nanoseconds: time.sinceEpoch) }
  }
}

extension FileInfo {
  init(_ message: Blocktree_V1_FileInfo) throws(BlocktreeError) {
    try self.init(
      id: FileID(message.fileID), type: FileType(message.type), size: message.size, version: message.version,
      linkCount: message.linkCount, mode: FileMode(rawValue: UInt16(truncatingIfNeeded: message.mode)),
      owner: message.owner, group: message.group, access: message.access.map(AccessEntry.init),
      modified: Timestamp(message.modifiedNs, message.hasModified ? message.modified : nil),
      changed: Timestamp(nanoseconds: message.changedNs),
      accessed: Timestamp(message.accessedNs, message.hasAccessed ? message.accessed : nil),
      created: Timestamp(nanoseconds: message.createdNs),
      storedByteCount: message.storedBytes,
      servedByGeneration: message.servedByGeneration == 0 ? nil : message.servedByGeneration,
      isStale: message.isStale, keyEpoch: message.keyEpoch == 0 ? nil : message.keyEpoch, readcaps: message.readcaps,
      isCutOff: message.isCutOff, unix: message.hasUnix ? UnixAttributes(message.unix) : nil,
      trash: message.hasTrash ? TrashRule(message.trash) : nil)
    self.isHeld = message.isHeld
    self.hasExtendedAttributes = message.hasHasExtendedAttributes_p ? message.hasExtendedAttributes_p : nil
    self.share = message.hasShare ? FolderShare(message.share) : nil
    self.directoryCount = message.hasDirectoryCount ? message.directoryCount : nil
    self.holeByteCount = min(message.holeBytes, message.storedBytes)
    self.sharePermission = message.hasSharePermission ? UInt8(message.sharePermission & 7) : nil
    // Programs put tokens into headers and commands.
    let token: String.UTF8View = message.contentToken.utf8
    guard token.count <= ContentToken.textByteCountMax, token.allSatisfy(Self.isLetterOrDigit) else {
      throw .malformedAnswer("content_token")
    }
    self.contentToken = token.isEmpty ? nil : message.contentToken
  }

  private static func isLetterOrDigit(_ byte: UInt8) -> Bool {
    let lowercase: UInt8 = byte | 0x20
    return byte >= UInt8(ascii: "0") && byte <= UInt8(ascii: "9")
      || lowercase >= UInt8(ascii: "a") && lowercase <= UInt8(ascii: "z")
  }
}

extension DirectoryEntry {
  init(_ message: Blocktree_V1_DirectoryEntry) throws(BlocktreeError) {
    try Self.check(message.name)
    try self.init(
      name: message.name, id: FileID(message.fileID), type: FileType(message.type),
      info: message.hasInfo ? FileInfo(message.info) : nil, isDamaged: message.isDamaged,
      trash: message.hasTrash ? TrashItem(message.trash) : nil)
    self.isWithheld = message.isWithheld
  }

  /// Requires a valid file name, because programs may append it to a local path.
  static func check(_ name: String) throws(BlocktreeError) {
    guard !name.isEmpty, name != ".", name != "..",
      !name.utf8.contains(where: { $0 == 0 || $0 == UInt8(ascii: "/") })
    else { throw .malformedAnswer("name") }
  }
}

extension FilesystemStatus {
  init(_ message: Blocktree_V1_StatFilesystemResponse) {
    self.init(
      totalByteCount: message.totalBytes, usedByteCount: message.usedBytes, freeByteCount: message.freeBytes,
      inodeCount: message.inodes, freeInodeCount: message.freeInodes, sectorSize: Int(message.sectorSize),
      generation: message.generation, trashByteCount: message.trashBytes, trashItemCount: message.trashItems,
      limits: message.limits.compactMap(SpaceLimit.init), areLimitsUnknown: message.limitsUnknown,
      earlyDeletedItemCount: message.earlyDeletedItems,
      lastEarlyDeletion: message.earlyDeletedItems == 0 ? nil : Timestamp(nanoseconds: message.lastEarlyDeletionNs))
  }
}

extension WriteMode {
  func apply(to header: inout Blocktree_V1_WriteHeader) {
    switch self {
    case .replace: header.writeMode = .replace
    case .create: header.writeMode = .create
    case .at(let offset):
      header.writeMode = .atOffset
      header.offset = offset
    case .append: header.writeMode = .append
    }
  }

  /// Whether a retry with the same operation id is applied only once.
  var isRepeatable: Bool {
    switch self {
    case .replace, .create: true
    case .at, .append: false
    }
  }
}

extension ReplacedFile {
  func apply(to header: inout Blocktree_V1_WriteHeader) {
    header.writeMode = .replaceUnchanged
    header.replacedToken = self.contentToken ?? ""
    if self.id == nil, self.contentToken != nil { return }
    header.replaced = .with {
      if let id { $0.fileID = id.message }
      $0.version = self.version
    }
  }
}

extension RemovalKind {
  var message: Blocktree_V1_RemoveKind {
    switch self {
    case .file: .file
    case .directory: .directory
    case .any: .any
    }
  }
}

extension AttributeChanges {
  func apply(to request: inout Blocktree_V1_SetAttributesRequest) {
    if let mode { request.mode = UInt32(mode.rawValue) }
    if let owner { request.owner = owner }
    if let group { request.group = group }
    if let accessed {
      request.accessedNs = accessed.nanoseconds
      if let time = Blocktree_V1_FileTime.beyondInt64(nanoseconds: accessed.sinceEpoch) { request.accessed = time }
    }
    if let modified {
      request.modifiedNs = modified.nanoseconds
      if let time = Blocktree_V1_FileTime.beyondInt64(nanoseconds: modified.sinceEpoch) { request.modified = time }
    }
    if let access {
      request.access = access.map(\.message)
      request.setAccess = true
    }
    if let unix { request.unix = unix.message }
    request.clearsSetID = self.clearsSetID
    if let trash { request.trash = trash.message }
  }
}

extension DirectoryPage {
  init(_ message: Blocktree_V1_ListResponse) throws {
    self.init(
      entries: try message.entries.map { try DirectoryEntry($0) },
      nextCursor: message.nextCursor.isEmpty ? nil : Array(message.nextCursor), isStale: message.isStale,
      isFiltered: message.isFiltered)
  }
}
