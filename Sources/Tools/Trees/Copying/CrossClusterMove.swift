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
  private let copier: EntryCopier

  package init(
    client: Client, replaces: Bool, inheriting inheritance: ReplacedFileInheritance? = nil,
    note: @escaping @Sendable (String) -> Void
  ) {
    (self.client, self.replaces, self.inheritance, self.note) = (client, replaces, inheritance, note)
    self.copier = EntryCopier(client: client, isMove: true)
  }

  /// Moves a file or directory by a rename, or by a copy if necessary.
  ///
  /// - Parameter acceptsReaders: whether more people may get access through the key of a directory above the new path.
  package func run(_ source: RemotePath, to destination: RemotePath, acceptsReaders: Bool) async throws -> (
    info: FileInfo, isCopy: Bool
  ) {
    do {
      let info: FileInfo = try await self.client.rename(
        source.text, to: destination.text, replaces: self.replaces, acceptsReaders: acceptsReaders,
        inheriting: self.inheritance)
      if let note = info.automaticShareNote { self.note("\(destination): \(note)") }
      return (info, false)
    } catch let error as BlocktreeError
      where error.reason == .crossGeneration || error.reason == .moreReaders && acceptsReaders
    {
      // The rename would lead to another cluster, or give the file more readers. Copy the file instead: a caller who
      // can read a file may also copy it.
    } catch let error as BlocktreeError where error.isMoveBetweenSpaceLimits {
      self.note("\(source) is too large to be renamed across a quota, so it is copied; public links to its files end")
      self.note("if the move is interrupted, keep \(destination): some files may exist only there")
    }
    if !acceptsReaders { try await self.client.requireNoMoreReaders(from: source, to: destination) }
    let (info, copied) = try await self.copy(source, to: destination, acceptsReaders: acceptsReaders)
    let settings: MovedSettings
    do {
      settings = try await self.moveSettings(of: copied)
      for original in copied where original.info.type == .directory {
        try await original.requireSameAccess(self.client, advice: "all originals are kept, so try again")
      }
    } catch {
      await self.discard(copied, after: error)
      throw error
    }
    settings.report(source, to: self.note)
    for original in copied where !original.info.readcaps.isEmpty {
      let holders: String = original.info.readcaps.joined(separator: ", ")
      self.note("\(original.path): its key for \(holders) does not open the copy; see 'btrpc help grant'")
    }
    do { try await self.removeOriginals(copied) } catch {
      if info.type == .directory {
        self.note(
          "\(destination) has all files as they were copied; changes since then are only in the rest of \(source)")
      }
      throw error
    }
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
        at: DirectoryLimits(client: self.client, path: original.copyPath, id: original.copy.id))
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

  /// The trash rule that a path inherits. If the node withholds it, the visible directories decide.
  private func trashRule(above path: RemotePath) async -> TrashRule? {
    if let parent = path.parent, let rule = try? await self.client.access(to: parent.text).trashRule {
      return rule == .asAbove ? nil : rule
    }
    if let rule = await self.client.ancestors(of: path).compactMap(\.trash).last { return rule }
    return try? await self.client.stat("/").trash
  }

  private func copy(
    _ source: RemotePath, to destination: RemotePath, acceptsReaders: Bool = false
  ) async throws -> (info: FileInfo, copied: [CopiedOriginal]) {
    if source.isSameOrAncestor(of: destination) { throw Self.moveIntoItselfError(source) }
    let original = try await withErrorPath(source.text) { try await self.client.stat(source.text, followsLink: false) }
    if original.type == .directory, await self.client.ancestors(of: destination).map(\.id).contains(original.id) {
      throw Self.moveIntoItselfError(source)
    }
    let shares = try await CopiedShares(self.client, isMove: true, to: destination)
    if original.type == .directory, self.copiesEntries {
      try await shares.requireMovable(source, to: destination, acceptsReaders: acceptsReaders)
      try await PlannedCopy(at: [destination, destination.parent], self.client)?
        .requireSpace(for: [(source, destination)], conflicts: .avoid, isMove: true)
    }
    var copied: [CopiedOriginal] = []
    let info: FileInfo
    if self.replaces, original.type != .directory, let present = try await self.copier.existingFile(destination) {
      guard present.type != .directory else {
        throw PathFailure(
          path: destination.text,
          error: BlocktreeError(code: .failedPrecondition, reason: .isDirectory, message: "This is a directory."))
      }
      // Like a rename: an existing link is replaced, not followed, and the old file remains until the copy is complete.
      info = try await self.copier.replace(destination, inheriting: self.inheritance) { beside in
        try await self.copy(source, to: beside, &copied, shares)
      }
    } else {
      do { info = try await self.copy(source, to: destination, &copied, shares) } catch {
        await self.discard(copied, after: error)
        throw error
      }
    }
    if original.type != .symbolicLink, shares.leavesShares(original) {
      let hasShares: Bool = copied.contains { $0.info.share?.isAutomatic == false }
      let state: String = hasShares ? "private now, except for the shared folders in it" : "private now"
      self.note("\(destination): this has left its shared folder, and is \(state); open it with 'btrpc chmod -R'")
    }
    return (info, copied)
  }

  private static func moveIntoItselfError(_ source: RemotePath) -> CommandFailure {
    CommandFailure(about: source, "a directory cannot be moved into itself")
  }

  // MARK: Copying

  /// Copies a tree, and records the copied files. Directories are recorded after their contents, even if these fail.
  ///
  /// - Parameter top: the new top directory, once it exists. If the copy meets it, the source contains the destination.
  private func copy(
    _ source: RemotePath, to destination: RemotePath, _ copied: inout [CopiedOriginal], _ shares: CopiedShares,
    top: FileID? = nil, rules: AccessRules? = nil
  ) async throws -> FileInfo {
    let original: FileInfo = try await withErrorPath(source.text) {
      try await self.client.stat(source.text, followsLink: false)
    }
    var info: FileInfo = original
    if let rules { info.setRules(rules) }
    info = shares.restricted(info)
    if info.id == top { throw Self.moveIntoItselfError(source) }
    let copy: FileInfo
    switch info.type {
    case .file: copy = try await self.copier.copyFile(source, info, to: destination)
    case .symbolicLink: copy = try await self.copier.copySymbolicLink(source, info, to: destination)
    case .directory:
      try shares.requireManager(of: info, at: source)
      let (made, isNew): (FileInfo, Bool) = try await withErrorPath(destination.text) {
        try await self.makeDirectory(destination)
      }
      let inside = try await withErrorPath(destination.text) {
        try await shares.entering(info, copiedTo: destination, note: self.note)
      }
      defer {
        copied.append(CopiedOriginal(path: source, info: original, copyPath: destination, copy: made, isCopyNew: isNew))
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
      return try await self.copier.completeDirectory(made, at: destination, like: source, info)
    default: throw CommandFailure(about: source, "files of the type \(info.type) cannot be moved to another cluster")
    }
    copied.append(CopiedOriginal(path: source, info: original, copyPath: destination, copy: copy, isCopyNew: true))
    return copy
  }

  /// Makes a directory that only the caller may use until it is complete. Like a rename,
  /// may replace an empty directory. Also returns whether the directory is new.
  private func makeDirectory(_ path: RemotePath) async throws -> (FileInfo, Bool) {
    do {
      return (try await self.client.makeDirectory(path.text, mode: 0o700), true)
    } catch let error as BlocktreeError where error.reason == .alreadyExists && self.replaces {
      let present = try await self.client.stat(path.text, followsLink: false)
      // The members of a shared folder would get the copy.
      guard present.type == .directory, present.share == nil else { throw error }
      guard try await self.client.listPage(path.text, count: 1).entries.isEmpty else {
        throw BlocktreeError(code: .failedPrecondition, reason: .notEmpty, message: "The directory is not empty.")
      }
      guard present.readcaps.isEmpty, present.owner.utf8.elementsEqual((self.client.profile.person ?? "").utf8) else {
        // Its owner and the holders of its key would get the copy.
        try await self.client.permanent.remove(path.text, .directory)
        return (try await self.client.makeDirectory(path.text, mode: 0o700), true)
      }
      let closed: AttributeChanges = AttributeChanges(mode: 0o700, access: [])
      return (try await self.client.setAttributes(path.text, closed, followsLink: false), false)
    }
  }

  /// Deletes the copy of a tree whose move has failed, because it would block the next attempt. Gives up in an outage.
  private func discard(_ copied: [CopiedOriginal], after failure: any Error) async {
    guard let top = copied.last, top.info.type == .directory else { return }
    var isComplete: Bool = true
    do {
      if let error = (failure as? PathFailure)?.error as? BlocktreeError, error.isTransient { throw error }
      for original in copied.reversed() where original.info.type == .directory {
        do { try await original.closeCopy(self.client) } catch let error as BlocktreeError where !error.isTransient {}
      }
      for original in copied {
        do { try await original.deleteCopy(self.client) } catch let error as BlocktreeError where !error.isTransient {
          isComplete = false
        }
      }
    } catch {
      isComplete = false
    }
    if !isComplete { self.note("\(top.copyPath): a partial copy remains; check and remove it before you try again") }
  }

  /// Removes the originals. Stops with an error at a file that was changed after its copy. That file and all later
  /// originals remain.
  private func removeOriginals(_ copied: [CopiedOriginal]) async throws {
    // Removing one of several names raises the file's version by one.
    var removedNameCounts: [FileID: UInt64] = [:]
    for original in copied {
      let path = original.path
      if original.info.type == .directory {
        try await original.requireSameAccess(self.client, advice: "repeat that change for \(original.copyPath)")
      }
      try await withErrorPath(path.text) {
        if original.info.type == .directory { return try await self.client.permanent.remove(path.text, .directory) }
        let version = original.info.version + removedNameCounts[original.info.id, default: 0]
        do {
          try await original.removeFile(self.client, version: version)
        } catch let error as BlocktreeError where error.reason == .fileChanged {
          throw self.copier.changedError(path)
        }
        removedNameCounts[original.info.id, default: 0] += 1
      }
    }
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
