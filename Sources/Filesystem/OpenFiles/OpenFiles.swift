// SPDX-License-Identifier: Apache-2.0

package import Actors
package import Inodes
package import Sectors
private import Synchronization
internal import Transport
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
/// credential is removed, and a file with locks also when the caller has lost all permissions for it.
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

  private struct Entry: Sendable {
    let file: OpenFile
    let actor: ActorRef<OpenFileActorMessage>
    var isClosing = false
  }

  private struct State {
    /// The entries by the number of their actors.
    var entries: [UInt64: Entry] = [:]
    var hasEnded = false
    var maintenanceSchedules: [MaintenanceSubject: MaintenanceSchedule] = [:]

    var isIdle: Bool { self.entries.isEmpty && self.maintenanceSchedules.isEmpty }
  }

  /// Whether a maintenance job is running, or when it is due next. A running job is not started again.
  private enum MaintenanceSchedule {
    case underWay
    case due(Instant)
  }

  private enum MaintenanceSubject: Hashable, Sendable {
    case locks(Generation)
    case files(Generation)
    case owners(String)
    case credentials
  }

  /// A maintenance job that is due.
  private enum MaintenanceJob: Sendable {
    case close([Entry])
    case keepLocks(Generation, [OpenFile])
    case keepOpen(Generation, [OpenFile])
    case checkOwners(String, [OpenFile])
    case checkCredentials([OpenFile])
  }

  private let filesystem: Filesystem
  private let runtime: ActorRuntime
  private let findEndedActors: EndedActorsQuery
  private let isCredentialRemoved: CredentialRemovalCheck
  private let slots = SharedLimit(OpenFileLimits.countMax, ownMax: OpenFileLimits.countPerPrincipalMax)
  private let now: @Sendable () -> Instant
  private let state = Mutex(State())

  /// The most credentials to check at the same time.
  private static let concurrentCredentialChecksMax = 64
  /// Time limit for closing all files at shutdown.
  private static let shutdownTimeout = Duration.seconds(2)
  /// Time limit for a change to an open file. Includes the time that the file's cluster needs.
  private static let changeTimeout = Duration.seconds(120)
  private static let options = ActorOptions(
    mailboxCountMax: OpenFileLimits.pendingChangesMax, waitingSenderCountMax: OpenFileLimits.pendingChangesMax)

  /// - Parameter now: the present time on a clock that never goes back.
  package init(
    _ filesystem: Filesystem, in runtime: ActorRuntime, findEnded: @escaping EndedActorsQuery = { _, _ in nil },
    isRemoved: @escaping CredentialRemovalCheck = { _ in false },
    now: @escaping @Sendable () -> Instant = { .now }
  ) {
    self.filesystem = filesystem
    self.runtime = runtime
    self.findEndedActors = findEnded
    self.isCredentialRemoved = isRemoved
    self.now = now
  }

  /// The number of openings. A file that is open twice counts twice.
  package var openingCount: Int { self.state.withLock { $0.entries.count } }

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
    after proof: [UInt8] = [], for caller: CallerIdentity, with credential: VerifiedCredential? = nil
  ) async throws(FilesystemError) -> Opened {
    let principal = try OperationContext(caller: caller).writingPrincipal()
    let asked = self.now()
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
      owner: owner, now: asked)
    let (filesystem, now) = (self.filesystem, self.now)
    let actor: ActorRef<OpenFileActorMessage>
    do {
      actor = try self.runtime.spawn(Self.options) { _ in OpenFileActor(file: file, filesystem: filesystem, now: now) }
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
      address: address.description, lease: OpenFileLimits.lease, info: held.found.info, wasMade: held.wasMade,
      holder: file.holder, proof: self.newProofIfDue(of: file) ?? [])
  }

  /// Nil while the last proof is recent enough.
  private func newProofIfDue(of file: OpenFile) -> [UInt8]? {
    file.beginProofRenewal(at: self.filesystem.now()) ? self.filesystem.makeProof(of: file) : nil
  }

  /// A file whose cluster knows that it is open.
  private struct ClusterRegisteredFile {
    let open: OpenInode
    let found: Filesystem.FoundFile
    var wasMade = false
  }

  /// Finds or creates a file. Retries if other callers create or remove it at the same time.
  private func findOrCreateFile(
    _ path: some FileReferenceConvertible, writes: Bool, _ creation: Creation?, for caller: CallerIdentity
  ) async throws(FilesystemError) -> ClusterRegisteredFile {
    guard let creation else { return try await self.findExistingFile(path, writes: writes, for: caller) }
    var context = OperationContext(caller: caller, operation: creation.operation)
    context.leaseHolder = creation.leaseHolder
    let request = context
    return try await self.filesystem.retryingWhileNil { () throws(FilesystemError) -> ClusterRegisteredFile? in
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
      let proof = self.filesystem.checkProof(proof, of: known.file, for: caller),
      proof.permitted.contains(writes ? .write : .read)
    else { return nil }
    do throws(FilesystemError) { return try await self.registerHandle(self.filesystem.file(reopenedBy: proof)) } catch {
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
      let found = try await self.filesystem.file(path, for: caller)
      guard found.permitted.contains(writes ? .write : .read) else { throw .permissionDenied }
      return try await self.registerHandle(found)
    }
  }

  /// Finds the file that an earlier attempt of this request created; nil when this is the first attempt, or when
  /// another file has replaced that one.
  private func findCreatedEarlier(
    _ path: some FileReferenceConvertible, _ creation: Creation, by request: OperationContext
  ) async throws(FilesystemError) -> ClusterRegisteredFile? {
    guard let identified = request.identifiedOperation,
      let made = try await self.filesystem.operationResult(ofStepAt: path, identified.id, by: identified.principal)
    else { return nil }
    return try await self.register(createdEarlier: made, at: path, creation, by: request)
  }

  /// Returns nil when another file has replaced the one that an earlier attempt of this request created.
  private func register(
    createdEarlier made: FileID?, at path: some FileReferenceConvertible, _ creation: Creation,
    by request: OperationContext
  ) async throws(FilesystemError) -> ClusterRegisteredFile? {
    let principal = try request.writingPrincipal()
    let found = try await self.filesystem.file(path, for: request.caller)
    guard found.inode.fileID == made else {
      if creation.isExclusive { throw .alreadyExists }
      return nil
    }
    // The stored result does not prove that the operation created the file: it may have changed another owner's file.
    // The creator is the file's owner, and an owner can grant itself both permissions.
    let isOwn = found.info.rules.owner == principal
    let permitted: Permission = isOwn ? [.read, .write] : found.permitted
    guard permitted.contains(.write) else { throw .permissionDenied }
    let own = Filesystem.FoundFile(path: found.path, inode: found.inode, info: found.info, permitted: permitted)
    guard var held = try await self.registerHandle(own) else { return nil }
    held.wasMade = true
    return held
  }

  /// Nil when the file was deleted before its cluster knew that it is open, and possibly replaced.
  private func registerHandle(_ found: Filesystem.FoundFile) async throws(FilesystemError) -> ClusterRegisteredFile? {
    let file = found.inode.fileID
    let open = OpenInode(file, opening: .random())
    let filesystem = self.filesystem
    let isKept = try await WriteForwardingVolume.withLeaderForwarding { () async throws(FilesystemError) in
      try await filesystem.keepOpenUnlessRemoved(open)
    }
    guard isKept else { return nil }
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
      let (info, inode) = try await self.filesystem.makeFileAfterPreparing(
        path, mode: creation.mode, unix: creation.unix, takesName: creation.isExclusive, request
      ) { file throws(FilesystemError) in
        let open = OpenInode(file, opening: .random())
        held = open
        do throws(FilesystemError) { try await self.filesystem.keepOpen([open], in: file.generation) } catch {
          // Another cluster accepts only openings of existing files. Register this one after the file is created.
          guard case .permissionDenied = error else { throw error }
          isKnown = false
        }
      }
      if !isKnown, let open = held, info.fileID == open.fileID {
        isKnown = try await self.filesystem.keepOpenUnlessRemoved(open)
      }
      if isKnown, let open = held, info.fileID == open.fileID {
        let found = Filesystem.FoundFile(
          path: path.fileReference.path, inode: inode, info: info, permitted: [.read, .write])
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
    await WriteForwardingVolume.$forwardsToLeader.withValue(true) { await self.filesystem.releaseHandle(of: open) }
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

  private func close(_ entries: [Entry], duringShutdown: Bool = false) async {
    await withDiscardingTaskGroup { group in
      for entry in entries { group.addTask { await self.close(entry, duringShutdown: duringShutdown) } }
    }
  }

  private func close(_ entry: Entry, duringShutdown: Bool) async {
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
      case .stopped, .failed, .unanswered, .noMember, .refused: break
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
    await withTaskGroup(of: Void.self) { group in
      group.addTask { await self.close(entries, duringShutdown: true) }
      group.addTask { try? await Task.sleep(for: Self.shutdownTimeout) }
      await group.next()
      group.cancelAll()
    }
  }

  // MARK: Using

  /// Finds an open file by its address. This extends the lease if the caller owns the file.
  private func findOpenFile(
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
    _ addresses: [String], for caller: CallerIdentity, with credential: VerifiedCredential? = nil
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
    let (inode, known) = try await self.filesystem.newestVersion(self.findOpenFile(address, for: caller).file)
    return self.filesystem.info(of: known.record, key: inode.key)
  }

  /// Begins to read an open file.
  ///
  /// - Parameter version: the oldest acceptable version, which is faster; nil for the newest.
  package func reader(
    _ address: String, since version: Version? = nil, for caller: CallerIdentity
  ) async throws(FilesystemError) -> Filesystem.FileReader {
    let file = try self.findOpenFile(address, for: caller).file
    guard file.permitted.contains(.read) else { throw .permissionDenied }
    return try await self.filesystem.openForReading(file, since: version)
  }

  /// Writes bytes to an open file in one atomic step. The data is durable when this returns.
  ///
  /// - Parameters:
  ///   - data: at most `Filesystem.openFileWriteByteCountMax` bytes.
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
      if data.count <= Filesystem.openFileWriteByteCountMax {
        sealed = await self.filesystem.presealWrite(data, at: offset, of: file)
      }
      await file.writes.wait(for: former, before: operation)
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
    if size == 0 {
      let file = try self.findOpenFile(address, for: request.caller).file
      try await self.filesystem.keepVersionBeforeTruncating(file, request)
    }
    return try await self.changeContent(address, .truncate(to: size), request)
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
    return try await WriteForwardingVolume.withLeaderForwarding { () async throws(FilesystemError) in
      try await self.filesystem.setAttributes(of: file, change, request)
    }
  }

  package func extendedAttributes(
    of address: String, for caller: CallerIdentity
  ) async throws(FilesystemError) -> ExtendedAttributes {
    try await self.filesystem.extendedAttributes(of: self.findOpenFile(address, for: caller).file)
  }

  package func changeExtendedAttribute(
    _ name: String, of address: String, _ change: ExtendedAttributes.Change, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    let file = try self.findOpenFile(address, for: request.caller).file
    return try await WriteForwardingVolume.withLeaderForwarding { () async throws(FilesystemError) in
      try await self.filesystem.changeExtendedAttribute(name, of: file, change, request)
    }
  }

  private func changeContent(
    _ address: String, _ change: Filesystem.ContentChange, after former: OperationID? = nil, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    let actor = try self.findOpenFile(address, for: request.caller).actor
    let write = OpenFileWrite(change: change, request: request, precedingOperation: former)
    return try await Self.ask(actor, write, as: OpenFileActorMessage.write)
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
    let pauses = RetryPauses.whileLocked(timeout: min(patience, OpenFileLimits.lockWaitMax))
    var isFirst = true
    return try await Filesystem.waitingForLocks(with: pauses, now: self.now) { () async throws(FilesystemError) in
      // The caller may have gone while this waits, so only the first round extends the lease.
      let entry = try self.findOpenFile(address, for: caller, renewsLease: isFirst)
      isFirst = false
      let lock = OpenFileLockRequest(kind: kind, range: range, queues: patience > .zero, formerHolder: former)
      let wereLost = try await Self.ask(entry.actor, lock, as: OpenFileActorMessage.lock)
      let now = self.now()
      // Other locks of this file may have been lost.
      let token = kind == nil ? 0 : (try entry.file.heldLock(at: now))?.token ?? 0
      return Locked(
        token: token, lease: entry.file.lease(at: now)?.lease ?? .zero, wereLost: wereLost, holder: entry.file.holder)
    } while: { error in
      if case .sector(.locked) = error { true } else { false }
    }
  }

  /// The lock that would conflict with a lock of an open file; nil when none would.
  package func findConflictingLock(
    against kind: LockKind, _ range: Range<UInt64>, of address: String, for caller: CallerIdentity
  ) async throws(FilesystemError) -> ConflictingLock? {
    let file = try self.findOpenFile(address, for: caller).file
    let request = LockRequest(holder: file.holder, kind: kind, range: range, owner: file.principal)
    let filesystem = self.filesystem
    return try await WriteForwardingVolume.withLeaderForwarding {
      () async throws(FilesystemError) -> ConflictingLock? in
      try await filesystem.conflictingLock(against: request, on: file.fileID)
    }
  }

  private static func ask<Asked: Sendable, Value: Sendable>(
    _ actor: ActorRef<OpenFileActorMessage>, _ request: Asked,
    as message: (Ask<Asked, Result<Value, FilesystemError>>) -> OpenFileActorMessage
  ) async throws(FilesystemError) -> Value {
    let answer: Result<Value, FilesystemError>
    do throws(AskError) { answer = try await actor.ask(request, within: Self.changeTimeout, as: message) } catch {
      switch error {
      case .stopped, .unanswered, .failed, .noMember, .refused: throw .notOpen
      case .mailboxFull: throw .sector(.busy)
      // The change may have been made.
      case .expired, .cancelled: throw .sector(.notServing)
      }
    }
    return try answer.get()
  }

  // MARK: Maintenance

  /// Renews locks and openings, checks owners and credentials, and closes abandoned files, until the task is cancelled.
  package func run() async {
    await withDiscardingTaskGroup { group in
      while !Task.isCancelled {
        for duty in self.takeDueJobs(at: self.now()) { group.addTask { await self.perform(duty) } }
        try? await ProcessWideTimer.next(every: .seconds(8)) { self.state.withLock { !$0.isIdle } }
      }
    }
  }

  /// Runs the maintenance jobs that are due now, and returns when they are complete.
  func runDueMaintenance() async {
    await withDiscardingTaskGroup { group in
      for duty in self.takeDueJobs(at: self.now()) { group.addTask { await self.perform(duty) } }
    }
  }

  private func takeDueJobs(at now: Instant) -> [MaintenanceJob] {
    self.state.withLock { state in
      var duties: [MaintenanceJob] = []
      var ended: [Entry] = []
      var subjects: [MaintenanceSubject: [OpenFile]] = [:]
      for (number, entry) in state.entries where !entry.isClosing {
        guard entry.file.isOpen(at: now) else {
          state.entries[number]?.isClosing = true
          ended.append(entry)
          continue
        }
        if entry.file.renewableLocks(at: now) != nil {
          subjects[.locks(entry.file.fileID.generation), default: []].append(entry.file)
        }
        subjects[.files(entry.file.fileID.generation), default: []].append(entry.file)
        if let owner = entry.file.owner { subjects[.owners(owner.processPath), default: []].append(entry.file) }
        if entry.file.credential != nil { subjects[.credentials, default: []].append(entry.file) }
      }
      if !ended.isEmpty { duties.append(.close(ended)) }
      // Forget jobs that have no open files any more.
      state.maintenanceSchedules = state.maintenanceSchedules.filter {
        if case .underWay = $0.value { true } else { subjects[$0.key] != nil }
      }
      for (subject, files) in subjects {
        switch state.maintenanceSchedules[subject] {
        case .underWay: continue
        case .due(let due) where due > now: continue
        case .due, nil: state.maintenanceSchedules[subject] = .underWay
        }
        switch subject {
        case .locks(let generation): duties.append(.keepLocks(generation, files))
        case .files(let generation): duties.append(.keepOpen(generation, files))
        case .owners(let process): duties.append(.checkOwners(process, files))
        case .credentials: duties.append(.checkCredentials(files))
        }
      }
      return duties
    }
  }

  private func perform(_ job: MaintenanceJob) async {
    let (subject, began): (MaintenanceSubject, Instant)
    switch job {
    case .close(let entries): return await self.close(entries)
    case .keepLocks(let generation, let files):
      (subject, began) = (.locks(generation), self.now())
      await self.keepLocks(of: files, in: generation)
    case .keepOpen(let generation, let files):
      (subject, began) = (.files(generation), self.now())
      await self.keepOpen(files, in: generation)
    case .checkOwners(let process, let files):
      (subject, began) = (.owners(process), self.now())
      await self.checkOwners(of: files, at: process)
    case .checkCredentials(let files):
      (subject, began) = (.credentials, self.now())
      await self.closeIfPrincipalRemoved(files)
    }
    self.state.withLock { $0.maintenanceSchedules[subject] = .due(began + OpenFileLimits.maintenanceInterval) }
  }

  /// Closes the files of removed principals.
  private func closeIfPrincipalRemoved(_ files: [OpenFile]) async {
    let removed = await self.removedCredentials(of: files)
    for file in files {
      if let key = file.credential?.keyID, removed.contains(key) { file.close(.revoked) }
    }
  }

  /// Checks the credentials of the principals that have opened these files. Returns the key ids of removed credentials.
  private func removedCredentials(of files: [OpenFile]) async -> Set<Digest32> {
    var credentials: [Digest32: VerifiedCredential] = [:]
    for file in files {
      if let credential = file.credential { credentials[credential.keyID] = credential }
    }
    let isRemoved = self.isCredentialRemoved
    return await withTaskGroup(of: Digest32?.self) { group in
      var removed: Set<Digest32> = []
      for (index, (key, credential)) in credentials.enumerated() {
        if index >= Self.concurrentCredentialChecksMax, let key = await group.next() ?? nil { removed.insert(key) }
        group.addTask { await isRemoved(credential) ? key : nil }
      }
      for await key in group { if let key { removed.insert(key) } }
      return removed
    }
  }

  private func keepLocks(of files: [OpenFile], in generation: Generation) async {
    guard let volume = await self.leaderForwardingVolume(of: generation) else { return }
    for start in stride(from: 0, to: files.count, by: LockLimits.renewedHoldersMax) {
      let asked = self.now()
      var kept: [LockHolder: (file: OpenFile, keeping: OpenFile.RenewableLocks)] = [:]
      for file in files[start..<min(start + LockLimits.renewedHoldersMax, files.count)] {
        if let keeping = file.renewableLocks(at: asked) { kept[keeping.holder] = (file, keeping) }
      }
      guard let lost = await Self.renewLocksReturningLost(Array(kept.keys), in: volume) else { continue }
      for holder in lost {
        if let (file, keeping) = kept.removeValue(forKey: holder) { file.recordLockLoss(keeping) }
      }
      for (file, keeping) in kept.values { file.recordLockRenewal(keeping, askedAt: asked) }
    }
    for file in files where !file.unconfirmedLocks.isEmpty {
      let entry = self.state.withLock { $0.entries.values.first { $0.file === file } }
      entry?.actor.tell(.releaseUnconfirmedLocks)
    }
  }

  private func leaderForwardingVolume(of generation: Generation) async -> (any Volume)? {
    await WriteForwardingVolume.$forwardsToLeader.withValue(true) {
      try? await self.filesystem.volumes.volume(of: generation)
    }
  }

  /// Tells the cluster that files are still open, and updates their keys. A new key cannot be found any more after a
  /// file has lost its names.
  private func keepOpen(_ files: [OpenFile], in generation: Generation) async {
    guard let volume = await self.leaderForwardingVolume(of: generation) else { return }
    for start in stride(from: 0, to: files.count, by: LockLimits.renewedHoldersMax) {
      let opened = files[start..<min(start + LockLimits.renewedHoldersMax, files.count)].map(\.opening)
      await Self.withRenewalTimeout { try? await volume.keepOpen(opened, closed: []) }
    }
    guard let member = self.filesystem.member, member.generation == generation else { return }
    for file in files {
      guard let record = try? await member.possiblyStaleRecord(file.fileID) else { continue }
      // A caller that has lost all permissions must not block others with its locks.
      if file.renewableLocks(at: self.now()) != nil, file.callerLostAllAccess(by: record.attributes.part.rules) {
        file.close(.revoked)
        continue
      }
      if record.content.part.keyEpoch != file.inode.key?.epoch { _ = try? await self.filesystem.newestVersion(file) }
    }
  }

  /// Nil after a timeout. The caller should try again.
  private static func renewLocksReturningLost(_ holders: [LockHolder], in volume: any Volume) async -> [LockHolder]? {
    await self.withRenewalTimeout { try? await volume.renewLocksReturningLost(of: holders) }
  }

  private static func withRenewalTimeout<Value: Sendable>(_ body: @escaping @Sendable () async -> Value?) async
    -> Value?
  {
    await withTaskGroup(of: Value?.self) { group in
      group.addTask { await body() }
      group.addTask {
        try? await Task.sleep(for: OpenFileLimits.lockRenewalTimeout)
        return nil
      }
      defer { group.cancelAll() }
      return await group.next() ?? nil
    }
  }

  private func checkOwners(of files: [OpenFile], at process: String) async {
    let asked = self.now()
    let owners = Set(files.compactMap(\.owner))
    let ended: Set<ActorAddress>
    if process == self.runtime.processPath {
      ended = owners.filter { self.runtime.actor(at: $0) == nil }
    } else {
      guard let path = try? TreePath(parsing: process), let found = await self.findEndedActors(path, Array(owners))
      else {
        return
      }
      ended = found
    }
    for file in files {
      guard let owner = file.owner else { continue }
      if ended.contains(owner) { file.close(.revoked) } else { file.renewLease(at: asked, now: self.now()) }
    }
  }
}
