// SPDX-License-Identifier: Apache-2.0

internal import Pacing
package import Raft
package import SectorStore
internal import Support

internal import struct Synchronization.Atomic

/// One member of a cluster. Carries out the decisions of the consensus, with a local store and the other members.
///
/// Each thread with an event for the consensus takes the lock, steps the replica, and carries out the effects. These
/// only add work to queues: of the store, which has its own thread, and of the connections to other members. So a
/// heartbeat never waits for the disk.
package final class ReplicaDriver: Sendable {
  package let store: SectorStore
  package let member: MemberID
  private let transport: any ReplicaTransport
  /// Nanoseconds without progress in applying pending entries, after which the disk counts as not answering.
  let applyStallTimeout: UInt64
  /// Nanoseconds for which reads wait on a follower that applies nothing.
  let stuckFollowerTimeout: UInt64
  let state: Mutex<State>
  let leadership: PublishedLeadership = PublishedLeadership()
  let lastReadID = Atomic<UInt64>(0)
  /// The last term in which this member has proposed the `StoreVersion`; the largest number once the store has it.
  let termOfVersionEntry: Atomic<UInt64> = Atomic(0)
  private let timer = ConditionLock(Timer())
  private let payloadFetchTask = Mutex<Task<Void, Never>?>(nil)
  private let observer = Mutex(Observer())
  /// Members with messages that wait for payloads from the disk. Each member is listed at most once, so no other limit
  /// is needed.
  private let membersAwaitingPayloadsContinuation: AsyncStream<MemberID>.Continuation
  private let membersAwaitingPayloads: AsyncStream<MemberID>

  /// Callbacks for events. Called from any thread, without the driver's lock. Entries are passed to `applied` in the
  /// order of the log.
  package struct Observer: Sendable {
    /// Entries were applied. Called before the callers that wait for them are resumed.
    package var applied: @Sendable ([AppliedEntry]) -> Void = { _ in }
    /// The leader or the membership has changed, or a member needs a snapshot.
    package var changed: @Sendable () -> Void = {}
    /// The consensus has reported a violation: a faulty message or action, or entries that this member's disk has lost.
    package var violated: @Sendable (Violation) -> Void = { _ in }

    package init() {}
  }

  struct State {
    var replica: Replica
    var payloads: PayloadCache
    var acknowledgementRecorder: AcknowledgementRecorder = AcknowledgementRecorder()
    var lastProposalID: UInt64 = 0
    /// Callers that wait for entries proposed by this member as a leader, by index.
    var proposalsByIndex: [UInt64: (term: UInt64, pending: PendingChange)] = [:]
    var reads: [ReadID: ReadWaiter] = [:]
    /// Reads that wait for an index to be applied.
    var readsAwaitingApply: [(index: UInt64, waiter: ReadWaiter)] = []
    /// When a read first had to wait for entries since this member last applied one; nanoseconds. Nil if none had to.
    var readWaitStart: UInt64?
    /// When the reads of cancelled tasks fail if they are still waiting; nanoseconds.
    var cancelledReadDeadlines: [ReadID: UInt64] = [:]
    var watcherCount = 0
    var applied: UInt64
    /// The last entry that may be applied.
    var applyRequestedThrough: UInt64
    /// When an entry was last applied, or began to wait for that; nanoseconds.
    var lastApplyProgressAt: UInt64 = 0
    /// Whether the consensus was told that the disk does not answer.
    var isStalled = false
    /// Messages that wait for payloads from the disk, by member and in order.
    var outbox: [MemberID: [Message]] = [:]
    var membersWithPayloadFetch: Set<MemberID> = []
    var snapshotsWanted: [MemberID: UInt64] = [:]
    var transfer: CheckedContinuation<TransferResult, Never>?
    /// When leadership was last transferred because this member's disk was full.
    var lastFullDiskTransferAt: Raft.Instant?
    /// Callers that wait for a leader, with their deadlines.
    var leaderWaiters: [(deadline: UInt64, continuation: CheckedContinuation<Void, Never>)] = []
    /// Callbacks for entries that reach this member's disk. Used only for tracing.
    var persistenceCallbacks: [(index: UInt64, body: @Sendable () -> Void)] = []
    var isOutOfSpace = false
    /// Until this time, the member accepts no entries, because one did not fit on its disk.
    var refusesEntriesUntil: UInt64 = 0
    var isStopped = false
    /// A buffer for effects, reused for each batch of events.
    fileprivate var effects: [Effect] = []

    /// Takes the buffer, which is empty. Return it with `returnEffectsBuffer(_:)`.
    mutating func takeEffectsBuffer() -> [Effect] {
      defer { self.effects = [] }
      return self.effects
    }

    mutating func returnEffectsBuffer(_ effects: inout [Effect]) {
      effects.removeAll(keepingCapacity: true)
      swap(&effects, &self.effects)
    }
  }

  struct ReadWaiter {
    var id: ReadID
    var continuation: CheckedContinuation<Result<Void, StoreError>, Never>
  }

  private struct Timer: Sendable {
    /// The time at which the consensus must be woken; nanoseconds.
    var target: UInt64 = 0
    /// The thread checks the target at this time at the latest, even if it is not woken.
    var sleepsUntil: UInt64 = 0
    /// The shortest delay with which the target was moved to an earlier time since the thread last checked.
    var shortestRecentDelay = UInt64.max
    var isStopped = false
    var isRunning = false
  }

  /// Restores the replica from the store. Does nothing else before ``startIfThreadAvailable()``.
  ///
  /// - Parameters:
  ///   - log: the log recovered when the store was opened, or the result of ``bootstrap(_:facts:)``.
  ///   - configuration: its member must be the store's.
  ///   - transport: sends messages to other members.
  package init(
    store: SectorStore, log: RecoveredLog, configuration: ReplicaConfiguration, transport: any ReplicaTransport
  ) throws {
    var entries: [EntryHeader] = []
    let compacted: UInt64 = log.applied.rawValue - UInt64(log.retainedEntries.count)
    for (offset, header) in (log.retainedEntries + log.unappliedEntries).enumerated() {
      let kind: EntryHeader.Kind
      switch header.kind {
      case .change: kind = .command
      case .noop: kind = .noop
      case .membership(let bytes):
        guard let membership = Membership(bytes: bytes) else {
          throw StoreError.damaged(.logEntry(StoreLogIndex(compacted + 1 + UInt64(offset))))
        }
        kind = .membership(membership)
      }
      entries.append(EntryHeader(term: Term(header.term), kind: kind, byteCount: header.changeByteCount))
    }
    guard let stored = try store.membership(), let membership = Membership(bytes: stored.bytes) else {
      throw StoreError.damaged(.fact("membership"))
    }
    let snapshot = SnapshotMetadata(
      position: LogPosition(index: Raft.LogIndex(compacted), term: Term(log.termBeforeRetainedEntries)),
      membership: membership, membershipIndex: Raft.LogIndex(stored.index.rawValue))
    let restored = PersistentState(
      hardState: HardState(term: Term(log.hardState.term), vote: log.hardState.vote.map { MemberID($0) }),
      snapshot: snapshot, firstIndex: snapshot.position.index.next, entries: entries,
      applied: Raft.LogIndex(log.applied.rawValue))
    self.store = store
    self.member = configuration.member
    self.transport = transport
    (self.membersAwaitingPayloads, self.membersAwaitingPayloadsContinuation) = AsyncStream.makeStream(of: MemberID.self)
    let replica = try Replica(configuration, restoring: restored, at: MonotonicClock.now)
    // Wait longer than for writes to the log: applying entries may wait for a checkpoint.
    self.applyStallTimeout = (configuration.storageStallLimit * 5).clampedNanoseconds
    // The leader asks about lost entries after an election timeout.
    self.stuckFollowerTimeout = max(.seconds(2), configuration.electionTimeout.upperBound * 2).clampedNanoseconds
    let applied = log.applied.rawValue
    self.state = Mutex(
      State(
        replica: replica, payloads: PayloadCache(applied: applied), applied: applied, applyRequestedThrough: applied))
    store.setOwner(self)
    store.setRetainsEntries(membership.members.count > 1)
  }

  /// Turns an empty store into the first member of a new cluster. Durable on return.
  ///
  /// - Parameter facts: initial facts of the module that uses the driver.
  package static func bootstrap(_ store: SectorStore, facts: [Change.Fact]) async throws(StoreError) -> RecoveredLog {
    guard let member = store.configuration.presetMemberID, let membership = Membership(voters: [MemberID(member)])
    else {
      throw .damaged(.header)
    }
    // No leader can have this term, because it comes before the first election.
    var change = Change(term: 1)
    change.facts = [SectorStore.membershipFact(membership.bytes), StoreVersion.fact] + facts
    let index = try await store.commit(change)
    // Write the change to the index before the log gets other entries. If it were only in the log, it would need
    // another commit after a restart, and until then the store would look like that of a new cluster.
    try await store.checkpoint()
    return RecoveredLog(hardState: LogTermAndVote(term: 1), applied: index, appliedTerm: 1, entries: [])
  }

  /// Sets the callbacks. Call this before ``startIfThreadAvailable()``.
  package func setObserver(_ observer: Observer) { self.observer.withLock { $0 = observer } }

  /// Starts taking part in the cluster. Returns false if no thread can be started.
  package func startIfThreadAvailable() -> Bool {
    self.timer.withLock { $0.isRunning = true }
    guard WorkerThread.start({ self.runTimerLoop() }) else {
      self.timer.withLock { $0.isRunning = false }
      return false
    }
    // Every way of stopping calls `end(_:)`, which ends this task. `waitUntilEnded()` waits for the task.
    let fetching = Task { await self.readPayloadsFromDisk() }
    self.payloadFetchTask.withLock { $0 = fetching }
    self.stepReplica([.wake])
    return true
  }

  /// Stops taking part in the cluster. All waiting callers get an error. The store stays open.
  package func stop() {
    self.end(.closed)
    self.timer.wait { $0.isRunning ? nil : () }
  }

  /// Returns when no task of the driver is running any more, after ``stop()`` or a failure of the store.
  package func waitUntilEnded() async { await self.payloadFetchTask.withLock { $0 }?.value }

  private func end(_ error: StoreError) {
    var waiters: [CheckedContinuation<Void, Never>] = []
    let (pending, reads, transfer) = self.state.withLock { state in
      state.isStopped = true
      self.leadership.update(from: state)
      let pending = state.proposalsByIndex.values.map(\.pending)
      let reads = Array(state.reads.values) + state.readsAwaitingApply.map(\.waiter)
      let transfer = state.transfer
      state.proposalsByIndex = [:]
      state.reads = [:]
      state.readsAwaitingApply = []
      state.transfer = nil
      state.outbox = [:]
      waiters = state.leaderWaiters.map(\.continuation)
      state.leaderWaiters = []
      state.persistenceCallbacks = []
      return (pending, reads, transfer)
    }
    self.membersAwaitingPayloadsContinuation.finish()
    self.timer.withLock { $0.isStopped = true }
    self.timer.wakeAll()
    for waiter in waiters { waiter.resume() }
    for item in pending { item.complete(.failure(error)) }
    for read in reads { read.continuation.resume(returning: .failure(error)) }
    transfer?.resume(returning: .leadershipLost)
  }

  // MARK: Time

  private func runTimerLoop() {
    var nextRetry = UInt64(0)
    while true {
      let now = MonotonicClock.now.nanoseconds
      let (end, isStopped) = self.timer.withLock { timer in
        // Do not sleep forever, because writes that found no disk space must be retried. Each read sets a short timer,
        // in case the member that it asks does not answer. So while there are reads, check at short intervals instead
        // of being woken.
        timer.sleepsUntil = min(timer.target, now + min(timer.shortestRecentDelay, Self.diskRetryInterval))
        timer.shortestRecentDelay = .max
        return (timer.sleepsUntil, timer.isStopped)
      }
      if isStopped { break }
      if end > now {
        self.timer.wait(nanoseconds: end - now) { $0.isStopped || $0.target < end }
      } else {
        self.stepReplica([.wake])
      }
      self.resumeExpiredLeaderWaiters()
      self.failExpiredCancelledReads()
      self.failReadsIfStuck()
      if MonotonicClock.now.nanoseconds >= nextRetry {
        nextRetry = MonotonicClock.now.nanoseconds + Self.diskRetryInterval
        if self.state.withLock({ $0.isOutOfSpace }) { self.store.retryWrites() }
        self.detectApplyStall()
      }
    }
    self.timer.withLock { $0.isRunning = false }
    self.timer.wakeAll()
  }

  /// Detects a disk that stops answering while entries wait to be applied. The consensus only detects a disk that
  /// accepts no log entries. If all clients wait for pending entries, no new entry follows that would reveal the
  /// problem.
  private func detectApplyStall() {
    let change = self.state.withLock { state -> Bool? in
      let silence = MonotonicClock.now.nanoseconds - state.lastApplyProgressAt
      // A full disk is different: its data can still be read.
      let isStalled =
        state.applyRequestedThrough > state.applied && silence >= self.applyStallTimeout && !state.isOutOfSpace
      defer { state.isStalled = isStalled }
      return isStalled == state.isStalled ? nil : isStalled
    }
    if let change { self.stepReplica([.storageStalled(change)]) }
  }

  private func resumeExpiredLeaderWaiters() {
    let expired = self.state.withLock { state -> [CheckedContinuation<Void, Never>] in
      guard !state.leaderWaiters.isEmpty else { return [] }
      let now = MonotonicClock.now.nanoseconds
      let expired = state.leaderWaiters.filter { $0.deadline <= now }.map(\.continuation)
      if !expired.isEmpty { state.leaderWaiters.removeAll { $0.deadline <= now } }
      return expired
    }
    for waiter in expired { waiter.resume() }
  }

  private static let diskRetryInterval: UInt64 = 1_000_000_000

  /// Returns whether the timer's thread would sleep too long, and must be woken.
  private func setTimerAndCheckWake(to instant: Raft.Instant) -> Bool {
    // A follower gets a new deadline with each message of its leader, and about half of them are earlier than the
    // previous one. But nearly all are later than the time at which the thread wakes up anyway.
    self.timer.withLock { timer in
      if instant.nanoseconds < timer.target {
        let now = MonotonicClock.now.nanoseconds
        timer.shortestRecentDelay = min(timer.shortestRecentDelay, max(instant.nanoseconds, now + 1) - now)
      }
      timer.target = instant.nanoseconds
      return instant.nanoseconds < timer.sleepsUntil
    }
  }

  // MARK: Stepping

  /// Processes events, and carries out the resulting effects.
  func stepReplica(_ events: [Event]) {
    self.stepReplica { replica, now, effects in
      for event in events { replica.step(event, at: now, into: &effects) }
    }
  }

  func stepReplica(_ step: (inout Replica, Raft.Instant, inout [Effect]) -> Void) {
    let deferredWork = self.state.withLock { state -> DeferredWork in
      guard !state.isStopped else { return DeferredWork() }
      var effects = state.takeEffectsBuffer()
      defer { state.returnEffectsBuffer(&effects) }
      let now = MonotonicClock.now
      step(&state.replica, now, &effects)
      state.replica.flush(at: now, into: &effects)
      return self.perform(effects, &state)
    }
    self.runDeferredWork(deferredWork)
  }

  /// Ends a batch: sends everything proposed so far to the disk and to the other members.
  package func flush() { self.stepReplica([]) }

  /// Work to do after the lock is released. This includes waking threads that need the lock: otherwise they would block
  /// at once, and need to be woken again.
  struct DeferredWork {
    var needsTransportFlush = false
    var wakesTimer = false
    /// Entries through this index may be applied.
    var apply: StoreLogIndex?
    var results: [(pending: PendingChange, result: Result<StoreLogIndex, StoreError>)] = []
    var reads: [(waiter: ReadWaiter, result: Result<Void, StoreError>)] = []
    var transfers: [(continuation: CheckedContinuation<TransferResult, Never>, result: TransferResult)] = []
    var leaderWaiters: [CheckedContinuation<Void, Never>] = []
    var persistenceCallbacks: [@Sendable () -> Void] = []
    var violations: [Violation] = []
    var hasChanged = false
    var membersNeedingPayloads: [MemberID] = []
    /// A bug that makes the log incomplete. This member must stop.
    var fault: StoreError?
  }

  func runDeferredWork(_ deferredWork: DeferredWork) {
    if let fault = deferredWork.fault { self.end(fault) }
    // Send first: the network takes longest.
    if deferredWork.needsTransportFlush { self.transport.flush() }
    if deferredWork.wakesTimer { self.timer.wakeAll() }
    // Apply next: callers are waiting for it, and it often finishes at once.
    if let index = deferredWork.apply { self.store.apply(through: index) }
    for waiter in deferredWork.leaderWaiters { waiter.resume() }
    for watcher in deferredWork.persistenceCallbacks { watcher() }
    for item in deferredWork.results { item.pending.complete(item.result) }
    for read in deferredWork.reads { read.waiter.continuation.resume(returning: read.result) }
    for transfer in deferredWork.transfers { transfer.continuation.resume(returning: transfer.result) }
    let observer = self.observer.withLock { $0 }
    for violation in deferredWork.violations { observer.violated(violation) }
    if deferredWork.hasChanged || deferredWork.fault != nil { observer.changed() }
    for member in deferredWork.membersNeedingPayloads { self.membersAwaitingPayloadsContinuation.yield(member) }
  }

  func perform(_ effects: [Effect], _ state: inout State) -> DeferredWork {
    self.leadership.update(from: state)
    var deferredWork = DeferredWork()
    // Set the timer under the lock. Otherwise an earlier call could overwrite the deadline of a later one.
    deferredWork.wakesTimer = self.setTimerAndCheckWake(to: state.replica.wakeAt)
    for effect in effects {
      switch effect {
      case .send(let message, let member): self.send(message, to: member, &state, &deferredWork)
      case .persist(let write):
        guard self.persistIfPayloadsKnown(write, &state) else {
          state.isStopped = true
          self.leadership.update(from: state)
          deferredWork.fault = .failed("the payload of an entry is missing")
          return deferredWork
        }
      case .apply(let index):
        deferredWork.apply = StoreLogIndex(index.rawValue)
        if state.applyRequestedThrough <= state.applied { state.lastApplyProgressAt = MonotonicClock.now.nanoseconds }
        state.applyRequestedThrough = index.rawValue
      case .accepted, .rejected: break  // Handled where the change was proposed.
      case .readReady(let id, let index):
        guard let waiter = state.reads.removeValue(forKey: id) else { continue }
        if index.rawValue <= state.applied {
          deferredWork.reads.append((waiter, .success(())))
        } else if self.isStuckFollower(state) {
          deferredWork.reads.append((waiter, .failure(.behindLeader)))
        } else {
          state.readWaitStart = state.readWaitStart ?? MonotonicClock.now.nanoseconds
          state.readsAwaitingApply.append((index.rawValue, waiter))
        }
      case .readFailed(let id, let why):
        guard let waiter = state.reads.removeValue(forKey: id) else { continue }
        deferredWork.reads.append((waiter, .failure(why == .tooManyReads ? .queueFull : .notLeader)))
      case .sendSnapshot(let member, let index):
        state.snapshotsWanted[member] = index.rawValue
        deferredWork.hasChanged = true
      case .membershipChanged(let membership, _):
        self.store.setRetainsEntries(membership.members.count > 1)
        deferredWork.hasChanged = true
      case .leadershipChanged(let leadership):
        deferredWork.hasChanged = true
        if leadership.leader != nil {
          deferredWork.leaderWaiters += state.leaderWaiters.map(\.continuation)
          state.leaderWaiters = []
        } else {
          // It is unknown when the entries that these reads wait for will arrive.
          deferredWork.reads += state.readsAwaitingApply.map { ($0.waiter, .failure(.notLeader)) }
          state.readsAwaitingApply = []
        }
        guard leadership.role != .leader else { continue }
        // These callers retry at the next leader, with the same operation id.
        deferredWork.results += state.proposalsByIndex.values.map { ($0.pending, .failure(.leadershipLost)) }
        state.proposalsByIndex = [:]
        state.snapshotsWanted = [:]
        state.outbox = [:]
      case .transferEnded(_, let result):
        if let transfer = state.transfer { deferredWork.transfers.append((transfer, result)) }
        state.transfer = nil
      case .violation(let violation): deferredWork.violations.append(violation)
      }
    }
    if !state.persistenceCallbacks.isEmpty {
      let persisted = state.replica.status.persisted.rawValue
      deferredWork.persistenceCallbacks = state.persistenceCallbacks.filter { $0.index <= persisted }.map(\.body)
      state.persistenceCallbacks.removeAll { $0.index <= persisted }
    }
    return deferredWork
  }

  /// Returns false if the payload of an entry is missing.
  private func persistIfPayloadsKnown(_ write: Write, _ state: inout State) -> Bool {
    var index = write.firstIndex.rawValue
    if let truncation = write.truncation { state.payloads.truncate(from: truncation.rawValue, keeping: write) }
    var entries: [LogWrite.Entry] = []
    entries.reserveCapacity(write.entries.count)
    for header in write.entries {
      let payload: LogPayload
      switch header.kind {
      case .noop: payload = .noop
      case .membership(let membership): payload = .membership(membership.bytes)
      case .command:
        // The payload was stored when the entry was proposed or received.
        guard let known = state.payloads.payload(index: index, term: header.term.rawValue) else { return false }
        payload = known
      }
      entries.append(.init(term: header.term.rawValue, payload: payload))
      index += 1
    }
    let hardState = write.hardState.map { LogTermAndVote(term: $0.term.rawValue, vote: $0.vote?.rawValue) }
    // Ignore errors here: a closed store reports its failure separately.
    try? self.store.write(
      LogWrite(
        id: write.id.rawValue, hardState: hardState, truncation: write.truncation.map { StoreLogIndex($0.rawValue) },
        firstIndex: StoreLogIndex(write.firstIndex.rawValue), entries: entries,
        bypassesCache: state.replica.role != .leader))
    return true
  }

  // MARK: Sending

  private func send(_ message: Message, to member: MemberID, _ state: inout State, _ deferredWork: inout DeferredWork) {
    guard case .append(_, let entries, _) = message.body, !entries.isEmpty || state.outbox[member] != nil else {
      deferredWork.needsTransportFlush = true
      return self.transport.send(message, payloads: [], to: member)
    }
    if state.outbox[member] == nil, let payloads = state.payloads.payloads(of: message) {
      deferredWork.needsTransportFlush = true
      return self.transport.send(message, payloads: payloads, to: member)
    }
    // Keep the order. Otherwise the member would ask for entries that are already on their way.
    let waiting = state.outbox[member, default: []].count
    guard waiting < Self.memberOutboxCountMax else { return }
    state.outbox[member, default: []].append(message)
    if state.membersWithPayloadFetch.insert(member).inserted { deferredWork.membersNeedingPayloads.append(member) }
  }

  private static let memberOutboxCountMax = 128

  /// The driver's only task. It runs from the driver's start until the driver has stopped and all disk reads have
  /// returned or failed. Each member has its own reads, so slow ones do not delay other members.
  private func readPayloadsFromDisk() async {
    await withDiscardingTaskGroup { group in
      for await member in self.membersAwaitingPayloads {
        group.addTask { await self.readPayloadsFromDisk(for: member) }
      }
    }
  }

  /// Reads payloads from the disk while messages to this member wait for them.
  private func readPayloadsFromDisk(for member: MemberID) async {
    while true {
      let next = self.state.withLock { state -> Message? in
        guard !state.isStopped, let first = state.outbox[member]?.first else {
          state.outbox[member] = nil
          state.membersWithPayloadFetch.remove(member)
          return nil
        }
        state.outbox[member]?.removeFirst()
        return first
      }
      guard let next else { return }
      do throws(StoreError) {
        let payloads = try await self.loadAllPayloads(of: next)
        self.transport.send(next, payloads: payloads, to: member)
        self.transport.flush()
      } catch {
        self.dropAppends(to: member, afterFailedReadOf: next, error)
      }
    }
  }

  /// Drops an append whose entries could not be read, and the following ones, which the member would refuse without it.
  private func dropAppends(to member: MemberID, afterFailedReadOf message: Message, _ error: StoreError) {
    self.state.withLock { $0.outbox[member] = [] }
    guard case .append(let after, let entries, _) = message.body else { return }
    // To free disk space, entries may be deleted before the store reports it. A damaged entry counts as deleted if the
    // applied state includes it.
    let deleted: StoreLogIndex
    switch error {
    case .entriesGone: deleted = self.store.entriesRetainedAfter
    case .damaged: deleted = StoreLogIndex(after.index.rawValue + UInt64(entries.count))
    default: return
    }
    let compacted = Raft.LogIndex(min(deleted, self.store.appliedIndex).rawValue)
    // Only if entries of this append were deleted, the consensus can continue at once, with a snapshot. Otherwise, it
    // would request the same entries again without a pause. It resends them when the member reports the gap.
    if compacted > after.index {
      self.stepReplica([.compacted(through: compacted), .unreachable(member)])
    } else if case .damaged = error {
      // A leader that cannot send an uncommitted entry might never commit anything. Let another member lead, as if the
      // disk had stopped answering for a moment. The next leader has the entry, or can continue without it.
      let isStalled = self.state.withLock { $0.isStalled }
      self.stepReplica([.storageStalled(true), .storageStalled(isStalled)])
    }
  }

  private func loadAllPayloads(of message: Message) async throws(StoreError) -> [LogPayload?] {
    guard case .append(let after, let entries, _) = message.body else { return [] }
    var payloads: [LogPayload?] = []
    while payloads.count < entries.count {
      // Payloads that are not on the disk yet are in memory.
      let done = payloads.count
      payloads += self.state.withLock {
        $0.payloads.cachedPayloadPrefix(after: after.index.rawValue + UInt64(done), entries[done...])
      }
      guard payloads.count < entries.count else { break }
      let first = after.index.rawValue + 1 + UInt64(payloads.count)
      let last = after.index.rawValue + UInt64(entries.count)
      let found = try await self.store.readLogEntries(StoreLogIndex(first)...StoreLogIndex(last), byteCountMax: 1 << 20)
      guard !found.isEmpty else { throw .entriesGone }
      for item in found {
        guard item.index.rawValue == after.index.rawValue + 1 + UInt64(payloads.count),
          item.entry.term == entries[payloads.count].term.rawValue
        else { throw .entriesGone }
        payloads.append(item.entry.payload)
      }
    }
    return payloads
  }

  // MARK: Receiving

  /// Processes a message from another member, which the connection has authenticated.
  ///
  /// - Parameter payloads: one for each entry of an append.
  package func receive(_ message: Message, payloads: [LogPayload?], from member: MemberID) {
    let deferredWork = self.state.withLock { state -> DeferredWork in
      guard !state.isStopped else { return DeferredWork() }
      var effects = state.takeEffectsBuffer()
      defer { state.returnEffectsBuffer(&effects) }
      let now = MonotonicClock.now
      if case .append(let after, let entries, _) = message.body {
        guard Self.commandsHavePayloads(payloads, entries) else { return DeferredWork() }
        // The replica reports and ignores an append beyond the limit.
        if after.index <= Limits.indexMax {
          state.payloads.addReceived(payloads, after: after.index.rawValue, entries)
        }
      }
      // Refuse entries only while this message is processed. The disk has space for entries accepted earlier, so the
      // member can still vote and lead.
      let refuses = self.lacksSpaceForEntries(message, payloads, &state)
      if refuses { state.replica.step(.setWritable(false), at: now, into: &effects) }
      state.replica.step(.received(message, from: member), at: now, into: &effects)
      if refuses { state.replica.step(.setWritable(true), at: now, into: &effects) }
      state.replica.flush(at: now, into: &effects)
      defer { state.payloads.dropReceived() }
      return self.perform(effects, &state)
    }
    self.runDeferredWork(deferredWork)
  }

  /// Whether this member must refuse entries now, because one of these or a recent one needs disk space that the store
  /// reserves for removing files.
  private func lacksSpaceForEntries(_ message: Message, _ payloads: [LogPayload?], _ state: inout State) -> Bool {
    guard state.replica.role == .follower, !state.isOutOfSpace else { return false }
    let now = MonotonicClock.now.nanoseconds
    switch message.body {
    case .heartbeat: return now < state.refusesEntriesUntil
    case .append:
      if now < state.refusesEntriesUntil { return true }
      let needsRoom = payloads.contains { payload in
        if case .change(let change) = payload { self.store.mustRefuseAsFollower(change) } else { false }
      }
      if needsRoom { state.refusesEntriesUntil = now + Self.diskRetryInterval }
      return needsRoom
    default: return false
    }
  }

  /// Whether each command has its change. An entry without one could not be written.
  private static func commandsHavePayloads(_ payloads: [LogPayload?], _ entries: [EntryHeader]) -> Bool {
    payloads.count == entries.count
      && zip(payloads, entries).allSatisfy { payload, header in
        guard header.kind == .command else { return true }
        if case .change = payload { return true }
        return false
      }
  }

  /// Reports that a part of a long message has arrived.
  package func receivePart(from member: MemberID) {
    self.stepReplica { replica, now, effects in replica.receivePart(from: member, at: now, into: &effects) }
  }

  package func reportUnreachable(_ member: MemberID) { self.stepReplica([.unreachable(member)]) }

  /// The member's process has ended, according to its machine.
  package func reportProcessEnded(_ member: MemberID) { self.stepReplica([.ended(member)]) }
}

extension StoreError {
  init(_ rejection: ProposalRejection) {
    switch rejection {
    case .notLeader, .transferring: self = .notLeader
    case .tooMuchInFlight, .membershipConflict, .membershipPending: self = .queueFull
    case .tooLarge: self = .invalidChange(.changeTooLong)
    case .unwritable: self = .noSpace
    }
  }
}

// MARK: - Calls from the store

extension ReplicaDriver: LogOwner {
  package func persisted(through writeID: UInt64) { self.stepReplica([.persisted(WriteID(writeID))]) }

  package func applied(_ entries: [AppliedEntry]) {
    self.observer.withLock { $0 }.applied(entries)
    let deferredWork = self.state.withLock { state in
      var deferredWork = DeferredWork()
      state.lastApplyProgressAt = MonotonicClock.now.nanoseconds
      for entry in entries {
        state.applied = entry.index.rawValue
        guard let waiting = state.proposalsByIndex.removeValue(forKey: entry.index.rawValue) else { continue }
        let result: Result<StoreLogIndex, StoreError> =
          waiting.term == entry.term ? entry.result.map { entry.index } : .failure(.leadershipLost)
        deferredWork.results.append((waiting.pending, result))
      }
      self.leadership.update(from: state)
      state.payloads.applied(through: state.applied)
      if !state.readsAwaitingApply.isEmpty {
        deferredWork.reads += state.readsAwaitingApply.filter { $0.index <= state.applied }.map {
          ($0.waiter, .success(()))
        }
        state.readsAwaitingApply.removeAll { $0.index <= state.applied }
      }
      // Behind a thin line, a member can apply entries all the time, and still lag for hours.
      if state.readsAwaitingApply.isEmpty {
        state.readWaitStart = nil
      } else if !deferredWork.reads.isEmpty || !LinkEstimate(state.replica.roundTripsToMajority).isDistant {
        state.readWaitStart = state.lastApplyProgressAt
      }
      return deferredWork
    }
    self.runDeferredWork(deferredWork)
    // If this fails, the next proposal tries again.
    if self.readyLeadingTerm != nil { _ = try? self.proposeStoreVersionIfBehind() }
  }

  package func compacted(through index: StoreLogIndex) {
    self.stepReplica([.compacted(through: Raft.LogIndex(index.rawValue))])
  }

  package func ranOutOfSpace() {
    self.state.withLock { $0.isOutOfSpace = true }
    self.stepReplica([.setWritable(false)])
  }

  package func foundSpace() {
    self.state.withLock { $0.isOutOfSpace = false }
    self.stepReplica([.setWritable(true)])
  }

  package func stopped(_ error: StoreError) { self.end(error) }
}
