// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
package import FUSE
private import Glibc
package import Pacing
internal import Support
package import Trust

/// Options of a mounted tree.
package struct MountedTreeOptions: Sendable {
  /// The mounted directory of the domain.
  package var mountedDirectory: TreePath
  /// The mount point, as an absolute path of this machine.
  package var mountPoint: [UInt8]
  package var ownership: Ownership
  /// Whether the mount is read-only.
  package var isReadOnly: Bool
  /// Whether files belong to users of this machine, and can have all types that its kernel knows. Then the kernel must
  /// check permissions; see ``FUSEMount/Options/kernelChecksPermissions``.
  package var storesLocalOwners = false
  /// Whether programs with set-id bits run as their owners or groups.
  package var obeysSetID = false
  /// Whether this machine reads everything with its own keys, so that no process checks permissions.
  package var decryptsLocally = false
  /// Whether `close` returns before the written data is stored.
  package var closesBeforeStoring = false
  /// How long the kernel and this mount may cache names and attributes; zero to ask the domain each time.
  package var cacheTime: Duration
  package var cacheSize: MemoryCacheSize
  /// Other mounts that show the same files; nil for a read-only mount.
  package var mountsOfSameFiles: SiblingMounts?

  package init(
    root: TreePath, folder: [UInt8], ownership: Ownership, isReadOnly: Bool = false, cacheTime: Duration = .zero,
    cacheSize: MemoryCacheSize = .standard
  ) {
    self.mountedDirectory = root
    self.mountPoint = folder
    self.ownership = ownership
    self.isReadOnly = isReadOnly
    self.cacheTime = cacheTime
    self.cacheSize = cacheSize
  }
}

/// A directory of a domain as a folder. The mount answers each request of the kernel by asking the domain, or from
/// memory if a lease or ``MountedTreeOptions/cacheTime`` permits that.
///
/// Writes of a program are buffered for up to a second, together with the mode and times that it sets meanwhile. When
/// the program closes the file or calls `fsync`, the call stores them and reports errors. With
/// ``MountedTreeOptions/closesBeforeStoring``, `close` does not wait for that. Where space is scarce, nothing is
/// buffered: see ``KnownFreeSpace``. Other changes are durable when the call returns.
package final class MountedTree<Tree: DomainTree>: FUSEFilesystem {
  typealias Opening = OpenFiles<Tree.File>.Opening
  typealias EntryName = NodeTable.EntryName

  struct State: Sendable {
    var nodes: NodeTable
    var files = OpenFiles<Tree.File>()
    var locks = LockTable<Tree.File>()
    var recentLookups = RecentLookupAttributes()
    var deferredLookupErrors = DeferredLookupErrors()
    var openRetries: OpenRetries = OpenRetries()
    var retriedReads: RetriedReads<Tree.File> = RetriedReads()
    var readFiles: ReadFiles = ReadFiles()
    var accessListCache = AccessListInheritanceCache()
    var directories: [FUSEHandle: OpenDirectoryListing] = [:]
    var directoryNodes: [FUSEHandle: FUSENode] = [:]
    private var lastHandle: UInt64 = 0

    init(_ nodes: NodeTable) { self.nodes = nodes }

    mutating func nextHandle() -> FUSEHandle {
      self.lastHandle += 1
      return FUSEHandle(rawValue: self.lastHandle)
    }
  }

  let tree: Tree
  let options: MountedTreeOptions
  let backgroundWork: BackgroundWork
  let linkTranslator: LinkTargetTranslator
  let kernelCachePolicy: KernelCachePolicy
  /// Names and descriptions. Empty unless the tree has leases, or the mount has a cache time.
  let cache: SharedLeaseCache
  /// Nil without a cache time.
  let timedLeases: TimedLeases?
  /// Nil if the kernel caches nothing under leases.
  let kernelLeases: KernelLeases?
  /// Written bytes that are not stored yet.
  let pendingWriteByteCount: MemoryUsage
  let writeBatchBudget: WriteBatch.Budget = WriteBatch.Budget()
  /// Memory for cached data of the domain: contents that were read ahead, small files, directory listings, names and
  /// attributes.
  let cacheMemoryUsage: MemoryUsage
  let state: Mutex<State>
  let notifyKernel: @Sendable (FUSENotification) async -> Void
  let pendingRenames = PendingRenames()
  let restoreExclusion: RestoreExclusion = RestoreExclusion()
  let replacementExclusion: RestoreExclusion = RestoreExclusion()
  let pendingReleases: PendingCloses<FUSENode> = PendingCloses()
  let sharedMemoryClaims: SharedMemoryClaims
  let writePacer: Pacer
  let lostWrites: SharedLostWrites
  let outageRetry: OutageRetry
  let freeSpace: FreeSpaceMonitor
  /// Progress of the requests that are not answered yet.
  private let progress = Mutex<[UInt64: AwaitedTransferProgress]>([:])
  let log: @Sendable (String) -> Void

  /// - Parameters:
  ///   - backgroundWork: finishes work that programs do not wait for.
  ///   - kernelCache: the kernel's cache, if it may keep the data that the tree's leases cover.
  ///   - writePacer: measures the link to the domain.
  ///   - tellKernel: notifies the kernel of changes that it did not make, and returns when it has processed them.
  ///   - note: called with each error that a person may have to look into, with the path of the file.
  package init(
    _ tree: Tree, _ options: MountedTreeOptions, _ backgroundWork: BackgroundWork,
    kernelCache: (any KernelCache)? = nil, writePacer: Pacer = Pacer(),
    tellKernel: @escaping @Sendable (FUSENotification) async -> Void, note: @escaping @Sendable (String) -> Void
  ) {
    self.tree = tree
    self.options = options
    self.writePacer = writePacer
    self.lostWrites = tree.deferredChanges?.lostWrites ?? SharedLostWrites()
    self.outageRetry = tree.deferredChanges?.outageRetry ?? OutageRetry()
    self.freeSpace = tree.deferredChanges?.freeSpace ?? FreeSpaceMonitor(tree, options.cacheSize, backgroundWork)
    self.backgroundWork = backgroundWork
    self.pendingWriteByteCount = MemoryUsage(max: options.cacheSize.pendingWriteByteCountMax)
    self.kernelLeases = tree.leases.flatMap { leases in kernelCache.map { KernelLeases(leases, $0) } }
    self.cache = tree.leases?.cache ?? SharedLeaseCache(options.cacheSize)
    self.timedLeases = TimedLeases(options.cacheTime, in: self.cache)
    self.cacheMemoryUsage = self.cache.memoryUsage
    self.kernelCachePolicy = KernelCachePolicy(options.cacheTime, judges: options.storesLocalOwners)
    self.linkTranslator = LinkTargetTranslator(root: options.mountedDirectory, folder: options.mountPoint)
    self.state = Mutex(State(NodeTable(root: options.mountedDirectory)))
    self.notifyKernel = tellKernel
    self.sharedMemoryClaims = SharedMemoryClaims(log: note)
    self.log = note
  }

  /// Maintains open files every second until the task is cancelled. Stores written bytes, tells the domain about files
  /// that stay open, opens files again that were lost with their process, and drops contents that were read ahead but
  /// not used.
  package func flushAndRecoverPeriodically() async {
    while (try? await Task.sleep(for: MountLimits.writeBufferingTime)) != nil {
      self.tree.leases?.prefetcher.dropUnusedContents()
      await self.endRetries(expiredAt: .now)
      let begin = ContinuousClock.now - MountLimits.writeBufferingTime
      for opening in self.state.withLock({ $0.files.all }) {
        if opening.writes.hasWritesOrFailure { await opening.writes.startStoringIfIdle() }
        opening.formerContent?.dropIfOld()
        if opening.file.isOpenInDomain {
          await opening.reader.dropIdlePieces()
          opening.file.reopenIfLost()
        } else if opening.openedAt < begin {
          opening.file.openInBackground()
        }
      }
      for holder in self.state.withLock({ $0.locks.all }) { holder.file.recoverLocksIfNeeded() }
    }
  }

  /// Stores all writes and closes all files. Call this when the kernel sends no more requests.
  package func close() async {
    self.outageRetry.stop()
    await self.endRetries(expiredAt: nil)
    let (openings, holders) = self.state.withLock { state in
      defer { (state.files, state.locks) = (OpenFiles(), LockTable()) }
      return (state.files.all, state.locks.all)
    }
    await withDiscardingTaskGroup { group in
      for opening in openings { group.addTask { await self.close(opening) } }
      for holder in holders where holder.isOpenedOnlyForLocks { group.addTask { await holder.file.closeInDomain() } }
    }
  }

  package func forget(_ nodes: [FUSEForgottenNode]) {
    self.state.withLock { state in
      for node in nodes { state.nodes.forget(node) }
    }
  }

  package func transferCounter(ofRequest unique: UInt64) -> UInt64 {
    self.progress.withLock { $0[unique] }?.connectionByteCount ?? 0
  }

  /// Handles a request, and tracks the progress of its transfers meanwhile.
  func withProgressTracking<Result>(_ request: FUSERequest, _ body: () async -> Result) async -> Result {
    let progress = AwaitedTransferProgress()
    self.progress.withLock { $0[request.unique] = progress }
    defer { _ = self.progress.withLock { $0.removeValue(forKey: request.unique) } }
    return await AwaitedTransferProgress.$current.withValue(progress, operation: body)
  }

  package func reply(to request: FUSERequest) async -> FUSEReply {
    let reply = await self.withProgressTracking(request) {
      guard let kernelLeases else { return await self.answer(request) }
      return await kernelLeases.answering(request) { await self.answer(request) }
    }
    self.state.withLock { state in
      state.openRetries.record(reply, to: request.callingThreadID)
      switch reply {
      case .opened(let file), .created(_, let file): state.files.recordOpener(request.callingThreadID, of: file.handle)
      case .attributes(let attributes, _): state.nodes.recordAttributes(attributes, of: request.node)
      default: break
      }
    }
    switch reply {
    case .opened(let file), .created(_, let file): self.recordWriter(of: file.handle, request)
    default: break
    }
    return reply
  }

  package func immediateReply(to request: FUSERequest) -> FUSEReply? {
    self.tree.leases == nil ? nil : self.replyFromMemory(to: request)
  }

  /// Nil if more work is needed. It is safe to call this again for the same request.
  private func replyFromMemory(to request: FUSERequest) -> FUSEReply? {
    let now = ContinuousClock.now
    let failure = self.state.withLock { state in
      state.files.recordRequest(request.node, by: request.callingThreadID, at: now)
      return state.deferredLookupErrors.takeFailure(for: request, at: now)
    }
    if let failure { return self.failureReply(request, failure) }
    if let attributes = self.recentlyFoundAttributes(request) { return .attributes(attributes, validFor: .zero) }
    guard self.tree.leases != nil, case .lookup(let name) = request.operation,
      let place = try? self.entryName(name, in: request.node), !self.isRetriedLookup(place, by: request.callingThreadID)
    else { return nil }
    guard let info = self.leasedInfo(at: place) ?? nil, let entry = self.leasedEntry(info, at: place) else {
      return self.entryOfChangingDirectory(at: place).map { .entry($0) }
    }
    self.recordLookup(entry, by: request.callingThreadID)
    return .entry(entry)
  }

  private func recordLookup(_ entry: FUSEEntry, by thread: UInt32) {
    let now = ContinuousClock.now
    self.state.withLock { state in
      state.files.recordRequest(entry.node, by: thread, at: now)
      if entry.attributesValidFor == .zero { state.recentLookups.recordLookup(entry, by: thread, at: now) }
    }
  }

  private func answer(_ request: FUSERequest) async -> FUSEReply {
    if let reply = self.replyFromMemory(to: request) { return reply }
    do {
      let reply = try await self.performAfterBarriers(request)
      if case .lookup = request.operation, case .entry(let entry) = reply {
        self.recordLookup(entry, by: request.callingThreadID)
      }
      self.dropChangedFromCache(by: request, failure: nil)
      self.updateReadFiles(after: request)
      return reply
    } catch {
      self.dropChangedFromCache(by: request, failure: MountErrno(error))
      if !MountErrno.needsNoLogEntry(error) { self.logError(error, of: request.operation, request.node) }
      let number: Int32 = MountErrno(error).errorNumber
      guard number == ENOENT, self.timedLeases != nil else { return self.failureReply(request, number) }
      switch request.operation {
      // Another file may have the cached name by now. After ESTALE, the kernel looks it up and retries.
      case .setattr, .link: return .failed(ESTALE)
      default: return self.failureReply(request, number)
      }
    }
  }

  /// Attributes that the same call of a program has just found.
  private func recentlyFoundAttributes(_ request: FUSERequest) -> FUSEAttributes? {
    // With a cache, the kernel does not ask again.
    if self.kernelCachePolicy.allowsCaching { return nil }
    var node: FUSENode?
    if case .getattr(nil) = request.operation { node = request.node }
    return self.state.withLock { $0.recentLookups.takeAttributes(node, by: request.callingThreadID, at: .now) }
  }

  private func performAfterBarriers(_ request: FUSERequest) async throws -> FUSEReply {
    if self.options.isReadOnly, request.operation.changesSomething { throw MountErrno(EROFS) }
    try self.refuseSelfReplacement(from: request)
    if case .write(let write) = request.operation, !write.isFromCache {
      self.recordWriter(of: write.handle, request)
    }
    SpaceBarrier(self).prepare(for: request)
    try await SyncBarrier(self)?.wait(before: request)
    try await DeferralBarrier(self)?.wait(before: request)
    return try await RemovalBarrier(self, thread: request.callingThreadID).pass(request) {
      try await self.perform(request)
    }
  }

  private func perform(_ request: FUSERequest) async throws -> FUSEReply {
    let (operation, node, thread) = (request.operation, request.node, request.callingThreadID)
    switch operation {
    case .lookup(let name):
      let place: EntryName = try self.entryName(name, in: node)
      if let entry = await self.entryForRetry(at: place, by: thread) { return .entry(entry) }
      return .entry(try await self.lookUpOrFindPlaceholder(place, by: thread))
    case .create(let name, let mode, let flags, _):
      return try await self.create(
        self.entryName(name, in: node), mode: mode, self.newFileAttributes(by: request), flags: flags, by: thread)
    case .mknod(let name, let mode, _):
      return try await self.makeNode(self.entryName(name, in: node), mode: mode, self.newFileAttributes(by: request))
    case .mkdir(let name, let mode):
      return try await self.makeDirectory(
        self.entryName(name, in: node), mode: mode, self.newFileAttributes(by: request))
    case .symlink(let name, let target):
      return try await self.makeSymbolicLink(
        self.entryName(name, in: node), to: target, self.newFileAttributes(by: request))
    case .link(let existing, let name): return try await self.link(existing, as: self.entryName(name, in: node))
    case .unlink(let name):
      let place: EntryName = try self.entryName(name, in: node)
      try await self.requireUnchangedSinceRead(place, by: thread)
      return try await self.remove(place, .file, by: thread)
    case .rmdir(let name): return try await self.remove(self.entryName(name, in: node), .directory, by: thread)
    case .rename(let name, let directory, let newName, let options):
      return try await self.rename(
        self.entryName(name, in: node), to: self.entryName(newName, in: directory), options, by: thread)
    case .getattr(nil): return try await self.attributes(of: node, by: thread)
    case .getattr(let handle?): return try await self.attributes(of: node, through: handle)
    case .setattr(let change): return try await self.changeAttributes(node, change, by: thread)
    case .readlink: return .bytes(try await self.readLink(node))
    case .access(let mask): return try await self.checkAccess(node, mask)
    case .statfs: return try await self.filesystemStatistics(node)
    case .open(let flags, let clearsSetID):
      let reply = try await self.open(node, flags: flags, by: thread)
      if clearsSetID { try await self.clearSetID(ofOpened: node) }
      return reply
    case .read(let handle, let offset, let byteCount, _, let fillsCache):
      let opening: Opening = try self.opening(handle)
      if fillsCache { return .bytes(try await self.readPages(opening, at: offset, count: byteCount)) }
      return .bytes(try await self.read(opening, at: offset, count: byteCount))
    case .write(let write): return try await self.write(write)
    case .flush(let handle, let owner): return try await self.flush(node, handle, owner)
    case .release(let handle, _, let flock): return self.release(node, handle, flock)
    case .fsync(let handle, _):
      try await self.sync(handle)
      return .done
    case .getlk(let handle, let lock): return try await self.findConflictingLock(node, handle, lock)
    case .setlk(let handle, let lock, let waits): return try await self.setLock(node, handle, lock, waits: waits)
    case .opendir: return try await self.openDirectory(node, by: thread)
    case .readdir(let handle, let offset, let form): return try await self.list(node, handle, from: offset, form)
    case .releasedir(let handle):
      self.storeListing(nil, handle)
      self.state.withLock { $0.directoryNodes[handle] = nil }
      return .done
    // Changes of names are already durable when they are answered, or after the barrier.
    case .fsyncdir: return .done
    case .getxattr(let name): return try await self.extendedAttribute(name, of: node, by: thread)
    case .listxattr: return try await self.extendedAttributeNames(of: node, by: thread)
    case .setxattr(let name, let value, let condition):
      return try await self.changeExtendedAttribute(
        name, of: node, ExtendedAttributeChange(value, condition), by: thread)
    case .removexattr(let name): return try await self.changeExtendedAttribute(name, of: node, .remove, by: thread)
    case .fallocate(let handle, let offset, let byteCount, let mode):
      return try await self.enlarge(node, handle, offset: offset, byteCount: byteCount, mode: mode)
    case .lseek(let handle, let offset, let whence): return try await self.seek(node, handle, from: offset, whence)
    // The kernel then copies by reading and writing.
    case .copyFileRange: throw MountErrno(ENOSYS)
    }
  }

  // MARK: Paths

  /// Converts a name from the kernel to the form of the domain.
  func entryName(_ name: [UInt8], in directory: FUSENode) throws -> EntryName {
    EntryName(directory, try PathComponent(LocalNameEncoding.stored(name)))
  }

  /// The `PathAndFileID` by which the domain finds a file.
  func path(of node: FUSENode) throws -> PathAndFileID {
    try self.state.withLock { try $0.nodes.fileReference(of: node) }
  }

  func path(of place: EntryName) throws -> PathAndFileID {
    try self.state.withLock { try $0.nodes.fileReference(of: place) }
  }

  // MARK: Errors

  /// Logs an error that no program sees, or that the program did not cause.
  func logError(_ error: any Error, of operation: FUSEOperation, _ node: FUSENode) {
    self.logError(error, "\(operation.verb) \(self.pathForLog(of: node, operation.name))")
  }

  /// The path of a file, or of a name in a directory, for the log.
  func pathForLog(of node: FUSENode, _ name: [UInt8]?) -> String {
    let known = self.state.withLock { try? $0.nodes.path(of: node) }
    let path = known?.description ?? "a file without a name"
    return name.map { path + (path.hasSuffix("/") ? "" : "/") + LocalNameEncoding.stored($0) } ?? path
  }

  func logError(_ error: any Error, _ what: String) {
    let failure = MountErrno(error)
    let reason = (error is MountErrno ? failure.reason : "\(error)").map { " (\($0))" } ?? ""
    self.log("\(what): \(String(cString: strerror(failure.errorNumber)))\(reason)")
  }
}

extension FUSEOperation {
  /// Whether the operation is refused on a read-only mount.
  var changesSomething: Bool {
    switch self {
    case .create, .mknod, .mkdir, .symlink, .link, .unlink, .rmdir, .rename, .setattr, .setxattr, .removexattr, .write,
      .fallocate, .copyFileRange:
      true
    case .open(let flags, _): flags & O_ACCMODE != O_RDONLY || flags & O_TRUNC != 0
    case .lookup, .getattr, .readlink, .access, .statfs, .getxattr, .listxattr, .read, .flush, .release, .fsync, .lseek,
      .getlk, .setlk, .opendir, .readdir, .releasedir, .fsyncdir:
      false
    }
  }

  /// The name in the request's directory that the operation uses.
  var name: [UInt8]? {
    switch self {
    case .lookup(let name), .create(let name, _, _, _), .mknod(let name, _, _), .mkdir(let name, _),
      .symlink(let name, _), .link(_, let name), .unlink(let name), .rmdir(let name), .rename(let name, _, _, _):
      name
    default: nil
    }
  }

  /// The kernel's name of the operation.
  fileprivate var verb: String { Mirror(reflecting: self).children.first?.label ?? "\(self)" }
}
