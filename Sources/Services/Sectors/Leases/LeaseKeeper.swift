// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import Replication
internal import SectorStore
private import Support
internal import Trust

/// Carries out the decisions of a ``LeaseTable``: sends recalls, stores summaries, and lets commits wait.
package final class LeaseKeeper: Sendable {
  typealias Instant = ContinuousClock.Instant

  /// A commit that waits for recalls.
  private struct Waiter {
    /// The deadlines of the unsettled recalls, by number.
    var deadlines: [UInt64: Instant]
    let continuation: CheckedContinuation<Bool, Never>
  }

  private struct State {
    var table: LeaseTable
    var lastStreamNumber: UInt64 = 0
    /// For each holder, the last write of its summary while it is unfinished. It ends when the table knows its result.
    var writes: [LeaseHolderID: (number: UInt64, task: Task<Void, Never>)] = [:]
    /// For each holder, the number of the write that has last removed its summary while another one was unfinished.
    var removals: [LeaseHolderID: UInt64] = [:]
    var lastWriteNumber: UInt64 = 0
  }

  /// Streams and waiting commits, which end when the term of this leader ends. They have a lock of their own, because
  /// the replica can report that while the lock of the table is held.
  private struct Listeners {
    var term: UInt64 = 0
    var streams: [LeaseTable.StreamNumber: AsyncStream<LeaseStream.Message>.Continuation] = [:]
    var waiters: [UInt64: Waiter] = [:]
    var lastWaiterNumber: UInt64 = 0
  }

  private let replica: ReplicaDriver
  private let generation: Generation
  private let now: @Sendable () -> Instant
  private let state: Mutex<State>
  private let listeners = Mutex(Listeners())
  private let admission = HolderAdmission()

  init(_ replica: ReplicaDriver, generation: Generation, now: @escaping @Sendable () -> Instant) {
    self.replica = replica
    self.generation = generation
    self.now = now
    self.state = Mutex(State(table: LeaseTable(term: 0, inheriting: [:], at: now())))
  }

  /// Call this before the first commit of a term is validated.
  func begin(term: UInt64, inheriting summaries: [LeaseHolderID: LeaseSummary]) {
    self.state.withLock { state in
      self.interruptListeners(nextTerm: term)
      state.table = LeaseTable(term: term, inheriting: summaries, at: self.now())
      (state.writes, state.removals) = ([:], [:])
    }
  }

  /// Ends all streams at once if the term is over, so that the holders go to the next leader.
  func interruptUnlessLeading() {
    let term = self.listeners.withLock { $0.term }
    if term != 0, self.replica.readyLeadingTerm != term { self.interruptListeners(of: term, nextTerm: 0) }
  }

  /// - Parameter term: nil for any.
  private func interruptListeners(of term: UInt64? = nil, nextTerm: UInt64) {
    let former = self.listeners.withLock { listeners -> Listeners? in
      guard listeners.term == term ?? listeners.term else { return nil }
      defer { (listeners.term, listeners.streams, listeners.waiters) = (nextTerm, [:], [:]) }
      return listeners
    }
    guard let former else { return }
    for stream in former.streams.values { stream.finish() }
    for waiter in former.waiters.values { waiter.continuation.resume(returning: false) }
  }

  /// Whether any client may still answer from its cache.
  var hasLeases: Bool { self.state.withLock { $0.table.hasLeases(at: self.now()) } }

  /// The number of holders, and of their leases. Both are 0 unless this member leads.
  package var counts: (holders: Int, leases: Int) {
    let term = self.replica.readyLeadingTerm
    return self.state.withLock { $0.table.term == term ? ($0.table.holders.count, $0.table.leaseCount) : (0, 0) }
  }

  /// Ends leases that were not renewed, and frees memory. Call this every second.
  package func removeExpired() {
    self.update { table in
      table.removeExpired(at: self.now())
      table.compact(at: self.now())
    }
  }

  // MARK: Holders

  /// Returns when a holder may open its stream. Holders for which a commit waits go first.
  func admit(_ holder: LeaseHolderID, of principal: TreePath) async throws(SectorError) {
    try await self.admission.admit(holder, of: principal) {
      let awaited = self.listeners.withLock { $0.waiters.values.flatMap(\.deadlines.keys) }
      return self.state.withLock { state in Set(awaited.compactMap { state.table.recalls[$0]?.holder }) }
    }
  }

  func openStream(for holder: LeaseHolderID, of principal: TreePath, in term: UInt64) throws(SectorError) -> LeaseStream
  {
    let (messages, continuation) = AsyncStream.makeStream(of: LeaseStream.Message.self)
    let number = self.state.withLock { state in
      state.lastStreamNumber += 1
      return state.lastStreamNumber
    }
    let isCurrent = self.listeners.withLock { listeners in
      if listeners.term == term { listeners.streams[number] = continuation }
      return listeners.term == term
    }
    let result = self.update { table in
      Result { () throws(SectorError) in
        guard isCurrent, table.term == term else { throw .notLeader(nil) }
        try table.attach(holder, of: principal, to: number, at: self.now())
      }
    }
    if case .failure = result { _ = self.listeners.withLock { $0.streams.removeValue(forKey: number) } }
    try result.get()
    return LeaseStream(messages: messages, holder: holder, number: number, term: term, continuation: continuation)
  }

  /// Returns false if the stream has ended.
  func renew(_ stream: LeaseStream) -> Bool {
    self.update { $0.renew(stream.holder, over: stream.number, at: self.now()) }
  }

  package func confirm(_ recalls: [UInt64], over stream: LeaseStream) {
    self.update { $0.confirm(recalls, by: stream.holder, over: stream.number, at: self.now()) }
  }

  package func takeBack(_ directories: [FileID], over stream: LeaseStream) {
    let inodes = directories.filter { $0.generation == self.generation }.map(\.inode)
    self.update { $0.takeBack(inodes, from: stream.holder, over: stream.number) }
  }

  /// Ends all leases of a holder that has forgotten its data, and its stream.
  package func release(_ stream: LeaseStream) { self.update { $0.release(stream.holder, over: stream.number) } }

  /// Call this when a stream has ended for any reason.
  package func close(_ stream: LeaseStream) { self.update { $0.detach(stream.holder, from: stream.number) } }

  // MARK: Grants

  /// Call this before a read whose result should get a lease. Nil if this member does not lead.
  package func makeTicket() -> LeaseTicket? {
    self.replica.readyLeadingTerm.map {
      LeaseTicket(term: $0, start: self.now(), logIndex: self.replica.store.appliedIndex.rawValue)
    }
  }

  /// Whether a read may list another directory that the holder has not asked for.
  package func hasTimeForGuess(_ ticket: LeaseTicket) -> Bool {
    self.now() - ticket.start < LeaseLimits.guessingTimeMax
  }

  /// See ``LeaseTable/welcomesGuess(of:files:at:)``.
  package func welcomesGuess(of read: LeasedRead, files: [FileID]) -> Bool {
    self.state.withLock { $0.table.welcomesGuess(of: read, files: files, at: self.now()) }
  }

  /// Grants leases for the results of reads with one holder and ticket; nil for those that it cannot have now.
  ///
  /// - Parameter waits: whether to wait until the cluster has stored the leases. This shares its round trip with the
  ///   confirmation of the reads, so the caller should read nothing afterwards.
  package func grant(_ reads: [LeasedRead], waits: Bool) async -> [LeaseGrant?] {
    // A write that finds no space would make this member hand over its leadership.
    guard let first = reads.first, reads.allSatisfy({ $0.directory.generation == self.generation }),
      !self.replica.store.isAlmostOutOfSpace
    else { return reads.map { _ in nil } }
    var (grants, hasProposed): ([LeaseGrant?], Bool) = self.update { table in
      let grants: [LeaseGrant?] = table.grant(reads, at: self.now())
      return (grants, !table.effects.isEmpty)
    }
    /// Returns whether all leases are usable.
    func markUsable(in table: LeaseTable) -> Bool {
      for (index, read) in reads.enumerated() {
        grants[index]?.isUsable =
          table.term == read.ticket.term && table.isStored(read.directory.inode, path: read.path, for: read.holder)
      }
      return grants.allSatisfy { $0?.isUsable != false }
    }
    let write: Task<Void, Never>? = self.state.withLock {
      markUsable(in: $0.table) ? nil : $0.writes[first.holder]?.task
    }
    guard waits, let write else { return grants }
    // A write that began before the reads proves nothing about them. If this fails, the whole operation is retried.
    if !hasProposed { try? await ReadConfirmation.confirm() }
    await write.value
    if self.state.withLock({ markUsable(in: $0.table) }), hasProposed, let group = ReadConfirmation.currentDeferred,
      group.unconfirmedTerm == first.ticket.term
    {
      // Like any commit in their term, the write has confirmed the reads.
      group.requireAdvanceConfirmation()
    }
    return grants
  }

  // MARK: Commits

  /// Recalls the data that commits will change, and waits until no holder uses it. Takes at most one lease duration.
  ///
  /// - Returns: the announcement, which the caller must end; and false if the term has ended instead.
  func announce(
    _ changes: @autoclosure () -> [CachedDataChange], in term: UInt64
  ) async -> (ChangeAnnouncement?, isSettled: Bool) {
    let announced = self.update { $0.term == term ? $0.announce(changes(), at: self.now()) : nil }
    guard let (announcement, awaited) = announced else { return (nil, false) }
    if awaited.isEmpty { return (announcement, true) }
    return (announcement, await self.waitUntilSettled(awaited, in: term))
  }

  func end(_ announcement: ChangeAnnouncement) {
    self.state.withLock { $0.table.end(announcement, at: self.now()) }
  }

  private func waitUntilSettled(_ recalls: Set<UInt64>, in term: UInt64) async -> Bool {
    var timer: Task<Void, Never>?
    defer { timer?.cancel() }
    // Cancellation does not end the wait, because requests of other callers can share the commit.
    return await withCheckedContinuation { continuation in
      self.state.withLock { state in
        var deadlines: [UInt64: Instant] = [:]
        for number in recalls { deadlines[number] = state.table.recalls[number]?.deadline }
        self.listeners.withLock { listeners in
          guard listeners.term == term, !deadlines.isEmpty else {
            return continuation.resume(returning: listeners.term == term)
          }
          listeners.lastWaiterNumber += 1
          let number = listeners.lastWaiterNumber
          listeners.waiters[number] = Waiter(deadlines: deadlines, continuation: continuation)
          timer = Task { await self.expireRecalls(ofWaiter: number) }
        }
      }
    }
  }

  private func expireRecalls(ofWaiter number: UInt64) async {
    while let deadline = self.listeners.withLock({ $0.waiters[number]?.deadlines.values.min() }),
      (try? await Task.sleep(for: max(deadline - self.now(), .milliseconds(1)))) != nil
    {
      self.update { $0.removeExpired(at: self.now()) }
    }
  }

  // MARK: Effects

  /// Changes the table, and carries out the effects under its lock, which keeps their order.
  private func update<Value: Sendable>(_ change: (inout LeaseTable) -> Value) -> Value {
    var needsFlush = false
    let value = self.state.withLock { state in
      let value = change(&state.table)
      for effect in state.table.takeEffects() {
        switch effect {
        case .send(let recall, let stream): self.listeners.withLock { $0.streams[stream] }?.yield(.recall(recall))
        case .close(let stream): self.listeners.withLock { $0.streams.removeValue(forKey: stream) }?.finish()
        case .settle(let recall): self.resumeWaiters(settling: recall)
        case .store(let summary, let holder):
          self.write(summary, of: holder, &state)
          needsFlush = true
        }
      }
      return value
    }
    if needsFlush { self.replica.flush() }
    return value
  }

  private func resumeWaiters(settling recall: UInt64) {
    self.listeners.withLock { listeners in
      for number in Array(listeners.waiters.keys) {
        guard listeners.waiters[number]?.deadlines.removeValue(forKey: recall) != nil,
          listeners.waiters[number]?.deadlines.isEmpty == true
        else { continue }
        listeners.waiters.removeValue(forKey: number)?.continuation.resume(returning: true)
      }
    }
  }

  private func write(_ summary: LeaseSummary?, of holder: LeaseHolderID, _ state: inout State) {
    var change = Change()
    change.facts = [LeaseSummary.fact(summary, of: holder)]
    if summary == nil { change.callerData = Change.nonGrowingMark }
    let term = state.table.term
    let pending = try? self.replica.propose(change, term: term)
    state.lastWriteNumber += 1
    let (number, former) = (state.lastWriteNumber, state.writes[holder]?.task)
    guard let summary else {
      // If the removal fails, the next leader waits for the holder once, and tries again.
      if former != nil { state.removals[holder] = number }
      return
    }
    let task = Task {
      await former?.value
      let succeeded = (try? await pending?.waitUntilApplied()) != nil
      self.state.withLock { state in
        guard state.table.term == term else { return }
        // The holder may have been removed, and have returned with an empty summary.
        if state.removals[holder] ?? 0 < number { state.table.noteStored(summary, of: holder, succeeded: succeeded) }
        if state.writes[holder]?.number == number { (state.writes[holder], state.removals[holder]) = (nil, nil) }
      }
    }
    state.writes[holder] = (number, task)
  }
}

/// The leader's end of a holder's stream.
package struct LeaseStream: Sendable {
  package enum Message: Sendable {
    case recall(LeaseRecall)
    /// Answers a renewal. The duration is zero if the leases were not renewed.
    case renewed(UInt64, Duration)
  }

  /// The messages for the holder, for a single reader. They end when the leader closes the stream. The leader does that
  /// if a recall stays unconfirmed for a lease duration, which limits their number.
  package let messages: AsyncStream<Message>
  let holder: LeaseHolderID
  let number: LeaseTable.StreamNumber
  let term: UInt64
  let continuation: AsyncStream<Message>.Continuation
}
