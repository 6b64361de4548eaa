// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import Replication
internal import SectorStore
internal import Synchronization
package import Trust

/// The result of a successful request to take or release a lock.
package struct SuccessfulLockChange: Hashable, Sendable {
  /// Larger than the tokens of all earlier locks; 0 if the holder has no lock left on the file.
  package let token: UInt64
  /// How long the locks last, counted from sending the request.
  package let lease: Duration
  /// Whether the holder took over the locks of a former one, if requested.
  package let tookOver: Bool

  package init(token: UInt64, lease: Duration, tookOver: Bool) {
    self.token = token
    self.lease = lease
    self.tookOver = tookOver
  }
}

// Locks are advisory: they bind only holders of locks, and commits that name a lock. The cluster stores them, so two
// filesystem services never get conflicting locks. Commits and changes of locks are ordered by the log, so a commit
// cannot take effect after its lock was lost.
extension SectorCluster {
  /// Grants or releases a lock on a range of a file. The change is durable on return. Retries are safe.
  ///
  /// The caller must be a filesystem service for which ``mayLock(_:for:)`` is true.
  ///
  /// - Throws: `locked` if another holder has a conflicting lock; nothing was changed then. `fenced` if the lease of
  ///   this holder, or of the former one, has expired. `notFound`; `limitReached`.
  package func changeLock(_ request: LockRequest, on file: FileID) async throws(SectorError) -> SuccessfulLockChange {
    guard !request.range.isEmpty else { throw .invalid(field: "length") }
    let term = try await self.requireLeadingTerm()
    // Locks on a removed file can still be released.
    if request.kind != nil, try await self.possiblyStaleRecord(file) == nil {
      try await self.waitUntilCurrent()
      throw .notFound(file)
    }
    let mayUseReserve = await self.ownersWithReserve().contains(request.owner)
    // All lock changes, and all commits that depend on locks, enter the log under this mutex. So they are decided in
    // the order of the log.
    let result = self.state.withLock { state -> Result<(SuccessfulLockChange, PendingChange?), SectorError> in
      guard state.term == term else { return .failure(.leadershipLost) }
      if request.kind != nil, state.freeze.state != .open { return .failure(.frozen(self.generation)) }
      let now = self.monotonicNow()
      func answer(_ token: UInt64) -> SuccessfulLockChange {
        SuccessfulLockChange(token: token, lease: LockLimits.lease, tookOver: request.formerHolder != nil)
      }
      switch state.locks.decideRequest(request, file, mayUseReserve: mayUseReserve, at: now) {
      case .refused(let error): return .failure(error)
      case .unchanged(let token): return .success((answer(token), nil))
      case .change(let decided):
        var change = Change()
        change.facts = [Self.fact(decided.locks, of: decided.inode)]
        if decided.token > 0, FencingTokens.areStored(in: term) {
          change.facts.append(Self.fact(FencingTokens.factKey, decided.token))
        }
        do throws(StoreError) {
          let pending = try self.replica.propose(change, term: term)
          state.locks.applyProposed(decided, at: now)
          return .success((answer(decided.token), pending))
        } catch {
          return .failure(self.error(error))
        }
      }
    }
    switch result {
    case .success((let answer, let pending?)):
      try await self.finishOrRevertLockChange(pending, in: term, [file.inode])
      return answer
    case .success((let answer, nil)):
      try await self.waitUntilCurrent()
      return answer
    case .failure(let error):
      // A refusal reveals the present state, so it must be confirmed like a read. After a false `fenced`, a program
      // would give up its lock.
      switch error {
      case .locked, .fenced, .limitReached, .frozen: try await self.waitUntilCurrent()
      default: break
      }
      throw error
    }
  }

  /// The lock that excludes a request, or nil. Queued holders do not count.
  package func conflictingLock(against request: LockRequest, on file: FileID) async throws(SectorError)
    -> ConflictingLock?
  {
    try self.requireOwnGeneration(file)
    let term = try await self.requireLeadingTerm()
    let found = self.state.withLock { state -> Result<ConflictingLock?, SectorError> in
      guard state.term == term else { return .failure(.leadershipLost) }
      return .success(state.locks.conflictingLock(against: request, on: file.inode, at: self.monotonicNow()))
    }
    try await self.waitUntilCurrent()
    return try found.get()
  }

  /// Renews the leases of holders.
  ///
  /// - Returns: the holders that lost their locks because their leases had expired.
  package func renewLocksReturningLost(of holders: [LockHolder]) async throws(SectorError) -> [LockHolder] {
    let term = try await self.requireLeadingTerm()
    let lost = self.state.withLock { state in
      state.term == term ? state.locks.renewLeasesReturningLost(holders, at: self.monotonicNow()) : nil
    }
    guard let lost else { throw .leadershipLost }
    // Confirms that this member still led when it renewed the leases. The next leader starts all leases again, so none
    // ends early.
    try await self.waitUntilCurrent()
    return lost
  }

  /// Removes locks with expired leases from a few files, and forgets inodes that are no longer open. Call this on the
  /// leader at regular intervals.
  ///
  /// - Returns: whether anything was removed, so that there may be more.
  @discardableResult
  package func removeExpiredLocks() async throws(SectorError) -> Bool {
    // This also makes a new leader start its leases, even if no client asks for a lock.
    let term = try await self.requireLeadingTerm()
    let result = self.state.withLock { state -> Result<PendingChange, StoreError>? in
      let now = self.monotonicNow()
      state.locks.removeExpiredWaiters(at: now)
      state.openInodes.removeExpired(at: now)
      let ended = state.locks.filesWithExpiredLeases(at: now)
      let isUnmarked = state.openInodes.isAnyOpenMarkObsolete(at: now)
      guard state.term == term, !ended.isEmpty || isUnmarked else { return nil }
      var change = Change()
      change.facts = ended.map { Self.fact($0.locks, of: $0.inode) }
      if isUnmarked { change.facts.append(Self.openInodesFact(false)) }
      return Result { () throws(StoreError) in
        let pending = try self.replica.propose(change, term: term)
        state.locks.removeExpired(ended)
        if isUnmarked { state.openInodes.anyOpenMark = nil }
        return pending
      }
    }
    if let result { try await self.waitUntilDurable(result) }
    return result != nil
  }

  /// Whether a process is a filesystem service that may request locks on a file for its callers. The service must be at
  /// or above all names of the file.
  ///
  /// - Throws: `notLeader` if that depends on the file's names, which another member may not know yet.
  package func mayLock(_ file: FileID, for service: VerifiedCredential) async throws(SectorError) -> Bool {
    guard let directory = self.filesystemServiceDirectory(of: service) else { return false }
    if directory == self.home.directory { return true }
    try await self.requireLeadingTerm()
    guard let record = try await self.possiblyStaleRecord(file) else { return false }
    return try await self.hasAllNamesBelow(directory, record, ValidationContext(term: 0))
  }

  private func finishOrRevertLockChange(
    _ pending: PendingChange, in term: UInt64, _ inodes: [InodeNumber]
  ) async throws(SectorError) {
    do throws(SectorError) { try await self.waitUntilDurable(.success(pending)) } catch {
      // The change has failed, so return to the stored locks. A later term has already read them from the store.
      self.state.withLock { state in
        guard state.term == term else { return }
        for inode in inodes {
          guard let locks = try? Self.locks(of: inode, in: self.store) else { continue }
          state.locks.revert(locks, of: inode, at: self.monotonicNow())
        }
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

  /// All locks in a store.
  static func locks(in store: SectorStore) throws(StoreError) -> [InodeNumber: FileLocks] {
    var files: [InodeNumber: FileLocks] = [:]
    for (key, value) in try store.facts(prefix: self.lockFactPrefix) where !value.isEmpty {
      guard let inode = UInt64(key.dropFirst(self.lockFactPrefix.count)), let locks = FileLocks(bytes: value) else {
        throw .damaged(.fact(key))
      }
      files[InodeNumber(inode)] = locks
    }
    return files
  }
}
