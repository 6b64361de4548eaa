// SPDX-License-Identifier: Apache-2.0

internal import Actors
internal import Inodes
internal import Sectors
internal import Trust

/// The messages to an open file's actor.
enum OpenFileActorMessage: Sendable {
  typealias Answer<Value> = Result<Value, FilesystemError>

  case write(Ask<OpenFileWrite, Answer<FileInfo>>)
  /// Answers whether released locks had been lost before.
  case lock(Ask<OpenFileLockRequest, Answer<Bool>>)
  /// Releases locks that the cluster may have granted although the caller got an error.
  case releaseUnconfirmedLocks
  /// Releases the locks and the opening, as far as the ``OpenFile/CloseReason`` allows, and ends the actor. Sent after
  /// the file was closed.
  case close(Ask<Void, Void>)
}

/// A change to the content of an open file.
struct OpenFileWrite: Sendable {
  let change: ContentChange
  let request: OperationContext
  /// The operation that must be the last change through this opening; nil for any.
  let precedingOperation: OperationID?
}

/// The actor of an open file. It performs changes to the file and to its locks one at a time, so that a lock is never
/// released during a write that relies on it.
struct OpenFileActor: ActorBehaviour {
  let file: OpenFile
  let parts: FilesystemParts
  let now: @Sendable () -> ContinuousClock.Instant
  let lockWaiters: LockWaiters
  /// Whether the opening may have a position in the leader's queue for a lock.
  var mayBeQueued: Bool = false
  /// Set when space is short, or the leader does not accept large commits.
  var needsSingleWrites: Bool = false
  var headroom: DiskHeadroom = DiskHeadroom()

  mutating func receive(_ message: OpenFileActorMessage, in context: ActorContext<OpenFileActorMessage>) async {
    let client: String? = if case .write(let ask) = message { ask.request.request.client } else { nil }
    await Call.worker(client: client) { await self.handle(message) }
    if case .close = message { context.stop() }
  }

  private mutating func handle(_ message: OpenFileActorMessage) async {
    switch message {
    case .write(let ask):
      // The caller no longer waits, so it may have given up its lock.
      if ask.isAnsweredOrAbandoned { return }
      do throws(FilesystemError) { ask.reply(.success(try await self.write(ask.request))) } catch {
        ask.reply(.failure(error))
      }
    case .lock(let ask):
      if ask.isAnsweredOrAbandoned { return }
      let answer: Result<Bool, FilesystemError>
      do throws(FilesystemError) { answer = .success(try await self.changeLockReturningLoss(ask.request)) } catch {
        answer = .failure(error)
      }
      if ask.request.queues { self.mayBeQueued = (try? answer.get()) == nil }
      ask.reply(answer)
    case .releaseUnconfirmedLocks: await self.releaseUnconfirmedLocks()
    case .close(let ask):
      await self.releaseLocksAndHandle()
      ask.reply(())
    }
  }

  private func requireOpen() throws(FilesystemError) {
    guard self.file.isOpen(at: self.now()) else { throw .notOpen }
  }

  /// Stores a write in one commit with those that wait for it. Nil if the write needs a commit of its own.
  private mutating func writeJoined(
    _ write: OpenFileWrite, under lock: RequiredLock?
  ) async throws(FilesystemError) -> FileInfo? {
    guard !self.needsSingleWrites, let window = try? await self.parts.core.windowByteCount(for: self.file.fileID),
      let volume = try? await self.parts.core.volumes.volume(of: self.file.fileID),
      let joined = JoinedWrites(write, self.file.writes, windowByteCount: window, sectorSize: volume.sectorSize),
      let headroom = await self.headroom.taking(window, from: volume),
      let memory = self.parts.core.pacing.memory.reserveLargeCommit()
    else { return nil }
    self.headroom = headroom
    defer { withExtendedLifetime(memory) {} }
    do throws(FilesystemError) {
      let info: FileInfo? = try await self.parts.core.role.confirmingReads { () async throws(FilesystemError) in
        try await joined.commit(to: self.file, under: lock, self.parts)
      }
      guard let info else { return nil }
      for write in joined.writes { write.outcome = .success(info) }
      for write in joined.writes { self.file.writes.changed(by: write.request.operation) }
      return info
    } catch {
      if error.rulesOutLargeCommits { self.needsSingleWrites = true }
      guard error == .sector(.leadershipLost) || error == .sector(.notServing) else { return nil }
      // All of the writes may have been applied.
      for write in joined.writes { write.outcome = .failure(error) }
      throw error
    }
  }

  private mutating func write(_ write: OpenFileWrite) async throws(FilesystemError) -> FileInfo {
    try self.requireOpen()
    guard self.file.permitted.contains(.write) else { throw .permissionDenied }
    if let former = write.precedingOperation, !self.file.writes.permits(write.request.operation, after: former) {
      throw .outOfOrder
    }
    // Clear the last operation first, because a failed write may have been applied.
    self.file.writes.changed(by: nil)
    // With such a lock, the cluster has a newer fencing token than this process, and would refuse the write.
    await self.releaseUnconfirmedLocks()
    let lock = try self.file.heldLock(at: self.now())
    if let info = try await self.writeJoined(write, under: lock) { return info }
    do throws(FilesystemError) {
      let info = try await Retry.whileBusy { () async throws(FilesystemError) in
        try await self.parts.core.role.confirmingReads { () async throws(FilesystemError) in
          try await self.parts.writes.changeContent(self.file, write.change, under: lock, write.request)
        }
      }
      self.file.writes.changed(by: write.request.operation)
      return info
    } catch {
      if case .sector(.fenced) = error, let lock { self.file.recordLockLoss(lock) }
      throw error
    }
  }

  private func changeLockReturningLoss(_ lock: OpenFileLockRequest) async throws(FilesystemError) -> Bool {
    try self.requireOpen()
    var wereLost = false
    if let kind = lock.kind {
      guard lock.isFlock || self.file.permitted.contains(kind == .shared ? .read : .write) else {
        throw .permissionDenied
      }
      // Locks that were revoked because the caller lost its permissions must not come back.
      if lock.formerHolder != nil, try await self.parts.handles.callerLostAllAccess(self.file) {
        throw .permissionDenied
      }
      _ = try self.file.heldLock(at: self.now())
      try await self.releaseAbandonedHolder()
    } else {
      wereLost = self.file.releaseLostLocks(of: lock.range, at: self.now())
      // The caller must learn of a loss even without the cluster. Lost locks end with their lease.
      do { try await self.releaseAbandonedHolder() } catch { if !wereLost { throw error } }
      if self.file.renewableLocks(at: self.now()) == nil { return wereLost }
    }
    guard self.file.beginLockTakeover(from: lock.formerHolder) else { throw .invalid(field: "former_holder") }
    let isTakeover = lock.formerHolder != nil && self.file.renewableLocks(at: self.now()) == nil
    let (holder, asked) = (self.file.beginLockChange(), self.now())
    let request = LockRequest(
      holder: holder, kind: lock.kind, range: lock.range, owner: self.file.principal, queues: lock.queues,
      former: lock.formerHolder)
    do throws(FilesystemError) {
      let answer = try await Retry.whileBusy { () async throws(FilesystemError) in
        try await self.parts.handles.changeLock(request, on: self.file.fileID)
      }
      // A shared lock may have replaced an exclusive one.
      if lock.kind != .exclusive { self.lockWaiters.wake(self.file.fileID) }
      if self.file.endLockChange(lock, .done(answer), by: holder, askedAt: asked) { return wereLost }
    } catch {
      switch error {
      case .sector(.locked), .sector(.limitReached), .sector(.notFound), .permissionDenied:
        self.file.endLockChange(lock, .refused, by: holder, askedAt: asked)
      // The former holder has lost its locks, and this opening had none before.
      case .sector(.fenced) where isTakeover:
        self.file.endLockChange(lock, .refused, by: holder, askedAt: asked)
        throw error
      default: self.file.endLockChange(lock, .unknown, by: holder, askedAt: asked)
      }
      if case .sector(.fenced) = error {
        self.file.recordLockLoss(RequiredLock(self.file.fileID, holder: holder, token: 0))
      }
      throw error
    }
    try? await self.release(holder)
    guard lock.kind == nil else { throw .sector(.fenced(current: 0)) }
    return true
  }

  /// If this fails, maintenance tries again.
  private func releaseUnconfirmedLocks() async {
    for range in self.file.unconfirmedLocks {
      let release = OpenFileLockRequest(kind: nil, range: range, queues: false, formerHolder: nil)
      _ = try? await self.changeLockReturningLoss(release)
    }
  }

  private func releaseAbandonedHolder() async throws(FilesystemError) {
    guard let holder = self.file.abandonedHolder else { return }
    try await self.release(holder)
    self.file.recordRelease(of: holder)
  }

  private func release(_ holder: LockHolder) async throws(FilesystemError) {
    defer { self.lockWaiters.wake(self.file.fileID) }
    try await self.parts.handles.release(holder, on: self.file)
  }

  private func releaseLocksAndHandle() async {
    let closing = self.file.closeReason
    if closing == .shutdown { return }
    if closing != .revoked, self.mayBeQueued || self.file.renewableLocks(at: self.now()) != nil {
      try? await self.release(self.file.holder)
    }
    await self.parts.handles.releaseHandle(of: self.file)
  }
}

extension OpenFileLockRequest {
  /// Whether the range is the byte of flock(2), which every opening may lock in both ways, as on a disk.
  fileprivate var isFlock: Bool { self.range.lowerBound == 1 << 63 && self.range.upperBound == 1 << 63 + 1 }
}
