// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE
private import Glibc
private import Synchronization
internal import Trust

// If the mount uses a cache, recent answers of the domain can answer the kernel's requests.
extension MountedTree {
  /// Changes the cache. `change` also gets the present time.
  @discardableResult
  func withMetadataCache<Result: Sendable>(
    _ change: (inout MetadataCache, ContinuousClock.Instant) -> Result
  ) -> Result {
    let (result, byteCount) = self.state.withLock { state in
      let former = state.metadataCache.byteCount
      let result = change(&state.metadataCache, .now)
      return (result, state.metadataCache.byteCount - former)
    }
    if byteCount != 0 { self.cacheMemoryUsage.add(byteCount) }
    return result
  }

  /// Describes a file, from the cache if possible.
  func infoUsingCache(at node: FUSENode) async throws -> (info: FileInfo, asked: ContinuousClock.Instant) {
    await self.waitForWrites(node)
    let asked = ContinuousClock.now
    let known = self.state.withLock { state in
      state.nodes.file(node).flatMap { state.metadataCache.info(of: $0, at: asked) }
    }
    if let known { return known }
    let info = try await self.describe(node)
    self.withMetadataCache { $0.recordInfo(info, asked: asked, at: $1) }
    return (info, asked)
  }

  /// The cached entry of a name; nil if the domain must be asked.
  ///
  /// - Throws: ENOENT if the name is known not to exist.
  func cachedEntry(at place: EntryName) async throws -> FUSEEntry? {
    guard self.kernelCachePolicy.allowsCaching else { return nil }
    var answer = self.cachedAnswer(place)
    // The file may have been written through another name.
    if case .file(let info, _, _)? = answer, let node = self.state.withLock({ $0.nodes.node(of: info.id) }),
      self.hasUnflushedWrites(node)
    {
      await self.waitForWrites(node)
      answer = self.state.withLock { $0.metadataCache.answer(place, at: .now) }
    }
    switch answer {
    case nil: return nil
    case .notFound?: throw MountErrno(ENOENT)
    case .file(let info, let named, let described)?:
      let target = info.type == .symbolicLink ? try await self.linkTarget(info, try self.path(of: place)) : nil
      return self.entryForReply(info, at: place, asked: named, described: described, linkTarget: target)
    }
  }

  private func cachedAnswer(_ place: EntryName) -> MetadataCache.CachedLookup? {
    let parent = self.state.withLock { $0.nodes.entryName(of: place.directory)?.directory }
    let (answer, isListed) = self.withMetadataCache { known, now in
      let answer = known.answer(place, at: now)
      return (answer, known.startsPrefetch(in: place.directory, below: parent, isKnown: answer != nil, at: now))
    }
    if isListed { self.backgroundWork.start { await self.prefetchListing(place.directory) } }
    return answer
  }

  // MARK: Changes

  func dropFromMetadataCache(_ node: FUSENode) {
    guard self.kernelCachePolicy.allowsCaching, let file = self.state.withLock({ $0.nodes.file(node) }) else { return }
    self.withMetadataCache { $0.forgetDescription(of: file, at: $1) }
  }

  /// Removes the description of the file with this name from the metadata cache. The name itself stays cached.
  func dropFromMetadataCache(fileAt place: EntryName) {
    self.withMetadataCache { $0.forgetDescription(ofFileAt: place, now: $1) }
    if let node = self.state.withLock({ $0.nodes.node(at: place) }) { self.dropFromMetadataCache(node) }
  }

  private func dropPathFromCache(to node: FUSENode) {
    var node = node
    for _ in 0..<TreePath.byteCountMax {
      guard let place = self.state.withLock({ $0.nodes.entryName(of: node) }) else { return }
      self.withMetadataCache { $0.forget(place, at: $1) }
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
        self.dropFromMetadataCache(fileAt: place)
        self.withMetadataCache { $0.forget(place, at: $1) }
      }
      // Another client may have replaced any directory on the path.
      if !operation.changesSomething || [ENOENT, ESTALE, ENOTDIR].contains(failure.errorNumber) {
        self.dropPathFromCache(to: node)
      }
    }
    // Size and times of the directories have changed.
    for (_, directory) in names { self.dropFromMetadataCache(directory) }
    switch operation {
    case .setxattr, .removexattr, .fallocate: self.dropFromMetadataCache(node)
    case .link(let existing, _) where failure != nil: self.dropFromMetadataCache(existing)
    default: if failure != nil { self.dropFromMetadataCache(node) }
    }
  }

  /// Refreshes cached data after a program has taken a lock: it must see everything written before the lock was
  /// released. This includes names, contents that this machine has read before, and memory-mapped files.
  func refreshAfterLocking(_ node: FUSENode, by file: ReopenableFile<Tree.File>) async throws {
    if let directory = self.state.withLock({ $0.nodes.entryName(of: node)?.directory }) {
      self.withMetadataCache { $0.forgetNames(of: directory, at: $1) }
    }
    self.dropFromMetadataCache(node)
    let asked = ContinuousClock.now
    // Without pages, only the size matters. That of a mere lock file is usually leased.
    let unread = self.state.withLock { $0.nodes.hasPages(of: node) ? nil : $0.nodes.file(node) }
    let leased = unread.flatMap { self.tree.leases?.cachedInfo(of: $0) }
    let info = if let leased { leased } else { try await file.use { try await $0.describe() } }
    self.recordNewVersion(info)
    self.withMetadataCache { $0.recordInfo(info, asked: asked, at: $1) }
    if self.state.withLock({ $0.nodes.mayHavePages(of: node, otherThan: VersionStamp(info)) }) {
      await self.dropKernelPages(of: node)
    } else if self.kernelCachePolicy.allowsCaching {
      // The kernel has the right pages, but its attributes may be older.
      await self.notifyKernel(.attributes(node))
    }
    await self.notifyKernelOfGrowth(of: node)
  }
}
