// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
package import Trust

/// Moves files from one cluster to another, like `mv` between filesystems: copies
/// everything, and then removes the originals.
///
/// A copy is never more accessible than the original, not even while it is being made. It keeps mode, group, access
/// list and extended attributes. A moved file keeps its owner if the caller may give files away. All other copies
/// belong to the caller. Directories keep their trash rule, and moved ones also the settings of ``MovedSettings``.
/// For shared folders, see ``CopiedShares``.
package struct CrossClusterMove: Sendable {
  let client: Client
  /// Whether existing files may be replaced.
  let replaces: Bool
  /// The access rules that a file takes over from the one that it replaces.
  let inheritance: ReplacedFileInheritance?
  /// Shows a sentence about settings and versions that stay behind.
  let note: @Sendable (String) -> Void
  /// Whether a directory is copied with its entries.
  private var copiesEntries: Bool = true
  /// Whether a process has refused to let the caller give files away.
  private let isOwnerChangeRefused = LatchingFlag()

  package init(
    client: Client, replaces: Bool, inheriting inheritance: ReplacedFileInheritance? = nil,
    note: @escaping @Sendable (String) -> Void
  ) {
    (self.client, self.replaces, self.inheritance, self.note) = (client, replaces, inheritance, note)
  }

  /// Smaller files are copied in one piece, so that the client can resend them.
  private static let singleRequestByteCountMax: UInt64 = 1 << 20

  /// An original that was copied, with its details at that time.
  private struct CopiedOriginal {
    let path: RemotePath
    let info: FileInfo
    let copyPath: RemotePath
    let copyID: FileID
  }

  /// Moves a file or directory by a rename, or by a copy if necessary.
  ///
  /// - Parameter acceptsReaders: whether more people may get access through the key of a directory above the new path.
  package func run(_ source: RemotePath, to destination: RemotePath, acceptsReaders: Bool) async throws -> (
    info: FileInfo, isCopy: Bool
  ) {
    do {
      let info = try await self.client.rename(
        source.text, to: destination.text, replaces: self.replaces, acceptsReaders: acceptsReaders,
        inheriting: self.inheritance)
      if let note = info.automaticShareNote { self.note("\(destination): \(note)") }
      return (info, false)
    } catch let error as BlocktreeError
      where error.reason == .crossGeneration || error.reason == .moreReaders && acceptsReaders
    {
      // The rename would lead to another cluster, or give the file more readers. Copy the file instead: a caller who
      // can read a file may also copy it.
    }
    if !acceptsReaders { try await self.client.requireNoMoreReaders(from: source, to: destination) }
    let (info, copied) = try await self.copy(source, to: destination)
    let settings: MovedSettings = try await self.moveSettings(of: copied)
    settings.report(source, to: self.note)
    try await self.removeOriginals(copied)
    await settings.removeFormerLimits()
    return (info, true)
  }

  /// Moves a file or symbolic link to a free path, and prints no notes.
  ///
  /// - Parameter rules: the rules for the copy of a file; nil for those of the original.
  func moveFile(_ source: RemotePath, to destination: RemotePath, rules: AccessRules?) async throws -> FileInfo {
    var copied: [CopiedOriginal] = []
    let shares = try await CopiedShares(self.client, isMove: true, to: destination)
    let info = try await self.copy(source, to: destination, &copied, shares, rules: rules)
    try await self.removeOriginals(copied)
    return info
  }

  /// Makes an empty directory with the attributes and settings of another one.
  func copyWithoutEntries(_ source: RemotePath, to destination: RemotePath) async throws {
    var move = self
    move.copiesEntries = false
    try await move.moveSettings(of: move.copy(source, to: destination).copied).report(source, to: self.note)
  }

  private func moveSettings(of copied: [CopiedOriginal]) async throws -> MovedSettings {
    var settings = MovedSettings(self.client)
    for original in copied where original.info.type == .directory {
      if self.copiesEntries { await settings.countTrash(in: original.path) }
      try await settings.keepLimit(
        of: DirectoryLimits(client: self.client, path: original.path, id: original.info.id),
        at: DirectoryLimits(client: self.client, path: original.copyPath, id: original.copyID))
    }
    guard let top = copied.last, let parent = top.path.parent else { return settings }
    if top.info.type != .directory {
      await settings.countTrash(in: parent, of: top.path.name)
    } else if top.info.trash == nil {
      try await settings.keepInheritedRule(
        self.trashRule(above: top.path), at: top.copyPath, inheriting: self.trashRule(above: top.copyPath))
    }
    return settings
  }

  /// The trash rule that a path inherits. Earlier releases do not report it; then the visible directories decide.
  private func trashRule(above path: RemotePath) async -> TrashRule? {
    if let parent = path.parent, let rule = try? await self.client.access(to: parent.text).trashRule {
      return rule == .asAbove ? nil : rule
    }
    if let rule = await self.ancestors(of: path).compactMap(\.trash).last { return rule }
    return try? await self.client.stat("/").trash
  }

  /// Copies without removing the original.
  package func copyOnly(_ source: RemotePath, to destination: RemotePath) async throws {
    // Do not give the copy to the owner of the original: it must belong to the caller.
    self.isOwnerChangeRefused.set()
    _ = try await self.copy(source, to: destination, isMove: false)
  }

  private func copy(
    _ source: RemotePath, to destination: RemotePath, isMove: Bool = true
  ) async throws -> (info: FileInfo, copied: [CopiedOriginal]) {
    if source.isSameOrAncestor(of: destination) { throw Self.moveIntoItselfError(source) }
    let original = try await withErrorPath(source.text) { try await self.client.stat(source.text, followsLink: false) }
    if original.type == .directory, await self.ancestors(of: destination).map(\.id).contains(original.id) {
      throw Self.moveIntoItselfError(source)
    }
    let shares = try await CopiedShares(self.client, isMove: isMove, to: destination)
    var copied: [CopiedOriginal] = []
    let info: FileInfo
    if self.replaces, original.type != .directory, let present = try await self.existingFile(destination) {
      guard present.type != .directory else {
        throw PathFailure(
          path: destination.text,
          error: BlocktreeError(code: .failedPrecondition, reason: .isDirectory, message: "This is a directory."))
      }
      // Like a rename: an existing link is replaced, not followed, and the old file remains until the copy is complete.
      info = try await withErrorPath(destination.text) {
        try await self.client.makeAndRename(destination, inheriting: self.inheritance) { beside in
          do {
            return try await self.copy(source, to: beside, &copied, shares)
          } catch let failure as PathFailure where failure.path == beside.text {
            // The user does not know the temporary name.
            throw PathFailure(path: destination.text, error: failure.error)
          }
        }
      }
    } else {
      info = try await self.copy(source, to: destination, &copied, shares)
    }
    if isMove, original.type != .symbolicLink, shares.leavesShares(original) {
      self.note("\(destination): this has left its shared folder, and is private now; open it with 'btrpc chmod -R'")
    }
    return (info, copied)
  }

  private func existingFile(_ path: RemotePath) async throws -> FileInfo? {
    do {
      return try await self.client.stat(path.text, followsLink: false)
    } catch let error as BlocktreeError {
      // A caller without permission to see a file may still be permitted to write it.
      guard error.reason == .notFound || error.reason == .permissionDenied else {
        throw PathFailure(path: path.text, error: error)
      }
      return nil
    }
  }

  // MARK: Directories within themselves

  /// The directories on a path, from the top, after its symbolic links were followed, across clusters. Leaves out
  /// directories that the caller may not see.
  private func ancestors(of path: RemotePath) async -> [FileInfo] {
    guard let parent = try? TreePath(path.names.dropLast().map { try PathComponent($0) }) else { return [] }
    var walker = PathWalker(parent, from: .root)
    let way = try? await walker.run(from: FileInfo?.none, isDirectory: { _ in true }) { name, _, position in
      let place = TreePath(found: position.directory + [name]).description
      let info = try? await self.client.stat(place, followsLink: false)
      guard info?.type == .symbolicLink, let target = try? await self.client.readSymbolicLink(place) else {
        return .file(info)
      }
      return .link(target: Array(target.utf8))
    }
    return way?.compactMap(\.self) ?? []
  }

  private static func moveIntoItselfError(_ source: RemotePath) -> CommandFailure {
    CommandFailure("\(source): a directory cannot be moved into itself")
  }

  // MARK: Copying

  /// Copies a tree, and records the copied files. Directories are recorded after their contents.
  ///
  /// - Parameter top: the new top directory, once it exists. If the copy meets it, the source contains the destination.
  private func copy(
    _ source: RemotePath, to destination: RemotePath, _ copied: inout [CopiedOriginal], _ shares: CopiedShares,
    top: FileID? = nil, rules: AccessRules? = nil
  ) async throws -> FileInfo {
    var info = try await withErrorPath(source.text) { try await self.client.stat(source.text, followsLink: false) }
    if let rules { info.setRules(rules) }
    info = shares.restricted(info)
    if info.id == top { throw Self.moveIntoItselfError(source) }
    let copy: FileInfo
    switch info.type {
    case .file:
      copy = try await withErrorPath(destination.text) { try await self.copyFile(source, info, to: destination) }
    case .symbolicLink:
      let target = try await withErrorPath(source.text) { try await self.client.readSymbolicLink(source.text) }
      copy = try await withErrorPath(destination.text) {
        let link: FileInfo = try await self.client.makeSymbolicLink(destination.text, to: target)
        let changes: AttributeChanges = CopiedAttributes(info).symbolicLinkChanges
        if let given = try await self.give(link, at: destination, to: info.owner, with: changes) { return given }
        return try await self.client.setAttributes(destination.text, changes, followsLink: false)
      }
    case .directory:
      try shares.requireManager(of: info, at: source)
      let made = try await withErrorPath(destination.text) { try await self.makeDirectory(destination) }
      let inside = try await withErrorPath(destination.text) {
        try await shares.entering(info, copiedTo: destination, note: self.note)
      }
      var entries: [DirectoryEntry] = []
      try await withErrorPath(source.text) {
        guard self.copiesEntries else { return }
        if info.isStale { throw BlocktreeError.staleListing }
        for try await entry in self.client.list(source.text) { entries.append(entry) }
      }
      for entry in entries {
        _ = try await self.copy(
          source.appending(entry.name), to: destination.appending(entry.name), &copied, inside, top: top ?? made.id)
      }
      copy = try await withErrorPath(destination.text) {
        if let rule = info.trash {
          var changes = AttributeChanges()
          changes.trash = rule
          try await self.client.setAttributes(destination.text, changes, followsLink: false)
        }
        let copy = try await self.copyExtendedAttributes(of: source, to: made, at: destination)
        return try await self.setMissingAttributes(copy, at: destination, like: info)
      }
    default: throw CommandFailure("\(source): files of the type \(info.type) cannot be moved to another cluster")
    }
    copied.append(CopiedOriginal(path: source, info: info, copyPath: destination, copyID: copy.id))
    return copy
  }

  private func copyFile(_ source: RemotePath, _ info: FileInfo, to destination: RemotePath) async throws -> FileInfo {
    let (client, path, mode) = (self.client, destination.text, WriteMode.create)
    let copy: FileInfo
    if let unix = info.unix, unix.kind != .ordinary {
      // A FIFO, socket or device has no contents, and gets its type only when it is made.
      _ = try await client.makeFile(path, mode: info.initialCopyMode, unix: unix)
      copy = try await client.setAttributes(path, AttributeChanges(modified: info.modified), followsLink: false)
    } else if info.size <= Self.singleRequestByteCountMax, info.holeByteCount == 0 {
      let file = try await withErrorPath(source.text) {
        try await client.readBytes(source.text, count: Int(Self.singleRequestByteCountMax))
      }
      guard file.info.isSameVersion(as: info) else { throw Self.changedDuringMoveError(source) }
      copy = try await client.write(file.bytes, to: path, mode, mode: info.initialCopyMode, modified: info.modified)
    } else {
      copy = try await self.copyContent(source, info, to: destination)
    }
    return try await self.setMissingAttributes(
      try await self.copyExtendedAttributes(of: source, to: copy, at: destination), at: destination, like: info)
  }

  /// Creates a file with the content of another one, and fails if it exists.
  private func copyContent(
    _ source: RemotePath, _ info: FileInfo, to destination: RemotePath
  ) async throws -> FileInfo {
    let (mode, modified) = (info.initialCopyMode, info.modified)
    // If the file exists, the write below fails at once.
    if info.holeByteCount > 0, try await self.existingFile(destination) == nil {
      do {
        // A write with holes would replace a file that is made meanwhile. So give the copy its name afterwards.
        return try await self.client.makeAndRename(destination, replaces: false) { beside in
          try await self.client.writeCopy(
            to: beside.text, mode: mode, modified: modified,
            expectedByteCount: info.size - min(info.holeByteCount, info.size)
          ) {
            try await self.send(source, info, to: $0, keepsHoles: true)
          }
        }
      } catch let error as BlocktreeError where CopyWriteMode.isUnsupported(error) {}
    }
    return try await self.client.write(
      to: destination.text, .create, mode: mode, modified: modified, expectedByteCount: info.size
    ) {
      try await self.send(source, info, to: $0, keepsHoles: false)
    }
  }

  /// - Parameter keepsHoles: whether to skip holes instead of reading and sending their zeros.
  private func send(
    _ source: RemotePath, _ info: FileInfo, to writer: FileWriter, keepsHoles: Bool
  ) async throws {
    var offset: UInt64 = 0
    while offset < info.size {
      var end = info.size
      if keepsHoles {
        let extent = try await withErrorPath(source.text) {
          try await self.client.dataOrHole(in: source.text, at: offset)
        }
        guard extent.info.isSameVersion(as: info) else { throw Self.changedDuringMoveError(source) }
        end = extent.end
        if extent.isHole {
          try await writer.writeHole(byteCount: end - offset)
          offset = end
          continue
        }
      }
      while offset < end {
        let count = Int(min(end - offset, Self.singleRequestByteCountMax))
        let part = try await withErrorPath(source.text) {
          try await self.client.readBytes(source.text, at: offset, count: count)
        }
        guard part.info.isSameVersion(as: info), !part.bytes.isEmpty else { throw Self.changedDuringMoveError(source) }
        try await writer.write(part.bytes)
        offset += UInt64(part.bytes.count)
      }
    }
  }

  /// Gives a copy the extended attributes of the original. Call this while the copy still belongs to the caller.
  ///
  /// - Returns: the copy after the changes.
  private func copyExtendedAttributes(
    of source: RemotePath, to copy: FileInfo, at path: RemotePath
  ) async throws -> FileInfo {
    let attributes: [String: [UInt8]]
    do {
      attributes = try await self.client.extendedAttributes(source.text, followsLink: false)
    } catch let error as BlocktreeError {
      guard error.code == .unimplemented else { throw PathFailure(path: source.text, error: error) }
      // A process of an earlier release stores none.
      return copy
    }
    var changed = copy
    for (name, value) in attributes.sorted(by: { $0.key < $1.key }) {
      changed = try await self.client.changeExtendedAttribute(name, of: path.text, .set(value), followsLink: false)
    }
    return changed
  }

  /// Sets the attributes that the copy does not have yet, in one step.
  private func setMissingAttributes(
    _ copy: FileInfo, at path: RemotePath, like original: FileInfo
  ) async throws -> FileInfo {
    var kept = CopiedAttributes(original)
    if let given = try await self.give(copy, at: path, to: original.owner, with: kept.changes) { return given }
    if !copy.owner.utf8.elementsEqual(original.owner.utf8) {
      kept.access = original.accessList(inheritedBy: copy)
      // Clear these bits for a new owner: programs would run with another principal's rights.
      kept.mode = kept.mode.withoutEffectiveSetID
    }
    // Set a directory's time in any case: writing its contents has changed it.
    guard original.type == .directory || kept.areMissing(from: copy) else { return copy }
    return try await self.client.setAttributes(path.text, kept.changes, followsLink: false)
  }

  /// Changes a copy's owner together with other attributes; nil if it has that owner, or the caller may not do this.
  private func give(
    _ copy: FileInfo, at path: RemotePath, to owner: String, with others: AttributeChanges
  ) async throws -> FileInfo? {
    guard !copy.owner.utf8.elementsEqual(owner.utf8), !self.isOwnerChangeRefused.isSet else { return nil }
    var changes: AttributeChanges = others
    changes.owner = owner
    do {
      return try await self.client.setAttributes(path.text, changes, followsLink: false)
    } catch let error as BlocktreeError where error.reason == .permissionDenied {
      self.isOwnerChangeRefused.set()
      return nil
    }
  }

  /// Makes a directory that only the caller may use until it is complete. Like a rename,
  /// may replace an empty directory.
  private func makeDirectory(_ path: RemotePath) async throws -> FileInfo {
    do {
      return try await self.client.makeDirectory(path.text, mode: 0o700)
    } catch let error as BlocktreeError where error.reason == .alreadyExists && self.replaces {
      let present = try await self.client.stat(path.text, followsLink: false)
      // The members of a shared folder would get the copy.
      guard present.type == .directory, present.share == nil else { throw error }
      guard try await self.client.listPage(path.text, count: 1).entries.isEmpty else {
        throw BlocktreeError(code: .failedPrecondition, reason: .notEmpty, message: "The directory is not empty.")
      }
      return try await self.client.setAttributes(
        path.text, AttributeChanges(mode: 0o700, access: []), followsLink: false)
    }
  }

  /// Removes the originals. Stops with an error at a file that was changed after its copy. That file and all later
  /// originals remain.
  private func removeOriginals(_ copied: [CopiedOriginal]) async throws {
    // Removing one of several names raises the file's version by one.
    var removedNameCounts: [FileID: UInt64] = [:]
    for original in copied {
      let path = original.path
      try await withErrorPath(path.text) {
        if original.info.type == .directory { return try await self.client.remove(path.text, .directory) }
        let version = original.info.version + removedNameCounts[original.info.id, default: 0]
        do {
          try await self.client.remove(
            path.text, ifStill: original.info.id, version: version, token: original.info.contentToken)
        } catch let error as BlocktreeError where error.reason == .fileChanged {
          throw Self.changedDuringMoveError(path)
        }
        removedNameCounts[original.info.id, default: 0] += 1
      }
    }
  }

  private static func changedDuringMoveError(_ path: RemotePath) -> CommandFailure {
    CommandFailure(
      "\(path): the file changed while it was being moved; the original is kept, and the copy may lack the change")
  }
}

extension FileInfo {
  fileprivate mutating func setRules(_ rules: AccessRules) {
    (self.owner, self.group) = (rules.owner.description, rules.group.description)
    self.mode = FileMode(rawValue: rules.mode.rawValue)
    self.access = rules.entries.map { entry in
      switch entry.subject {
      case .principal(let path): .init(path: path.description, isGroup: false, permission: entry.permission.rawValue)
      case .group(let path): .init(path: path.description, isGroup: true, permission: entry.permission.rawValue)
      }
    }
  }
}
