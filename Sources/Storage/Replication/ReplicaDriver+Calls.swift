// SPDX-License-Identifier: Apache-2.0

package import Pacing
package import Raft
package import SectorStore
internal import Support

internal import struct Synchronization.Atomic

extension ReplicaDriver {
  // MARK: Changing

  /// Appends a change to the log if this member leads. Changes are logged and applied in the order of these calls. The
  /// change is sent with the next ``flush()``. Does not block.
  ///
  /// - Parameter term: the only term in which the change may be proposed, if it is based on the state of that term; nil
  ///   for any.
  /// - Throws: `notLeader`, `leadershipLost` in another term, `queueFull`, `noSpace`, `invalidChange` or `closed`.
  ///   Nothing was done then.
  /// - Returns: a handle that reports when the change is durable on a majority and applied here, or why it was not
  ///   applied.
  package func propose(_ change: Change, term: UInt64? = nil) throws(StoreError) -> PendingChange {
    try change.check(self.store.configuration)
    let termWithVersion: UInt64? = try self.proposeStoreVersionIfBehind()
    return try self.append(change, term: term ?? termWithVersion)
  }

  /// Proposes a valid change, whatever version the store has.
  func append(_ change: Change, term: UInt64?) throws(StoreError) -> PendingChange {
    let pending = PendingChange()
    let byteCount = change.byteCount
    // Check this without the lock, because it may need a system call.
    let hasRoom = self.store.hasDiskSpace(for: change, besides: self.state.withLock { $0.payloads.unappliedBlockBytes })
    let refusal = self.state.withLock { state -> Refusal? in
      guard !state.isStopped else { return Refusal(.closed) }
      if let term, state.replica.hardState.term.rawValue != term { return Refusal(.leadershipLost) }
      if !hasRoom, state.replica.role == .leader { return self.refuseAndTransferLeadership(&state) }
      state.lastProposalID += 1
      let id = ProposalID(state.lastProposalID)
      var effects = state.takeEffectsBuffer()
      defer { state.returnEffectsBuffer(&effects) }
      state.replica.step(.propose(id, byteCount: byteCount), at: MonotonicClock.now, into: &effects)
      for effect in effects {
        switch effect {
        case .accepted(_, let position):
          state.payloads.insert(.change(change), index: position.index.rawValue, term: position.term.rawValue)
          state.proposalsByIndex[position.index.rawValue] = (position.term.rawValue, pending)
        case .rejected(_, let why): return Refusal(StoreError(why))
        default: break
        }
      }
      return nil
    }
    guard let refusal else { return pending }
    self.runDeferredWork(refusal.deferredWork)
    throw refusal.error
  }

  private struct Refusal {
    var error: StoreError
    var deferredWork = DeferredWork()

    init(_ error: StoreError) { self.error = error }
  }

  /// Asks another member to lead, because it may have the disk space that this one lacks. Does so at most every ten
  /// seconds, because all disks may be full.
  private func refuseAndTransferLeadership(_ state: inout State) -> Refusal {
    var refusal = Refusal(.noSpace)
    let now = MonotonicClock.now
    let isSoon =
      state.lastFullDiskTransferAt.map { now.nanoseconds < $0.nanoseconds + Self.leadershipTransferIntervalMin }
      ?? false
    guard !isSoon, state.transfer == nil, state.replica.status.membership.voters.count > 1 else { return refusal }
    state.lastFullDiskTransferAt = now
    var effects: [Effect] = []
    state.replica.step(.transferLeadership(to: nil), at: now, into: &effects)
    state.replica.flush(at: now, into: &effects)
    refusal.deferredWork = self.perform(effects, &state)
    return refusal
  }

  private static let leadershipTransferIntervalMin: UInt64 = 10_000_000_000

  /// Calls a function once everything proposed so far is on this member's disk. Never calls it if the member stops
  /// earlier.
  package func whenPersisted(_ body: @escaping @Sendable () -> Void) {
    self.state.withLock { $0.persistenceCallbacks.append(($0.replica.status.last.index.rawValue, body)) }
  }

  // MARK: Reading

  /// Returns when this member has applied everything that any member acknowledged before the call. A leader with a
  /// lease returns at once; a follower asks the leader.
  ///
  /// Cancelling the task limits the wait to one or two more seconds. The wait does not end at once, because a cancelled
  /// task may still be cleaning up, or performing a batch for other callers.
  ///
  /// - Throws: `notLeader` if no leader is known or reachable. `behindLeader` if this member does not catch up.
  ///   `closed` if the driver has stopped, or if the task was cancelled and the read was not confirmed in time.
  package func catchUpForRead() async throws(StoreError) {
    let id = ReadID(self.lastReadID.add(1, ordering: .relaxed).newValue)
    let result: Result<Void, StoreError> = await withTaskCancellationHandler {
      await withCheckedContinuation { self.beginRead(ReadWaiter(id: id, continuation: $0)) }
    } onCancel: {
      self.state.withLock { Self.limitWait(ofCancelledRead: id, &$0) }
    }
    try result.get()
  }

  private func beginRead(_ waiter: ReadWaiter) {
    let deferredWork = self.state.withLock { state -> DeferredWork in
      guard !state.isStopped else {
        var deferredWork = DeferredWork()
        deferredWork.reads.append((waiter, .failure(.closed)))
        return deferredWork
      }
      state.reads[waiter.id] = waiter
      // The cancellation handler may have run before the read was registered, and its deadline may have passed.
      if Task.isCancelled { Self.limitWait(ofCancelledRead: waiter.id, &state) }
      var effects = state.takeEffectsBuffer()
      defer { state.returnEffectsBuffer(&effects) }
      let now = MonotonicClock.now
      state.replica.step(.read(waiter.id), at: now, into: &effects)
      state.replica.flush(at: now, into: &effects)
      return self.perform(effects, &state)
    }
    self.runDeferredWork(deferredWork)
  }

  /// Nanoseconds for which the read of a cancelled task still waits. A healthy cluster confirms it much sooner.
  private static let cancelledReadTimeout: UInt64 = 1_000_000_000

  private static func limitWait(ofCancelledRead id: ReadID, _ state: inout State) {
    guard !state.isStopped else { return }
    state.cancelledReadDeadlines[id] = MonotonicClock.now.nanoseconds + Self.cancelledReadTimeout
  }

  /// Fails the reads of cancelled tasks whose deadlines have passed. Later confirmations of them are ignored.
  func failExpiredCancelledReads() {
    let waiters = self.state.withLock { state -> [ReadWaiter] in
      guard !state.cancelledReadDeadlines.isEmpty else { return [] }
      let now = MonotonicClock.now.nanoseconds
      let expired = Set(state.cancelledReadDeadlines.filter { $0.value <= now }.keys)
      guard !expired.isEmpty else { return [] }
      var waiters = state.readsAwaitingApply.map(\.waiter).filter { expired.contains($0.id) }
      state.readsAwaitingApply.removeAll { expired.contains($0.waiter.id) }
      for id in expired {
        state.cancelledReadDeadlines[id] = nil
        if let waiter = state.reads.removeValue(forKey: id) { waiters.append(waiter) }
      }
      return waiters
    }
    for waiter in waiters { waiter.continuation.resume(returning: .failure(.closed)) }
  }

  /// Whether this member follows, lacks entries, and has applied none for a while. Its disk may be full, or it may need
  /// a snapshot. That can take hours, so readers must ask another member.
  func isStuckFollower(_ state: State) -> Bool {
    guard let start = state.readWaitStart, state.replica.role != .leader else { return false }
    // Entries that have arrived may wait for a checkpoint.
    let isApplying = state.applyRequestedThrough > state.applied && !state.isOutOfSpace
    let timeout = max(self.stuckFollowerTimeout + state.replica.replyAllowance, isApplying ? self.applyStallTimeout : 0)
    return MonotonicClock.now.nanoseconds - start >= timeout
  }

  func failReadsIfStuck() {
    let waiters = self.state.withLock { state -> [ReadWaiter] in
      guard !state.readsAwaitingApply.isEmpty, self.isStuckFollower(state) else { return [] }
      defer { state.readsAwaitingApply = [] }
      return state.readsAwaitingApply.map(\.waiter)
    }
    for waiter in waiters { waiter.continuation.resume(returning: .failure(.behindLeader)) }
  }

  /// Whether ``catchUpForRead()`` would return at once.
  package var isReadConfirmed: Bool { self.leadership.isReadConfirmed }

  // MARK: Watching

  /// Registers a client that waits for this member to apply new entries. While a follower has watchers, it asks the
  /// leader about commits instead of waiting for the next heartbeat. Balance each call with ``removeWatcher()``.
  package func addWatcher() {
    let isFirst = self.state.withLock { state in
      state.watcherCount += 1
      state.replica.setHasWatchers(true)
      return state.watcherCount == 1
    }
    // Entries may already be waiting for their commit.
    if isFirst { self.flush() }
  }

  package func removeWatcher() {
    self.state.withLock { state in
      state.watcherCount -= 1
      state.replica.setHasWatchers(state.watcherCount > 0)
    }
  }

  // MARK: Leading

  /// The term in which this member leads. Nil unless it leads and has applied everything committed before that term, so
  /// that it knows the present state.
  package var readyLeadingTerm: UInt64? { self.leadership.readyLeadingTerm }

  /// The present leader, as far as this member knows.
  package var leader: MemberID? { self.state.withLock { $0.replica.leader } }

  /// Returns when a leader is known, or after the timeout and the time that an election needs on the links.
  package func waitForLeader(_ timeout: Duration) async {
    let nanoseconds = UInt64(max(timeout / .nanoseconds(1), 0))
    await withCheckedContinuation { continuation in
      let isOver = self.state.withLock { state in
        if state.replica.leader != nil || state.isStopped { return true }
        let deadline: UInt64 = MonotonicClock.now.nanoseconds + nanoseconds + state.replica.replyAllowance
        state.leaderWaiters.append((deadline, continuation))
        return false
      }
      if isOver { continuation.resume() }
    }
  }

  /// The members known to have an entry on disk: this one and, if it leads, others.
  package func holders(of index: StoreLogIndex) -> [MemberID] {
    self.state.withLock { state in
      let members = state.replica.membership.members
      return members.filter { member in
        member == self.member || (state.replica.progress(of: member)?.match.rawValue ?? 0) >= index.rawValue
      }
    }
  }

  package var status: ReplicaStatus {
    var status = self.state.withLock { $0.replica.status }
    if self.store.isAlmostOutOfSpace { status.isWritable = false }
    return status
  }

  /// Whether a snapshot through this entry contains anything that this member's log lacks. If the log has this entry,
  /// it has all earlier ones, and the later entries that it has acknowledged must not be lost.
  package func lacksEntry(_ index: StoreLogIndex, term: UInt64) -> Bool {
    self.state.withLock { state in
      let index = Raft.LogIndex(index.rawValue)
      return index > state.replica.commit && state.replica.term(at: index) != Term(term)
    }
  }

  /// The first entry that this member has acknowledged and its disk has lost; see `Replica.firstForgotten`.
  package var firstLostEntry: StoreLogIndex? {
    self.state.withLock { $0.replica.firstForgotten.map { StoreLogIndex($0.rawValue) } }
  }

  /// Whether this member has a vote, as far as it knows.
  package var isVoter: Bool { self.state.withLock { $0.replica.membership.isVoter(self.member) } }

  /// The term and vote, which this member must never lose.
  package var hardState: HardState { self.state.withLock { $0.replica.hardState } }

  /// While this value stays the same, so does everything derived from the stored state and from who leads.
  package struct StateRevision: Hashable, Sendable {
    package let applied: UInt64
    package let leader: MemberID?
    package let term: Term
  }

  package var stateRevision: StateRevision {
    self.state.withLock { state in
      StateRevision(applied: state.applied, leader: state.replica.leader, term: state.replica.hardState.term)
    }
  }

  /// The last entry that this member has applied.
  package var appliedIndex: UInt64 { self.state.withLock { $0.applied } }

  /// Proposes another membership; see `Event.changeMembership`. Returns when the first entry of the change is in the
  /// log. It may not be committed yet.
  package func changeMembership(to target: Membership, expecting index: Raft.LogIndex) throws(StoreError) {
    let (rejection, deferredWork) = self.state.withLock { state -> (StoreError?, DeferredWork) in
      guard !state.isStopped else { return (.closed, DeferredWork()) }
      state.lastProposalID += 1
      var effects: [Effect] = []
      let now = MonotonicClock.now
      state.replica.step(
        .changeMembership(ProposalID(state.lastProposalID), to: target, expecting: index), at: now, into: &effects)
      state.replica.flush(at: now, into: &effects)
      var rejection: StoreError?
      for case .rejected(_, let why) in effects { rejection = StoreError(why) }
      return (rejection, self.perform(effects, &state))
    }
    self.runDeferredWork(deferredWork)
    if let rejection { throw rejection }
  }

  /// Transfers leadership to a member, or to the one with the longest log if none is named. Returns `impossible` while
  /// another transfer is in progress.
  package func transferLeadership(to member: MemberID? = nil, cause: TransferCause = .unfit) async -> TransferResult {
    await withCheckedContinuation { continuation in
      let isTaken = self.state.withLock { state in
        guard !state.isStopped, state.transfer == nil else { return false }
        state.transfer = continuation
        return true
      }
      guard isTaken else { return continuation.resume(returning: .impossible) }
      self.stepReplica { replica, now, effects in
        replica.transferLeadership(to: member, cause: cause, at: now, into: &effects)
      }
    }
  }

  /// The writable voters that have answered this leader recently. The longest log comes first.
  package var possibleSuccessors: [ReplicaStatus.Member] { self.state.withLock { $0.replica.possibleSuccessors } }

  /// This leader's term, and the member that has handed over to it by itself. Nil unless this member leads.
  package var leadershipOrigin: (term: Term, resigned: MemberID?)? {
    self.state.withLock { $0.replica.leadershipOrigin }
  }

  /// Sets the voters that get leadership only if no other voter can take it.
  package func setLastResortLeaders(_ members: Set<MemberID>) {
    self.state.withLock { $0.replica.lastResortLeaders = members }
  }

  /// Declines transfers of leadership from now on, because this member is about to stop.
  package func declineTransfers() { self.state.withLock { $0.replica.isStopping = true } }

  // MARK: Links

  /// Nanoseconds to add to a timeout for an exchange with other members.
  package var replyAllowance: UInt64 { self.state.withLock { $0.replica.replyAllowance } }

  /// The round trips on which a commit depends.
  package var roundTripsToMajority: RoundTrips { self.state.withLock { $0.replica.roundTripsToMajority } }

  /// A member that should lead instead of this one.
  package var nearerMember: NearerMember? { self.state.withLock { $0.replica.nearerMember } }

  // MARK: Snapshots

  /// Members that need a snapshot, with the lowest index that it must reach. Returns each request once. Call
  /// ``snapshotTransferEnded(for:through:)`` or ``snapshotRefused(for:)`` after the transfer.
  package func takeSnapshotRequests() -> [MemberID: UInt64] {
    self.state.withLock { exchange(&$0.snapshotsWanted, with: [:]) }
  }

  /// - Parameter index: the last entry of the snapshot that the member has now; nil if the transfer failed.
  package func snapshotTransferEnded(for member: MemberID, through index: StoreLogIndex?) {
    let metadata = index.flatMap { index in
      self.state.withLock { $0.replica.snapshotMetadata(at: Raft.LogIndex(index.rawValue)) }
    }
    if let metadata {
      self.stepReplica([.snapshotSent(to: member, metadata)])
    } else {
      self.stepReplica([.snapshotFailed(to: member)])
    }
  }

  /// Reports that a transfer has failed because a disk is full.
  package func snapshotRefused(for member: MemberID) {
    self.state.withLock { $0.replica.recordSnapshotRefusal(for: member) }
    self.stepReplica([.snapshotFailed(to: member)])
  }
}
