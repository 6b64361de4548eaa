// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Support
internal import Trust

/// A tree that creates small files in memory, and stores each with one request; see ``DeferredChanges``. Unlike in
/// other trees, these files and some attributes of directories are not durable when a method returns.
final class DeferringTree<Base: PreparedFileTree>: DomainTree {
  typealias File = DeferringFile<Base.File>
  private typealias Directory = (info: FileInfo, expiry: ContinuousClock.Instant)

  /// How long a directory's permissions and group are used to predict the result of a creation.
  private static var directoryLifetime: Duration { .seconds(1) }
  private static var directoryCountMax: Int { 1_024 }

  private let base: Base
  private let changes: DeferredChanges
  private let ownership: Ownership
  /// The directories that this mount has recently made, or created files in.
  private let directories: Mutex<[DirectoryReference: Directory]> = Mutex([:])

  init(
    _ base: Base, _ options: MountedTreeOptions, _ backgroundWork: BackgroundWork,
    log: @escaping @Sendable (String) -> Void
  ) {
    self.base = base
    self.changes = DeferredChanges(base, options, backgroundWork, log: log)
    self.ownership = options.ownership
  }

  var leases: MountLeases? { self.base.leases }
  var ownContent: SharedOwnContent? { self.base.ownContent }
  var deferredChanges: DeferredChanges? { self.changes }

  /// Stores the changes that an operation on a path depends on, and returns the path for the domain.
  ///
  /// - Throws: if the file has not got its name, which may belong to another client's file then.
  private func stored(_ path: PathAndFileID) async throws -> PathAndFileID {
    if let info = self.changes.info(at: path) {
      try await self.changes.store(info.id)
      if let failure = self.changes.lostWrites.with({ $0.failure(ofNameless: info.id, at: path.path) }) {
        throw failure
      }
    }
    if let known = path.knownFile { try await self.changes.storeAttributes(of: .id(known.file)) }
    return self.changes.withIDs { $0.stored(path) }
  }

  // MARK: Deferring

  func open(_ path: PathAndFileID, writes: Bool, creation: FileCreation?) async throws -> File {
    let path: PathAndFileID = try await self.stored(path)
    var creation: FileCreation? = creation
    if let wanted = creation, wanted.mayBeDeferred, !wanted.mode.hasSetIDBit, wanted.unix?.mode?.hasSetIDBit != true,
      let name = self.changes.name(of: path), let owner = self.ownership.profileIdentity.path,
      let directory = try? await self.directoryIfDeferring(name.directory, containing: path)
    {
      let generation: UInt64 = directory.servedByGeneration ?? directory.id.generation
      if let id = self.changes.withIDs({ $0.take(in: generation, at: .now) }) {
        let content = DeferredContent(id, wanted, owner: owner.description, group: directory.group)
        try await self.changes.add(content, named: name, at: path)
        return DeferringFile(deferred: content.info, self.changes)
      }
      creation?.reservesIDs = true
    }
    let file: Base.File = try await self.base.open(path, writes: writes, creation: creation)
    self.changes.withIDs { $0.add(self.base.reservedIDs(of: file), at: .now) }
    return DeferringFile(file, self.changes)
  }

  /// Describes a directory; nil if a new file there must be stored at once.
  private func directoryIfDeferring(
    _ reference: DirectoryReference, containing path: PathAndFileID
  ) async throws -> FileInfo? {
    guard !self.changes.withIDs({ $0.isExhausted }), !path.hasStalePath, let parent = path.path.parent else {
      return nil
    }
    let place: PathAndFileID = PathAndFileID(parent, path.knownFile.map { .init($0.file) })
    guard try await self.changes.freeSpace.admit(byteCount: 0, in: reference, at: { place }) else { return nil }
    let info: FileInfo
    if let known = self.directories.withLock({ $0[reference] }), .now < known.expiry {
      info = known.info
    } else {
      info = try await self.base.describe(place)
      self.remember(info, as: reference)
    }
    return self.ownership.permitsProfile([.write, .execute], of: info) && info.unix?.mode?.hasSetIDBit != true
      ? info : nil
  }

  private func remember(_ info: FileInfo, as reference: DirectoryReference) {
    self.directories.withLock { directories in
      if directories.count >= Self.directoryCountMax { directories = [:] }
      directories[reference] = (info, .now + Self.directoryLifetime)
    }
  }

  func setAttributes(_ path: PathAndFileID, _ changes: AttributeChanges) async throws -> FileInfo {
    if let id = self.changes.info(at: path)?.id, let info = self.changes.change(id, { $0.set(changes) }) { return info }
    if let info = try await self.deferIfDirectory(changes, at: path) { return info }
    let isNamed: Bool = self.changes.name(of: path) != nil
    if !isNamed {
      // Files cannot be stored below a directory that is closed to its owner.
      if let mode = changes.mode, mode.rawValue & 0o100 == 0 { try await self.changes.storeAll() }
      try await self.changes.storeFiles(in: path.knownFile.map { .id($0.file) } ?? .root)
    }
    let info: FileInfo = try await self.base.setAttributes(self.stored(path), changes)
    if info.type == .directory { self.remember(info, as: isNamed || path.knownFile != nil ? .id(info.id) : .root) }
    return self.changes.shown(info)
  }

  /// Defers the times, owner and mode that programs set one by one after filling a directory. A change that takes
  /// permissions away is never deferred.
  private func deferIfDirectory(_ changes: AttributeChanges, at path: PathAndFileID) async throws -> FileInfo? {
    guard let known = path.knownFile, known.name == nil, changes.canBeDeferred,
      self.directories.withLock({ $0[.id(known.file)] }) != nil, self.changes.freeSpace.wasAmple(in: .id(known.file))
    else { return nil }
    var info: FileInfo = try await self.describe(path)
    guard self.ownership.isOwnedByProfile(info), info.mode.rawValue & 0o700 == 0o700, !changes.restricts(info),
      info.share == nil, self.ownership.permitsProfile(.write, of: info),
      !info.mode.hasSetIDBit, info.unix?.mode?.hasSetIDBit != true, self.changes.add(changes, of: known.file, at: path)
    else { return nil }
    info.apply(changes)
    self.remember(info, as: .id(known.file))
    return info
  }

  func makeDirectory(_ path: PathAndFileID, mode: FileMode, unix: UnixAttributes?) async throws -> FileInfo {
    let info: FileInfo = try await self.base.makeDirectory(self.stored(path), mode: mode, unix: unix)
    self.remember(info, as: .id(info.id))
    let made = PathAndFileID(path.path, .init(info.id), isLost: path.hasStalePath)
    self.changes.freeSpace.refresh(.id(info.id)) { made }
    // With a leased listing, the lookup before each creation needs no request.
    _ = try? await self.leases?.leasedPage(of: made, after: nil, includesInfo: false, waits: true)
    return info
  }

  // MARK: Reading

  func describe(_ path: PathAndFileID) async throws -> FileInfo {
    if let info = self.changes.info(at: path) { return info }
    return self.changes.shown(try await self.base.describe(self.changes.withIDs { $0.stored(path) }))
  }

  func read(_ path: PathAndFileID, count: Int) async throws -> FileBytes {
    let read: FileBytes = try await self.base.read(self.stored(path), count: count)
    return FileBytes(info: self.changes.shown(read.info), bytes: read.bytes)
  }

  /// Omits files that are not stored; see ``DeferralBarrier``.
  func list(_ directory: PathAndFileID, after cursor: [UInt8]?, includesInfo: Bool) async throws -> DirectoryPage {
    var page: DirectoryPage = try await self.base.list(directory, after: cursor, includesInfo: includesInfo)
    page.entries = page.entries.map(self.changes.shown)
    return page
  }

  func readSymbolicLink(_ path: PathAndFileID) async throws -> String { try await self.base.readSymbolicLink(path) }

  func extendedAttributes(_ path: PathAndFileID) async throws -> [String: [UInt8]] {
    self.changes.info(at: path) == nil ? try await self.base.extendedAttributes(self.stored(path)) : [:]
  }

  func filesystemStatus(_ path: PathAndFileID) async throws -> FilesystemStatus {
    try await self.base.filesystemStatus(self.stored(path))
  }

  // MARK: Changes that are stored at once

  func makeFile(_ path: PathAndFileID, mode: FileMode, unix: UnixAttributes?) async throws -> FileInfo {
    try await self.base.makeFile(self.stored(path), mode: mode, unix: unix)
  }

  func makeSymbolicLink(_ path: PathAndFileID, to target: String, unix: UnixAttributes?) async throws -> FileInfo {
    try await self.base.makeSymbolicLink(self.stored(path), to: target, unix: unix)
  }

  func makeLink(_ path: PathAndFileID, to existing: PathAndFileID) async throws -> FileInfo {
    self.changes.shown(try await self.base.makeLink(self.stored(path), to: self.stored(existing)))
  }

  func rename(_ path: PathAndFileID, to newPath: PathAndFileID, replaces: Bool, for request: ProgramRequest)
    async throws
  {
    try await self.base.rename(self.stored(path), to: self.stored(newPath), replaces: replaces, for: request)
  }

  func exchange(_ path: PathAndFileID, with other: PathAndFileID) async throws {
    try await self.base.exchange(self.stored(path), with: self.stored(other))
  }

  func remove(_ path: PathAndFileID, _ kind: RemovalKind, for request: ProgramRequest) async throws {
    try await self.base.remove(self.stored(path), kind, for: request)
  }

  func truncate(_ path: PathAndFileID, to size: UInt64) async throws -> FileInfo {
    self.changes.shown(try await self.base.truncate(self.stored(path), to: size))
  }

  func empty(_ name: PathAndFileID, expecting file: FileID) async throws -> FileInfo {
    let former: PathAndFileID = try await self.stored(PathAndFileID(name.path, .init(file)))
    return self.changes.shown(try await self.base.empty(self.stored(name), expecting: former.knownFile?.file ?? file))
  }

  func replaceByEmpty(_ path: PathAndFileID) async throws { try await self.base.replaceByEmpty(self.stored(path)) }

  func changeExtendedAttribute(
    _ name: String, of path: PathAndFileID, _ change: ExtendedAttributeChange
  ) async throws -> FileInfo {
    self.changes.shown(try await self.base.changeExtendedAttribute(name, of: self.stored(path), change))
  }

  func reopenWithoutLocks(_ path: PathAndFileID, writes: Bool, after former: File) async throws
    -> File
  {
    guard let opening = former.opening else { return try await self.open(path, writes: writes, creation: nil) }
    return DeferringFile(
      try await self.base.reopenWithoutLocks(self.stored(path), writes: writes, after: opening), self.changes)
  }
}
