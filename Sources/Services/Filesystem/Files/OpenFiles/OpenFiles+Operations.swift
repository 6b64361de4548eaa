// SPDX-License-Identifier: Apache-2.0

internal import Actors
package import Inodes
package import Sectors
package import Trust

// The operations of callers on files that they have open.
extension OpenFiles {
  /// The state of an open file.
  package struct LeaseState: Hashable, Sendable {
    /// How long the caller can rely on the file and its locks.
    package let lease: Duration
    package let hasLostLocks: Bool
    /// A new ``Opened/proof``; empty while the last one is recent enough.
    package let proof: [UInt8]
  }

  /// Extends the leases of open files. The result is nil for files that are closed.
  ///
  /// - Parameter credential: the credential that the caller has proved to hold in this call.
  package func renewLeases(
    _ addresses: [String], for caller: CallerIdentity, with credential: VerifiedCredential?
  ) throws(FilesystemError) -> [LeaseState?] {
    var kept: [LeaseState?] = []
    var proofCount = 0
    for address in addresses {
      do throws(FilesystemError) {
        let file = try self.findOpenFile(address, for: caller).file
        file.updateCredentialIfKnown(with: credential)
        let proof = proofCount < OpenFileLimits.newProofsPerResponseMax ? self.newProofIfDue(of: file) : nil
        if proof != nil { proofCount += 1 }
        kept.append(
          file.lease(at: self.now()).map {
            LeaseState(lease: $0.lease, hasLostLocks: $0.hasLostLocks, proof: proof ?? [])
          })
      } catch {
        guard case .notOpen = error else { throw error }
        kept.append(nil)
      }
    }
    return kept
  }

  package func stat(_ address: String, for caller: CallerIdentity) async throws(FilesystemError) -> FileInfo {
    let file: OpenFile = try self.findOpenFile(address, for: caller).file
    let (inode, known) = try await self.parts.handles.newestVersion(file)
    return self.filesystem.info(of: known.record, key: inode.key).seen(by: caller, file.access)
  }

  /// Begins to read an open file.
  ///
  /// - Parameter version: the oldest acceptable version, which is faster; nil for the newest.
  package func reader(
    _ address: String, since version: Version? = nil, for caller: CallerIdentity
  ) async throws(FilesystemError) -> FileReader {
    let file = try self.findOpenFile(address, for: caller).file
    guard file.permitted.contains(.read) else { throw .permissionDenied }
    return try await self.parts.reads.openForReading(file, since: version).serving(file.use, file.access)
  }

  /// Writes bytes to an open file in one atomic step. The data is durable when this returns.
  ///
  /// - Parameters:
  ///   - data: at most `FileWrites.openFileWriteByteCountMax` bytes.
  ///   - offset: nil to append.
  ///   - attributes: attributes to set in the same step. The caller needs permission for that now. If it is missing,
  ///     nothing is written.
  ///   - former: the write that must directly precede this one, and may still be in progress; nil for none. The request
  ///     must have an operation id.
  /// - Throws: `sector(.fenced)` when locks were lost before the write was committed; `outOfOrder` when `former` was
  ///   not the last change through this opening. Nothing was written then.
  package func write(
    _ data: ArraySlice<UInt8>, to address: String, at offset: UInt64?, setting attributes: AttributeChange? = nil,
    after former: OperationID? = nil, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    guard let operation = request.operation else {
      guard former == nil else { throw .invalid(field: "follows") }
      return try await self.changeContent(address, .write(data, at: offset, setting: attributes), request)
    }
    let file = try self.findOpenFile(address, for: request.caller).file
    file.writes.begin(operation)
    defer { file.writes.end(operation) }
    var sealed: FileContentIO.PresealedSectors?
    if let former, file.writes.isUnderWay(former, before: operation) {
      if data.count <= FileWrites.openFileWriteByteCountMax {
        sealed = await self.parts.handles.presealWrite(data, at: offset, of: file)
      }
      let change: ContentChange = .write(data, at: offset, setting: attributes, sealed: sealed)
      if let waiting = WaitingWrite(change, request.about(file.fileID)) {
        await file.writes.wait(for: former, before: operation, offering: waiting)
        if let outcome = waiting.outcome { return try outcome.get().seen(by: file.caller, file.access) }
      } else {
        await file.writes.wait(for: former, before: operation)
      }
    }
    return try await self.changeContent(
      address, .write(data, at: offset, setting: attributes, sealed: sealed), after: former, request)
  }

  /// Runs `body`, which receives the data of a write. Later writes that name this one as their predecessor wait for it.
  func delayingDependentWrites<Value>(
    _ operation: OperationID, to address: String, for caller: CallerIdentity, _ body: () async throws -> Value
  ) async rethrows -> Value {
    // Do not throw yet if the file is closed: a client that is still sending might not see the error.
    let order = try? self.findOpenFile(address, for: caller).file.writes
    order?.begin(operation)
    defer { order?.end(operation) }
    return try await body()
  }

  /// Extends the lease of an open file if the caller owns it.
  func renewLease(_ address: String, for caller: CallerIdentity) { _ = try? self.findOpenFile(address, for: caller) }

  package func truncate(
    _ address: String, to size: UInt64, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    try await self.changeContent(address, .truncate(to: size), request)
  }

  /// Appends zeros to an open file up to a size. Does not shorten the file.
  package func enlarge(
    _ address: String, to size: UInt64, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    try await self.changeContent(address, .enlarge(to: size), request)
  }

  /// Sets attributes of an open file. The caller needs permission for that now.
  package func setAttributes(
    _ address: String, _ change: AttributeChange, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    let file = try self.findOpenFile(address, for: request.caller).file
    return try await self.parts.attributes.setAttributes(of: file, change, request.about(file.fileID)).seen(
      by: file.caller, file.access)
  }

  package func extendedAttributes(
    of address: String, for caller: CallerIdentity
  ) async throws(FilesystemError) -> ExtendedAttributes {
    try await self.parts.attributes.extendedAttributes(of: self.findOpenFile(address, for: caller).file)
  }

  package func changeExtendedAttribute(
    _ name: String, of address: String, _ change: ExtendedAttributes.Change, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    let file = try self.findOpenFile(address, for: request.caller).file
    return try await self.parts.attributes.changeExtendedAttribute(name, of: file, change, request.about(file.fileID))
      .seen(by: file.caller, file.access)
  }

  private func changeContent(
    _ address: String, _ change: ContentChange, after former: OperationID? = nil, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    let entry = try self.findOpenFile(address, for: request.caller)
    let write = OpenFileWrite(change: change, request: request.about(entry.file.fileID), precedingOperation: former)
    return try await Self.ask(entry.actor, write, as: OpenFileActorMessage.write)
      .seen(by: request.caller, entry.file.access)
  }

  /// The result of a lock request.
  package struct Locked: Sendable {
    /// The fencing token of the lock; 0 after a release.
    package let token: UInt64
    package let lease: Duration
    /// Whether released locks had been lost before.
    package let wereLost: Bool
    /// The holder of the file's present or next locks.
    package let holder: LockHolder
  }

  /// Locks or unlocks a range of an open file.
  ///
  /// - Parameters:
  ///   - kind: the new lock for the range; nil to unlock it.
  ///   - patience: how long to wait for a conflicting lock.
  ///   - former: a holder whose locks to take over first. It must be another opening by the same principal, whose
  ///     process has failed.
  /// - Throws: `sector(.locked)` when another opening still has a conflicting lock; `sector(.fenced)` while lost locks
  ///   are not released yet, or when the locks of `former` were lost.
  package func lock(
    _ address: String, _ kind: LockKind?, _ range: Range<UInt64>, within patience: Duration,
    after former: LockHolder? = nil, for caller: CallerIdentity
  ) async throws(FilesystemError) -> Locked {
    let inode: InodeState = try self.findOpenFile(address, for: caller).file.inode
    // A waiter would get the lock of a dead holder, and keep that holder's file alive.
    if kind == .exclusive, former == nil, range.overlaps(ClusterLocks.heldFileRange),
      try await HeldFiles.isHeld(inode, in: self.parts.core),
      try await self.findConflictingLock(against: .shared, range, of: address, for: caller)?.kind == .exclusive
    {
      throw .isHeld
    }
    let timeout: Duration = min(patience, OpenFileLimits.lockWaitMax)
    return try await self.lockWaiters.whileLocked(inode.fileID, timeout: timeout, now: self.now) {
      () async throws(FilesystemError) in
      // The caller may have gone while this waits, so the attempts do not extend the lease.
      let entry = try self.findOpenFile(address, for: caller, renewsLease: false)
      let lock = OpenFileLockRequest(kind: kind, range: range, queues: patience > .zero, formerHolder: former)
      let wereLost = try await Self.ask(entry.actor, lock, as: OpenFileActorMessage.lock)
      let now = self.now()
      // Other locks of this file may have been lost.
      let token = kind == nil ? 0 : (try entry.file.heldLock(at: now))?.token ?? 0
      return Locked(
        token: token, lease: entry.file.lease(at: now)?.lease ?? .zero, wereLost: wereLost, holder: entry.file.holder)
    }
  }

  /// The lock that would conflict with a lock of an open file; nil when none would.
  package func findConflictingLock(
    against kind: LockKind, _ range: Range<UInt64>, of address: String, for caller: CallerIdentity
  ) async throws(FilesystemError) -> ConflictingLock? {
    let file = try self.findOpenFile(address, for: caller).file
    let request = LockRequest(holder: file.holder, kind: kind, range: range, owner: file.principal)
    return try await self.parts.handles.conflictingLock(against: request, on: file.fileID)
  }

  static func ask<Asked: Sendable, Value: Sendable>(
    _ actor: ActorRef<OpenFileActorMessage>, _ request: Asked,
    as message: (Ask<Asked, Result<Value, FilesystemError>>) -> OpenFileActorMessage
  ) async throws(FilesystemError) -> Value {
    let answer: Result<Value, FilesystemError>
    do throws(AskError) { answer = try await actor.ask(request, within: Self.changeTimeout, as: message) } catch {
      switch error {
      case .stopped, .unanswered, .failed: throw .notOpen
      case .mailboxFull: throw .sector(.busy)
      // The change may have been made.
      case .expired, .cancelled: throw .sector(.notServing)
      }
    }
    return try answer.get()
  }
}
