// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// Removes files and directory trees. If a file cannot be removed, it remains, and so do the directories above it.
/// Files go to the trash if there is one, and directories go there as a whole if possible.
struct TreeRemoval: Sendable {
  /// The directory has its own cluster, which must be removed first.
  struct DelegatedDirectoryError: Error {
    let path: String
  }

  /// A permanent removal has moved a directory to the trash, because the caller may not empty its own trash.
  struct KeptDirectoryError: Error {}

  struct PathError: Error {
    let path: String
    let error: any Error
  }

  let client: Client
  let progress: Jobs.Progress
  /// Whether to bypass the trash, and to delete versions and the contents of trashes, too.
  var isPermanent = false

  private static let parallelCount = 16

  /// - Throws: an error with its path. An error for one file does not prevent the removal of the others. If a directory
  ///   has its own cluster, nothing is removed.
  func run(_ path: WebPath) async throws(PathError) {
    let type = try await self.attachPathToErrors(path) {
      try await self.client.stat(path.text, followsLink: false).type
    }
    guard type == .directory else { return try await self.removeOne(path, .file) }
    var trashesSubtrees = false
    if !self.isPermanent {
      do throws(PathError) { return try await self.removeOne(path, .directory, withContents: true) } catch {
        guard let cause = error.error as? BlocktreeError, cause.reason == .notEmpty else { throw error }
        trashesSubtrees = cause.metadata["trash"] != nil
      }
    }
    try await self.requireNoClusters(path)
    try await self.removeDirectory(path, trashesSubtrees: trashesSubtrees)
  }

  private func attachPathToErrors<Result>(_ path: WebPath, _ body: () async throws -> Result) async throws(PathError)
    -> Result
  {
    do { return try await body() } catch { throw PathError(path: path.text, error: error) }
  }

  /// Checks for clusters first, so that the removal need not stop half-way.
  private func requireNoClusters(_ path: WebPath) async throws(PathError) {
    var directories = [path]
    while let directory = directories.popLast() {
      do {
        let info = try await self.client.stat(directory.text, followsLink: false)
        if let generation = info.servedByGeneration, generation != 0 {
          throw DelegatedDirectoryError(path: directory.text)
        }
        for try await entry in self.client.list(directory.text) where entry.type == .directory {
          directories.append(directory.appending(entry.name))
        }
      } catch let error as BlocktreeError where !error.isTransient {
        // The removal itself reports this error.
      } catch {
        throw PathError(path: directory.text, error: error)
      }
    }
  }

  /// - Parameter trashesSubtrees: whether to try to move each subdirectory to the trash as a whole.
  private func removeDirectory(_ path: WebPath, trashesSubtrees: Bool) async throws(PathError) {
    let entries = try await self.attachPathToErrors(path) {
      var entries: [DirectoryEntry] = []
      for try await entry in self.client.list(path.text) { entries.append(entry) }
      guard self.isPermanent else { return entries }
      do { entries += try await self.client.trash(of: path.text) } catch let error as BlocktreeError {
        // The removal of the directory reports items that have stayed.
        guard error.affectsOneFile || error.isUnknownCall else { throw error }
      }
      return entries
    }
    var failure: PathError?
    for entry in entries where entry.type == .directory {
      let directory = path.appending(entry.name)
      if trashesSubtrees, await self.moveWholeToTrash(directory) { continue }
      do throws(PathError) { try await self.removeDirectory(directory, trashesSubtrees: trashesSubtrees) } catch {
        failure = failure ?? error
      }
    }
    failure =
      await self.removeFiles(entries.filter { $0.type != .directory }.map { path.appending($0.name) }) ?? failure
    if let failure { throw failure }
    try await self.removeOne(path, .directory)
  }

  private func moveWholeToTrash(_ directory: WebPath) async -> Bool {
    do throws(PathError) { try await self.removeOne(directory, .directory, withContents: true) } catch { return false }
    return true
  }

  private func removeOne(_ path: WebPath, _ kind: RemovalKind, withContents: Bool = false) async throws(PathError) {
    try await self.attachPathToErrors(path) {
      do {
        if self.isPermanent {
          if try await self.client.removeWithVersions(path.text, kind) != nil { throw KeptDirectoryError() }
        } else {
          try await ShorteningRemoval(client: self.client).discard(path, kind, withContents: withContents)
        }
      } catch let error as BlocktreeError where error.reason == .notFound {
        // Another client has removed it.
      }
    }
    self.progress.add()
  }

  private func removeFiles(_ files: [WebPath]) async -> PathError? {
    await withTaskGroup(of: PathError?.self) { group in
      var failure: PathError?
      for (index, file) in files.enumerated() {
        if index >= Self.parallelCount, let end = await group.next() { failure = failure ?? end }
        group.addTask {
          do throws(PathError) { try await self.removeOne(file, .file) } catch { return error }
          return nil
        }
      }
      for await end in group { failure = failure ?? end }
      return failure
    }
  }
}
