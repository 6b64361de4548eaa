// SPDX-License-Identifier: Apache-2.0

internal import Actors
internal import Inodes
internal import Sectors
private import Support
internal import Trust

/// Limits for open files. The schema documents them.
package enum OpenFileLimits {
  /// How long a file stays open without a sign of life from its owner.
  package static let lease = Duration.seconds(10)
  /// The interval for checking owners and credentials, and for renewing locks and openings. So two attempts may fail
  /// before a lease ends.
  static let maintenanceInterval = Duration.seconds(3)
  /// Timeout for one call that renews locks or openings.
  static let lockRenewalTimeout = Duration.seconds(2)
  /// The most open files at one process.
  package static let countMax = 16_384
  /// The most open files of one principal at one process. Only the owner of the root directory may have more.
  package static let countPerPrincipalMax = 8_192
  /// The most files in one call.
  package static let addressesPerCallMax = 1_024
  /// The most new proofs in one response. A proof has up to 16 KiB.
  static let newProofsPerResponseMax = 32
  /// The longest time that a call waits for a lock.
  package static let lockWaitMax = Duration.seconds(10)
  /// The most changes that wait for one open file.
  static let pendingChangesMax = 64
  /// The part of a lock's lease that this process relies on, because its clock may be slow.
  static let lockLeaseSafetyFactor = 0.98
}

struct OpenFileCaller: Sendable {
  let identity: CallerIdentity
  let principal: TreePath
  /// The credential that the caller has proved to hold; nil if unknown.
  let credential: VerifiedCredential?
  /// The slot that the file takes in the limit of open files.
  let slot: SharedLimit.Reservation
}

/// One opening of a file, with its lease and locks.
///
/// The file is identified by its id, so it stays open when it is renamed or removed. The caller's permissions are those
/// from when it was opened, unless a ``ShareReview`` restricts them.
///
/// Changes to the file and its locks go through its actor (``OpenFileActor``), one at a time. Signs of life from the
/// owner are recorded here directly.
final class OpenFile: Sendable {
  typealias Instant = ContinuousClock.Instant

  /// The reason for closing a file. It decides what the cluster keeps until the lease ends.
  enum CloseReason: Hashable, Sendable {
    /// The client has closed the file, or sent nothing for the length of a lease. The cluster keeps nothing.
    case finished
    /// This process has closed the file, and the client does not know yet. Its locks stay, in case it relies on them.
    case revoked
    /// This process is shutting down. Everything stays, because another process may open the file again.
    case shutdown
  }

  private struct State {
    /// The path where the file was last found.
    var path: TreePath
    /// The file, with its key when it was last found.
    var inode: InodeState
    var permitted: Permission
    var sharedDirectory: DirectoryInShare?
    /// See ``FileUse/checkedAt``.
    var checkedAt: Int64
    /// The time at which the file is closed without a sign of life from its owner.
    var leaseExpiry: Instant
    /// Nil while the file is open.
    var closeReason: CloseReason?
    /// The holder of the file's present or next locks. Replaced after a loss of locks.
    var holder = LockHolder.random()
    /// An earlier holder, whose locks were lost or never confirmed. The cluster may still have them.
    var former: LockHolder?
    /// The holder whose locks this opening takes over, or has taken over.
    var predecessor: LockHolder?
    /// The fencing token; 0 without locks.
    var token: UInt64 = 0
    /// The time from which the cluster may give the locks to others.
    var lockExpiry: Instant
    /// The locked ranges.
    var lockedRanges = RangeSet<UInt64>()
    /// Ranges that the cluster may have locked for this holder although the caller got an error. They must be released,
    /// because renewing the other locks would keep them.
    var unconfirmedLockRanges = RangeSet<UInt64>()
    /// Ranges whose locks were lost and not released yet. Writes fail until the owner has released all of them, because
    /// it may still rely on them.
    var lostLockRanges = RangeSet<UInt64>()
    /// Incremented before and after each change of locks, so it is odd during a change.
    var changeCount = 0
    /// The credential of the last caller, if known.
    var credential: VerifiedCredential?
    /// When the caller last got an ``OpeningProof``, in nanoseconds since 1970 UTC.
    var lastProofTime: Int64?
  }

  let fileID: FileID
  /// The caller that opened the file.
  let caller: CallerIdentity
  /// The path of that caller.
  let principal: TreePath
  /// The caller's permissions for the file.
  var permitted: Permission { self.state.withLock { $0.permitted } }
  /// Whether the file's rules, not only a readcap, gave the caller any permission when the file was opened.
  let wasPermittedWithoutReadcap: Bool
  /// When the caller last opened the file without relying on a proof, in nanoseconds since 1970 UTC.
  let openedAt: Int64
  /// The opening as the file's cluster knows it. The cluster does not delete the file while it exists.
  let opening: OpenInode
  let writes = WriteDependencies()
  /// The actor that owns the file; nil if the caller does, who must renew the lease.
  let owner: ActorAddress?
  private let state: Mutex<State>

  /// The slot in the limit of open files. Released together with this object.
  private let slot: SharedLimit.Reservation

  init(
    _ opening: OpenInode, _ found: FoundFile, of caller: OpenFileCaller, owner: ActorAddress?, openedAt: Int64,
    now: Instant
  ) {
    self.openedAt = openedAt
    self.fileID = opening.fileID
    self.opening = opening
    self.wasPermittedWithoutReadcap = found.wasPermittedWithoutReadcap ?? Self.admits(found.info.rules, caller.identity)
    (self.caller, self.principal, self.slot) = (caller.identity, caller.principal, caller.slot)
    self.owner = owner
    self.state = Mutex(
      State(
        path: found.path, inode: found.inode, permitted: found.permitted, sharedDirectory: found.sharedDirectory,
        checkedAt: openedAt, leaseExpiry: now + OpenFileLimits.lease, lockExpiry: now, credential: caller.credential))
  }

  private static func admits(_ rules: AccessRules, _ caller: CallerIdentity) -> Bool {
    rules.permits(.read, caller: caller) || rules.permits(.write, caller: caller)
  }

  /// Whether the caller has lost all permissions that the file's rules gave it, and is not the owner.
  func callerLostAllAccess(by rules: AccessRules) -> Bool {
    self.wasPermittedWithoutReadcap && rules.owner != self.principal && !Self.admits(rules, self.caller)
      && self.access.share == nil
  }

  /// The caller's access by the share that the file is in. Other directories do not affect an open file.
  var access: PathAccess { self.state.withLock { $0.sharedDirectory?.access ?? .open } }

  var use: FileUse {
    self.state.withLock {
      FileUse(
        fileID: self.fileID, caller: self.caller, path: $0.path, shareLocation: $0.sharedDirectory?.location,
        checkedAt: $0.checkedAt)
    }
  }

  /// Takes lost permissions away. Closes the file if none remain, or if its locks may rely on a lost one.
  ///
  /// - Parameter time: the beginning of the review, in nanoseconds since 1970 UTC.
  func restrict(to verdict: ShareReview.Verdict, at time: Int64) {
    self.state.withLock { state in
      // The caller gets a proof that names the new share.
      if let folder = verdict.directory?.location.folder, folder != state.sharedDirectory?.location.folder {
        state.lastProofTime = nil
      }
      (state.sharedDirectory, state.checkedAt) = (verdict.directory, time)
      if state.permitted.isSubset(of: verdict.permitted) { return }
      state.permitted.formIntersection(verdict.permitted)
      let mayHaveLocks: Bool = state.token != 0 || !state.changeCount.isMultiple(of: 2)
      if state.permitted.isEmpty || mayHaveLocks { state.closeReason = state.closeReason ?? .revoked }
    }
  }

  /// The credential of the last caller, if known.
  var credential: VerifiedCredential? { self.state.withLock { $0.credential } }

  /// Records the credential of a caller that uses the file.
  func updateCredentialIfKnown(with credential: VerifiedCredential?) {
    guard let credential else { return }
    self.state.withLock { $0.credential = credential }
  }

  /// The path where the file was last found, without symbolic links.
  var path: TreePath {
    get { self.state.withLock { $0.path } }
    set { self.state.withLock { $0.path = newValue } }
  }

  /// The file, with its key when it was last found.
  var inode: InodeState {
    get { self.state.withLock { $0.inode } }
    set { self.state.withLock { $0.inode = newValue } }
  }

  // MARK: Staying open

  func isOpen(at now: Instant) -> Bool { self.state.withLock { $0.closeReason == nil && $0.leaseExpiry > now } }

  /// Extends the lease after a sign of life from the owner at `lastHeard`. Does not reopen a closed file.
  func renewLease(at lastHeard: Instant, now: Instant) {
    self.state.withLock { state in
      guard state.closeReason == nil, state.leaseExpiry > now else { return }
      state.leaseExpiry = max(state.leaseExpiry, lastHeard + OpenFileLimits.lease)
    }
  }

  /// Closes the file. Only the first call has an effect.
  func close(_ reason: CloseReason) { self.state.withLock { $0.closeReason = $0.closeReason ?? reason } }

  /// The reason for closing; nil while the file is open.
  var closeReason: CloseReason? { self.state.withLock { $0.closeReason } }

  /// Whether the caller needs a new ``OpeningProof``. Marks it as issued, so the next call returns false.
  ///
  /// - Parameter now: nanoseconds since 1970 UTC.
  func beginProofRenewal(at now: Int64) -> Bool {
    self.state.withLock { state in
      if let last = state.lastProofTime, (now - last).magnitude < OpeningProof.renewal { return false }
      state.lastProofTime = now
      return true
    }
  }

  /// How long the owner can rely on the file and its locks; nil when the file is closed.
  func lease(at now: Instant) -> (lease: Duration, hasLostLocks: Bool)? {
    self.state.withLock { state in
      guard state.closeReason == nil, state.leaseExpiry > now else { return nil }
      Self.expireLocks(&state, now)
      let leaseExpiry = state.token == 0 ? state.leaseExpiry : min(state.leaseExpiry, state.lockExpiry)
      return (leaseExpiry - now, !state.lostLockRanges.isEmpty)
    }
  }

  // MARK: Locks

  /// The holder of the file's present or next locks.
  var holder: LockHolder { self.state.withLock { $0.holder } }

  /// The lock that must still be held when a write is committed; nil without locks.
  ///
  /// - Throws: `fenced` when locks were lost and not released yet.
  func heldLock(at now: Instant) throws(FilesystemError) -> RequiredLock? {
    let (isLost, lock) = self.state.withLock { state -> (Bool, RequiredLock?) in
      Self.expireLocks(&state, now)
      return (
        !state.lostLockRanges.isEmpty,
        state.token == 0 ? nil : RequiredLock(self.fileID, holder: state.holder, token: state.token)
      )
    }
    if isLost { throw .sector(.fenced(current: 0)) }
    return lock
  }

  /// The locks that a renewal is about: their holder, and the number of lock changes so far.
  struct RenewableLocks: Hashable, Sendable {
    let holder: LockHolder
    fileprivate let changeCount: Int
  }

  /// The locks to renew now; nil without locks.
  func renewableLocks(at now: Instant) -> RenewableLocks? {
    self.state.withLock { state in
      Self.expireLocks(&state, now)
      return state.token == 0 ? nil : RenewableLocks(holder: state.holder, changeCount: state.changeCount)
    }
  }

  /// Records that the cluster has renewed the locks, by a call that began at `moment`.
  func recordLockRenewal(_ renewal: RenewableLocks, askedAt moment: Instant) {
    self.state.withLock { state in
      guard state.holder == renewal.holder else { return }
      state.lockExpiry = max(state.lockExpiry, moment + LockLimits.lease * OpenFileLimits.lockLeaseSafetyFactor)
    }
  }

  /// Records that the cluster has revoked the locks. Ignored if they were changed during the call, because the answer
  /// may be about the former ones.
  func recordLockLoss(_ renewal: RenewableLocks) {
    self.state.withLock { state in
      guard state.holder == renewal.holder, state.changeCount == renewal.changeCount,
        state.changeCount.isMultiple(of: 2)
      else { return }
      Self.markLocksLost(&state)
    }
  }

  /// Records that a write failed because its lock was lost.
  func recordLockLoss(_ lock: RequiredLock) {
    self.state.withLock { state in if state.holder == lock.holder { Self.markLocksLost(&state) } }
  }

  /// Records that the owner no longer relies on a range.
  ///
  /// - Returns: whether locks there had been lost.
  func releaseLostLocks(of range: Range<UInt64>, at now: Instant) -> Bool {
    self.state.withLock { state in
      Self.expireLocks(&state, now)
      let wereLost = state.lostLockRanges.ranges.contains { $0.overlaps(range) }
      state.lostLockRanges.remove(contentsOf: range)
      return wereLost
    }
  }

  /// An earlier holder that may still have locks in the cluster, once the owner no longer relies on them.
  var abandonedHolder: LockHolder? { self.state.withLock { $0.lostLockRanges.isEmpty ? $0.former : nil } }

  func recordRelease(of abandoned: LockHolder) { self.state.withLock { if $0.former == abandoned { $0.former = nil } } }

  /// Records the holder whose locks this opening takes over. While this opening has locks, it cannot take over those of
  /// a different holder.
  ///
  /// - Returns: whether the takeover is allowed.
  func beginLockTakeover(from former: LockHolder?) -> Bool {
    guard let former else { return true }
    return self.state.withLock { state in
      if state.predecessor == former { return true }
      // A client that does not know which holder has the locks may try several; see `OpenFile.lock(_:_:after:)` in the
      // client library.
      guard state.token == 0, state.lockedRanges.isEmpty, state.lostLockRanges.isEmpty else { return false }
      state.predecessor = former
      return true
    }
  }

  /// Begins a change of locks.
  ///
  /// - Returns: the holder for the request.
  func beginLockChange() -> LockHolder {
    self.state.withLock { state in
      state.changeCount += 1
      return state.holder
    }
  }

  /// The result of a change of locks.
  enum LockChangeResult {
    case done(SuccessfulLockChange)
    case refused
    /// The change may have been made, or may still be made later.
    case unknown
  }

  /// Ends a change of locks, by a call that began at `moment`.
  ///
  /// - Returns: false when all locks of this holder were lost meanwhile, so the result is useless.
  @discardableResult
  func endLockChange(
    _ lock: OpenFileLockRequest, _ change: LockChangeResult, by holder: LockHolder, askedAt moment: Instant
  ) -> Bool {
    self.state.withLock { state in
      state.changeCount += 1
      if case .refused = change { return true }
      guard state.holder == holder else {
        if lock.kind != nil { state.lostLockRanges.insert(contentsOf: lock.range) }
        return false
      }
      if case .done(let answer) = change {
        state.token = answer.token
        state.lockExpiry = moment + answer.lease * OpenFileLimits.lockLeaseSafetyFactor
        state.unconfirmedLockRanges.remove(contentsOf: lock.range)
        if lock.kind == nil {
          state.lockedRanges.remove(contentsOf: lock.range)
        } else {
          state.lockedRanges.insert(contentsOf: lock.range)
        }
      } else if state.token == 0 {
        // This holder may have taken the locks over, so only a retry with the same holder would find them.
        if lock.formerHolder != nil { return true }
        state.former = holder
      } else if lock.kind != nil {
        state.unconfirmedLockRanges.formUnion(RangeSet([lock.range]).subtracting(state.lockedRanges))
      }
      // Use a new holder, so that delayed requests for the old one cannot affect later locks.
      if state.token == 0 {
        (state.lockedRanges, state.unconfirmedLockRanges) = (RangeSet(), RangeSet())
        state.holder = .random()
      }
      return true
    }
  }

  /// Ranges that the cluster may have locked although the caller got an error.
  var unconfirmedLocks: [Range<UInt64>] { self.state.withLock { Array($0.unconfirmedLockRanges.ranges) } }

  private static func expireLocks(_ state: inout State, _ now: Instant) {
    if state.token != 0, state.lockExpiry <= now { self.markLocksLost(&state) }
  }

  private static func markLocksLost(_ state: inout State) {
    state.lostLockRanges.formUnion(state.lockedRanges)
    (state.lockedRanges, state.unconfirmedLockRanges) = (RangeSet(), RangeSet())
    state.token = 0
    state.former = state.holder
    state.holder = .random()
  }
}

/// A request to lock or unlock a range of an open file.
struct OpenFileLockRequest: Sendable {
  let kind: LockKind?
  let range: Range<UInt64>
  let queues: Bool
  /// The holder whose locks to take over first; nil for none.
  let formerHolder: LockHolder?
}
