// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// The move or copy of one file or directory, for ``FileChanges``.
struct Relocation: Sendable {
  private let changes: FileChanges
  private let source: WebPath
  private let info: FileInfo

  private var client: Client { self.changes.client }
  private var trees: WebTrees { self.changes.trees }

  init(of path: WebPath, _ changes: FileChanges) async throws {
    guard path.name != nil else { throw ChangeError.isRoot }
    self.changes = changes
    self.source = try await changes.source(path)
    guard let info = try await changes.client.statIfExists(self.source, followsLink: false) else {
      throw ChangeError.missing
    }
    self.info = info
  }

  func move(to wanted: WebPath, _ conflict: NameConflict) async throws -> ChangedFile {
    if try await self.isSourceEntry(wanted) { return try await self.respell(as: wanted) }
    let (path, present): (WebPath, FileInfo?) = try await self.target(wanted, conflict)
    // macOS is about to put another folder in the place of this one.
    if self.info.share?.isAutomatic == false, (path.macOSDocument ?? path.parent?.macOSDocument) != nil {
      throw ChangeError.endsShare
    }
    let change: DAVLocks.Change = DAVLocks.Change(to: path, changesName: true)
    return try await self.changes.locks.during(DAVLocks.Change(to: self.source, changesName: true), change) {
      if present == nil { try await self.changes.requireNoOtherForm(change) }
      await self.changes.saves.prepareToVacate(self.source, by: self.info)
      let replaced: FileInfo? = try await present == nil ? self.returnFormerVersion(to: path) : present
      let moved: FileInfo = try await self.changes.saves.move(self.info, from: self.source, to: path, over: replaced) {
        try await self.rename(to: path, over: replaced)
      }
      self.changes.noteVacated(self.source, by: self.info)
      self.changes.saves.formerFiles?.noteMove(of: self.info, from: self.source, to: path)
      return self.finish(moved, at: path, over: present)
    }
  }

  func copy(
    to wanted: WebPath, _ conflict: NameConflict, withContents: Bool, _ progress: Jobs.Progress?
  ) async throws -> ChangedFile {
    if conflict != .keepBoth, try await self.isSourceEntry(wanted) { throw ChangeError.sameFile }
    let (path, present): (WebPath, FileInfo?) = try await self.target(wanted, conflict)
    if let present, try await self.isLink(present, at: path, to: self.info) { throw ChangeError.sameFile }
    func copy(to target: WebPath, replaces: Bool) async throws {
      guard withContents || self.info.type != .directory else { return try await self.copyEmpty(to: target) }
      try await self.trees.copy(self.source.text, to: target.text, replaces: replaces, progress: progress)
    }
    let change: DAVLocks.Change = DAVLocks.Change(to: path, changesName: true)
    return try await self.changes.locks.during(change) {
      if present == nil { try await self.changes.requireNoOtherForm(change) }
      try await self.changes.saves.copy(self.info, to: path, over: present) {
        guard self.involvesDirectory(replacing: present) else {
          return try await copy(to: path, replaces: present != nil)
        }
        try await DirectoryReplacement(trees: self.trees).replace(path, with: nil) {
          try await copy(to: $0, replaces: false)
        }
      }
      return self.finish(try await self.client.stat(path.text, followsLink: false), at: path, over: present)
    }
  }

  // MARK: The destination

  /// Whether a path reaches the source's entry, also in another Unicode form or through a link to its directory.
  private func isSourceEntry(_ wanted: WebPath) async throws -> Bool {
    // Strings are equal in any Unicode form, and paths only with the same bytes.
    guard wanted.name == self.source.name else { return false }
    let path: WebPath = try await self.changes.names.stored(wanted)
    if path == self.source { return true }
    guard let name = path.name, let parent = path.parent, let own = self.source.parent,
      own.appending(name) == self.source,
      try await self.client.statIfExists(path, followsLink: false)?.id == self.info.id
    else { return false }
    return try await self.client.stat(parent.text).id == self.client.stat(own.text).id
  }

  private func target(_ wanted: WebPath, _ conflict: NameConflict) async throws -> (WebPath, FileInfo?) {
    guard wanted.name != nil else { throw ChangeError.isRoot }
    let (path, present): (WebPath, FileInfo?) = try await self.changes.target(
      wanted, conflict, isDirectory: self.info.type == .directory)
    guard !path.isAtOrBelow(self.source), !self.source.isAtOrBelow(path) else { throw ChangeError.nested }
    // Clients see a link as its target. In the place of that target, it would lead to itself.
    if let present, try await self.isLink(self.info, at: self.source, to: present) { throw ChangeError.sameFile }
    return (path, present)
  }

  private func isLink(_ link: FileInfo, at path: WebPath, to file: FileInfo) async throws -> Bool {
    guard link.type == .symbolicLink else { return false }
    do { return try await self.client.stat(path.text).id == file.id } catch {
      if LookupFailure(error) == .unknown { throw error }
      return false
    }
  }

  private func involvesDirectory(replacing present: FileInfo?) -> Bool {
    present != nil && (self.info.type == .directory || present?.type == .directory)
  }

  // MARK: Steps

  private func respell(as wanted: WebPath) async throws -> ChangedFile {
    let path: WebPath = WebPath(names: self.source.names.dropLast() + wanted.names.suffix(1))
    if path == self.source { return ChangedFile(path: path, info: self.info, isNew: true) }
    return try await self.changes.locks.during(DAVLocks.Change(to: self.source, changesName: true)) {
      let moved: FileInfo = try await self.rename(to: path, over: nil)
      self.changes.locks.table.removeLocks(atOrBelow: self.source)
      return ChangedFile(path: path, info: moved, isNew: true)
    }
  }

  /// Word for macOS moves a document into a temporary folder, where versions and links cannot pass to the next one.
  /// Moves it back to be replaced, and leaves a copy for the program.
  ///
  /// - Returns: nil if the path is still free.
  private func returnFormerVersion(to path: WebPath) async throws -> FileInfo? {
    guard self.info.type == .file, self.source.parent?.macOSDocument != nil,
      let aside = try await self.changes.saves.aside(of: path), aside.path.parent != path.parent,
      aside.info.type == .file, aside.info.id != self.info.id
    else { return nil }
    let former: FileInfo = try await self.client.rename(aside.path.text, to: path.text, replaces: false)
    do {
      try await self.trees.copy(path.text, to: aside.path.text, replaces: false)
    } catch {
      // The save must also succeed without room for the copy.
      _ = try await self.client.rename(path.text, to: aside.path.text, replaces: false)
      return nil
    }
    await self.changes.saves.formerFiles?.endSave(at: path)
    return former
  }

  private func rename(to path: WebPath, over present: FileInfo?) async throws -> FileInfo {
    guard self.involvesDirectory(replacing: present) else {
      return try await self.trees.move(self.source.text, to: path.text, replaces: present != nil)
    }
    return try await DirectoryReplacement(trees: self.trees).replace(path, with: self.source) {
      try await self.trees.move(self.source.text, to: $0.text, replaces: false)
    }
  }

  /// Copies a directory's attributes, and the properties that clients have stored with it.
  private func copyEmpty(to path: WebPath) async throws {
    try await self.client.makeDirectory(path.text, mode: 0o700)
    for (name, value) in try await self.client.extendedAttributes(self.source.text)
    where DAVProperties.name(of: name) != nil {
      try await self.client.changeExtendedAttribute(name, of: path.text, .set(value))
    }
    try await self.client.setAttributes(path.text, CopiedAttributes(self.info).changes)
  }

  private func finish(_ result: FileInfo, at path: WebPath, over present: FileInfo?) -> ChangedFile {
    // The lock of a replaced file goes on to protect its next version (RFC 4918, 7.6).
    if self.involvesDirectory(replacing: present) { self.changes.locks.table.removeLocks(atOrBelow: path) }
    return ChangedFile(path: path, info: result, isNew: present == nil)
  }
}
