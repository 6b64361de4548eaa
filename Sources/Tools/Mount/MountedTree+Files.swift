// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE
private import Glibc
private import Support
internal import Trust

extension MountedTree {
  // MARK: Opening

  func create(_ place: EntryName, mode: UInt32, _ unix: UnixAttributes?, flags: Int32, by thread: UInt32) async throws
    -> FUSEReply
  {
    let path = try self.path(of: place)
    let mode = self.modeInDomain(mode, isDirectory: false)
    var creation = FileCreation(
      mode: self.modeUntilGroupKnown(mode, in: place.directory), unix: unix, isExclusive: flags & O_EXCL != 0)
    creation.process = try CallingProgram.id(ofThread: thread)
    creation.mayBeDeferred = flags & (O_EXCL | O_TRUNC) != 0 && flags & (O_APPEND | O_DSYNC) == 0
    if let node = self.state.withLock({ $0.nodes.node(at: place) }) { await self.waitForWrites(node) }
    let asked = ContinuousClock.now
    var file: Tree.File
    var writes = true
    do {
      file = try await self.tree.open(path, writes: true, creation: creation)
    } catch let error as BlocktreeError where error.reason == .permissionDenied && !flags.allowsWriting {
      // Another client has just created the file, and this program may only read it.
      (file, writes) = (try await self.tree.open(path, writes: false, creation: nil), false)
    }
    do {
      let found: FileInfo = file.infoAtOpening
      var info: FileInfo = found
      if flags & O_TRUNC != 0, info.size > 0 || writes && FormerContentKeeper(self).takesOwnership(byEmptying: info) {
        try await RemovalBarrier(self, thread: thread).wait(toDiscard: info.id)
        // The kernel did not know that the name exists.
        if writes, LargeFileEmptier<Tree>.applies(to: found),
          self.state.withLock({ $0.nodes.node(of: found.id) }) == nil
        {
          await file.close()
          let empty: FileInfo = try await self.tree.empty(path, expecting: found.id)
          file = try await self.tree.open(
            PathAndFileID(path.path, .init(empty.id), isLost: path.hasStalePath), writes: true, creation: nil)
          info = file.infoAtOpening
        } else {
          info = try await file.truncate(to: 0, as: OpenFileChange())
        }
      }
      // Set the final access rules only if this call has created the file, not another machine.
      if creation.isExclusive || self.isProbablyNew(found, creation) {
        info = try await self.finishCreation(info, mode: mode, at: place)
      }
      self.cacheChange(of: place, to: info, asked: asked)
      let entry = self.entryForReply(info, at: place, asked: asked)
      return .created(entry, self.registerOpening(file, entry.node, info, writes: writes, flags: flags))
    } catch {
      self.backgroundWork.start { [file] in await file.close() }
      throw error
    }
  }

  func open(_ node: FUSENode, flags: Int32, by thread: UInt32) async throws -> FUSEReply {
    if flags.allowsWriting {
      await self.state.withLock { $0.retriedReads.end(by: thread) }?.file.close()
      return try await self.openNamedFile(node, flags: flags, by: thread)
    }
    return try await self.openingReplacedFile(node, by: thread) {
      try await self.openNamedFile(node, flags: flags, by: thread)
    } useHeld: {
      .opened(self.registerOpening($0, node, $0.infoAtOpening, writes: false, flags: flags))
    }
  }

  /// Throws ESTALE if the file has lost its name.
  private func openNamedFile(_ node: FUSENode, flags: Int32, by thread: UInt32) async throws -> FUSEReply {
    if flags.allowsWriting, let file = self.state.withLock({ $0.nodes.file(node) }),
      self.lostWrites.with({ $0.removePlaceholder(of: file) })
    {
      // The kernel tries again, finds the name free, and creates the file.
      throw MountErrno(ESTALE)
    }
    do {
      let opened = try await self.opened(node, flags: flags, by: thread)
      if flags & O_ACCMODE != O_WRONLY, flags & O_TRUNC == 0 {
        try self.refuseOnceIfShrunk(node, opened.handle, by: thread)
        await self.notifyKernelOfGrowth(of: node)
      }
      return .opened(opened)
    } catch let error as BlocktreeError where error.reason == .notFound {
      // Report the same error as if another file had the name, which can happen at any moment.
      throw MountErrno(ESTALE)
    }
  }

  /// Closes a new opening and throws ESTALE if the kernel has too large a size. No notification makes a file shorter,
  /// but the lookup before the kernel's second attempt does.
  private func refuseOnceIfShrunk(_ node: FUSENode, _ handle: FUSEHandle, by thread: UInt32) throws(MountErrno) {
    let needsLookup = self.state.withLock { state in
      guard let size = state.files.latestInfo(node)?.size else { return false }
      return size < state.nodes[kernelSizeOf: node].expected && state.openRetries.canRetry(thread)
    }
    guard needsLookup, !self.hasUnflushedWrites(node) else { return }
    // The kernel keeps its pages if opening fails.
    self.state.withLock { $0.nodes.recordCachedContents(nil, of: node) }
    _ = self.release(node, handle, nil)
    throw MountErrno(ESTALE)
  }

  private func opened(_ node: FUSENode, flags: Int32, by thread: UInt32) async throws -> FUSEOpenReply {
    if flags.allowsWriting { try await self.restoreExclusion.beginOpening(node) }
    defer { if flags.allowsWriting { self.restoreExclusion.endOpening(node) } }
    try await self.replacementExclusion.beginOpening(node)
    defer { self.replacementExclusion.endOpening(node) }
    // Store pending changes first: they may include the mode that decides about this request.
    await self.waitForWrites(node)
    if !flags.allowsWriting, flags & O_APPEND == 0, !self.state.withLock({ $0.files.isOpenForAppending(node) }) {
      if let opened = self.openCached(node) { return opened }
      if let opened = try await self.openSmallFile(node) { return opened }
    }
    let asked = ContinuousClock.now
    var file: Tree.File =
      if flags.allowsWriting, self.timedLeases != nil, self.state.withLock({ $0.openRetries.canRetry(thread) }) {
        try await self.openForWritingAtCachedPath(node)
      } else {
        try await self.open(node, writes: flags.allowsWriting)
      }
    do {
      var info = file.infoAtOpening
      // Databases open their journals for reading, too. An emptied journal must never come back.
      let formerContent: FormerContent? =
        flags & O_TRUNC != 0 || flags & O_ACCMODE == O_WRONLY ? FormerContent(self.cacheMemoryUsage) : nil
      if flags & O_TRUNC != 0 {
        await self.waitForWrites(node)
        let keeper: FormerContentKeeper<Tree> = FormerContentKeeper(self)
        let limits: [SpaceLimit] = await keeper.scarceLimits(of: node, info)
        // After ESTALE, the kernel opens the name again, and gets the empty file.
        if try await self.trashContentBeforeTruncating(of: node, info, isRequired: keeper.exceedsOwnQuota(info, limits))
        {
          throw MountErrno(ESTALE)
        }
        try await keeper.requireRoomToRestore(file, info, within: limits)
        if !limits.isEmpty { formerContent?.beginSave(keeping: await keeper.formerContent(of: file, info)) }
        if try await LargeFileEmptier(self).empty(node, closing: file) != nil {
          file = try await self.open(node, writes: true)
          info = file.infoAtOpening
        } else {
          info = try await file.truncate(to: 0, as: OpenFileChange())
        }
      }
      self.timedLeases?.recordChange(info, asked: asked)
      return self.registerOpening(
        file, node, info, formerContent: formerContent, writes: flags.allowsWriting, flags: flags)
    } catch {
      self.backgroundWork.start { [file] in await file.close() }
      throw error
    }
  }

  /// Opens a file without asking the domain, if the kernel has cached all of it and no later version is known. This
  /// needs no new permission check, because this version was readable when the kernel got it. A partly cached file does
  /// not qualify, because its rest may be gone by now.
  private func openCached(_ node: FUSENode) -> FUSEOpenReply? {
    guard let file = self.state.withLock({ $0.nodes.file(node) }),
      let info = self.cache.with({ $0.description(of: file, at: $1)?.info }),
      // The key of a directory above may have opened the file, and that can be revoked without a new version.
      self.timedLeases != nil || self.options.ownership.permitsProfile(.read, of: info),
      self.state.withLock({ $0.nodes.hasAllPages(of: node, version: VersionStamp(info), byteCount: info.size) })
    else { return nil }
    return self.registerOpening(nil, node, info, writes: false, flags: O_RDONLY)
  }

  /// Opens a small file by reading all of it: one call instead of three. The domain is only told that it is open if it
  /// stays open (``flushAndRecoverPeriodically()``), or before it is changed (``registerOpeningsInDomain(_:)``).
  private func openSmallFile(_ node: FUSENode) async throws -> FUSEOpenReply? {
    let countMax = MountLimits.preloadedFileSizeMax
    if self.cacheMemoryUsage.isFull { return nil }
    guard let size = self.state.withLock({ $0.nodes.lastKnownByteCount(of: node) }), size <= UInt64(countMax) else {
      return nil
    }
    let asked = ContinuousClock.now
    let leased: FileBytes? = try await self.prefetcher(forReading: node)?.smallFile(self.path(of: node))
    let content = if let leased { leased } else { try await self.tree.read(try self.path(of: node), count: countMax) }
    try self.requireSameFile(node, content.info)
    self.timedLeases?.record(content.info, asked: asked)
    guard UInt64(content.bytes.count) == content.info.size else { return nil }
    return self.registerOpening(nil, node, content.info, holding: content, writes: false, flags: O_RDONLY)
  }

  /// Tells the domain about all openings of a file, so that they stay usable when its name or mode changes.
  func registerOpeningsInDomain(_ node: FUSENode) async {
    for opening in self.state.withLock({ $0.files.all(of: node) }) where !opening.file.isOpenInDomain {
      try? await opening.file.openInDomain()
    }
  }

  func registerOpeningsInDomain(_ place: EntryName) async {
    if let node = self.state.withLock({ $0.nodes.node(at: place) }) { await self.registerOpeningsInDomain(node) }
  }

  /// Throws ESTALE unless the cached path still leads to the file. Another machine may have renamed it to keep it.
  private func openForWritingAtCachedPath(_ node: FUSENode) async throws -> Tree.File {
    let path: TreePath = try self.path(of: node).path
    do {
      return try await self.open(node, at: PathAndFileID(path), writes: true)
    } catch let error as BlocktreeError where !error.isOutage {
      // The error may concern another file. The kernel's second attempt goes by id.
      throw MountErrno(ESTALE)
    }
  }

  /// Opens exactly the file that the kernel means, even if another one has its name now.
  ///
  /// - Parameter former: an opening that was lost with its process, whose rights still apply; nil for none.
  private func open(_ node: FUSENode, at place: PathAndFileID? = nil, writes: Bool, after former: Tree.File? = nil)
    async throws -> Tree.File
  {
    let path: PathAndFileID = try place ?? self.path(of: node)
    let known: FileInfo? = self.state.withLock { $0.files.latestInfo(node) }
    let file =
      if let former {
        try await self.tree.reopenWithoutLocks(path, writes: writes, after: former)
      } else {
        try await self.tree.open(path, writes: writes, creation: nil)
      }
    // Programs must not continue in a file that has lost changes which they have seen.
    if let known, known.version > 0, !file.isOfflineCopy,
      file.infoAtOpening.contradicts(earlier: known)
    {
      self.state.withLock { $0.nodes.retire(node) }
    }
    do { try self.requireSameFile(node, file.infoAtOpening) } catch {
      self.backgroundWork.start { await file.close() }
      throw error
    }
    return file
  }

  /// Opens a file again for a program that has it open, by any of its known names.
  private func reopen(_ node: FUSENode, writes: Bool, after former: Tree.File?) async throws -> Tree.File {
    while true {
      let place = self.state.withLock { $0.nodes.entryName(of: node) }
      let path = try self.path(of: node)
      do { return try await self.open(node, writes: writes, after: former) } catch {
        guard let place, [ENOENT, ESTALE].contains(MountErrno(error).errorNumber) else { throw error }
        // A rename may be done in the domain but not be acknowledged yet.
        await self.pendingRenames.waitForPending()
        if try self.path(of: node) != path { continue }
        // Another client has removed or renamed the file.
        self.state.withLock { $0.nodes.removeName(place) }
        if self.state.withLock({ $0.nodes.entryName(of: node) }) == nil { throw error }
      }
    }
  }

  /// Throws ESTALE unless this is the file that the kernel means. The kernel then looks up the name again.
  private func requireSameFile(_ node: FUSENode, _ info: FileInfo) throws(MountErrno) {
    guard info.id == self.state.withLock({ $0.nodes.file(node) }) else { throw MountErrno(ESTALE) }
    try self.requireCurrent(node, info)
  }

  private func registerOpening(
    _ file: Tree.File?, _ node: FUSENode, _ info: FileInfo, holding content: FileBytes? = nil,
    formerContent: FormerContent? = nil, writes: Bool, flags: Int32
  ) -> FUSEOpenReply {
    let file = ReopenableFile(file, node, writes: writes, self.backgroundWork) {
      try await self.reopen(node, writes: writes, after: $0)
    }
    let appends = flags & O_APPEND != 0
    // While a program on this machine appends to a file, its readers bypass the kernel's cache, too. The kernel expects
    // the new line at the end that it knows, and would show zeros where other machines have written.
    let isDirect = appends || self.state.withLock { $0.files.isOpenForAppending(node) }
    let reader = ReadAhead(self.backgroundWork, self.cacheMemoryUsage, holding: content) {
      // The kernel does not request attributes before such reads, so nothing may be cached here either.
      isDirect ? nil : self.state.withLock { $0.files.knownState(node) }
    } told: { info, range in
      self.state.withLock { state in
        state.nodes[kernelSizeOf: node].recordRead(ofSize: info.size)
        // A notification of the previous size would expose the zeros after the new end.
        if info.version > 0, info.size < state.files.latestInfo(node)?.size ?? 0 {
          state.files.recordInfo(info, of: node)
        }
        // The kernel caches a memory-mapped file even if other reads bypass its cache.
        state.nodes.recordCachedContents(isDirect ? nil : VersionStamp(info), range, of: node)
        state.nodes.recordCachedEnd(upTo: range.upperBound, isEnd: !isDirect && range.upperBound >= info.size, of: node)
      }
    } read: { offset, count, version in
      if !writes, let version, let prefetcher = self.prefetcher(forReading: node), let path = try? self.path(of: node),
        let content = await prefetcher.read(path, at: offset, count: count, since: version)
      {
        return content
      }
      return try await file.use { try await $0.read(at: offset, count: count, since: version) }
    }
    let store: WriteQueue.Store = { bytes, change, former in
      guard let formerContent else {
        _ = try await self.storePendingWrite(bytes, in: file, as: change, after: former)
        return
      }
      try await formerContent.recordingResult(of: bytes) {
        try await self.storePendingWrite(bytes, in: file, as: change, after: former)
      }
    }
    let writers: FileWriters? = self.options.closesBeforeStoring && writes ? FileWriters() : nil
    if let writers { self.tree.deferredChanges?.setWriters(writers, of: info.id) }
    let queue = WriteQueue(
      self.backgroundWork, self.pendingWriteByteCount, self.writeBatchBudget, self.writePacer,
      store: writers.map { self.storingLate(info.id, node, $0, store) } ?? store)
    return self.state.withLock { state in
      let handle = state.nextHandle()
      let opening = Opening(
        file: file, reader: reader, writes: queue, writers: writers, appends: appends, formerContent: formerContent)
      state.files.add(opening, handle, info)
      if flags & O_TRUNC != 0 { state.nodes[kernelSizeOf: node] = KernelFileSize(0) }
      // The kernel may keep cached pages of this very version. It drops all others now.
      let keepsCache =
        !isDirect && flags & O_TRUNC == 0 && state.nodes.hasPagesOfSingleVersion(of: node, version: VersionStamp(info))
      if !keepsCache {
        let drop = state.nodes.recordDroppedPages(node)
        // Only other openings can reach the pages until the kernel has processed this answer.
        if state.files.all(of: node).count == 1 { state.nodes.recordCompletedDrop(drop, of: node) }
      }
      return FUSEOpenReply(handle, appends ? .direct : isDirect ? .directIfMappable : keepsCache ? .keepsCache : [])
    }
  }

  /// Opens a file once more, for the locks of one owner.
  func openForLocks(_ node: FUSENode, writes: Bool) async throws -> ReopenableFile<Tree.File> {
    ReopenableFile(try await self.open(node, writes: writes), node, writes: writes, self.backgroundWork) {
      try await self.reopen(node, writes: writes, after: $0)
    }
  }

  func opening(_ handle: FUSEHandle) throws(MountErrno) -> Opening {
    guard let opening = self.state.withLock({ $0.files[handle] }) else { throw MountErrno(EBADF) }
    return opening
  }

  /// Handles `fsync`: stores all writes to the file, through any opening. The kernel may also use any opening to write
  /// back pages that were changed in memory.
  func sync(_ handle: FUSEHandle) async throws {
    let own = try self.opening(handle)
    var failure: (any Error)?
    for opening in self.state.withLock({ $0.files.all(of: own.file.node) }) where opening.writes.hasWritesOrFailure {
      do {
        // Keep the error for the programs that use the other openings.
        try await opening.writes.flushReportingFailure(forgets: opening.writes === own.writes)
      } catch {
        failure = failure ?? error
      }
    }
    if let failure { throw failure }
  }

  /// Handles `close`: stores pending writes, then releases the locks even if that failed.
  func flush(_ node: FUSENode, _ handle: FUSEHandle, _ owner: FUSELockOwner) async throws -> FUSEReply {
    let opening = try self.opening(handle)
    let writes = opening.writes
    let isMove: Bool = opening.writers?.includesMove == true
    var failure: (any Error)?
    // Keep the error, because other programs may share the opening. A program that starts another one closes files on
    // the way, and ignores errors.
    if writes.hasWritesOrFailure {
      // Near a quota, a program that overwrites a file must learn whether the former content is back.
      let storesLater = self.options.closesBeforeStoring && opening.formerContent?.wasKept != true && !isMove
      do { try await storesLater ? writes.flushInBackground() : writes.flushReportingFailure(forgets: false) } catch {
        failure = error
      }
    }
    await FormerContentKeeper(self).restore(opening)
    try await self.releaseLocks(LockOwner(node: node, number: owner, isFlock: false))
    if let failure { throw failure }
    if isMove { try await DeferralBarrier(self)?.requireStored(open: node) }
    return .done
  }

  /// Closes an opening in the background. No program waits for this.
  func release(_ node: FUSENode, _ handle: FUSEHandle, _ flock: FUSELockOwner?) -> FUSEReply {
    let (opening, owners) = self.state.withLock { state -> (Opening?, [LockOwner]) in
      // The kernel forgets the file as soon as this returns. Keep its number, so that a later lookup finds it and waits
      // until everything is stored.
      guard let opening = state.files[handle] else { return (nil, []) }
      state.nodes.retain(node)
      let owners =
        state.locks.ownersReleased(by: handle)
        + (flock.map { [LockOwner(node: node, number: $0, isFlock: true)] } ?? [])
      if !owners.isEmpty { state.locks.beginRelease(of: node) }
      return (opening, owners)
    }
    guard let opening else { return .done }
    self.pendingReleases.begin(node)
    self.backgroundWork.start {
      // Until everything is stored, the file counts as open, so that other requests wait for it.
      if opening.writes.hasWritesOrFailure { await opening.writes.waitForWrites() }
      await FormerContentKeeper(self).restore(opening)
      self.state.withLock { _ = $0.files.remove(handle) }
      if !owners.isEmpty {
        for owner in owners { try? await self.releaseLocks(owner) }
        for waiter in self.state.withLock({ $0.locks.endRelease(of: node) }) { waiter.resume() }
      }
      await self.close(opening)
      self.pendingReleases.end(node)
      self.forget([FUSEForgottenNode(node: node, lookupCount: 1)])
    }
    return .done
  }

  /// Closes an opening. Errors only go to the log: a program that needs them has checked `close` or `fsync`.
  func close(_ opening: Opening) async {
    if opening.writes.hasWritesOrFailure {
      do { try await opening.writes.flushReportingFailure() } catch {
        self.logError(error, self.lostWritesMessage(opening.file))
      }
    }
    self.state.withLock { $0.locks.removeAll(heldBy: opening.file) }
    await opening.reader.close()
    await opening.file.closeInDomain()
  }

  private func lostWritesMessage(_ file: ReopenableFile<Tree.File>) -> String {
    "data written to \(self.pathForLog(of: file.node, nil)) is lost"
  }

  // MARK: Contents

  func read(_ opening: Opening, at offset: UInt64, count: Int) async throws -> [UInt8] {
    let range: Range<UInt64> = Range(from: offset, count: count)
    if await self.waitForWrites(before: opening, reads: range) != nil {
      // The buffered writes may move the end of the file, so the read must not reach it.
      if range.upperBound < self.state.withLock({ $0.files.latestInfo(opening.file.node)?.size }) ?? 0 {
        let bytes: [UInt8] = try await opening.reader.read(at: offset, count: count)
        if bytes.count == count { return bytes }
      }
      await opening.writes.waitForWrites()
    }
    return try await opening.reader.read(at: offset, count: count)
  }

  func write(_ write: FUSEWrite) async throws -> FUSEReply {
    let opening = try self.opening(write.handle)
    // A program can set O_APPEND after opening the file.
    let goesToEnd = write.flags & O_APPEND != 0 && !write.isFromCache
    let byteCount = self.state.withLock { state in
      let node = opening.file.node
      // The kernel has cached these bytes already, even if the write fails.
      state.nodes.recordCachedContents(nil, of: node)
      if !write.isFromCache, !goesToEnd {
        state.nodes.recordCachedEnd(upTo: write.offset &+ UInt64(write.bytes.count), of: node)
      }
      return state.nodes.byteCountWithoutPadding(of: write, node)
    }
    if byteCount == 0, !write.bytes.isEmpty { return .written(write.bytes.count) }
    // Earlier writes through other openings come first.
    await self.waitForWrites(opening.file.node, except: opening)
    try opening.formerContent?.requireWritable()
    let isBuffered: Bool = try await SpaceBarrier(self).mayBuffer(write, to: opening.file.node)
    if !isBuffered {
      await opening.writes.waitForWrites()
      try await DeferralBarrier(self)?.requireStored(open: opening.file.node)
    }
    let storedSize: UInt64 = self.state.withLock { $0.files.latestInfo(opening.file.node)?.size } ?? .max
    try await opening.writes.write(
      byteCount == write.bytes.count ? write.bytes : Array(write.bytes.prefix(byteCount)),
      at: goesToEnd ? nil : write.offset, clearsSetID: write.clearsSetID,
      isPastEnd: !goesToEnd && !write.isFromCache && write.offset > storedSize, waits: !isBuffered)
    if !write.isFromCache {
      let end = write.offset &+ UInt64(write.bytes.count)
      self.state.withLock { $0.nodes[kernelSizeOf: opening.file.node].recordGrowth(to: end) }
    }
    return .written(write.bytes.count)
  }

  /// Handles `fallocate`: makes a file longer if it ends before the end of this range. Does not reserve disk space.
  func enlarge(
    _ node: FUSENode, _ handle: FUSEHandle, offset: UInt64, byteCount: UInt64, mode: UInt32
  ) async throws -> FUSEReply {
    guard mode == 0 else { throw MountErrno(EOPNOTSUPP) }
    let (end, overflows) = offset.addingReportingOverflow(byteCount)
    guard !overflows, end > 0 else { throw MountErrno(EFBIG) }
    let opening: Opening = try self.opening(handle)
    await self.waitForWrites(node)
    let (change, asked) = (OpenFileChange(), ContinuousClock.now)
    let info = try await opening.file.use { try await $0.enlarge(to: end, as: change) }
    opening.formerContent?.recordChange(info)
    self.recordNewVersion(info)
    self.timedLeases?.recordChange(info, asked: asked)
    // The kernel would assume zeros in the new part, and keep the page with the former end of the file.
    if self.state.withLock({ $0.nodes.hasPages(of: node) }) { await self.dropKernelPages(of: node) }
    self.state.withLock { $0.nodes[kernelSizeOf: node].recordGrowth(to: end) }
    return .done
  }

  /// Returns when all earlier writes of programs to a file are stored or have failed.
  func waitForWrites(_ node: FUSENode, except writer: Opening? = nil) async {
    for opening in self.state.withLock({ $0.files.all(of: node) })
    where opening.writes.hasWritesOrFailure && opening.writes !== writer?.writes {
      await opening.writes.waitForWrites()
    }
  }

  /// Waits for the writes that a read must see. The reader's own writes to other places may stay buffered. Otherwise, a
  /// database that reads between its writes would need a commit for each one.
  ///
  /// - Returns: the end of the writes that stay buffered; nil for none.
  func waitForWrites(before reader: Opening, reads range: Range<UInt64>) async -> UInt64? {
    let node: FUSENode = reader.file.node
    // All states of a deferred file have version 0, so the reader could not tell when its cache is outdated.
    guard reader.writes.hasWritesOrFailure, self.state.withLock({ $0.files.latestInfo(node)?.version }) ?? 0 > 0 else {
      await self.waitForWrites(node)
      return nil
    }
    await self.waitForWrites(node, except: reader)
    return await reader.writes.waitForWrites(overlapping: range)
  }

  /// Returns when all earlier writes of programs are stored or have failed.
  func waitForAllWrites() async {
    await withDiscardingTaskGroup { group in
      for opening in self.state.withLock({ $0.files.all }) where opening.writes.hasWritesOrFailure {
        group.addTask { await opening.writes.waitForWrites() }
      }
    }
  }

  func hasUnflushedWrites(_ node: FUSENode) -> Bool {
    self.state.withLock { $0.files.all(of: node) }.contains { $0.writes.hasWritesOrFailure }
  }
}

extension Int32 {
  /// Whether a file that is opened with these flags can be changed.
  fileprivate var allowsWriting: Bool { self & O_ACCMODE != O_RDONLY || self & O_TRUNC != 0 }
}
