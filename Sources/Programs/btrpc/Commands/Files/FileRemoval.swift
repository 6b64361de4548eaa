// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
private import Synchronization
internal import Trust

/// Removes files and directories, for `btrpc rm` and `btrpc trash empty`.
struct FileRemoval: Sendable {
  /// The directories that may be removed.
  enum RemovableDirectories: Sendable {
    case none, empty, all
  }

  enum Outcome: Sendable {
    /// The file was removed. The item is nil if the file was deleted for good, or if the parts of a directory are in
    /// the trash separately. After a permanent removal, the item is a directory whose trash could not be emptied.
    case removed(TrashItem?)
    /// A part could not be removed, which was reported.
    case incomplete
  }

  let client: Client
  let options: GlobalOptions
  /// Whether to bypass the trash, and to delete versions and the contents of trashes, too.
  let isPermanent: Bool
  let isVerbose: Bool

  /// Explains an item that a permanent removal has left in the trash.
  static let keptDirectoryText: String =
    "the directory stays in the trash, as it has removed files that you may not delete"

  func remove(_ path: RemotePath, directories: RemovableDirectories) async throws -> Outcome {
    let keepsParts: Bool
    do {
      let principal = try await self.principalKind(path)
      let item = try await withErrorPath(path.text) {
        // The trash can take a whole directory in one step.
        let isWhole = directories == .all && !self.isPermanent
        return try await self.trashOrDelete(
          path, directories == .empty || isWhole ? .any : .file, withContents: isWhole)
      }
      await self.warnOrUpdateProfile(principal, at: path)
      try self.printRemoval(path, item)
      return .removed(item)
    } catch let failure as PathFailure {
      let error = failure.error as? BlocktreeError
      guard error?.reason == .isDirectory || error?.reason == .notEmpty else { throw failure }
      guard directories == .all else {
        throw CommandFailure("\(path): this is a directory; use -r to remove it with all that is in it")
      }
      keepsParts = error?.metadata["trash"] != nil
    }
    try await self.requireNoClusters(atOrBelow: path)
    return try await self.removeDirectory(path, keepsParts: keepsParts)
  }

  /// - Returns: the item in the trash; nil if the file was deleted.
  private func trashOrDelete(
    _ path: RemotePath, _ kind: RemovalKind, withContents: Bool = false
  ) async throws -> TrashItem? {
    if self.isPermanent { return try await self.client.removeWithVersions(path.text, kind) }
    do {
      return try await self.client.discard(path.text, kind, withContents: withContents)
    } catch let error as BlocktreeError where error.reason == .noSpace {
      throw CommandFailure(
        "\(path): it was not removed, as there is no room for it in the trash; 'btrpc rm --permanent' removes it for "
          + "good")
    }
  }

  /// Throws if a directory at or below a path has its own cluster. The removal would fail half-way, because a cluster's
  /// last process cannot be removed.
  private func requireNoClusters(atOrBelow path: RemotePath) async throws {
    var level = [path]
    while !level.isEmpty {
      let below = Mutex<[RemotePath]>([])
      try await Parallel.forEach(level, limit: 64) { directory in
        do {
          let info = try await self.client.stat(directory.text, followsLink: false)
          if let generation = info.servedByGeneration, generation != 0 {
            throw CommandFailure(
              "\(path): nothing was removed, as \(directory) has a cluster of its own; run 'btrpc process drain "
                + "\(ShellWord.quoted(directory.text))', and then remove its processes with 'btrpc process remove'"
            )
          }
          for try await entry in self.client.list(directory.text) where entry.type == .directory {
            below.withLock { $0.append(directory.appending(entry.name)) }
          }
        } catch let error as BlocktreeError where error.affectsOneFile {
          // Ignore this error: the removal itself reports it, unless the directory no longer exists.
        }
      }
      level = below.withLock { $0 }
    }
  }

  /// The kind of principal whose credential file is at a path; nil if there is none.
  private func principalKind(_ path: RemotePath) async throws -> VerifiedCredential.PrincipalKind? {
    do {
      let info = try await self.client.stat(path.text, followsLink: false)
      return info.type == .credential ? await self.principalKind(info.id, at: path) : nil
    } catch let error as BlocktreeError {
      // Stop if no process answers, to avoid waiting for a second timeout. The removal reports other errors.
      if !error.affectsOneFile { throw PathFailure(path: path.text, error: error) }
      return nil
    }
  }

  /// The kind of principal that a credential file belongs to. Assumes a process if the
  /// caller may not know, or the query fails.
  private func principalKind(_ id: BlocktreeClient.FileID, at path: RemotePath) async
    -> VerifiedCredential.PrincipalKind
  {
    (try? await CredentialListing(self.client, .user).isMatchingCredential(id, at: path)) ?? false ? .user : .process
  }

  /// After a credential file was removed, warns that the next user with this path inherits the files, or removes the
  /// process from the profile.
  private func warnOrUpdateProfile(_ principal: VerifiedCredential.PrincipalKind?, at path: RemotePath) async {
    switch principal {
    case nil: break
    case .user:
      CommandOutput.printError(
        Terminal.escaped(
          "btrpc: \(path): its files and permissions stay with the path, and the next user with this path inherits "
            + "them; see 'btrpc user add --help'"))
    case .process:
      // Remove the process from the profile, so that clients no longer connect to it first.
      await self.options.updateProfile { try Profile.removeUnlessOnlyProcess(at: path.pathInDomain, in: $0) }
    }
  }

  /// The entries of a directory. For a permanent removal, also those in its trash.
  private func entries(_ path: RemotePath) async throws -> [DirectoryEntry] {
    var entries: [DirectoryEntry] = []
    do {
      for try await entry in self.client.list(path.text) { entries.append(entry) }
    } catch let error as BlocktreeError where error.reason == .dataLoss && error.metadata["part"] == "inode" {
      // The name leads to no file, so only the name must be removed.
      return entries
    }
    if self.isPermanent {
      do { entries += try await self.client.trash(of: path.text) } catch let error as BlocktreeError {
        // Ignore two errors. A caller who may not see the trash may not remove the directory either, and the removal
        // reports that. A process of an earlier release does not know this call: its listing has included the trash
        // already.
        guard error.affectsOneFile || error.isUnknownCall else { throw error }
      }
    }
    return entries
  }

  /// - Parameter trashAcceptsParts: whether the trash accepts the parts of the directory, though not the whole.
  private func removeDirectory(_ path: RemotePath, keepsParts trashAcceptsParts: Bool) async throws -> Outcome {
    // Complete the listing of a directory before removing its entries.
    var entries: [DirectoryEntry] = []
    guard try await ContinueOnError.perform(path, { entries = try await self.entries(path) }) else {
      return .incomplete
    }
    let isEmpty = Mutex(true)
    for entry in entries where entry.type == .directory {
      let directory = path.appending(entry.name)
      if trashAcceptsParts, try await self.moveWholeToTrash(directory) { continue }
      if case .incomplete = try await self.removeDirectory(directory, keepsParts: trashAcceptsParts) {
        isEmpty.withLock { $0 = false }
      }
    }
    let files = entries.filter { $0.type != .directory }
    try await Parallel.forEach(files, limit: 64) { entry in
      let file = path.appending(entry.name)
      let principal = entry.type == .credential ? await self.principalKind(entry.id, at: file) : nil
      var item: TrashItem?
      guard try await ContinueOnError.perform(file, { item = try await self.trashOrDelete(file, .file) }) else {
        return isEmpty.withLock { $0 = false }
      }
      await self.warnOrUpdateProfile(principal, at: file)
      try self.printRemoval(file, item)
    }
    var item: TrashItem?
    guard isEmpty.withLock({ $0 }),
      try await ContinueOnError.perform(path, { item = try await self.trashOrDelete(path, .directory) })
    else { return .incomplete }
    try self.printRemoval(path, item)
    return .removed(self.isPermanent ? item : nil)
  }

  /// Moves a subdirectory with its contents into the trash, if possible.
  private func moveWholeToTrash(_ directory: RemotePath) async throws -> Bool {
    do {
      guard let item = try await self.trashOrDelete(directory, .directory, withContents: true) else { return true }
      try self.printRemoval(directory, item)
      return true
    } catch let error as BlocktreeError where error.affectsOneFile {
      return false
    }
  }

  private func printRemoval(_ path: RemotePath, _ item: TrashItem?) throws {
    guard self.isVerbose, !self.options.json else { return }
    let until = item.map { ", kept until \(Format.time($0.keptUntil))" } ?? ""
    try CommandOutput.printLine("removed \(path)\(until)")
  }
}
