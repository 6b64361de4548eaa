// SPDX-License-Identifier: Apache-2.0

package import Actors
package import Inodes
package import Sectors
internal import Support
package import Trust

/// The files that clients have open at this process.
///
/// Each open file is an actor with its own address, so an address from before a restart never refers to another file. A
/// file stays open while its owner is alive. The owner is the caller, which must renew the lease, or an actor in this
/// or another process, which this class checks regularly.
///
/// Locks are released when the caller closes the file, or has sent nothing for the length of a lease. If this process
/// closes the file for another reason, or shuts down, the caller may still rely on the locks. The cluster then keeps
/// them until their lease ends.
///
/// Callers keep the permissions from when they opened the file. But a file is closed within seconds when the caller's
/// credential is removed, and a file with locks also when the caller has lost all permissions for it. In shared
/// folders, the present permissions apply within seconds; see ``ShareReview``.
///
/// The cluster that stores a file knows that it is open. It does not delete the file before all openings are closed or
/// their leases have ended.
///
/// The owner of this object must run ``run()``, and call ``end()`` before the actor runtime ends.
package final class OpenFiles: Sendable {
  package typealias Instant = ContinuousClock.Instant

  /// Asks a process which of its actors have ended; nil when the process cannot be reached.
  package typealias EndedActorsQuery = @Sendable (_ process: TreePath, [ActorAddress]) async -> Set<ActorAddress>?
  /// Whether a principal's credential file was removed, or replaced by one with another key.
  package typealias CredentialRemovalCheck = @Sendable (VerifiedCredential) async -> Bool

  struct Entry: Sendable {
    let file: OpenFile
    let actor: ActorRef<OpenFileActorMessage>
    var isClosing = false
  }

  struct State {
    /// The entries by the number of their actors.
    var entries: [UInt64: Entry] = [:]
    var hasEnded = false
    var maintenanceSchedules: [MaintenanceSubject: MaintenanceSchedule] = [:]

    var isIdle: Bool { self.entries.isEmpty && self.maintenanceSchedules.isEmpty }
  }

  /// Whether a maintenance job is running, or when it is due next. A running job is not started again.
  enum MaintenanceSchedule {
    case underWay
    case due(Instant)
  }

  enum MaintenanceSubject: Hashable, Sendable {
    case locks(Generation)
    case files(Generation)
    case shares(Generation)
    case owners(String)
    case credentials
  }

  let parts: FilesystemParts
  var filesystem: Filesystem { self.parts.core }
  let runtime: ActorRuntime
  let findEndedActors: EndedActorsQuery
  let isCredentialRemoved: CredentialRemovalCheck
  private let slots = SharedLimit(OpenFileLimits.countMax, ownMax: OpenFileLimits.countPerPrincipalMax)
  let now: @Sendable () -> Instant
  let lockWaiters: LockWaiters
  let state = Mutex(State())

  /// Time limit for closing all files at shutdown.
  private static let shutdownTimeout = Duration.seconds(2)
  /// Time limit for a change to an open file. Includes the time that the file's cluster needs.
  static let changeTimeout = Duration.seconds(120)
  private static let options = ActorOptions(
    mailboxCountMax: OpenFileLimits.pendingChangesMax, waitingSenderCountMax: OpenFileLimits.pendingChangesMax)

  /// - Parameters:
  ///   - now: the present time on a clock that never goes back.
  ///   - sleep: pauses between two polls for a lock.
  package init(
    _ parts: FilesystemParts, in runtime: ActorRuntime, findEnded: @escaping EndedActorsQuery = { _, _ in nil },
    isRemoved: @escaping CredentialRemovalCheck = { _ in false },
    now: @escaping @Sendable () -> Instant = { .now },
    sleep: @escaping @Sendable (Duration) async throws -> Void = { try await Task.sleep(for: $0) }
  ) {
    self.parts = parts
    self.runtime = runtime
    self.findEndedActors = findEnded
    self.isCredentialRemoved = isRemoved
    self.now = now
    self.lockWaiters = LockWaiters(sleep: sleep)
  }

  // MARK: Opening and closing

  /// The result of opening a file.
  package struct Opened: Sendable {
    package let address: String
    package let lease: Duration
    package let info: FileInfo
    /// Whether this operation created the file, in this call or in an earlier attempt.
    package let wasMade: Bool
    /// The holder of the file's future locks.
    package let holder: LockHolder
    /// Opens the file again at another process if this one fails, with
    /// ``open(_:writes:creation:owner:after:for:with:)``. Empty if there is none.
    package let proof: [UInt8]
  }

  /// Attributes for creating a file that does not exist.
  package struct Creation: Sendable {
    package let mode: Mode
    /// Whether an existing file or symbolic link is an error.
    package let isExclusive: Bool
    /// The operation's id, so that a retry does not create the file twice.
    package let operation: OperationID?
    /// The Unix owner, group and mode, which only machines that mount the domain use; nil for none.
    package let unix: UnixAttributes?
    /// See ``OperationContext/leaseHolder``.
    var leaseHolder: LeaseHolderID?
    var forgottenFiles: ForgottenFiles?
    var fingerprint: RequestFingerprint?
    var origin: RequestOrigin?
    var droppable: DroppableChange?

    package init(
      mode: Mode, unix: UnixAttributes? = nil, isExclusive: Bool = false, operation: OperationID? = nil
    ) {
      self.mode = mode
      self.unix = unix
      self.isExclusive = isExclusive
      self.operation = operation
    }
  }

  /// Opens a file.
  ///
  /// - Parameters:
  ///   - writes: whether the caller will also write the file.
  ///   - creation: creates an empty file if none exists; nil to throw instead.
  ///   - owner: the actor that owns the opening; nil for the caller, which must then renew the lease.
  ///   - proof: a proof from an earlier opening, whose process has failed. The permissions of that opening apply, not
  ///     the present ones. Ignored unless `path` contains the file's id and the proof is valid.
  ///   - credential: the credential that the caller has proved to hold. The file is closed when it is removed from the
  ///     tree.
  package func open(
    _ path: some FileReferenceConvertible, writes: Bool, creation: Creation? = nil, owner: ActorAddress? = nil,
    after proof: [UInt8] = [], for caller: CallerIdentity, with credential: VerifiedCredential?
  ) async throws(FilesystemError) -> Opened {
    let principal = try OperationContext(caller: caller).writingPrincipal()
    let (asked, time): (Instant, Int64) = (self.now(), self.filesystem.now())
    if let owner { try await self.requireOwnerExists(owner) }
    let place = try await self.reserveSlot(principal)
    let reopened = try await self.findReopenedFile(path, writes: writes, creation, after: proof, for: caller)
    let held =
      if let reopened { reopened } else { try await self.findOrCreateFile(path, writes: writes, creation, for: caller) }
    // Confirm the reads before creating the actor. If they were stale, the caller retries, and this opening must be
    // closed here.
    do throws(SectorError) { try await ReadConfirmation.confirm() } catch {
      await self.releaseHandle(of: held.open)
      throw .sector(error)
    }
    let file = OpenFile(
      held.open, held.found,
      of: OpenFileCaller(identity: caller, principal: principal, credential: credential, slot: place),
      owner: owner, openedAt: held.found.openedAt ?? time, now: asked)
    let (parts, now, waiters) = (self.parts, self.now, self.lockWaiters)
    let actor: ActorRef<OpenFileActorMessage>
    do {
      actor = try self.runtime.spawn(Self.options) {
        OpenFileActor(file: file, parts: parts, now: now, lockWaiters: waiters)
      }
    } catch {
      await self.releaseHandle(of: held.open)
      throw .sector(.notServing)
    }
    let address = actor.address
    let isLate = self.state.withLock { state in
      if !state.hasEnded { state.entries[address.number] = Entry(file: file, actor: actor) }
      return state.hasEnded
    }
    if isLate {
      actor.stop()
      await self.releaseHandle(of: held.open)
      throw .sector(.notServing)
    }
    return Opened(
      address: address.description, lease: OpenFileLimits.lease, info: held.found.info.seen(by: caller, file.access),
      wasMade: held.wasMade, holder: file.holder, proof: self.newProofIfDue(of: file) ?? [])
  }

  /// Nil while the last proof is recent enough.
  func newProofIfDue(of file: OpenFile) -> [UInt8]? {
    file.beginProofRenewal(at: self.filesystem.now()) ? self.parts.handles.makeProof(of: file) : nil
  }

  /// A file whose cluster knows that it is open.
  private struct ClusterRegisteredFile {
    let open: OpenInode
    let found: FoundFile
    var wasMade = false
  }

  /// Finds or creates a file. Retries if other callers create or remove it at the same time.
  private func findOrCreateFile(
    _ path: some FileReferenceConvertible, writes: Bool, _ creation: Creation?, for caller: CallerIdentity
  ) async throws(FilesystemError) -> ClusterRegisteredFile {
    guard let creation else { return try await self.findExistingFile(path, writes: writes, for: caller) }
    var context = OperationContext(caller: caller, operation: creation.operation)
    (context.leaseHolder, context.fingerprint) = (creation.leaseHolder, creation.fingerprint)
    (context.forgottenFiles, context.origin) = (creation.forgottenFiles, creation.origin)
    context.droppable = creation.droppable
    let request = context
    return try await Retry.whileNil { () throws(FilesystemError) -> ClusterRegisteredFile? in
      if let made = try await self.findCreatedEarlier(path, creation, by: request) { return made }
      if !creation.isExclusive {
        do throws(FilesystemError) { return try await self.findExistingFile(path, writes: writes, for: caller) } catch {
          guard case .notFound = error else { throw error }
        }
      }
      do throws(FilesystemError) { return try await self.createFile(path, creation, request) } catch {
        guard case .alreadyExists = error, !creation.isExclusive else { throw error }
        return nil
      }
    }
  }

  /// Finds the file of an earlier opening.
  ///
  /// - Returns: nil when the proof is not valid or does not help. The present permissions apply then.
  private func findReopenedFile(
    _ path: some FileReferenceConvertible, writes: Bool, _ creation: Creation?, after proof: [UInt8],
    for caller: CallerIdentity
  ) async throws(FilesystemError) -> ClusterRegisteredFile? {
    guard creation == nil, let known = path.fileReference.fileByID, known.name == nil,
      let proof = self.parts.handles.checkProof(proof, of: known.file, for: caller),
      proof.permitted.contains(writes ? .write : .read)
    else { return nil }
    do throws(FilesystemError) {
      var found: FoundFile = try await self.parts.handles.file(reopenedBy: proof)
      try await self.parts.handles.review(&found, reopenedBy: proof, for: caller)
      guard found.permitted.contains(writes ? .write : .read) else { return nil }
      return try await self.registerHandle(found)
    } catch {
      switch error {
      // The proof does not help. The caller then opens the file by its path, which may lead to another cluster.
      case .notFound, .noKey, .permissionDenied, .redirected, .sector(.unreachable): return nil
      default: throw error
      }
    }
  }

  private func findExistingFile(
    _ path: some FileReferenceConvertible, writes: Bool, for caller: CallerIdentity
  ) async throws(FilesystemError) -> ClusterRegisteredFile {
    try await self.filesystem.retryingPathLookup { () throws(FilesystemError) -> ClusterRegisteredFile? in
      let found = try await self.parts.handles.file(path, for: caller)
      guard found.permitted.contains(writes ? .write : .read) else { throw .permissionDenied }
      return try await self.registerHandle(found)
    }
  }

  /// Finds the file that an earlier attempt of this request created; nil when this is the first attempt, or when
  /// another file has replaced that one.
  private func findCreatedEarlier(
    _ path: some FileReferenceConvertible, _ creation: Creation, by request: OperationContext
  ) async throws(FilesystemError) -> ClusterRegisteredFile? {
    guard
      let made = try await self.filesystem.results.find(
        request.identifiedOperation, at: path.fileReference, follow: !creation.isExclusive)
    else { return nil }
    return try await self.register(createdEarlier: made, at: path, creation, by: request)
  }

  /// Returns nil when another file has replaced the one that an earlier attempt of this request created.
  private func register(
    createdEarlier made: FileID?, at path: some FileReferenceConvertible, _ creation: Creation,
    by request: OperationContext
  ) async throws(FilesystemError) -> ClusterRegisteredFile? {
    let principal = try request.writingPrincipal()
    var found = try await self.parts.handles.file(path, for: request.caller)
    guard found.inode.fileID == made else {
      if creation.isExclusive { throw .alreadyExists }
      return nil
    }
    // The stored result does not prove that the operation created the file: it may have changed another owner's file.
    // The creator is the file's owner, and outside shares an owner can grant itself both permissions.
    if found.info.rules.owner == principal, found.sharedDirectory == nil { found.permitted = [.read, .write] }
    guard found.permitted.contains(.write) else { throw .permissionDenied }
    found.info = try await RepeatedOperation(request, in: self.filesystem).describe(made, visible: found.inode)
    guard var held = try await self.registerHandle(found) else { return nil }
    held.wasMade = true
    return held
  }

  /// Nil when the file was deleted before its cluster knew that it is open, and possibly replaced.
  private func registerHandle(_ found: FoundFile) async throws(FilesystemError) -> ClusterRegisteredFile? {
    let file = found.inode.fileID
    let open = OpenInode(file, opening: .random())
    let filesystem = self.filesystem
    guard try await self.parts.handles.keepOpenUnlessRemoved(open) else { return nil }
    if try await filesystem.newestRecord(file) != nil { return ClusterRegisteredFile(open: open, found: found) }
    await self.releaseHandle(of: open)
    return nil
  }

  /// Creates a file. The creator may read and write it. If an earlier attempt of the request created the file, returns
  /// that one, or nil when another file has replaced it.
  private func createFile(
    _ path: some FileReferenceConvertible, _ creation: Creation, _ request: OperationContext
  ) async throws(FilesystemError) -> ClusterRegisteredFile? {
    var held: OpenInode?
    var isKnown = true
    let madeEarlier: FileID
    do throws(FilesystemError) {
      let (info, inode, sharedDirectory) = try await self.parts.uploads.makeFileAfterPreparing(
        path, mode: creation.mode, unix: creation.unix, takesName: creation.isExclusive, request
      ) { file throws(FilesystemError) in
        let open = OpenInode(file, opening: .random())
        held = open
        do throws(FilesystemError) { try await self.parts.handles.keepOpen([open], in: file.generation) } catch {
          // Another cluster accepts only openings of existing files. Register this one after the file is created.
          guard case .permissionDenied = error else { throw error }
          isKnown = false
        }
      }
      if !isKnown, let open = held, info.fileID == open.fileID {
        isKnown = try await self.parts.handles.keepOpenUnlessRemoved(open)
      }
      if isKnown, let open = held, info.fileID == open.fileID {
        let found = FoundFile(
          path: path.fileReference.path, inode: inode, info: info, permitted: [.read, .write],
          sharedDirectory: sharedDirectory)
        return ClusterRegisteredFile(open: open, found: found, wasMade: true)
      }
      madeEarlier = info.fileID
    } catch {
      if let held { await self.releaseHandle(of: held) }
      throw error
    }
    if let held { await self.releaseHandle(of: held) }
    // `findCreatedEarlier` does not find a result that another cluster stores.
    return try await self.register(createdEarlier: madeEarlier, at: path, creation, by: request)
  }

  private func releaseHandle(of open: OpenInode) async {
    await Call.worker { await self.parts.handles.releaseHandle(of: open) }
  }

  /// The owner must already exist. So an open file cannot own itself, even indirectly, which would keep it open
  /// forever.
  private func requireOwnerExists(_ owner: ActorAddress) async throws(FilesystemError) {
    if owner.processPath == self.runtime.processPath {
      guard self.runtime.actor(at: owner) != nil else { throw .notOpen }
      return
    }
    guard let process = try? TreePath(parsing: owner.processPath) else { throw .invalid(field: "owner") }
    guard let ended = await self.findEndedActors(process, [owner]) else { throw .ownerUnreachable }
    guard ended.isEmpty else { throw .notOpen }
  }

  /// Reserves a slot for an open file. A principal gets no more slots once it has as many as are still free. The owner
  /// of the root directory can get all.
  private func reserveSlot(_ principal: TreePath) async throws(FilesystemError) -> SharedLimit.Reservation {
    if let place = self.slots.reserve(for: principal) { return place }
    guard let mayUseReserve = try? await self.filesystem.knownOwners().rootOwner == principal, mayUseReserve,
      let place = self.slots.reserve(for: principal, mayUseReserve: true)
    else { throw .limitReached("open files") }
    return place
  }

  /// Closes files. Ignores files that are already closed.
  ///
  /// - Throws: `permissionDenied` when another principal has opened one of them. Closes none then.
  package func close(_ addresses: [String], for caller: CallerIdentity) async throws(FilesystemError) {
    var entries: [Entry] = []
    for address in addresses {
      do throws(FilesystemError) { entries.append(try self.findOpenFile(address, for: caller)) } catch {
        guard case .notOpen = error else { throw error }
      }
    }
    await self.close(entries)
  }

  func close(_ entries: [Entry], duringShutdown: Bool = false) async {
    await withDiscardingTaskGroup { group in
      for entry in entries { group.addTask { await self.close(entry, duringShutdown: duringShutdown) } }
    }
  }

  func close(_ entry: Entry, duringShutdown: Bool) async {
    let number = entry.actor.address.number
    // Reject new operations from now on.
    entry.file.close(duringShutdown ? .shutdown : .finished)
    do throws(AskError) {
      try await entry.actor.ask((), within: Self.changeTimeout, as: OpenFileActorMessage.close)
    } catch {
      switch error {
      // The actor is busy. `run()` will close the file.
      case .cancelled, .expired, .mailboxFull:
        return self.state.withLock { $0.entries[number]?.isClosing = false }
      case .stopped, .failed, .unanswered: break
      }
    }
    entry.actor.stop()
    self.state.withLock { $0.entries[number] = nil }
  }

  /// Closes all files, and rejects new ones. Their locks stay until their leases end, so that other processes can take
  /// them over.
  package func end() async {
    let entries = self.state.withLock { state in
      state.hasEnded = true
      return Array(state.entries.values)
    }
    if entries.isEmpty { return }
    try? await withTimeout(Self.shutdownTimeout) { await self.close(entries, duringShutdown: true) }
  }

  /// Finds an open file by its address. This extends the lease if the caller owns the file.
  func findOpenFile(
    _ address: String, for caller: CallerIdentity, renewsLease: Bool = true
  ) throws(FilesystemError) -> Entry {
    guard let address = try? ActorAddress(parsing: address) else { throw .invalid(field: "open_file") }
    guard address.processPath == self.runtime.processPath, address.runID == self.runtime.runID,
      let entry = self.state.withLock({ $0.entries[address.number] })
    else { throw .notOpen }
    guard entry.file.caller == caller else { throw .permissionDenied }
    let now = self.now()
    guard entry.file.isOpen(at: now) else { throw .notOpen }
    if renewsLease, entry.file.owner == nil { entry.file.renewLease(at: now, now: now) }
    return entry
  }
}
