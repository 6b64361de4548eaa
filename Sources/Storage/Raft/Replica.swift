// SPDX-License-Identifier: Apache-2.0

/// One member of a Raft cluster. It makes decisions and has no side effects. It has no access to clocks, disks,
/// networks or global randomness: the same configuration, state and events always produce the same effects.
///
/// It follows Ongaro, "Consensus: Bridging Theory and Practice" (2014). Comments cite the sections. Differences and
/// additions:
///
/// - Time is an input. The replica keeps its deadlines, and ``wakeAt`` is the next one. Between heartbeats it does
///   nothing.
/// - Entries are headers. The driver keeps their payloads, by index and term.
/// - Writes are asynchronous. A message that depends on a write is held back until that write is durable, so the driver
///   can send each ``Effect/send(_:to:)`` at once.
/// - Work is batched: ``step(_:at:into:)`` accepts any number of events, and ``flush(at:into:)`` then produces one
///   write and one append for each follower.
public struct Replica: Sendable {
  public let configuration: ReplicaConfiguration
  public internal(set) var hardState: HardState
  public internal(set) var role: Role = .follower
  public internal(set) var leader: MemberID?
  /// All entries through this index are committed, as far as this member knows.
  public internal(set) var commit: LogIndex
  /// The latest time for the driver to send ``Event/wake``. `zero` after a step without a flush.
  public internal(set) var wakeAt: Instant = .zero

  let timing: TimingInNanoseconds
  var random: SeededGenerator
  var now: Instant
  var log: LogHeaders
  var links: LinkTable = LinkTable()
  var placement: LeaderPlacement = LeaderPlacement()
  /// Voters that should lead only if no other voter can. They still campaign, because they may have the longest log.
  package var lastResortLeaders: Set<MemberID> = []
  /// Whether this member is about to stop, so that it accepts no transfer of leadership.
  package var isStopping: Bool = false
  /// The last leader that has handed over to this member without an operator's request, and the term of the campaign.
  var resignation: (leader: MemberID, term: Term)?
  /// Whether this member abstains: it sends nothing, and accepts no entries. See `Replica+Rollback`.
  package internal(set) var isRolledBack: Bool = false

  // The values last reported to the driver, so that only changes are reported.
  var lastReportedLeadership: Leadership
  var lastReportedMembership: LogHeaders.MembershipRecord
  var applyRequestedThrough: LogIndex

  // State of the disk
  var writeTracker: WriteTracker
  var sendsAwaitingWrite: [DeferredMessage] = []
  var isWritable = true
  /// When the disk last got space again.
  var writableSince: Instant = .zero
  var driverReportsStorageStall = false

  // State that a follower uses
  var electionDeadline: Instant = .never
  var leadershipInstability = LeadershipInstability()
  /// When a leader was last heard from. Starts with the time of the start, because the member may have made a promise
  /// to a leader before its restart.
  var lastHeardFromLeader: Instant
  /// Whether the process of the leader that was last heard from has apparently ended.
  var leaderProcessSeemsEnded = false
  /// Whether the leader that was last heard from may serve reads alone, because this member promised to elect no other
  /// leader for a while. The promise then holds even if the leader's process seems to have ended. True until the leader
  /// says otherwise.
  var isBoundByLeaderLease = true
  /// Until this time, the leader may be silent, as it has announced.
  var heartbeatsPausedUntil: Instant = .zero
  /// How long the link from the leader may deliver nothing, as the leader has announced.
  var leaderSilenceAllowance: UInt64 = 0
  /// This log matches that of the present term's leader through this index.
  var matchesLeaderThrough: LogIndex = .zero
  var acknowledgedThrough: LogIndex = .zero
  var owesAcknowledgement = false
  /// The highest index that leaders have named in answers to reads. All entries through it are committed, even if this
  /// log does not have them yet.
  var commitFromReadReplies: LogIndex = .zero
  /// According to a leader, this member has acknowledged all entries through this index, and they are committed.
  var requiredLastIndex: LogIndex = .zero
  var unsentReads: [ReadID] = []
  var readsSentToLeader: [ForwardedReadBatch] = []
  var lastNonce: UInt64
  /// Whether clients wait for this member to apply new entries: see `Replica+CommitQueries`.
  var hasWatchers = false
  var commitQueries: CommitQuerySchedule?

  // State that a candidate uses
  var votes: [MemberID] = []

  // State that a leader uses
  var peers: [ReplicationProgress] = []
  /// The index of this leader's no-op entry.
  var termStartIndex: LogIndex = .zero
  var nextHeartbeatRoundAt: Instant = .never
  /// The time of the last request to this leader.
  var lastRequestAt: Instant = .zero
  var heartbeatPause = HeartbeatPause()
  var heartbeatRounds = HeartbeatRoundTracker()
  var leaseIsForfeited = false
  var reads: [PendingRead] = []
  var readsInRoundCount = 0
  /// The member whose answer confirmed the last round. It is asked first.
  var fastestHeartbeatResponder: MemberID?
  /// When to ask the other members, too, if only one was asked.
  var remainingHeartbeatsDeadline: Instant = .never
  var transfer: LeadershipTransfer?
  var uncommittedBytes = 0

  var id: MemberID { self.configuration.member }
  var term: Term { self.hardState.term }
  /// The membership from the newest entry that has one, committed or not.
  public var membership: Membership { self.log.membership.membership }

  /// Restores a replica from the state on disk. `now` is this member's clock. A new cluster elects its first leader
  /// after an election timeout, or at once if it has only one voter.
  public init(
    _ configuration: ReplicaConfiguration, restoring state: PersistentState, at now: Instant
  ) throws(RestoreError) {
    let restored = try Self.restoreLog(state)
    self.configuration = configuration
    self.hardState = state.hardState
    self.timing = TimingInNanoseconds(configuration)
    self.random = SeededGenerator(seed: configuration.seed)
    self.lastNonce = self.random.next()
    self.now = now
    self.log = restored.log
    self.writeTracker = WriteTracker(persisted: restored.log.lastIndex)
    self.commit = state.applied
    self.applyRequestedThrough = state.applied
    self.lastHeardFromLeader = now
    self.lastReportedLeadership = Leadership(term: state.hardState.term, role: .follower, leader: nil)
    self.lastReportedMembership = restored.log.membership
    if restored.discardsLogOnDisk {
      self.writeTracker.snapshotInstalled(through: restored.log.compactedThrough.index, discardsLogOnDisk: true)
    }
    if restored.log.compactedThrough.term > self.hardState.term {
      // The snapshot's term is later than the stored one, so adopt it.
      self.hardState = HardState(term: restored.log.compactedThrough.term, vote: nil)
      self.writeTracker.hardStateChanged()
    }
    self.resetElectionDeadline()
    if self.membership.voters == [self.id], !self.membership.isJoint { self.electionDeadline = now }
    self.wakeAt = .zero
  }

  /// Processes one event, and adds the resulting actions to `effects`. The next flush may add more.
  ///
  /// Read `now` from the member's clock after the event has arrived, and before performing any effect. If it is earlier
  /// than a previous reading, the previous one is used.
  public mutating func step(_ event: Event, at now: Instant, into effects: inout [Effect]) {
    self.now = max(self.now, now)
    self.wakeAt = .zero
    switch event {
    case .wake: self.handleExpiredDeadlines(into: &effects)
    case .received(let message, let sender): self.receive(message, from: sender, into: &effects)
    case .persisted(let write): self.persisted(write, into: &effects)
    case .propose(let id, let byteCount): self.propose(id, byteCount: byteCount, into: &effects)
    case .read(let id): self.read(id, into: &effects)
    case .changeMembership(let id, let target, let expected):
      self.changeMembership(id, to: target, expecting: expected, into: &effects)
    case .transferLeadership(let target): self.beginTransfer(to: target, into: &effects)
    case .snapshotSent(let member, let metadata): self.snapshotEnded(for: member, through: metadata.position.index)
    case .snapshotFailed(let member): self.snapshotEnded(for: member, through: nil)
    case .snapshotInstalled(let metadata): self.installed(metadata, into: &effects)
    case .compacted(let index): self.compacted(through: index, into: &effects)
    case .setWritable(let isWritable): self.setWritable(isWritable, into: &effects)
    case .storageStalled(let isStalled): self.setStorageStalled(isStalled, into: &effects)
    case .unreachable(let member): self.unreachable(member)
    case .ended(let member): self.hastenElectionIfLeaderEnded(member)
    }
    self.reportLeadershipAndMembership(into: &effects)
    assert(self.brokenInvariant == nil, self.brokenInvariant ?? "")
  }

  /// Ends a batch of steps: adds the resulting write and messages to `effects`, and sets ``wakeAt``.
  public mutating func flush(at now: Instant, into effects: inout [Effect]) {
    self.now = max(self.now, now)
    self.requestReadConfirmation(into: &effects)
    self.sendAppends(into: &effects)
    self.completeTransferIfReady(into: &effects)
    self.flushWrite(into: &effects)
    self.acknowledgeDurableEntries(into: &effects)
    self.queryCommitIfDue(into: &effects)
    self.sendProbesIfDue(into: &effects)
    self.requestApplyOfDurableCommits(into: &effects)
    self.reportLeadershipAndMembership(into: &effects)
    self.setWakeAt()
    assert(self.brokenInvariant == nil, self.brokenInvariant ?? "")
  }

  /// One step and a flush, for tests and for drivers that need no batching.
  public mutating func step(_ event: Event, at now: Instant) -> [Effect] {
    var effects: [Effect] = []
    self.step(event, at: now, into: &effects)
    self.flush(at: now, into: &effects)
    return effects
  }

  // MARK: - Time

  private mutating func handleExpiredDeadlines(into effects: inout [Effect]) {
    if self.role == .leader {
      self.handleLeaderDeadlines(into: &effects)
    } else if self.now >= self.electionDeadline {
      self.electionTimedOut(into: &effects)
    }
    self.expireForwardedReads(into: &effects)
  }

  private mutating func setWakeAt() {
    var next: Instant
    if self.role == .leader {
      next = min(
        self.nextHeartbeatRoundAt, self.remainingHeartbeatsDeadline, self.transfer?.deadline ?? .never,
        self.storageStallDeadline)
    } else {
      next = min(self.electionDeadline, self.commitQueries?.deadline ?? .never)
      if let oldest = self.readsSentToLeader.first { next = min(next, oldest.deadline) }
    }
    self.wakeAt = next
  }

  // MARK: - Messages

  private mutating func receive(_ message: Message, from sender: MemberID, into effects: inout [Effect]) {
    // Ignore messages of other incarnations of the cluster.
    guard message.incarnation == self.configuration.incarnation, sender != self.id else { return }
    guard message.term <= Limits.termMax else { return self.violated(.termBeyondLimit, by: sender, into: &effects) }
    if self.isRolledBack { return self.receiveWhileRolledBack(message, from: sender, into: &effects) }
    self.receiveReport(in: message, from: sender, into: &effects)

    // A request for votes does not by itself make the receiver adopt its term: see Replica+Election.
    switch message.body {
    case .preVoteRequest(let last):
      return self.receivePreVoteRequest(term: message.term, last: last, from: sender, into: &effects)
    case .voteRequest(let last, let isTransfer):
      return self.receiveVoteRequest(
        term: message.term, last: last, isTransfer: isTransfer, from: sender, into: &effects)
    case .preVoteReply(let term, let granted) where message.term <= self.term:
      // The reply is useful even from a member in an earlier term: it grants a vote in a term that neither has reached.
      return self.receivePreVoteReply(for: term, granted: granted, from: sender, into: &effects)
    default: break
    }

    // Dissertation, 3.3: a member that sees a later term adopts it and becomes a follower. Messages of earlier terms
    // are void.
    if message.term > self.term {
      self.becomeFollower(in: message.term, leader: nil, into: &effects)
    } else if message.term < self.term {
      if message.body.isSentOnlyByLeader { self.send(.termNotice, to: sender, into: &effects) }
      return
    }

    switch message.body {
    case .preVoteRequest, .preVoteReply, .voteRequest, .termNotice: break
    case .voteReply(let granted): self.receiveVoteReply(granted: granted, from: sender, into: &effects)
    case .heartbeat(let round, let commit, let isLeased):
      self.receiveHeartbeat(
        round: round, commit: commit, isLeased: isLeased, pause: message.pause, message.report, from: sender,
        into: &effects)
    case .heartbeatReply(let round, let isWritable):
      self.receiveHeartbeatReply(
        round: round, isWritable: isWritable, pause: message.pause, from: sender, into: &effects)
    case .append(let position, let entries, let commit):
      self.receiveAppend(after: position, entries: entries, commit: commit, from: sender, into: &effects)
    case .appendReply(let result): self.receiveAppendReply(result, from: sender, into: &effects)
    case .timeoutNow: self.receiveTimeoutNow(hold: message.report.hold, from: sender, into: &effects)
    case .readRequest(let nonce): self.receiveReadRequest(nonce, from: sender, into: &effects)
    case .readReply(let nonce, let index):
      self.receiveReadReply(nonce, index: index, from: sender, into: &effects)
    }
  }

  /// Sends a message as soon as the present term and vote are durable.
  mutating func send(
    _ body: Message.Body, with report: LinkReport = LinkReport(), to member: MemberID, into effects: inout [Effect]
  ) {
    guard !self.isRolledBack else { return }
    var message = Message(
      incarnation: self.configuration.incarnation, term: self.term, body: body, pause: self.announcedPause(for: body))
    message.report = report
    if let awaitedWrite = self.writeTracker.pendingHardStateWrite {
      // A disk that does not answer must not fill the memory. Messages may be lost in any case.
      if self.sendsAwaitingWrite.count >= DeferredMessage.countMax { self.sendsAwaitingWrite.removeFirst() }
      self.sendsAwaitingWrite.append(DeferredMessage(awaitedWrite: awaitedWrite, recipient: member, message: message))
    } else {
      effects.append(.send(message, to: member))
    }
  }

  func violated(_ kind: Violation.Kind, by member: MemberID?, into effects: inout [Effect]) {
    effects.append(.violation(Violation(kind: kind, member: member)))
  }

  private mutating func reportLeadershipAndMembership(into effects: inout [Effect]) {
    let leadership = Leadership(term: self.term, role: self.role, leader: self.leader)
    if leadership != self.lastReportedLeadership {
      self.lastReportedLeadership = leadership
      effects.append(.leadershipChanged(leadership))
    }
    if self.log.membership.index != self.lastReportedMembership.index
      || self.log.membership.membership != self.lastReportedMembership.membership
    {
      self.lastReportedMembership = self.log.membership
      effects.append(
        .membershipChanged(self.lastReportedMembership.membership, at: self.lastReportedMembership.index))
    }
  }
}

/// A message that is held back until a write is durable.
struct DeferredMessage: Sendable {
  /// Beyond this count, the oldest message is dropped.
  static let countMax = 1024
  var awaitedWrite: WriteID
  var recipient: MemberID
  var message: Message
}

extension Message.Body {
  /// Whether only a leader sends this message on its own initiative.
  var isSentOnlyByLeader: Bool {
    switch self {
    case .heartbeat, .append, .timeoutNow: true
    default: false
    }
  }
}
