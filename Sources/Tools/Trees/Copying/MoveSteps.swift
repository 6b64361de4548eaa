// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Synchronization
internal import Trust

/// Copies the entries of a ``CrossClusterMove``, and removes their originals, many at a time.
///
/// After an error, no further step begins. The running steps are not cancelled, so that the move knows each copy that
/// it must discard. Then the first error is thrown, and those of other files become notes.
struct MoveSteps: DomainCopy {
  struct Item: CopyItem {
    let source: RemotePath
    let destination: RemotePath
    let isDirectory: Bool
    var size: UInt64?
    let shares: CopiedShares
    /// The rules for the copy; nil for those of the original.
    var rules: AccessRules?
    /// The new top directory, once it exists. If the walk meets it, the source contains the destination.
    var top: BlocktreeClient.FileID?
  }

  private struct Results {
    var files: [CopiedOriginal] = []
    /// Each directory comes before its subdirectories.
    var directories: [CopiedOriginal] = []
    /// The copy that was completed last. In the end, that is the top.
    var lastCopy: FileInfo?
    var errors: [any Error] = []
  }

  private final class Log: Sendable {
    let results: Mutex<Results> = Mutex(Results())
  }

  var copier: EntryCopier
  private let replaces: Bool
  private let copiesEntries: Bool
  private let note: @Sendable (String) -> Void
  private let log: Log = Log()
  private var client: Client { self.copier.client }
  private var hasFailed: Bool { self.log.results.withLock { !$0.errors.isEmpty } }

  init(copier: EntryCopier, replaces: Bool, copiesEntries: Bool, note: @escaping @Sendable (String) -> Void) {
    (self.copier, self.replaces, self.copiesEntries, self.note) = (copier, replaces, copiesEntries, note)
  }

  func fail(_ error: any Error) { self.log.results.withLock { $0.errors.append(error) } }

  private func throwIfFailed() throws {
    let errors: [any Error] = self.log.results.withLock { $0.errors }
    guard let first = errors.first else { return }
    for error in errors.dropFirst() where !SpaceRetries.isLackOfSpace(error) {
      // An outage or a full quota fails all running steps alike.
      let cause: any Error = PathFailure.cause(of: error)
      if (cause as? BlocktreeError)?.affectsOneFile ?? (cause is CommandFailure) {
        self.note(ErrorText.text(for: error))
      }
    }
    throw first
  }

  // MARK: Copying

  /// Copies a file or tree, and returns its copy.
  func copy(_ top: Item) async throws -> FileInfo {
    if top.isDirectory { try await self.copyTrees([top]) } else { try await self.copyFile(top) }
    try self.throwIfFailed()
    guard let copy = self.log.results.withLock({ $0.lastCopy }) else { throw self.copier.changedError(top.source) }
    return copy
  }

  /// Returns all that was copied, also after an error. Directories come after their contents.
  func takeCopied() -> [CopiedOriginal] {
    self.log.results.withLock { results in
      // The files of a directory share commits if they are removed together.
      results.files.sort { $0.path.text < $1.path.text }
      return exchange(&results.files, with: []) + exchange(&results.directories, with: []).reversed()
    }
  }

  /// The original as it is now, and with the attributes that its copy gets.
  private func describe(_ item: Item) async throws -> (original: FileInfo, wanted: FileInfo) {
    let original: FileInfo = try await withErrorPath(item.source.text) {
      try await self.client.stat(item.source.text, followsLink: false)
    }
    if original.id == item.top { throw CrossClusterMove.moveIntoItselfError(item.source) }
    guard (original.type == .directory) == item.isDirectory else { throw self.copier.changedError(item.source) }
    var info: FileInfo = original
    if let rules = item.rules { info.setRules(rules) }
    return (original, item.shares.restricted(info))
  }

  func attemptFile(_ item: Item, _ retries: SpaceRetries) async throws {
    do { try await self.copyFile(item) } catch {
      try retries.handle(error, byteCount: item.size ?? 0) { try await self.copyFile(item) }
    }
  }

  private func copyFile(_ item: Item) async throws {
    if self.hasFailed { return }
    let (source, destination): (RemotePath, RemotePath) = (item.source, item.destination)
    let (original, info): (FileInfo, FileInfo) = try await self.describe(item)
    let copy: FileInfo
    switch info.type {
    case .file: copy = try await self.copier.copyFile(source, info, to: destination)
    case .symbolicLink: copy = try await self.copier.copySymbolicLink(source, info, to: destination)
    default: throw CommandFailure(about: source, "files of the type \(info.type) cannot be moved to another cluster")
    }
    self.log.results.withLock {
      $0.files.append(CopiedOriginal(path: source, info: original, copyPath: destination, copy: copy, isCopyNew: true))
      $0.lastCopy = copy
    }
  }

  func openDirectory(_ item: Item) async throws -> OpenedDirectory {
    if self.hasFailed { return (nil, []) }
    let (source, destination): (RemotePath, RemotePath) = (item.source, item.destination)
    let (original, info): (FileInfo, FileInfo) = try await self.describe(item)
    try item.shares.requireManager(of: info, at: source)
    let (made, isNew): (FileInfo, Bool) = try await withErrorPath(destination.text) {
      try await self.makeDirectory(destination)
    }
    let inside: CopiedShares
    do {
      inside = try await withErrorPath(destination.text) {
        try await item.shares.entering(info, copiedTo: destination, note: self.note)
      }
    } catch {
      // The walk would retry after a lack of space, and find the name taken.
      self.fail(error)
      return (nil, [])
    }
    self.log.results.withLock {
      $0.directories.append(
        CopiedOriginal(path: source, info: original, copyPath: destination, copy: made, isCopyNew: isNew))
    }
    var entries: [Item] = []
    try await withErrorPath(source.text) {
      guard self.copiesEntries else { return }
      if info.isStale { throw BlocktreeError.staleListing }
      for entry in try await self.client.entriesToCopy(in: source.text) {
        entries.append(
          Item(
            source: source.appending(entry.name), destination: destination.appending(entry.name),
            isDirectory: entry.type == .directory, size: entry.info?.size, shares: inside, top: item.top ?? made.id))
      }
    }
    return (
      UnfinishedDirectory(source: source, destination: destination, original: info, copy: made, isNew: isNew), entries
    )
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

  func complete(_ directory: UnfinishedDirectory) async throws {
    if self.hasFailed { return }
    let copy: FileInfo = try await self.copier.completeDirectory(
      directory.copy, at: directory.destination, like: directory.source, directory.original)
    self.log.results.withLock { $0.lastCopy = copy }
  }

  // MARK: Removing

  func requireSameAccess(ofDirectoriesIn copied: [CopiedOriginal]) async throws {
    _ = try await self.performTogether(copied.filter { $0.info.type == .directory }) { steps, original -> Void in
      if steps.hasFailed { return }
      try await original.requireSameAccess(steps.client, advice: "all originals are kept, so try again")
    }
    try self.throwIfFailed()
  }

  /// Removes the files, and then the directories. A file that was changed after its copy remains, and is an error.
  func removeOriginals(_ copied: [CopiedOriginal]) async throws {
    // Removing one of several names raises the file's version by one. So each round removes only one name of a file.
    var rounds: [[Int]] = []
    var nameCounts: [BlocktreeClient.FileID: Int] = [:]
    for (index, original) in copied.enumerated() where original.info.type != .directory {
      let round: Int = nameCounts[original.info.id, default: 0]
      nameCounts[original.info.id] = round + 1
      if round == rounds.count { rounds.append([]) }
      rounds[round].append(index)
    }
    for (round, indexes) in rounds.enumerated() {
      _ = try await self.performTogether(indexes) { try await $0.removeFile(copied[$1], removedNameCount: round) }
    }
    try await self.performDeepestFirst(copied.filter { $0.info.type == .directory }, at: \.path) {
      try await $0.removeDirectory($1)
    }
    try self.throwIfFailed()
  }

  private func removeFile(_ original: CopiedOriginal, removedNameCount: Int) async throws {
    if self.hasFailed { return }
    try await withErrorPath(original.path.text) {
      do {
        try await original.removeFile(self.client, version: original.info.version + UInt64(removedNameCount))
      } catch let error as BlocktreeError where error.reason == .fileChanged {
        throw self.copier.changedError(original.path)
      }
    }
  }

  private func removeDirectory(_ original: CopiedOriginal) async throws {
    if self.hasFailed { return }
    try await original.requireSameAccess(self.client, advice: "repeat that change for \(original.copyPath)")
    try await withErrorPath(original.path.text) {
      try await self.client.permanent.remove(original.path.text, .directory)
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
