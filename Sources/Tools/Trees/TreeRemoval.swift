// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// Removes files and directory trees. If a file cannot be removed, it remains, and so do the directories above it.
/// Directories go to the trash as a whole if possible.
package struct TreeRemoval: Sendable {
  /// The directories that may be removed.
  package enum RemovableDirectories: Sendable {
    case none, empty, all
  }

  package enum Outcome: Sendable {
    /// The file was removed. The item is nil if the file was deleted for good, or if the parts of a directory are in
    /// the trash separately. After a permanent removal, the item is a directory whose trash could not be emptied.
    case removed(TrashItem?)
    /// A part could not be removed, which was reported.
    case incomplete
  }

  /// One name to remove.
  package struct Step: Sendable {
    package let path: RemotePath
    package let kind: RemovalKind
    package var withContents: Bool = false
  }

  /// Nothing was removed, because this directory has its own cluster.
  package struct DelegatedDirectory: Error {
    package let path: RemotePath
  }

  /// Explains an item that a permanent removal has left in the trash.
  package static let keptDirectoryText: String =
    "the directory stays in the trash, as it has removed files that you may not delete"

  /// Each directory has one commit at a time. Others use the time in which it waits for disks and links.
  private static let directoriesAtOnceMax: Int = 3

  private let client: Client
  /// Whether to delete the contents of trashes, too.
  private let isPermanent: Bool
  /// Whether to remove the top, or a directory below it, although its inode is lost.
  private let removesLostNames: Bool
  private let taskCountMax: Int
  /// Returns the item in the trash; nil if the file was deleted.
  private let removeOne: @Sendable (Step) async throws -> TrashItem?
  /// Gets the error for a part of a tree. The removal continues unless this throws.
  private let report: @Sendable (PathFailure) throws -> Void

  package init(
    _ client: Client, isPermanent: Bool, removesLostNames: Bool = true, taskCountMax: Int = 64,
    removeOne: @escaping @Sendable (Step) async throws -> TrashItem?,
    report: @escaping @Sendable (PathFailure) throws -> Void
  ) {
    (self.client, self.isPermanent, self.taskCountMax) = (client, isPermanent, taskCountMax)
    (self.removesLostNames, self.removeOne, self.report) = (removesLostNames, removeOne, report)
  }

  package func run(_ path: RemotePath, directories: RemovableDirectories) async throws -> Outcome {
    // The trash can take a whole directory in one step.
    let isWhole: Bool = directories == .all && !self.isPermanent
    let step: Step = Step(path: path, kind: directories == .empty || isWhole ? .any : .file, withContents: isWhole)
    do {
      // The lookup fails if the inode is lost.
      if !self.removesLostNames { _ = try await self.client.stat(path.text, followsLink: false) }
      return .removed(try await self.removeOne(step))
    } catch let error as BlocktreeError {
      guard [.isDirectory, .notEmpty].contains(error.reason) else { throw PathFailure(path: path.text, error: error) }
      guard directories == .all else {
        throw CommandFailure(about: path, "this is a directory", remedy: "use -r to remove it with all that is in it")
      }
      try await self.requireNoClusters(atOrBelow: path)
      return try await self.removeDirectory(
        path, keepsParts: error.metadata["trash"] != nil, width: Self.directoriesAtOnceMax)
    }
  }

  /// Throws if a directory at or below a path has its own cluster. The removal would fail half-way, because a cluster's
  /// last process cannot be removed.
  private func requireNoClusters(atOrBelow path: RemotePath) async throws {
    _ = try await TreeWalk.run(from: path, directoryCountMax: .max, taskCountMax: self.taskCountMax) { directory in
      var below: [RemotePath] = []
      do {
        let info = try await self.client.stat(directory.text, followsLink: false)
        if let generation = info.servedByGeneration, generation != 0 { throw DelegatedDirectory(path: directory) }
        for try await entry in self.client.list(directory.text) where entry.type == .directory {
          below.append(directory.appending(entry.name))
        }
      } catch let error as BlocktreeError where error.affectsOneFile {
        // Ignore this error: the removal itself reports it, unless the directory no longer exists.
      }
      return ((), below)
    }
  }

  /// The entries of a directory. For a permanent removal, also those in its trash.
  private func entries(_ path: RemotePath) async throws -> [DirectoryEntry] {
    var entries: [DirectoryEntry] = []
    do {
      for try await entry in self.client.list(path.text) { entries.append(entry) }
    } catch let error as BlocktreeError where error.reason == .dataLoss && error.metadata["part"] == "inode" {
      guard self.removesLostNames else { throw error }
      // The name leads to no file, so only the name must be removed.
      return entries
    }
    if self.isPermanent {
      do { entries += try await self.client.trash(of: path.text) } catch let error as BlocktreeError {
        // A caller who may not see the trash may not remove the directory either, and the removal reports that.
        guard error.affectsOneFile else { throw error }
      }
    }
    return entries
  }

  /// - Parameters:
  ///   - keepsParts: whether the trash accepts the parts of the directory, though not the whole.
  ///   - width: how many directories below this one may be emptied at the same time.
  private func removeDirectory(_ path: RemotePath, keepsParts: Bool, width: Int) async throws -> Outcome {
    // Complete the listing of a directory before removing its entries.
    var entries: [DirectoryEntry] = []
    guard try await self.attempt(path, { entries = try await self.entries(path) }) else { return .incomplete }
    let isIncomplete = LatchingFlag()
    let directories: [DirectoryEntry] = entries.filter { $0.type == .directory }
    try await Parallel.forEach(directories, limit: width) { entry in
      let directory = path.appending(entry.name)
      if keepsParts, try await self.moveWholeToTrash(directory) { return }
      let outcome: Outcome = try await self.removeDirectory(
        directory, keepsParts: keepsParts, width: max(1, width / directories.count))
      if case .incomplete = outcome { isIncomplete.set() }
    }
    try await Parallel.forEach(entries.filter { $0.type != .directory }, limit: self.taskCountMax) { file in
      let step: Step = Step(path: path.appending(file.name), kind: .file)
      if try await !self.attempt(step.path, { _ = try await self.removeOne(step) }) { isIncomplete.set() }
    }
    var item: TrashItem?
    guard !isIncomplete.isSet,
      try await self.attempt(path, { item = try await self.removeOne(Step(path: path, kind: .directory)) })
    else { return .incomplete }
    return .removed(self.isPermanent ? item : nil)
  }

  /// Moves a subdirectory with its contents into the trash, if possible.
  private func moveWholeToTrash(_ directory: RemotePath) async throws -> Bool {
    do {
      _ = try await self.removeOne(Step(path: directory, kind: .directory, withContents: true))
      return true
    } catch {
      if (error as? BlocktreeError)?.affectsOneFile == true { return false }
      try self.report(PathFailure(path: directory.text, error: error))
      return false
    }
  }

  /// - Returns: whether `body` succeeded. A file that another client has removed counts as done.
  private func attempt(_ path: RemotePath, _ body: () async throws -> Void) async throws -> Bool {
    do { try await body() } catch {
      if (error as? BlocktreeError)?.reason == .notFound { return true }
      try self.report(PathFailure(path: path.text, error: error))
      return false
    }
    return true
  }
}
