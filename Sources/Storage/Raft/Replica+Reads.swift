// SPDX-License-Identifier: Apache-2.0

/// A read that a leader has accepted, either its own or a follower's.
struct PendingRead: Sendable {
  enum Reader: Sendable {
    case local(ReadID)
    case remote(MemberID, ReadNonce)
  }
  var reader: Reader
  /// The follower that asked; nil for the leader itself.
  var asker: MemberID? { if case .remote(let member, _) = self.reader { member } else { nil } }
  /// The heartbeat round that confirms the read: the first one that begins after the read has arrived.
  var round: HeartbeatRound = .zero
  /// The last entry that the reader must have applied: the commit index when the round began, or when the read was
  /// served without one.
  var index: LogIndex = .zero
}

/// Reads that a follower has forwarded to its leader in one question.
struct ForwardedReadBatch: Sendable {
  var nonce: ReadNonce
  var deadline: Instant
  var reads: [ReadID]
}

// Reads without writing to the log: dissertation, 6.4. By lease: 6.4.1. On followers: end of 6.4.
extension Replica {
  /// While this many heartbeat rounds are unconfirmed, no new one begins for reads. The reads wait, and share the next
  /// round. One more than necessary, because the replies of a round may be lost.
  private static let unconfirmedReadRoundsMax = 2

  mutating func read(_ id: ReadID, into effects: inout [Effect]) {
    if self.role == .leader {
      self.serveOrQueueRead(.local(id), into: &effects)
    } else if self.leader == nil || self.isRolledBack {
      effects.append(.readFailed(id, .noLeader))
    } else if self.unsentReads.count >= self.configuration.pendingReadsMax
      || self.readsSentToLeader.count >= self.configuration.pendingReadsMax
    {
      effects.append(.readFailed(id, .tooManyReads))
    } else {
      self.unsentReads.append(id)
    }
  }

  /// The index at which a leader may serve reads at once, because it has a lease or is the only voter; nil for other
  /// members. `now` is this member's clock, as for ``step(_:at:into:)``.
  public func readableIndex(at now: Instant) -> LogIndex? {
    guard let end: Instant = self.readableUntil, max(now, self.now) < end else { return nil }
    return self.commit
  }

  /// The time at which ``readableIndex(at:)`` stops returning an index, unless an event comes first. It is `never` for
  /// a leader that needs no other member, and nil for a member that must always ask.
  public var readableUntil: Instant? {
    guard self.role == .leader, self.commit >= self.termStartIndex else { return nil }
    return self.formsMajority() ? Instant.never : self.leaseEnd
  }

  // MARK: - The leader

  private mutating func serveOrQueueRead(_ reader: PendingRead.Reader, into effects: inout [Effect]) {
    self.recordRequest()
    let read = PendingRead(reader: reader, index: self.commit)
    // 6.4, step 1: a leader does not know what is committed before it has committed an entry of its own term.
    let knowsCommit = self.commit >= self.termStartIndex
    if knowsCommit, self.formsMajority(with: read.asker) || self.holdsLease {
      self.complete(read, into: &effects)
    } else if self.reads.count >= self.configuration.pendingReadsMax {
      self.fail(reader, .tooManyReads, into: &effects)
    } else {
      self.reads.append(read)
    }
  }

  /// Whether no other member can have become leader. The members that answered the last confirmed round promised to
  /// wait for an election timeout, which is not shorter than the lease even with the worst permitted clocks.
  var holdsLease: Bool { self.leaseEnd.map { self.now < $0 } ?? false }

  private var leaseEnd: Instant? {
    guard self.timing.leaseDuration > 0, !self.leaseIsForfeited else { return nil }
    return self.heartbeatRounds.confirmedRoundStart?.advanced(by: self.timing.leaseDuration)
  }

  /// Whether this leader is a majority, alone or together with the follower that asks. Then no other member must
  /// confirm that it still leads: the follower's question itself confirms it, as of the time when it was sent.
  ///
  /// Proof: a read must see everything that was committed before it began. Suppose that a leader of a later term had
  /// committed some of it. Then the first leader after this one had already got its votes, and one of its voters is
  /// this member or the follower. For it was elected by this leader's membership or a neighbouring one, because no
  /// change begins before the last one is committed, and majorities of neighbouring memberships overlap (4.3). But
  /// neither had voted for it:
  ///
  /// - This member is still in its own term. A member that votes in a later term also enters that term.
  /// - The follower was in the same term when it sent the question, after its reads had begun. The question contains
  ///   the term, which was durable on the follower (`send`), and `receive` ignores all other terms.
  ///
  /// So everything that the read must see was committed in this leader's term, and the leader knows it. Or it was
  /// committed earlier, and is in the log before the leader's first entry, which is committed (6.4, step 1).
  ///
  /// It does not matter how long the question was in transit, or how often it arrives. But it proves nothing about
  /// later times. So it counts only for the reads that it was sent for, is not a heartbeat reply, and does not extend a
  /// lease. Learners belong to no majority, so their questions do not count.
  private func formsMajority(with asker: MemberID? = nil) -> Bool {
    self.membership.hasQuorum { $0 == self.id || $0 == asker }
  }

  mutating func receiveReadRequest(_ nonce: ReadNonce, from sender: MemberID, into effects: inout [Effect]) {
    guard self.role == .leader, let number = self.peerNumber(sender) else {
      return self.send(.readReply(nonce, index: nil), to: sender, into: &effects)
    }
    self.peers[number].lastHeard = self.now
    self.serveOrQueueRead(.remote(sender, nonce), into: &effects)
  }

  /// Begins a round if reads are waiting for one.
  private mutating func beginReadRoundIfNeeded(into effects: inout [Effect]) {
    if self.readsInRoundCount < self.reads.count, self.commit >= self.termStartIndex,
      self.heartbeatRounds.unconfirmedCount < Self.unconfirmedReadRoundsMax
    {
      self.beginHeartbeatRound(asking: self.firstHeartbeatTarget, into: &effects)
    }
  }

  /// The member that will probably answer first, if its answer is enough; nil to ask all. So in a cluster of three, a
  /// read wakes only one other process.
  ///
  /// Used only while no round is in progress: reads that arrive before the answer ask all members, and do not depend on
  /// a single one. A read on its own depends on it for `TimingInNanoseconds.remainingHeartbeatsDelay`.
  private var firstHeartbeatTarget: MemberID? {
    guard self.heartbeatRounds.unconfirmedCount == 0, self.peers.count > 1, let fastestHeartbeatResponder,
      self.formsMajority(with: fastestHeartbeatResponder)
    else {
      return nil
    }
    return fastestHeartbeatResponder
  }

  /// Answers reads whose round is confirmed, or would be with one more reply that the asking follower's question
  /// replaces.
  ///
  /// - Parameter almost: the last round that one more reply from any member would confirm.
  mutating func completeConfirmedReads(almost: HeartbeatRound, into effects: inout [Effect]) {
    var waiting = 0
    for number in 0..<self.readsInRoundCount {
      let read = self.reads[number]
      if self.isConfirmed(read, almost: almost) {
        self.complete(read, into: &effects)
      } else {
        self.reads[waiting] = read
        waiting += 1
      }
    }
    self.reads.removeSubrange(waiting..<self.readsInRoundCount)
    self.readsInRoundCount = waiting
  }

  /// Whether a majority has answered the round of a read. A voter that has asked but not answered yet also counts: see
  /// `formsMajority`.
  private func isConfirmed(_ read: PendingRead, almost: HeartbeatRound) -> Bool {
    if read.round <= self.heartbeatRounds.confirmed { return true }
    guard read.round <= almost, let asker = read.asker, let peer = self.peer(asker) else { return false }
    return peer.acknowledgedRound < read.round && self.membership.voters.contains(asker)
  }

  private mutating func complete(_ read: PendingRead, into effects: inout [Effect]) {
    switch read.reader {
    case .local(let id): effects.append(.readReady(id, at: read.index))
    case .remote(let member, let nonce):
      self.send(.readReply(nonce, index: read.index), to: member, into: &effects)
    }
  }

  private mutating func fail(_ reader: PendingRead.Reader, _ failure: ReadFailure, into effects: inout [Effect]) {
    switch reader {
    case .local(let id): effects.append(.readFailed(id, failure))
    case .remote(let member, let nonce): self.send(.readReply(nonce, index: nil), to: member, into: &effects)
    }
  }

  mutating func failPendingReads(into effects: inout [Effect]) {
    let reads = self.reads
    self.reads = []
    self.readsInRoundCount = 0
    for read in reads { self.fail(read.reader, .leadershipLost, into: &effects) }
  }

  // MARK: - The follower

  /// Requests one confirmation for all collected reads: a leader begins a heartbeat round, and a follower asks its
  /// leader.
  mutating func requestReadConfirmation(into effects: inout [Effect]) {
    if self.role == .leader { return self.beginReadRoundIfNeeded(into: &effects) }
    guard let leader = self.leader, !self.unsentReads.isEmpty else { return }
    self.sendReadRequest(to: leader, into: &effects)
  }

  /// Asks the leader for its commit index, on behalf of all unsent reads.
  mutating func sendReadRequest(to leader: MemberID, into effects: inout [Effect]) {
    // Nonces begin at a random value, so that a reply to this member before its restart is not taken for a present one.
    self.lastNonce &+= 1
    let nonce = ReadNonce(self.lastNonce)
    let timeout: UInt64 = self.electionTimeouts(allowing: self.leaderSilenceAllowance).upperBound
    self.readsSentToLeader.append(
      ForwardedReadBatch(nonce: nonce, deadline: self.now.advanced(by: timeout), reads: self.unsentReads))
    self.unsentReads = []
    self.send(.readRequest(nonce), to: leader, into: &effects)
  }

  mutating func receiveReadReply(
    _ nonce: ReadNonce, index: LogIndex?, from sender: MemberID, into effects: inout [Effect]
  ) {
    guard let number = self.readsSentToLeader.firstIndex(where: { $0.nonce == nonce }) else { return }
    if let index, index > Limits.indexMax { return self.violated(.indexBeyondLimit, by: sender, into: &effects) }
    let forwarded = self.readsSentToLeader.remove(at: number)
    guard let index else {
      for read in forwarded.reads { effects.append(.readFailed(read, .leadershipLost)) }
      return
    }
    // The leader says that entries up to this index are committed. They may not have arrived here yet.
    self.commitFromReadReplies = max(self.commitFromReadReplies, index)
    self.advanceCommit(to: min(index, self.matchesLeaderThrough))
    for read in forwarded.reads { effects.append(.readReady(read, at: index)) }
  }

  mutating func expireForwardedReads(into effects: inout [Effect]) {
    while let oldest = self.readsSentToLeader.first, oldest.deadline <= self.now {
      self.readsSentToLeader.removeFirst()
      for read in oldest.reads { effects.append(.readFailed(read, .timeout)) }
    }
  }

  mutating func failForwardedReads(_ failure: ReadFailure, into effects: inout [Effect]) {
    let forwarded = self.readsSentToLeader
    let unsent = self.unsentReads
    self.readsSentToLeader = []
    self.unsentReads = []
    for read in forwarded.flatMap(\.reads) + unsent { effects.append(.readFailed(read, failure)) }
  }
}
