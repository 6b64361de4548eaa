// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE
private import Glibc
private import Support
internal import Trust

// With a cache time, the mount itself tells the cache of answers and changes: see `TimedLeases`.
extension MountedTree {
  /// Calls `body` if the mount has a cache time.
  func withTimedLeases(of directory: FUSENode, _ body: (TimedLeases, DirectoryReference) -> Void) {
    if let timedLeases, let reference = self.reference(to: directory) { body(timedLeases, reference) }
  }

  /// Describes a file, from the cache if possible.
  func infoUsingCache(
    at node: FUSENode, withoutWritesOf writer: Opening? = nil
  ) async throws -> (info: FileInfo, asked: ContinuousClock.Instant) {
    await self.waitForWrites(node, except: writer)
    let asked = ContinuousClock.now
    if let timedLeases, let known = self.state.withLock({ $0.nodes.file(node) }).flatMap(timedLeases.info) {
      return known
    }
    let info = try await self.describe(node, withoutWritesOf: writer)
    self.timedLeases?.record(info, asked: asked)
    return (info, asked)
  }

  /// Lists a whole directory in the background if programs look up its names one by one; see ``ListingPrefetch``.
  func prefetchIfUseful(_ node: FUSENode, isNameCached: Bool) {
    self.withTimedLeases(of: node) { leases, directory in
      guard let id = leases.startPrefetch(of: directory, isNameCached: isNameCached) else { return }
      self.backgroundWork.start {
        await self.cache.prefetch(id) { cursor in
          let page: DirectoryPage = try await self.listPage(of: node, after: cursor)
          return page.isStale ? nil : page
        }
      }
    }
  }

  // MARK: Moves to other disks

  /// Call this after a successful request.
  func updateReadFiles(after request: FUSERequest) {
    guard self.timedLeases != nil, !self.options.isReadOnly else { return }
    let (operation, node, thread) = (request.operation, request.node, request.callingThreadID)
    if operation.changesSomething {
      var names: [EntryName?] = [self.state.withLock { $0.nodes.entryName(of: node) }]
      if let name = operation.name { names.append(try? self.entryName(name, in: node)) }
      if case .rename(_, let directory, let name, _) = operation {
        names.append(try? self.entryName(name, in: directory))
      }
      for case let name? in names { self.state.withLock { $0.readFiles.forget(name) } }
    } else if case .open = operation {
      self.state.withLock { state in
        // The time of a deferred file is an estimate.
        guard let name = state.nodes.entryName(of: node), let info = state.files.latestInfo(node), info.version > 0
        else { return }
        state.readFiles.record(ReadFiles.Read(of: info, by: thread), of: name)
      }
    }
  }

  /// Throws ESTALE if the calling program has read other content than the name has now, or if the last reader got
  /// content that was already outdated; see ``ReadFiles``.
  func requireUnchangedSinceRead(_ place: EntryName, by thread: UInt32) async throws {
    let reads: [ReadFiles.Read] = self.state.withLock { $0.readFiles.reads(of: place) }
    let own: ReadFiles.Read? = reads.last(where: { Glibc.access("/proc/\(thread)/task/\($0.thread)", F_OK) == 0 })
    guard let read = own ?? reads.last else { return }
    let present: FileInfo = try await self.tree.describe(try self.path(of: place))
    if read.saw(present) { return }
    guard own != nil || read.isLater(than: present) else { return }
    self.state.withLock { $0.readFiles.recordRefusal(after: read, of: place) }
    throw MountErrno(ESTALE, "the file has newer content than a program has read")
  }

  // MARK: Changes

  /// - Parameter info: nil if the change has removed the name.
  func cacheChange(of place: EntryName, to info: FileInfo?, asked: ContinuousClock.Instant) {
    self.withTimedLeases(of: place.directory) { $0.recordChange(of: place.name, in: $1, to: info, asked: asked) }
  }

  func dropFromCache(name place: EntryName) {
    self.withTimedLeases(of: place.directory) { $0.forget(place.name, in: $1) }
  }

  func dropFromCache(_ node: FUSENode) {
    guard let timedLeases, let file = self.state.withLock({ $0.nodes.file(node) }) else { return }
    timedLeases.forgetDescription(of: file)
  }

  /// Forgets the description of the file with this name. The name itself stays cached.
  func dropFromCache(fileAt place: EntryName) {
    guard let timedLeases else { return }
    if let info = self.leasedInfo(at: place) ?? nil { timedLeases.forgetDescription(of: info.id) }
    if let node = self.state.withLock({ $0.nodes.node(at: place) }) { self.dropFromCache(node) }
  }

  private func dropPathFromCache(to node: FUSENode) {
    var node = node
    for _ in 0..<TreePath.byteCountMax {
      guard let place = self.state.withLock({ $0.nodes.entryName(of: node) }) else { return }
      self.dropFromCache(name: place)
      node = place.directory
    }
  }

  /// Forgets cached data that a request has changed, if the answer does not describe the result. After a failure,
  /// forgets everything that the request used: the change may have been made, or the cached data may have been wrong.
  func dropChangedFromCache(by request: FUSERequest, failure: MountErrno?) {
    guard self.kernelCachePolicy.allowsCaching else { return }
    let (operation, node) = (request.operation, request.node)
    if case .lookup = operation {
      if let failure, [ESTALE, ENOTDIR].contains(failure.errorNumber) { self.dropPathFromCache(to: node) }
      return
    }
    var names = operation.name.map { [($0, node)] } ?? []
    if case .rename(_, let directory, let newName, _) = operation { names.append((newName, directory)) }
    if let failure {
      guard operation.changesSomething || [ENOENT, ESTALE, ENOTDIR].contains(failure.errorNumber) else { return }
      for place in names.compactMap({ try? self.entryName($0.0, in: $0.1) }) {
        self.dropFromCache(fileAt: place)
        self.dropFromCache(name: place)
      }
      // Another client may have replaced any directory on the path.
      if !operation.changesSomething || [ENOENT, ESTALE, ENOTDIR].contains(failure.errorNumber) {
        self.dropPathFromCache(to: node)
      }
    }
    // Size and times of the directories have changed.
    for (_, directory) in names { self.dropFromCache(directory) }
    switch operation {
    case .setxattr, .removexattr, .fallocate: self.dropFromCache(node)
    case .link(let existing, _) where failure != nil: self.dropFromCache(existing)
    default: if failure != nil { self.dropFromCache(node) }
    }
  }

  /// Refreshes cached data after a program has taken a lock: it must see everything written before the lock was
  /// released. This includes names, contents that this machine has read before, and memory-mapped files.
  func refreshAfterLocking(_ node: FUSENode, by file: ReopenableFile<Tree.File>) async throws {
    if let directory = self.state.withLock({ $0.nodes.entryName(of: node)?.directory }) {
      self.withTimedLeases(of: directory) { $0.forgetContents(of: $1) }
    }
    self.dropFromCache(node)
    let asked = ContinuousClock.now
    // Without pages, only the size matters. That of a mere lock file is usually leased.
    let unread = self.state.withLock { $0.nodes.hasPages(of: node) ? nil : $0.nodes.file(node) }
    let leased = unread.flatMap { self.tree.leases?.cachedInfo(of: $0) }
    let info = if let leased { leased } else { try await file.use { try await $0.describe() } }
    self.recordNewVersion(info)
    self.timedLeases?.record(info, asked: asked)
    if self.state.withLock({ $0.nodes.mayHavePages(of: node, otherThan: VersionStamp(info)) }) {
      await self.dropKernelPages(of: node)
    } else if self.kernelCachePolicy.allowsCaching {
      // The kernel has the right pages, but its attributes may be older.
      await self.notifyKernel(.attributes(node))
    }
    await self.notifyKernelOfGrowth(of: node)
  }
}
