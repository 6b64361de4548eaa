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
      try await self.makeSteps().requireSameAccess(ofDirectoriesIn: copied)
    } catch {
      await self.discard(copied, after: error)
      throw error
    }
    settings.report(source, to: self.note)
    for original in copied where !original.info.readcaps.isEmpty {
      let holders: String = original.info.readcaps.joined(separator: ", ")
      self.note("\(original.path): its key for \(holders) does not open the copy; see 'btrpc help grant'")
    }
    do { try await self.makeSteps().removeOriginals(copied) } catch {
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
    let shares = try await CopiedShares(self.client, isMove: true, to: destination)
    let steps: MoveSteps = self.makeSteps()
    let info = try await steps.copy(
      MoveSteps.Item(source: source, destination: destination, isDirectory: false, shares: shares, rules: rules))
    try await steps.removeOriginals(steps.takeCopied())
    return info
  }

  /// Makes an empty directory with the attributes and settings of another one.
  func copyWithoutEntries(_ source: RemotePath, to destination: RemotePath) async throws {
    var move = self
    move.copiesEntries = false
    try await move.moveSettings(of: move.copy(source, to: destination).copied).report(source, to: self.note)
  }

  private func makeSteps() -> MoveSteps {
    MoveSteps(copier: self.copier, replaces: self.replaces, copiesEntries: self.copiesEntries, note: self.note)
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
    let steps: MoveSteps = self.makeSteps()
    func copyTop(to path: RemotePath) async throws -> FileInfo {
      try await steps.copy(
        MoveSteps.Item(source: source, destination: path, isDirectory: original.type == .directory, shares: shares))
    }
    let info: FileInfo
    if self.replaces, original.type != .directory, let present = try await self.copier.existingFile(destination) {
      guard present.type != .directory else {
        throw PathFailure(
          path: destination.text,
          error: BlocktreeError(code: .failedPrecondition, reason: .isDirectory, message: "This is a directory."))
      }
      // Like a rename: an existing link is replaced, not followed, and the old file remains until the copy is complete.
      info = try await self.copier.replace(destination, inheriting: self.inheritance, by: copyTop)
    } else {
      do { info = try await copyTop(to: destination) } catch {
        await self.discard(steps.takeCopied(), after: error)
        throw error
      }
    }
    let copied: [CopiedOriginal] = steps.takeCopied()
    if original.type != .symbolicLink, shares.leavesShares(original) {
      let hasShares: Bool = copied.contains { $0.info.share?.isAutomatic == false }
      let state: String = hasShares ? "private now, except for the shared folders in it" : "private now"
      self.note("\(destination): this has left its shared folder, and is \(state); see 'btrpc help share'")
    }
    return (info, copied)
  }

  static func moveIntoItselfError(_ source: RemotePath) -> CommandFailure {
    CommandFailure(about: source, "a directory cannot be moved into itself")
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
}
