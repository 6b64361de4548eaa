// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// The leader's table of all locks in a generation, with their holders and expiry.
///
/// The cluster stores locks and holders. Only the leader knows when a lock expires: it keeps a lease for each holder,
/// renewed whenever it hears of that holder. A new leader starts all leases again, so a change of leader makes leases
/// longer, never shorter. When a lease expires, its locks end, even if no other holder wants them, and commits that
/// depend on them are refused.
///
/// A refused holder that queues keeps its position while it retries: later requests that conflict with it are refused,
/// too. So a holder gets its exclusive lock even if other holders share the file all the time.
struct LeaderLockTable: Sendable {
  typealias Instant = ContinuousClock.Instant

  private struct Lease {
    let inode: InodeNumber
    var expiresAt: Instant
  }

  private struct Waiter {
    let request: LockRequest
    var expiresAt: Instant
  }

  /// How to handle a request.
  enum Decision {
    /// Write this change to the log, then pass it to ``applyProposed(_:at:)``.
    case change(Change)
    /// Do nothing: the locks already are as requested.
    case unchanged(token: UInt64)
    case refused(SectorError)
  }

  struct Change {
    let inode: InodeNumber
    /// The locks of the file after the change.
    let locks: FileLocks
    /// The token for the answer; 0 if the holder has no locks left.
    let token: UInt64
    fileprivate let request: LockRequest
    fileprivate let ended: [LockHolder]
  }

  private var files: [InodeNumber: FileLocks] = [:]
  /// The number of files on which each principal has locks.
  private var lockedFileCounts: [TreePath: Int] = [:]
  private var leases: [LockHolder: Lease] = [:]
  private var waiting: [InodeNumber: [Waiter]] = [:]
  /// The last fencing token that was given; see ``FencingTokens``.
  var lastToken: UInt64
  /// Whether leases are renewed. False when the cluster is about to retire: holders are then told that their locks are
  /// lost.
  var acceptsLeaseRenewals = true

  /// - Parameters:
  ///   - files: the locks that the cluster stores.
  ///   - term: the term in which this member leads.
  ///   - lastToken: the last stored token, if any.
  init(_ files: [InodeNumber: FileLocks] = [:], term: UInt64 = 0, lastToken: UInt64? = nil, at now: Instant) {
    self.lastToken = FencingTokens.lastTokenAtTermStart(in: term, written: lastToken)
    for (inode, locks) in files {
      self.set(locks, of: inode)
      for holder in locks.holdings.keys { self.leases[holder] = Lease(inode: inode, expiresAt: now + LockLimits.lease) }
    }
  }

  var fileCount: Int { self.files.count }

  /// Whether any holder may still rely on a lock.
  func hasLeases(at now: Instant) -> Bool { self.leases.values.contains { $0.expiresAt > now } }

  private mutating func set(_ locks: FileLocks, of inode: InodeNumber) {
    let former = Set((self.files[inode]?.holdings ?? [:]).values.map(\.owner))
    let present = Set(locks.holdings.values.map(\.owner))
    for owner in present.subtracting(former) { self.lockedFileCounts[owner, default: 0] += 1 }
    for owner in former.subtracting(present) {
      let rest = self.lockedFileCounts[owner, default: 0] - 1
      self.lockedFileCounts[owner] = rest > 0 ? rest : nil
    }
    self.files[inode] = locks.isEmpty ? nil : locks
  }

  private func hasExpired(_ holder: LockHolder, at now: Instant) -> Bool {
    self.leases[holder].map { $0.expiresAt <= now } ?? true
  }

  /// The lock that excludes a request, or nil.
  func conflictingLock(against request: LockRequest, on inode: InodeNumber, at now: Instant) -> ConflictingLock? {
    guard var locks = self.files[inode] else { return nil }
    for holder in locks.holdings.keys.filter({ self.hasExpired($0, at: now) }) { locks.removeLocks(of: holder) }
    guard let grant = locks.conflict(with: request), let holding = locks.holdings[grant.holder] else { return nil }
    return ConflictingLock(kind: grant.kind, range: grant.range, owner: holding.owner)
  }

  // MARK: Changing

  /// Decides on a request, but does not change any lock yet; see ``Decision``.
  ///
  /// - Parameter mayUseReserve: whether the holder may use the reserved part of shared limits.
  mutating func decideRequest(
    _ request: LockRequest, _ file: FileID, mayUseReserve: Bool = false, at now: Instant
  ) -> Decision {
    let inode = file.inode
    var locks = self.files[inode] ?? FileLocks()
    var ended = locks.holdings.keys.filter { self.hasExpired($0, at: now) }
    // A holder that has lost a lock must learn of the loss before it gets a new one.
    if ended.contains(request.holder), request.kind != nil { return .refused(.fenced(current: self.lastToken)) }
    if let lease = self.leases[request.holder], lease.inode != inode { return .refused(.invalid(field: "holder")) }
    for holder in ended { locks.removeLocks(of: holder) }
    // Take over the former holder's locks. If the request is a retry, the holder already has them.
    if let former = request.formerHolder, locks.holdings[request.holder] == nil {
      guard locks.holdings[former]?.owner == request.owner else {
        return .refused(.fenced(current: self.lastToken))
      }
      locks.handOver(from: former, to: request.holder)
      ended.append(former)
    }
    if let kind = request.kind {
      if let refusal = self.refusal(of: request, kind, locks, inode, mayUseReserve, at: now) {
        return .refused(refusal)
      }
      // A takeover or a retry keeps the token, because the program still relies on the one that it was told.
      let kept: UInt64? = locks.token(covering: request)
      if kept == nil { self.lastToken += 1 }
      locks.set(request, token: kept ?? self.lastToken)
    } else {
      // A holder that releases the whole file also leaves the queue, so that later requests need not wait for it.
      if request.range == 0..<UInt64.max { self.waiting[inode]?.removeAll { $0.request.holder == request.holder } }
      let before = locks
      locks.set(request, token: 0)
      if locks == before, ended.isEmpty { return .unchanged(token: locks.holdings[request.holder]?.token ?? 0) }
    }
    // The limits apply to releases, too: releasing the middle of a range leaves two ranges.
    if let limit = self.exceededLimit(request, locks, inode, mayUseReserve) { return .refused(limit) }
    return .change(
      Change(
        inode: inode, locks: locks, token: locks.holdings[request.holder]?.token ?? 0, request: request, ended: ended))
  }

  /// The limit that forbids these locks on the file, or nil.
  private func exceededLimit(
    _ request: LockRequest, _ locks: FileLocks, _ inode: InodeNumber, _ mayUseReserve: Bool
  ) -> SectorError? {
    if locks.isEmpty { return nil }
    let former = self.files[inode]
    let files = FairShare(limit: LockLimits.lockedFilesMax)
    let own = self.lockedFileCounts[request.owner, default: 0]
    guard former != nil || files.allows(own: own, used: self.files.count, mayUseReserve: mayUseReserve) else {
      return .limitReached("locked files", limit: LockLimits.lockedFilesMax)
    }
    let byteCount = locks.bytes.count
    let limit = SectorError.limitReached("locks", limit: LockLimits.principalRangesPerFileMax)
    guard locks.grants.count <= LockLimits.rangesPerFileMax, byteCount <= LockLimits.storedLocksByteCountMax else {
      return limit
    }
    // A release is not subject to fair shares. If the whole file has few ranges, the principal is within its own limit,
    // too.
    if request.kind == nil, locks.grants.count <= LockLimits.principalRangesPerFileMax { return nil }
    let size = locks.size(of: request.owner)
    if size.rangeCount > LockLimits.principalRangesPerFileMax { return limit }
    if request.kind == nil { return nil }
    let before = former?.size(of: request.owner) ?? (rangeCount: 0, byteCount: 0)
    let (more, moreBytes) = (size.rangeCount - before.rangeCount, size.byteCount - before.byteCount)
    let ranges = FairShare(limit: LockLimits.rangesPerFileMax)
    let bytes = FairShare(limit: LockLimits.storedLocksByteCountMax)
    guard
      more <= 0
        || ranges.allows(own: before.rangeCount, used: locks.grants.count - more, mayUseReserve: mayUseReserve),
      moreBytes <= 0 || bytes.allows(own: before.byteCount, used: byteCount - moreBytes, mayUseReserve: mayUseReserve)
    else { return limit }
    return nil
  }

  /// Returns why a holder cannot get a lock now, or nil if it can. A request that queues keeps its position from then
  /// on.
  private mutating func refusal(
    of request: LockRequest, _ kind: LockKind, _ locks: FileLocks, _ inode: InodeNumber, _ mayUseReserve: Bool,
    at now: Instant
  ) -> SectorError? {
    var waiters = (self.waiting[inode] ?? []).filter { $0.expiresAt > now }
    defer { self.waiting[inode] = waiters.isEmpty ? nil : waiters }
    let place = waiters.firstIndex { $0.request.holder == request.holder }
    var owner = locks.conflict(with: request).flatMap { locks.holdings[$0.holder]?.owner }
    // A holder that already has a lock does not wait for queued holders, because they may be waiting for that lock.
    if owner == nil, locks.holdings[request.holder] == nil {
      owner =
        waiters[..<(place ?? waiters.count)].first { waiter in
          waiter.request.range.overlaps(request.range) && (waiter.request.kind?.excludes(kind) ?? false)
        }?.request.owner
    }
    guard let owner else {
      if let place { waiters.remove(at: place) }
      return nil
    }
    if request.queues {
      let waiter = Waiter(request: request, expiresAt: now + LockLimits.queuePositionTimeout)
      let own = waiters.count { $0.request.owner == request.owner }
      if let place {
        waiters[place] = waiter
      } else if FairShare(limit: LockLimits.waitersPerFileMax).allows(
        own: own, used: waiters.count, mayUseReserve: mayUseReserve)
      {
        waiters.append(waiter)
      }
    }
    return .locked(by: owner)
  }

  /// Applies a change when it has been proposed. If the change then fails, ``revert(_:of:at:)`` undoes it.
  mutating func applyProposed(_ change: Change, at now: Instant) {
    self.set(change.locks, of: change.inode)
    for holder in change.ended { self.leases[holder] = nil }
    let holder = change.request.holder
    if change.locks.holdings[holder] == nil {
      self.leases[holder] = nil
    } else {
      self.leases[holder] = Lease(inode: change.inode, expiresAt: now + LockLimits.lease)
    }
  }

  /// Restores the stored locks after a change in the log has failed.
  mutating func revert(_ locks: FileLocks, of inode: InodeNumber, at now: Instant) {
    for holder in (self.files[inode]?.holdings ?? [:]).keys { self.leases[holder] = nil }
    self.set(locks, of: inode)
    for holder in locks.holdings.keys { self.leases[holder] = Lease(inode: inode, expiresAt: now + LockLimits.lease) }
  }

  // MARK: Leases

  /// Renews the leases of holders.
  ///
  /// - Returns: the holders whose leases had already ended.
  mutating func renewLeasesReturningLost(_ holders: [LockHolder], at now: Instant) -> [LockHolder] {
    holders.filter { holder in
      guard self.acceptsLeaseRenewals, !self.hasExpired(holder, at: now) else { return true }
      self.leases[holder]?.expiresAt = now + LockLimits.lease
      return false
    }
  }

  /// Files with expired leases, and the locks that remain on them. Returns as many files as fit in one log entry.
  func filesWithExpiredLeases(at now: Instant) -> [(inode: InodeNumber, locks: FileLocks)] {
    var inodes: Set<InodeNumber> = []
    for lease in self.leases.values where lease.expiresAt <= now && inodes.count < Self.expiredFilesMax {
      inodes.insert(lease.inode)
    }
    return inodes.sorted().compactMap { inode in
      guard var locks = self.files[inode] else { return nil }
      for holder in locks.holdings.keys where self.hasExpired(holder, at: now) { locks.removeLocks(of: holder) }
      return (inode, locks)
    }
  }

  /// The most files whose expired locks are removed at once. Their locks together take less than a megabyte.
  private static let expiredFilesMax = 16

  /// Removes queued holders that no longer retry.
  mutating func removeExpiredWaiters(at now: Instant) {
    if self.waiting.isEmpty { return }
    self.waiting = self.waiting.filter { $0.value.contains { $0.expiresAt > now } }
  }

  /// Removes expired locks and their leases. Call this when the result of ``filesWithExpiredLeases(at:)`` is in the
  /// log.
  mutating func removeExpired(_ remaining: [(inode: InodeNumber, locks: FileLocks)]) {
    for (inode, locks) in remaining {
      for holder in (self.files[inode]?.holdings ?? [:]).keys where locks.holdings[holder] == nil {
        self.leases[holder] = nil
      }
      self.set(locks, of: inode)
    }
  }

  /// Returns nil if the required lock is still held, otherwise the newest token of all locks in the generation.
  func newestTokenIfLost(_ lock: RequiredLock, at now: Instant) -> UInt64? {
    guard let locks = self.files[lock.fileID.inode], let holder = lock.holder ?? locks.exclusiveHolder(of: lock.token),
      locks.holdings[holder]?.token == lock.token, !self.hasExpired(holder, at: now)
    else { return self.lastToken }
    return nil
  }
}
