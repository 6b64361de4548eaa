// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import NIOCore
internal import Trees

private import struct Synchronization.Atomic

/// A file or directory after a change.
struct ChangedFile: Sendable {
  /// As it is stored.
  let path: WebPath
  let info: FileInfo
  /// Whether the name was free.
  let isNew: Bool
}

/// A write that has passed all checks that need no content.
struct PlannedWrite: Sendable {
  let path: WebPath
  /// The file to replace.
  let present: FileInfo?
  fileprivate let writing: ChangeCondition.ConditionalWrite

  fileprivate var writeMode: WriteMode { self.writing == .creating ? .create : .replace }
}

/// Changes files for the page and for WebDAV. Each change looks up its names, and honours conditions and locks.
struct FileChanges: Sendable {
  let trees: WebTrees
  let names: NameLookup
  var locks: LockCheck
  let saves: ProgramSaves
  /// Whether the caller names existing files as they are stored. Another Unicode form is then another file.
  var hasStoredNames: Bool = false

  var client: Client { self.trees.client }

  /// Only this many concurrent uploads get a buffer to resume from, so that visitors cannot exhaust the memory.
  private static let bufferedUploadsMax: Int = 4
  private static let uploadCount: Atomic<Int> = Atomic(0)
  private static let nameNumberMax: Int = 1_000

  // MARK: Writing

  /// Changes nothing. Call this before accepting the content.
  func planWrite(
    to path: WebPath, _ conflict: NameConflict, if condition: ChangeCondition = .none
  ) async throws -> PlannedWrite {
    let conflict: NameConflict = conflict == .replace && condition.requiresFreeName ? .refuse : conflict
    let (path, present): (WebPath, FileInfo?) = try await self.target(path, conflict, followsLink: conflict == .replace)
    guard present?.type != .directory else { throw ChangeError.isDirectory }
    guard let writing = condition.permittedWrite(over: present) else { throw ChangeError.conditionFailed }
    try await self.locks.requireUnlocked(DAVLocks.Change(to: path, changesName: present == nil))
    return PlannedWrite(path: path, present: present, writing: conflict == .replace ? writing : .creating)
  }

  func write(_ plan: PlannedWrite, modified: Timestamp?, _ content: RequestContent) async throws -> ChangedFile {
    try await self.write(
      plan, modified: modified, byteCount: content.byteCount ?? content.expectedByteCount, content.send)
  }

  /// Stores the bytes that `body` writes. If it throws, the old file remains unchanged.
  func write(
    _ plan: PlannedWrite, modified: Timestamp?, byteCount: UInt64?, resumption: UploadResumption? = nil,
    _ body: @escaping @Sendable (FileWriter) async throws -> Void
  ) async throws -> ChangedFile {
    let change: DAVLocks.Change = DAVLocks.Change(to: plan.path, changesName: plan.present == nil)
    defer { self.locks.end(change) }
    let checked: @Sendable (FileWriter) async throws -> Void = { file in
      try await body(file)
      try await self.begin(change, of: plan)
    }
    var client: Client = self.client
    client.uploadResumption = resumption
    client.buffersUploads = Self.uploadCount.add(1, ordering: .relaxed).newValue <= Self.bufferedUploadsMax
    defer { Self.uploadCount.subtract(1, ordering: .relaxed) }
    let info: FileInfo = try await self.saves.write(at: plan.path, over: plan.present) { [client] mode in
      if case .replacingUnchanged(let former) = plan.writing {
        return try await client.write(
          to: plan.path.text, replacing: former, modified: modified, expectedByteCount: byteCount, checked)
      }
      return try await client.write(
        to: plan.path.text, plan.writeMode, mode: mode, modified: modified,
        expectedByteCount: byteCount, checked)
    }
    return ChangedFile(path: plan.path, info: info, isNew: plan.present == nil)
  }

  /// Stores a file of at most 1 MiB with one message, which costs far less than a stream.
  func write(_ plan: PlannedWrite, modified: Timestamp?, _ bytes: [UInt8]) async throws {
    let change: DAVLocks.Change = DAVLocks.Change(to: plan.path, changesName: plan.present == nil)
    defer { self.locks.end(change) }
    try await self.begin(change, of: plan)
    _ = try await self.saves.write(at: plan.path, over: plan.present) { mode in
      if case .replacingUnchanged(let former) = plan.writing {
        return try await self.client.writeBytes(bytes, to: plan.path.text, replacing: former, modified: modified)
      }
      return try await self.client.writeBytes(bytes, to: plan.path.text, plan.writeMode, mode: mode, modified: modified)
    }
  }

  /// During the upload, another client may have taken the name in another form, or locked and read the file.
  private func begin(_ change: DAVLocks.Change, of plan: PlannedWrite) async throws {
    try await self.locks.begin(change)
    if plan.present == nil { try await self.requireNoOtherForm(change) }
  }

  // MARK: Names

  @discardableResult
  func makeDirectory(_ path: WebPath) async throws -> ChangedFile {
    let path: WebPath = try await self.target(path, .refuse).path
    let change: DAVLocks.Change = DAVLocks.Change(to: path, changesName: true)
    return try await self.locks.during(change) {
      try await self.requireNoOtherForm(change)
      return ChangedFile(path: path, info: try await self.saves.makeDirectory(path), isNew: true)
    }
  }

  /// If both paths reach one entry, it gets the spelling of `newPath`.
  @discardableResult
  func move(_ path: WebPath, to newPath: WebPath, _ conflict: NameConflict) async throws -> ChangedFile {
    try await Relocation(of: path, self).move(to: newPath, conflict)
  }

  /// Refuses a copy onto the original, unless both are kept.
  @discardableResult
  func copy(
    _ path: WebPath, to newPath: WebPath, _ conflict: NameConflict, withContents: Bool = true,
    progress: Jobs.Progress? = nil
  ) async throws -> ChangedFile {
    try await Relocation(of: path, self).copy(to: newPath, conflict, withContents: withContents, progress)
  }

  /// - Throws: a `PathFailure` if a part remains.
  func remove(
    _ path: WebPath, isPermanent: Bool, onlyEmptyFolder: Bool = false, if condition: ChangeCondition = .none,
    progress: Jobs.Progress? = nil
  ) async throws {
    let path: WebPath = try await self.source(path)
    guard path.parent != nil else { throw ChangeError.isRoot }
    guard let info = try await self.client.statIfExists(path, followsLink: false) else { throw ChangeError.missing }
    try await self.locks.during(DAVLocks.Change(to: path, changesName: true)) {
      await self.saves.prepareToVacate(path, by: info)
      if onlyEmptyFolder, info.type != .symbolicLink {
        try await self.require(condition, at: path)
        try await self.trees.discardEmptyFolder(path, progress: progress)
      } else if condition != .none, info.type == .file, !isPermanent {
        guard condition.holds(for: info) else { throw ChangeError.conditionFailed }
        // Check the version once more in the removal itself.
        try await self.trees.discard(RemotePath(text: path.text), ifStill: info)
      } else {
        try await self.require(condition, at: path)
        if let failure = await self.trees.remove(path, isPermanent: isPermanent, progress: progress) { throw failure }
      }
      self.noteVacated(path, by: info)
    }
  }

  /// Runs another change of a file, such as a restoration or new properties, with the stored path.
  func change<Result>(_ path: WebPath, _ body: (WebPath) async throws -> Result) async throws -> Result {
    let path: WebPath = try await self.source(path)
    let isNew: Bool = try await self.client.statIfExists(path, followsLink: false) == nil
    return try await self.locks.during(DAVLocks.Change(to: path, changesName: isNew)) { try await body(path) }
  }

  // MARK: Shared steps

  /// The stored path of the file that the caller wants to change.
  func source(_ path: WebPath) async throws -> WebPath {
    self.hasStoredNames ? path : try await self.names.stored(path)
  }

  /// Refuses a new name that exists, or is being made, in another Unicode form. The change must have begun.
  func requireNoOtherForm(_ change: DAVLocks.Change) async throws {
    guard !self.locks.table.isChangingOtherForm(before: change), try await self.names.stored(change.path) == change.path
    else { throw ChangeError.nameTaken }
  }

  func require(_ condition: ChangeCondition, at path: WebPath) async throws {
    guard condition != .none else { return }
    let present: FileInfo? = try await self.client.statIfExists(self.names.stored(path))
    guard condition.holds(for: present) else { throw ChangeError.conditionFailed }
  }

  /// The stored path that a new file gets, and the file that it replaces.
  func target(
    _ wanted: WebPath, _ conflict: NameConflict, isDirectory: Bool = false, followsLink: Bool = false
  ) async throws -> (path: WebPath, present: FileInfo?) {
    let path: WebPath = try await self.names.stored(wanted)
    let parent: WebPath = path.parent ?? .root
    guard let present = try await self.client.statIfExists(path, followsLink: followsLink) else {
      guard try await self.client.statIfExists(parent)?.type == .directory else { throw ChangeError.parentMissing }
      // A save keeps the stored spelling, because versions and links belong to it.
      return (self.saves.formerFiles?.spelling(of: path) ?? path, nil)
    }
    if conflict == .replace, present.type == .credential { throw BlocktreeError.destinationIsCredential(path.text) }
    if conflict == .replace { return (path, present) }
    guard conflict == .keepBoth, let name = path.name else { throw ChangeError.nameTaken }
    for number in 2...Self.nameNumberMax {
      let other: WebPath = try await self.names.stored(
        parent.appending(NameConflict.numbered(name, number, isDirectory: isDirectory)))
      if try await self.client.statIfExists(other, followsLink: false) == nil { return (other, nil) }
    }
    throw ChangeError.nameTaken
  }

  func noteVacated(_ path: WebPath, by info: FileInfo) {
    self.locks.table.removeLocks(atOrBelow: path)
    self.saves.formerFiles?.add(info, at: path)
  }
}

extension WebSite {
  /// The changes of a person on the page, who holds no locks.
  var changes: FileChanges {
    var changes: FileChanges = self.changes(lockTokens: [], formerFiles: nil)
    changes.hasStoredNames = true
    return changes
  }

  func changes(lockTokens: [String], formerFiles: FormerFiles?) -> FileChanges {
    var client: Client = self.client
    // Only programs save a file by removing it, and renaming another one to its name.
    if formerFiles != nil { client.origin = RequestOrigin() }
    return FileChanges(
      trees: WebTrees(client: client, note: self.trees.note), names: self.names,
      locks: LockCheck(table: self.locks, tokens: lockTokens, client: self.client),
      saves: ProgramSaves(client: self.client, names: self.names, formerFiles: formerFiles))
  }
}

extension RequestContent {
  @Sendable func send(to file: FileWriter) async throws {
    var received: UInt64 = 0
    try await self.forEach { part in
      received += UInt64(part.readableBytes)
      try await file.write(Array(part.readableBytesView))
    }
    // Some proxies drop the chunks, and pass on a complete request without them.
    guard received >= self.expectedByteCount ?? 0 else { throw Incomplete() }
  }
}

extension Client {
  /// The file at a path; nil if nothing exists there.
  func statIfExists(_ path: WebPath, followsLink: Bool = true) async throws -> FileInfo? {
    do {
      return try await self.stat(path.text, followsLink: followsLink)
    } catch let error as BlocktreeError where error.reason == .notFound || error.reason == .notDirectory {
      return nil
    }
  }
}
