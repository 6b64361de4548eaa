// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE
private import Glibc
private import Support
internal import Trust

extension MountedTree {
  /// Throws ESTALE if the file is gone, and is not open.
  func attributes(of node: FUSENode) async throws -> FUSEReply {
    let hadName = self.state.withLock { $0.nodes.entryName(of: node) != nil }
    do {
      let (info, asked) = try await self.infoUsingCache(at: node)
      try self.requireCurrent(node, info)
      await self.notifyKernelOfChanges(in: info, of: node)
      return try await self.reply(info, node, asked: asked)
    } catch let failure as MountErrno where failure.errorNumber == ESTALE {
      // The kernel repeats `stat` with a new lookup, which may find another directory. It does not repeat `fstat`.
      guard !hadName || self.state.withLock({ $0.directoryNodes.values.contains(node) }),
        let attributes = try await self.attributesIfRemoved(ofMissingDirectory: node)
      else { throw failure }
      return .attributes(attributes, validFor: .zero)
    }
  }

  /// Handles the request that the kernel makes before it reads an open file, or seeks to its end. The kernel only needs
  /// the size and the changes of other machines, so buffered writes need not be stored. `fstat` names no opening.
  func attributes(of node: FUSENode, through handle: FUSEHandle) async throws -> FUSEReply {
    guard let opening = self.state.withLock({ $0.files[handle] }), opening.writes.hasWritesOrFailure,
      let end = await self.waitForWrites(before: opening, reads: 0..<0)
    else { return try await self.attributes(of: node) }
    var info: FileInfo = try await self.infoUsingCache(at: node, withoutWritesOf: opening).info
    try self.requireCurrent(node, info)
    // Record the stored size first. A second description of the same version does not replace it.
    self.recordNewVersion(info)
    info.size = max(info.size, end)
    await self.notifyKernelOfChanges(in: info, of: node)
    // The kernel must ask again for `fstat`, to get the times of the stored result.
    return .attributes(self.attributesForReply(info), validFor: .zero)
  }

  /// Describes the present state of a file, even if it was renamed or has no name.
  func describe(_ node: FUSENode, withoutWritesOf writer: Opening? = nil) async throws -> FileInfo {
    await self.waitForWrites(node, except: writer)
    if let file = self.state.withLock({ $0.nodes.file(node) }),
      let info = self.lostWrites.with({ $0.placeholder(of: file) })
    {
      return info
    }
    if let leases = self.tree.leases, let file = self.state.withLock({ $0.nodes.file(node) }),
      let info = leases.cachedInfo(of: file)
    {
      return self.tree.deferredChanges?.shown(info) ?? info
    }
    var isNameless = false
    // Try each known name, even if the file is open, because such lookups can share a batch.
    for _ in 0..<MountLimits.knownNamesPerFileMax {
      let (file, place) = self.state.withLock { ($0.nodes.file(node), $0.nodes.entryName(of: node)) }
      guard let file else { return try await self.tree.describe(try self.path(of: node)) }
      guard let place else {
        isNameless = true
        break
      }
      do {
        let info = try await self.tree.describe(try self.path(of: node))
        if info.id == file { return info }
      } catch let error as BlocktreeError where [.notFound, .notDirectory].contains(error.reason) {
        // The name was removed; see below.
      } catch let error as BlocktreeError where error.reason == .permissionDenied && self.isOpen(node) {
        // The file can no longer be reached by its path. In a share, that also ends the use of cached contents.
        if self.state.withLock({ $0.files.latestInfo(node)?.sharePermission }) != nil { throw error }
        break
      }
      // Another client has removed or renamed the file.
      self.state.withLock { $0.nodes.removeName(place) }
      self.dropFromCache(name: place)
      isNameless = true
    }
    let (openings, lockFiles) = self.state.withLock { ($0.files.all(of: node), $0.locks.openingsWithLocks(of: node)) }
    // A program that only reads the file may have it open at the domain only for a lock.
    for file in openings.map(\.file) + lockFiles where file.isOpenInDomain {
      do { return try await file.use { try await $0.describe() } } catch  where file.isClosed {
        // Its program has just closed it.
      }
    }
    // The name was removed before the domain knew that the file is open. The program keeps the bytes that were read on
    // opening.
    var former: FileInfo?
    for opening in openings where former == nil { former = await opening.reader.wholeFileInfo }
    // The kernel may have the contents cached, and needs these attributes to read them.
    if former == nil, self.kernelCachePolicy.allowsCaching || self.tree.leases != nil {
      former = self.state.withLock { $0.files.latestInfo(node) }
    }
    if var info = former {
      if isNameless { info.linkCount = 0 }
      return info
    }
    guard openings.allSatisfy(\.file.isClosed) else { throw MountErrno(EIO) }
    return try await self.describeByID(node)
  }

  /// Describes a file by its id, because it is not where it was last seen. So a program's working directory stays the
  /// same directory after a rename.
  private func describeByID(_ node: FUSENode) async throws -> FileInfo {
    do { return try await self.tree.describe(try self.path(of: node)) } catch let error as BlocktreeError
      where error.reason == .notFound
    {
      throw MountErrno(ESTALE)
    }
  }

  /// Throws ESTALE if a restore or recovery has discarded the file that the kernel means.
  func requireCurrent(_ node: FUSENode, _ info: FileInfo) throws(MountErrno) {
    let isRetired: Bool = self.state.withLock { state in
      state.nodes.recordIdentity(info)
      return state.nodes.isRetired(node)
    }
    if isRetired { throw MountErrno(ESTALE) }
  }

  private func isOpen(_ node: FUSENode) -> Bool { self.state.withLock { $0.files.knownState(node) } != nil }

  private func isOpen(_ node: FUSENode, inProcessOf thread: UInt32) -> Bool {
    self.state.withLock { $0.files.all(of: node) }.contains { $0.isOpenedByProcess(of: thread) }
  }

  func attributesForReply(_ info: FileInfo, linkTarget: [UInt8]? = nil) -> FUSEAttributes {
    let inode: UInt64 = self.state.withLock { state in
      state.accessListCache.recordInfo(info)
      state.nodes.recordIdentity(info)
      if let node = state.nodes.node(of: info.id) {
        state.files.recordInfo(info, of: node)
        state.files.recordReplyToKernel(info, of: node)
      }
      return state.nodes.inodeNumber(of: info.id)
    }
    let (mode, uid, gid, device) = self.localAttributes(info)
    return FUSEAttributes(
      inode: inode, mode: mode, linkCount: info.posixLinkCount, uid: uid, gid: gid, device: device,
      size: linkTarget.map { UInt64($0.count) } ?? info.size,
      blockCount: (info.storedByteCount - min(info.holeByteCount, info.storedByteCount)) / 512,
      accessed: FUSETime(info.accessed), modified: FUSETime(info.modified),
      changed: FUSETime(self.tree.deferredChanges?.changeTime(of: info) ?? info.changed))
  }

  /// The target of a symbolic link as shown here, because programs rely on its length. Nil for other files.
  func linkTarget(_ info: FileInfo, _ path: PathAndFileID) async throws -> [UInt8]? {
    guard info.type == .symbolicLink else { return nil }
    if let known = self.state.withLock({ $0.nodes.linkTarget(of: info) }) { return known }
    return self.linkTranslator.localTarget(try await self.tree.readSymbolicLink(path))
  }

  /// The target of a symbolic link that the kernel has looked up before.
  func readLink(_ node: FUSENode) async throws -> [UInt8] {
    let known = self.state.withLock { state in state.nodes.file(node).flatMap { state.nodes.linkTarget(of: $0) } }
    if let known { return known }
    return self.linkTranslator.localTarget(try await self.tree.readSymbolicLink(self.path(of: node)))
  }

  /// Stores a newer description, which invalidates cached contents of earlier versions.
  func recordNewVersion(_ info: FileInfo) {
    self.state.withLock { state in
      state.accessListCache.recordInfo(info)
      if let node = state.nodes.node(of: info.id) { state.files.recordInfo(info, of: node) }
    }
  }

  /// Notifies the kernel of changes that it might not learn from the answer; see ``KernelAttributes``.
  func notifyKernelOfChanges(in info: FileInfo, of node: FUSENode) async {
    let notifications = self.state.withLock { state in
      // Do this before the kernel drops its pages, or it may read the former contents again.
      state.files.recordInfo(info, of: node)
      return state.files.requiredNotifications(of: node, in: info, hasPages: state.nodes.hasPages(of: node))
    }
    if notifications.isEmpty { return }
    await self.waitForShortReads(of: node)
    if notifications.contains(.contents) { await self.dropKernelPages(of: node) }
    if notifications.contains(.size) { await self.sendSize(info.size, of: node) }
    self.state.withLock { $0.files.recordNotification(info, of: node) }
  }

  /// Returns when the kernel has dropped its cached contents of a file.
  func dropKernelPages(of node: FUSENode) async {
    for _ in 0..<ShortReadGuard.dropCountMax {
      await self.waitForShortReads(of: node)
      let drop: UInt64 = self.state.withLock { state -> UInt64 in
        state.nodes[kernelSizeOf: node].shortReads.recordNotification()
        return state.nodes.recordDroppedPages(node)
      }
      await self.notifyKernel(.contents(node, offset: 0, byteCount: 0))
      self.state.withLock { $0.nodes.recordCompletedDrop(drop, of: node) }
      // A short read that has begun meanwhile leaves a padded page, which a larger size would expose.
      if !self.isSettlingShortRead(of: node) { return }
    }
  }

  /// Tells the kernel that an open file has at least this size, or less if it was truncated since. Returns that size.
  ///
  /// It never sends a later, larger size: the kernel may have a padded page of a version in between.
  @discardableResult
  private func sendSize(_ wanted: UInt64, of node: FUSENode) async -> UInt64 {
    let size: UInt64 = self.state.withLock { state -> UInt64 in
      let size: UInt64 = min(wanted, state.files.latestInfo(node)?.size ?? wanted)
      if size > 0 { state.nodes[kernelSizeOf: node].shortReads.recordNotification(size: size) }
      return size
    }
    if size > 0 { await self.notifyKernel(.size(node, size)) }
    return size
  }

  /// Tells the kernel the size of an open file if it may have a smaller one; see ``KernelFileSize``.
  func notifyKernelOfGrowth(of node: FUSENode) async {
    let (info, known) = self.state.withLock { ($0.files.latestInfo(node), $0.nodes[kernelSizeOf: node]) }
    guard let info, info.size > known.minimum else { return }
    await self.waitForShortReads(of: node)
    // Programs would read the zeros after the former end in its page.
    if self.state.withLock({ $0.nodes.mayHavePages(of: node, otherThan: VersionStamp(info)) }) {
      await self.dropKernelPages(of: node)
    }
    // A program on this machine may truncate the file during each notification.
    let size: UInt64 = await self.sendSize(info.size, of: node)
    self.state.withLock { state in
      if state.files.latestInfo(node)?.size == size { state.nodes[kernelSizeOf: node].recordGrowth(to: size) }
    }
  }

  /// - Parameter asked: the moment before the description was requested.
  func reply(_ info: FileInfo, _ node: FUSENode, asked: ContinuousClock.Instant) async throws -> FUSEReply {
    let target = info.type == .symbolicLink ? try await self.linkTarget(info, try self.path(of: node)) : nil
    let leased =
      self.hasUnflushedWrites(node) ? nil : self.kernelLeases?.lendAttributes(info, of: node, isOpen: self.isOpen(node))
    return .attributes(
      self.attributesForReply(info, linkTarget: target),
      validFor: max(
        self.kernelCachePolicy.remainingValidity(since: asked), self.tree.guaranteedUnchangedDuration, leased ?? .zero))
  }

  /// Handles `chmod`, `chown`, `truncate` and `utimensat`.
  func changeAttributes(_ node: FUSENode, _ wanted: FUSEAttributeChange, by thread: UInt32) async throws -> FUSEReply {
    var change: FUSEAttributeChange = wanted
    if node == .root { change = try await self.restrictedForTopDirectory(wanted) }
    if let time = change.modified, let file = self.state.withLock({ $0.nodes.file(node) }) {
      self.tree.ownContent?.with { $0.recordTime(Timestamp(time), of: file, now: .now) }
    }
    if self.isOpen(node, inProcessOf: thread), let bufferedReply = await self.bufferAttributeChange(change, of: node) {
      return bufferedReply
    }
    await self.waitForWrites(node)
    let asked = ContinuousClock.now
    // Programs that have the file open must be able to continue, even if the new mode forbids it.
    if change.mode != nil { await self.registerOpeningsInDomain(node) }
    var info: FileInfo?
    if let size = change.size { info = try await self.truncate(node, change.handle, to: size, by: thread) }
    var changes = AttributeChanges()
    if !self.options.storesLocalOwners, change.uid != nil || change.gid != nil {
      // Refuse another owner: only the domain's owner can give files away, and only to principals, not to user ids.
      let present = try await self.describe(node)
      let (uid, gid) = self.options.ownership.ownerIDs(of: present)
      guard change.uid ?? uid == uid else { throw MountErrno(EPERM) }
      if let number = change.gid, number != gid {
        guard let group = self.options.ownership.group(number) else { throw MountErrno(EPERM) }
        changes.group = group.description
      }
      info = present
    }
    changes.mode = change.mode.map { FileMode(rawValue: UInt16(truncatingIfNeeded: $0)) }
    changes.accessed = change.accessed.map(Timestamp.init)
    // A change of the size already sets the present time.
    if info == nil || change.modified != .now { changes.modified = change.modified.map(Timestamp.init) }
    try await self.add(change, of: node, to: &changes)
    if let mode = changes.mode, mode != mode.withoutGroupOnlyPermissions, changes.group == nil {
      // Permissions for the program's own group must not reach every principal.
      let present = if let info { info } else { try await self.describe(node) }
      changes.group = present.changes(toMode: mode).group
    }
    if changes != AttributeChanges() {
      info = try await self.setAttributes(node, changes, by: change.handle == nil ? thread : nil)
    }
    if change.clearsSetID, change.mode == nil, !changes.clearsSetID {
      let present = if let info { info } else { try await self.describe(node) }
      info = try await self.clearSetID(node, present)
    }
    let changed = if let info { info } else { try await self.describe(node) }
    self.timedLeases?.recordChange(changed, asked: asked)
    return try await self.reply(changed, node, asked: asked)
  }

  /// The part of a change that applies to the mounted directory itself. Logs the rest.
  ///
  /// `rsync -a` and `tar` give their destination the mode and group of the source. That must not let more users in,
  /// and for `/`, it must not lock users out either. An error would make these programs fail.
  private func restrictedForTopDirectory(_ wanted: FUSEAttributeChange) async throws -> FUSEAttributeChange {
    // With local owners, the mode and group in the domain stay anyway.
    guard !self.options.storesLocalOwners, wanted.mode != nil || wanted.gid != nil else { return wanted }
    let present: FileInfo = try await self.describe(.root)
    let path: String = self.pathForLog(of: .root, nil)
    var change: FUSEAttributeChange = wanted
    if let bits = wanted.mode {
      let mode: FileMode = FileMode(rawValue: UInt16(truncatingIfNeeded: bits & 0o7777))
      let isDomainRoot: Bool = self.options.mountedDirectory.isRoot || present.id.isRootDirectory
      let narrowed: FileMode = FileMode(rawValue: mode.rawValue & (present.mode.rawValue | 0o7700))
      let result: FileMode = isDomainRoot ? present.mode : narrowed
      change.mode = isDomainRoot ? nil : UInt32(narrowed.rawValue)
      if result != mode {
        self.log(
          "chmod \(path): ignored the mode \(mode) for the top directory, which has \(result); use 'btrpc chmod'")
      }
    }
    let (_, gid) = self.options.ownership.ownerIDs(of: present)
    if let number = wanted.gid, number != gid {
      change.gid = nil
      self.log("chgrp \(path): ignored the group \(number) for the top directory; use 'btrpc chown'")
    }
    return change
  }

  /// Clears the set-id bits of a file after it was truncated. In the domain, only the owner may do that. For other
  /// writers, the bits stay and the request still succeeds; see ``localAttributes(_:)``.
  func clearSetID(_ node: FUSENode, _ info: FileInfo) async throws -> FileInfo {
    guard info.mode.hasEffectiveSetID || info.unix?.mode?.hasEffectiveSetID ?? false else { return info }
    do {
      return try await self.setAttributes(
        node,
        AttributeChanges(mode: info.mode.hasEffectiveSetID ? info.mode.withoutEffectiveSetID : nil, clearsSetID: true))
    } catch let failure as MountErrno where failure.errorNumber == EPERM {
      return info
    }
  }

  func setAttributes(_ node: FUSENode, _ changes: AttributeChanges, by thread: UInt32? = nil) async throws -> FileInfo {
    let change = OpenFileChange()
    do {
      return try await self.use(node, by: thread) { file in
        try await file.setAttributes(changes, as: change)
      } atPath: { path in
        try await self.tree.setAttributes(path, changes)
      }
    } catch let error as BlocktreeError where error.reason == .permissionDenied {
      // The caller is not the owner.
      throw MountErrno(EPERM)
    }
  }

  /// Performs an operation on a file: through an open file if possible, because that is the right one even after a
  /// rename, and otherwise by path.
  ///
  /// - Parameter thread: the caller, if it may have named a path; nil if the rights of any opening apply.
  func use<Result>(
    _ node: FUSENode, by thread: UInt32?, _ body: (Tree.File) async throws -> Result,
    atPath: (PathAndFileID) async throws -> Result
  ) async throws -> Result {
    let openings = self.state.withLock { $0.files.all(of: node) }
    if let file = openings.first(where: \.file.isOpenInDomain)?.file {
      if let thread, self.needsPresentPermission(thread, for: node) {
        do { return try await atPath(try self.path(of: node)) } catch
          where [ENOENT, ENOTDIR, ESTALE].contains(MountErrno(error).errorNumber)
        {
          // The file has lost its name, so the caller uses a descriptor.
        }
      }
      return try await file.use(body)
    }
    return try await atPath(try self.path(of: node))
  }

  /// Whether a caller must not get the rights from when a file was opened. The kernel does not tell whether it has used
  /// a path or a descriptor. The program that opened an own file keeps them, for `cp -a` of a read-only file.
  private func needsPresentPermission(_ thread: UInt32, for node: FUSENode) -> Bool {
    let (place, info) = self.state.withLock { ($0.nodes.entryName(of: node), $0.files.latestInfo(node)) }
    guard place != nil, let info else { return false }
    return !self.options.ownership.isOwnedByProfile(info) || !self.isOpen(node, inProcessOf: thread)
  }

  private func truncate(_ node: FUSENode, _ handle: FUSEHandle?, to size: UInt64, by thread: UInt32) async throws
    -> FileInfo
  {
    if let handle, let opening = self.state.withLock({ $0.files[handle] }) {
      // Zeros would replace the lost bytes, and `rsync --append` would take the file for complete.
      let present: UInt64 = self.state.withLock { $0.files.latestInfo(node)?.size } ?? 0
      if size > present, let failure = await opening.writes.unreportedFailure { throw MountErrno(late: failure) }
      if size == 0 { try await FormerContentKeeper(self).keepContent(beforeEmptying: opening, by: thread) }
      let change = OpenFileChange()
      let info: FileInfo = try await opening.file.use { try await $0.truncate(to: size, as: change) }
      opening.formerContent?.recordChange(info)
      return info
    }
    if size == 0, let info = try await LargeFileEmptier(self).empty(node, closing: nil) { return info }
    return try await self.tree.truncate(try self.path(of: node), to: size)
  }

  /// Predicts whether the process would permit an access, because programs ask before they offer an action.
  func checkAccess(_ node: FUSENode, _ mask: UInt32) async throws -> FUSEReply {
    if mask & UInt32(W_OK) != 0, self.options.isReadOnly { throw MountErrno(EROFS) }
    let info = try await self.infoUsingCache(at: node).info
    let wanted = Permission(rawValue: UInt8(truncatingIfNeeded: mask & 7))
    let isPermitted =
      self.options.decryptsLocally ? info.permitsByKey(wanted) : self.options.ownership.permitsProfile(wanted, of: info)
    guard isPermitted else { throw MountErrno(EACCES) }
    return .done
  }

  func filesystemStatistics(_ node: FUSENode) async throws -> FUSEReply {
    let room = try await self.tree.filesystemStatus(try self.path(of: node))
    let blockSize = UInt64(max(room.sectorSize, 512))
    // If a limit on space leaves less than the disk, report the limit as the size of the disk, as other filesystems do.
    let available = room.availableByteCount
    let limit = room.limits.first { !$0.isCounting && $0.availableByteCount == available }
    let totalByteCount = available < room.freeByteCount ? limit?.byteCountMax : nil
    let free = available / blockSize
    // Avoid an overflow with any answer of a process.
    let (fileCount, overflows) = room.inodeCount.addingReportingOverflow(room.freeInodeCount)
    return .statistics(
      FUSEStatistics(
        blockSize: UInt32(clamping: blockSize), blockCount: (totalByteCount ?? room.totalByteCount) / blockSize,
        freeBlockCount: free, availableBlockCount: free, fileCount: overflows ? .max : fileCount,
        freeFileCount: room.freeInodeCount, longestName: UInt32(PathComponent.byteCountMax)))
  }
}

extension FileID {
  /// One number for generation and inode. It is unique in a domain with fewer than 2^24 generations of fewer than 2^40
  /// files each.
  var inodeNumber: UInt64 { self.inode ^ (self.generation &- 1).byteSwapped }
}

extension FileType {
  /// The type bits of `st_mode`. Types other than directories and symbolic links count as regular files, because they
  /// can be read like these.
  var typeBits: UInt32 {
    switch self {
    case .directory: S_IFDIR
    case .symbolicLink: S_IFLNK
    default: S_IFREG
    }
  }
}

extension FUSETime {
  init(_ time: Timestamp) {
    self.init(seconds: time.seconds, nanoseconds: UInt32(clamping: time.fraction))
  }
}

extension Timestamp {
  init(_ time: FUSEAttributeChange.Time) {
    switch time {
    case .now: self = .now
    case .at(let time): self.init(seconds: time.seconds, fraction: Int(time.nanoseconds))
    }
  }
}

extension FileInfo {
  /// The link count that programs expect. A directory has two more names than subdirectories: its own, and "." in
  /// itself; each subdirectory adds "..". A count of 1 tells programs that subdirectories were not counted.
  fileprivate var posixLinkCount: UInt32 {
    guard let directoryCount, self.linkCount > 0 else { return self.linkCount }
    return directoryCount.addingReportingOverflow(2).partialValue
  }
}
