// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE
private import Glibc
internal import Support
internal import Trust

extension MountedTree {
  typealias LockOwner = LockTable<Tree.File>.Owner
  typealias LockHolder = LockTable<Tree.File>.Holder

  /// Takes, changes or releases a lock.
  func setLock(_ node: FUSENode, _ handle: FUSEHandle, _ lock: FUSELock, waits: Bool) async throws -> FUSEReply {
    // Store pending writes first, so that the next owner of the lock sees them.
    await self.waitForWrites(node)
    let owner = LockOwner(node: node, number: lock.owner, isFlock: lock.isFlock)
    guard let kind = FileLockKind(lock.kind) else {
      if let holder = self.state.withLock({ $0.locks[owner] }) {
        await holder.waitForLockRollback()
        try await self.unlock(holder, lock.domainRange)
      }
      return .done
    }
    await self.waitForLockReleases(node)
    self.state.withLock { $0.locks.beginRequest(of: owner) }
    defer { self.state.withLock { $0.locks.endRequest(of: owner) } }
    let holder = try await self.findOrOpenHolder(of: owner, by: handle, for: kind, pid: lock.pid)
    try await self.claimIfSharedMemory(holder, waits: waits)
    try await self.set(kind, lock.domainRange, of: holder, waits: waits)
    return .done
  }

  private func claimIfSharedMemory(_ holder: LockHolder, waits: Bool) async throws {
    let node: FUSENode = holder.owner.node
    guard !holder.owner.isFlock, let place = self.state.withLock({ $0.nodes.entryName(of: node) }),
      let names = SharedMemoryClaims.filesProtected(by: place.name)
    else { return }
    try await self.sharedMemoryClaims.claim(for: holder, at: self.pathForLog(of: node, nil), waits: waits) {
      // Without a cache time, each access sees the changes of other mounts anyway.
      guard self.timedLeases != nil else { return }
      for name in names.compactMap({
        try? EntryName(place.directory, PathComponent(String(decoding: $0, as: UTF8.self)))
      }) {
        let opening: Opening? = self.state.withLock { state in
          state.nodes.node(at: name).flatMap { state.files.all(of: $0).first }
        }
        if let file = opening?.file { try await self.refreshAfterLocking(file.node, by: file) }
      }
    }
  }

  /// Waits until the locks of closed files are released, because the kernel does not wait for that when a program ends.
  private func waitForLockReleases(_ node: FUSENode) async {
    await withCheckedContinuation { waiter in
      if !self.state.withLock({ $0.locks.wait(forReleaseOf: node, waiter) }) { waiter.resume() }
    }
  }

  /// Finds a lock that conflicts with the given one.
  func findConflictingLock(_ node: FUSENode, _ handle: FUSEHandle, _ lock: FUSELock) async throws -> FUSEReply {
    guard let kind = FileLockKind(lock.kind) else { return .lock(nil) }
    let owner = LockOwner(node: node, number: lock.owner, isFlock: lock.isFlock)
    for other in self.state.withLock({ $0.locks.otherHolders(than: owner) }) {
      // Do not count locks that the other owner only waits for.
      guard let part = other.file.grantedLocks.conflict(with: kind, lock.domainRange) else { continue }
      return .lock(
        FUSELock(
          kind: part.kind == .shared ? .shared : .exclusive, range: part.range.lowerBound...(part.range.upperBound - 1),
          owner: other.owner.number, pid: other.pid, isFlock: lock.isFlock))
    }
    // Ask through the owner's opening, because its own locks do not conflict.
    let file = try self.state.withLock({ $0.locks[owner] })?.file ?? self.opening(handle).file
    guard let found = try await file.conflictingLock(against: kind, lock.domainRange) else { return .lock(nil) }
    return .lock(FUSELock(found, against: lock))
  }

  /// Releases all locks of an owner, after a process has closed the file or the last descriptor was closed.
  func releaseLocks(_ owner: LockOwner) async throws {
    // Another thread of the program may still wait for a lock, which it then gets through the same opening.
    let (holder, isInUse) = self.state.withLock { state in
      let isInUse = state.locks.hasRequest(of: owner)
      return (isInUse ? state.locks[owner] : state.locks.remove(owner), isInUse)
    }
    if let holder { try await self.releaseLocks(of: holder, closes: !isInUse) }
  }

  /// - Parameter closes: whether to close an opening that was made only for the locks.
  private func releaseLocks(of holder: LockHolder, closes: Bool) async throws {
    await holder.waitForLockRollback()
    await self.sharedMemoryClaims.release(of: holder) { await self.waitForAllWrites() }
    if !holder.ranges.withLock({ $0.isEmpty }) {
      // Unlock even if this task is cancelled: another program may share the opening, and would keep the lock.
      let unlocking = Task { try await self.unlock(holder, FUSELock.all(isFlock: holder.owner.isFlock)) }
      // Ignore errors for a separate opening: closing it below also releases its locks, only later.
      do { try await unlocking.value } catch  where !holder.isOpenedOnlyForLocks { throw error } catch {}
    }
    if holder.isOpenedOnlyForLocks, closes { await holder.file.closeInDomain() }
  }

  private func findOrOpenHolder(
    of owner: LockOwner, by handle: FUSEHandle, for kind: FileLockKind, pid: UInt32
  ) async throws -> LockHolder {
    let needsWriting = kind == .exclusive && !owner.isFlock
    let former = self.state.withLock { $0.locks[owner] }
    if let former, former.file.isOpenForWriting || !needsWriting { return former }
    let opened = try self.opening(handle).file
    if former == nil, opened.isOpenForWriting || !needsWriting {
      let holder = LockHolder(owner, opened, isOpenedOnlyForLocks: false, by: handle, pid: pid)
      if let holder = self.state.withLock({ $0.locks.add(holder) }) { return holder }
    }
    let file = try await self.openForLocks(owner.node, writes: opened.isOpenForWriting || needsWriting)
    let holder = LockHolder(owner, file, isOpenedOnlyForLocks: true, by: handle, pid: pid)
    if let former { try await self.replaceHolder(former, with: holder) }
    let used = self.state.withLock { $0.locks.add(holder) } ?? holder
    if used !== holder { await file.closeInDomain() }
    return used
  }

  /// Moves an owner's locks to another opening, without releasing them in between.
  private func replaceHolder(_ former: LockHolder, with holder: LockHolder) async throws {
    // All of these locks are shared, so both openings can hold them.
    do {
      try await self.claimIfSharedMemory(holder, waits: false)
      for part in former.ranges.withLock({ $0.parts }) {
        try await self.set(part.kind, part.range, of: holder, waits: false)
      }
      if let former = self.state.withLock({ $0.locks.remove(former.owner) }) {
        try await self.releaseLocks(of: former, closes: true)
      }
    } catch {
      await holder.file.closeInDomain()
      throw error
    }
  }

  private func set(
    _ kind: FileLockKind, _ range: Range<UInt64>, of holder: LockHolder, waits: Bool
  ) async throws {
    // After a signal, a program repeats its request at once. Finish restoring its previous locks first.
    await holder.waitForLockRollback()
    let wait = try waits && !holder.owner.isFlock ? self.beginLockWait(kind, range, of: holder) : nil
    defer { if let wait { self.state.withLock { $0.locks.endWait(wait) } } }
    let before = holder.ranges.withLock { ranges in
      defer { ranges.set(kind, range) }
      return ranges.pieces(of: range)
    }
    do {
      try await self.acquire(kind, range, for: holder, waits: waits)
      // Another thread may have closed the file meanwhile. That has released the earlier locks, but not this one.
      holder.ranges.withLock { $0.set(kind, range) }
      // Where the owner already had a lock, no other machine can have written.
      if before.contains(where: { $0.kind == nil }) {
        try await self.refreshAfterLocking(holder.owner.node, by: holder.file)
      }
    } catch {
      // Unless another owner has the lock, it may have been granted despite the error.
      let isRefused = (error as? BlocktreeError)?.reason == .locked
      if isRefused {
        holder.ranges.withLock { ranges in for piece in before { ranges.set(piece.kind, piece.range) } }
      } else {
        self.rollBackLocks(before, of: holder)
      }
      throw error
    }
  }

  /// Retries a refused `flock` for a moment if another mount has it. Its holder may have closed the file already: the
  /// kernel reports the last `close` only after that call has returned.
  private func acquire(_ kind: FileLockKind, _ range: Range<UInt64>, for holder: LockHolder, waits: Bool) async throws {
    for pause in holder.owner.isFlock ? MountLimits.flockRetryPauses : [] {
      do { return try await holder.file.lock(kind, range, waits: waits) } catch let error as BlocktreeError
        where error.reason == .locked
      {
        let others = self.state.withLock { $0.locks.otherHolders(than: holder.owner) }
        if others.contains(where: { $0.file.grantedLocks.conflict(with: kind, range) != nil }) { throw error }
      }
      try await Task.sleep(for: pause)
    }
    try await holder.file.lock(kind, range, waits: waits)
  }

  private func beginLockWait(
    _ kind: FileLockKind, _ range: Range<UInt64>, of holder: LockHolder
  ) throws(MountErrno) -> UInt64 {
    let wait = LockTable<Tree.File>.Wait(owner: holder.owner, kind: kind, range: range)
    guard let number = self.state.withLock({ $0.locks.beginWaitUnlessDeadlock(wait) }) else {
      throw MountErrno(EDEADLK)
    }
    return number
  }

  /// Restores an owner's previous locks in the background. Its next request waits for this.
  private func rollBackLocks(_ pieces: [(range: Range<UInt64>, kind: FileLockKind?)], of holder: LockHolder) {
    let task = holder.lockRollbackTask.withLock { last in
      let task = Task { [last] in
        await last?.value
        for piece in pieces { try? await self.rollBackLock(piece.kind, piece.range, of: holder) }
      }
      last = task
      return task
    }
    self.backgroundWork.start { await task.value }
  }

  private func rollBackLock(_ kind: FileLockKind?, _ range: Range<UInt64>, of holder: LockHolder) async throws {
    guard let kind else { return try await self.unlock(holder, range) }
    // A weaker lock is never refused.
    try await holder.file.lock(kind, range, waits: false)
    holder.ranges.withLock { $0.set(kind, range) }
  }

  private func unlock(_ holder: LockHolder, _ range: Range<UInt64>) async throws {
    try await holder.file.unlock(range)
    holder.ranges.withLock { $0.set(nil, range) }
  }
}

extension FUSELock {
  /// POSIX locks end before the byte that `flock` uses, so that the two kinds never conflict.
  static func all(isFlock: Bool) -> Range<UInt64> { isFlock ? OpenFile.wholeFile : 0..<OpenFile.wholeFile.lowerBound }

  /// A lock of another machine. Its process has no number here.
  fileprivate init(_ found: FoundFileLock, against lock: FUSELock) {
    let end = Self.all(isFlock: false).upperBound - 1
    self.init(
      kind: found.kind == .shared ? .shared : .exclusive,
      range: min(found.range.lowerBound, end)...min(found.range.upperBound - 1, end), owner: lock.owner, pid: 0,
      isFlock: lock.isFlock)
  }

  var domainRange: Range<UInt64> {
    let all = Self.all(isFlock: self.isFlock)
    return self.isFlock ? all : self.range.lowerBound..<min(self.range.upperBound, all.upperBound - 1) + 1
  }
}

extension FileLockKind {
  /// Nil for `none`.
  fileprivate init?(_ kind: FUSELock.Kind) {
    switch kind {
    case .shared: self = .shared
    case .exclusive: self = .exclusive
    case .none: return nil
    }
  }
}
