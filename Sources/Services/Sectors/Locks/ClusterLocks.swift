// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import SectorStore

/// Grants, renews and stores the locks of files. Locks are advisory: they bind only holders of locks, and commits that
/// name a lock. The cluster stores them, so two filesystem services never get conflicting locks. Commits and changes of
/// locks are ordered by the log, so a commit cannot take effect after its lock was lost.
package struct ClusterLocks: Sendable {
  let log: ClusterLog
  let roles: CallerRoles
  let state: LeaderState.Part<LeaderLockTable>
  let openInodes: LeaderState.Part<OpenInodes>

  /// Grants or releases a lock on a range of a file. The change is durable on return. Retries are safe.
  ///
  /// The caller must be a filesystem service for which ``SectorCluster/mayLock(_:for:)`` is true.
  ///
  /// - Throws: `locked` if another holder has a conflicting lock; nothing was changed then. `fenced` if the lease of
  ///   this holder, or of the former one, has expired. `notFound`; `limitReached`.
  package func changeLock(_ request: LockRequest, on file: FileID) async throws(SectorError) -> SuccessfulLockChange {
    guard !request.range.isEmpty else { throw .invalid(field: "length") }
    let term = try await self.log.requireLeadingTerm()
    // Locks on a removed file can still be released.
    if request.kind != nil, try await self.log.possiblyStaleRecord(file) == nil {
      try await self.log.waitUntilCurrent()
      throw .notFound(file)
    }
    let mayUseReserve = await self.roles.ownersWithReserve().contains(request.owner)
    let (token, pending): (UInt64, PendingChange?)
    do throws(SectorError) {
      // All lock changes, and all commits that depend on locks, enter the log under this mutex. So they are decided in
      // the order of the log.
      (token, pending) = try self.state.withLock(in: term) {
        state, leader throws(SectorError) -> (UInt64, PendingChange?) in
        if request.kind != nil, leader.isFrozen { throw .frozen(self.log.generation) }
        let now = self.log.monotonicNow()
        switch state.decideRequest(request, file, mayUseReserve: mayUseReserve, at: now) {
        case .refused(let error): throw error
        case .unchanged(let token): return (token, nil)
        case .change(let decided):
          var change = Change(facts: [Self.fact(decided.locks, of: decided.inode)])
          if decided.token > 0 { change.facts.append(Change.Fact(FencingTokens.factKey, number: state.lastToken)) }
          let pending = try self.log.propose(change, in: term)
          state.applyProposed(decided, at: now)
          return (decided.token, pending)
        }
      }
    } catch {
      // A refusal reveals the present state, so it must be confirmed like a read. After a false `fenced`, a program
      // would give up its lock.
      switch error {
      case .locked, .fenced, .limitReached, .frozen: try await self.log.waitUntilCurrent()
      default: break
      }
      throw error
    }
    if let pending {
      try await self.finishOrRevertLockChange(pending, in: term, file.inode)
    } else {
      try await self.log.waitUntilCurrent()
    }
    return SuccessfulLockChange(token: token, lease: LockLimits.lease)
  }

  /// The lock that excludes a request, or nil. Queued holders do not count.
  package func conflictingLock(against request: LockRequest, on file: FileID) async throws(SectorError)
    -> ConflictingLock?
  {
    try self.log.requireOwnGeneration(file)
    let term = try await self.log.requireLeadingTerm()
    let found = self.state.withLock { state, leader -> Result<ConflictingLock?, SectorError> in
      guard leader.term == term else { return .failure(.leadershipLost) }
      return .success(state.conflictingLock(against: request, on: file.inode, at: self.log.monotonicNow()))
    }
    try await self.log.waitUntilCurrent()
    return try found.get()
  }

  /// Renews the leases of holders.
  ///
  /// - Returns: the holders that lost their locks because their leases had expired.
  package func renewLocksReturningLost(of holders: [LockHolder]) async throws(SectorError) -> [LockHolder] {
    let term = try await self.log.requireLeadingTerm()
    let lost = try self.state.withLock(in: term) { state, _ in
      state.renewLeasesReturningLost(holders, at: self.log.monotonicNow())
    }
    // Confirms that this member still led when it renewed the leases. The next leader starts all leases again, so none
    // ends early.
    try await self.log.waitUntilCurrent()
    return lost
  }

  /// A token that is at least as large as every token that this cluster has given. Only the leader answers.
  package func lastToken() async throws(SectorError) -> UInt64 {
    let term: UInt64 = try await self.log.requireLeadingTerm()
    let token: UInt64 = try self.state.withLock(in: term) { state, _ in state.lastToken }
    try await self.log.waitUntilCurrent()
    return token
  }

  /// Makes all further tokens larger than another cluster's last one. Durable on return.
  package func continueTokens(after carried: UInt64) async throws(SectorError) {
    let term: UInt64 = try await self.log.requireLeadingTerm()
    let token: UInt64 = FencingTokens.bounded(carried, atMilliseconds: UInt64(clamping: self.log.now() / 1_000_000))
    let pending: PendingChange = try self.state.withLock(in: term) { state, _ throws(SectorError) in
      state.lastToken = max(state.lastToken, token)
      var change: Change = Change(facts: [Change.Fact(FencingTokens.factKey, number: state.lastToken)])
      // A drain must finish even on a full disk.
      change.callerData = Change.nonGrowingMark
      return try self.log.propose(change, in: term)
    }
    try await self.log.waitUntilDurable(pending)
  }

  /// Removes locks with expired leases from a few files, and forgets inodes that are no longer open. Call this on the
  /// leader at regular intervals.
  ///
  /// - Returns: whether anything was removed, so that there may be more.
  @discardableResult
  package func removeExpiredLocks() async throws(SectorError) -> Bool {
    // This also makes a new leader start its leases, even if no client asks for a lock.
    let term = try await self.log.requireLeadingTerm()
    let result = try self.state.withLock { state, leader throws(SectorError) -> PendingChange? in
      let now = self.log.monotonicNow()
      state.removeExpiredWaiters(at: now)
      self.openInodes.whileLocked { $0.removeExpired(at: now) }
      let ended = state.filesWithExpiredLeases(at: now)
      let isUnmarked = self.openInodes.whileLocked { $0.isAnyOpenMarkObsolete(at: now) }
      guard leader.term == term, !ended.isEmpty || isUnmarked else { return nil }
      var change = Change(facts: ended.map { Self.fact($0.locks, of: $0.inode) })
      if isUnmarked { change.facts.append(OpenFileRegistry.openInodesFact(false)) }
      let pending = try self.log.propose(change, in: term)
      state.removeExpired(ended)
      if isUnmarked { self.openInodes.whileLocked { $0.anyOpenMark = nil } }
      return pending
    }
    if let result { try await self.log.waitUntilDurable(result) }
    return result != nil
  }

  private func finishOrRevertLockChange(
    _ pending: PendingChange, in term: UInt64, _ inode: InodeNumber
  ) async throws(SectorError) {
    do throws(SectorError) { try await self.log.waitUntilDurable(pending) } catch {
      // The change has failed, so return to the stored locks. A later term has already read them from the store.
      self.state.withLock { state, leader in
        guard leader.term == term, let locks = try? Self.locks(of: inode, in: self.log.store) else { return }
        state.revert(locks, of: inode, at: self.log.monotonicNow())
      }
      throw error
    }
  }

  // MARK: Stored locks

  private static let lockFactPrefix = "lock."

  private static func fact(_ locks: FileLocks, of inode: InodeNumber) -> Change.Fact {
    .init(key: self.lockFactPrefix + "\(inode.rawValue)", value: locks.bytes)
  }

  private static func locks(of inode: InodeNumber, in store: SectorStore) throws(StoreError) -> FileLocks {
    let key = self.lockFactPrefix + "\(inode.rawValue)"
    guard let locks = FileLocks(bytes: try store.fact(key) ?? []) else { throw .damaged(.fact(key)) }
    return locks
  }

  /// The bytes whose exclusive lock keeps a held file. Any reader may lock the byte of flock(2), which follows them.
  package static let heldFileRange: Range<UInt64> = 0..<1 << 63

  /// The held files that this member stores, and whether each has a stored exclusive lock. The result may be stale.
  package func heldFiles() async throws(SectorError) -> [(file: FileID, isLocked: Bool)] {
    try await self.log.readFromDisk { store throws(StoreError) -> [(file: FileID, isLocked: Bool)] in
      var files: [(file: FileID, isLocked: Bool)] = []
      for inode in try store.inodes(flag: .held).map({ InodeNumber($0) }) {
        let isLocked: Bool = try Self.locks(of: inode, in: store).grants.contains { grant in
          grant.kind == .exclusive && grant.range.overlaps(Self.heldFileRange)
        }
        files.append((FileID(generation: self.log.generation, inode: inode), isLocked))
      }
      return files
    }
  }

  /// All locks in a store.
  static func locks(in store: SectorStore) throws(StoreError) -> [InodeNumber: FileLocks] {
    var files: [InodeNumber: FileLocks] = [:]
    for (key, value) in try store.facts(prefix: self.lockFactPrefix) where !value.isEmpty {
      // Stores and backups up to version 4 can have this fact, which is not a lock.
      if key == "lock.out-earlier-releases" { continue }
      guard let inode = UInt64(key.dropFirst(self.lockFactPrefix.count)), let locks = FileLocks(bytes: value) else {
        throw .damaged(.fact(key))
      }
      files[InodeNumber(inode)] = locks
    }
    return files
  }
}

/// The result of a successful request to take or release a lock.
package struct SuccessfulLockChange: Hashable, Sendable {
  /// The holder's fencing token; 0 if it has no lock left on the file. A request that adds or strengthens a lock gets a
  /// token larger than all earlier ones. Any other request keeps the token, also a takeover.
  package let token: UInt64
  /// How long the locks last, counted from sending the request.
  package let lease: Duration

  package init(token: UInt64, lease: Duration) {
    self.token = token
    self.lease = lease
  }
}
