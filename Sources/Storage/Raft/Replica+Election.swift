// SPDX-License-Identifier: Apache-2.0

// Elections: dissertation, 3.4; pre-vote, 9.6; servers that disrupt, 4.2.3.
extension Replica {
  mutating func resetElectionDeadline() {
    // Without a leader, no entries fill the queues, so a failed election can be repeated sooner.
    let allowance: UInt64 = self.leader == nil ? self.replyAllowance : self.leaderSilenceAllowance
    let timeout = UInt64.random(in: self.electionTimeouts(allowing: allowance), using: &self.random)
    let start = self.leader == nil ? self.now : max(self.now, self.heartbeatsPausedUntil)
    self.electionDeadline = start.advanced(by: timeout)
  }

  /// The configured timeouts, or longer ones if a link needs this many nanoseconds.
  func electionTimeouts(allowing allowance: UInt64) -> ClosedRange<UInt64> {
    let shortest: UInt64 = max(self.extendedTimeout(self.timing.electionTimeoutMin), allowance)
    return shortest...max(self.extendedTimeout(self.timing.electionTimeoutMax), allowance * 3 / 2)
  }

  /// Extends a timeout while leaders are lost repeatedly.
  func extendedTimeout(_ nanoseconds: UInt64) -> UInt64 {
    self.leadershipInstability.extendedTimeout(nanoseconds, at: self.now, self.timing)
  }

  /// Whether this member may campaign. Learners and removed members do not, nor do members that cannot store entries.
  ///
  /// A member removed by an entry that may not be committed yet still campaigns (4.2.2), because the election may be
  /// impossible to win without its log. So every membership counts that may be the last committed one. After a restart,
  /// these may be many, because few entries are known to be committed.
  var mayCampaign: Bool {
    guard self.isWritable, !self.isStorageStalled, self.firstForgotten == nil else { return false }
    return self.log.mayBeVoter(self.id, from: self.commit)
  }

  /// Whether this member still supports the leader that it last heard from. It then helps no other member to become
  /// leader (4.2.3, 6.4.1). Leases depend on this.
  private var supportsLeader: Bool {
    // A leader steps down by itself when it no longer hears from a majority: see `handleLeaderDeadlines`.
    if self.role == .leader { return true }
    return self.leaderSupportEnd > self.now
  }

  mutating func electionTimedOut(into effects: inout [Effect]) {
    // An isolated member has no leader and never becomes a candidate. Its timeouts need not grow.
    if self.leader != nil && !self.leaderProcessSeemsEnded || self.role == .candidate {
      self.leadershipInstability.recordLeaderLoss(at: self.now, self.timing)
    }
    guard self.mayCampaign else { return self.becomeFollower(in: self.term, leader: nil, into: &effects) }
    self.askForPreVotes(into: &effects)
  }

  private mutating func askForPreVotes(into effects: inout [Effect]) {
    self.becomeFollower(in: self.term, leader: nil, into: &effects)
    guard self.term < Limits.termMax else { return }
    self.hastenPreVoteRetry()
    self.role = .preCandidate
    self.votes = [self.id]  // A pre-vote is no promise, so it need not be durable.
    self.sendToVoters(.preVoteRequest(last: self.log.last), into: &effects)
    self.countPreVotes(into: &effects)
  }

  /// Becomes a candidate in a new term (3.4). `isTransfer` if the leader ordered this (3.10).
  mutating func campaign(isTransfer: Bool, into effects: inout [Effect]) {
    guard self.term < Limits.termMax else { return }
    self.becomeFollower(in: self.term.next, leader: nil, into: &effects)
    self.role = .candidate
    self.votes = []
    self.hardState.vote = self.id
    self.writeTracker.hardStateChanged()
    self.sendToVoters(.voteRequest(last: self.log.last, isTransfer: isTransfer), into: &effects)
    self.countVotes(into: &effects)
  }

  private mutating func sendToVoters(_ body: Message.Body, into effects: inout [Effect]) {
    let membership = self.membership
    for member in membership.members where member != self.id && membership.isVoter(member) {
      self.send(body, to: member, into: &effects)
    }
  }

  // MARK: - Voting

  /// Whether a log that ends at this position may contain all committed entries (3.6.1), including those that this
  /// member has lost.
  private func isUpToDate(_ last: LogPosition) -> Bool { last >= self.log.last && last.index >= self.requiredLastIndex }

  mutating func receivePreVoteRequest(
    term: Term, last: LogPosition, from sender: MemberID, into effects: inout [Effect]
  ) {
    // Grant the pre-vote only if the sender could win its next term, and its log is up to date.
    let isLater = term >= self.term
    let isUpToDate = self.isUpToDate(last)
    let granted = isLater && isUpToDate && !self.supportsLeader
    self.send(.preVoteReply(for: term.next, granted: granted), to: sender, into: &effects)
  }

  mutating func receiveVoteRequest(
    term: Term, last: LogPosition, isTransfer: Bool, from sender: MemberID, into effects: inout [Effect]
  ) {
    if term < self.term { return self.send(.voteReply(granted: false), to: sender, into: &effects) }
    if term > self.term {
      // Do not even adopt the term: otherwise, a removed or isolated member would depose the leader (4.2.3).
      guard isTransfer || !self.supportsLeader else { return }
      self.becomeFollower(in: term, leader: nil, into: &effects)
    }
    // 3.4: one vote in each term. 3.6.1: only for a log that has everything that may be committed.
    let isFree = self.hardState.vote == sender || self.hardState.vote == nil && self.leader == nil
    let isUpToDate = self.isUpToDate(last)
    guard isFree, isUpToDate else {
      return self.send(.voteReply(granted: false), to: sender, into: &effects)
    }
    if self.hardState.vote != sender {
      self.hardState.vote = sender
      self.writeTracker.hardStateChanged()
    }
    self.resetElectionDeadline()
    self.send(.voteReply(granted: true), to: sender, into: &effects)
  }

  mutating func receivePreVoteReply(
    for term: Term, granted: Bool, from sender: MemberID, into effects: inout [Effect]
  ) {
    guard self.role == .preCandidate, granted, term == self.term.next, !self.votes.contains(sender) else { return }
    self.votes.append(sender)
    self.countPreVotes(into: &effects)
  }

  mutating func receiveVoteReply(granted: Bool, from sender: MemberID, into effects: inout [Effect]) {
    guard self.role == .candidate, granted, !self.votes.contains(sender) else { return }
    self.votes.append(sender)
    self.countVotes(into: &effects)
  }

  private mutating func countPreVotes(into effects: inout [Effect]) {
    if self.membership.hasQuorum({ self.votes.contains($0) }) {
      self.campaign(isTransfer: false, into: &effects)
    }
  }

  /// This member's own vote counts only once it is durable, like any other.
  mutating func countVotes(into effects: inout [Effect]) {
    guard self.role == .candidate else { return }
    if self.writeTracker.pendingHardStateWrite == nil, !self.votes.contains(self.id) { self.votes.append(self.id) }
    if self.membership.hasQuorum({ self.votes.contains($0) }) { self.becomeLeader(into: &effects) }
  }

  // MARK: - Changing roles

  /// Becomes a follower in the present term or a later one.
  mutating func becomeFollower(in term: Term, leader: MemberID?, into effects: inout [Effect]) {
    if self.role == .leader { self.endLeading(isSuperseded: term > self.term, into: &effects) }
    let isLater = term > self.term
    if isLater {
      self.hardState = HardState(term: term, vote: nil)
      self.writeTracker.hardStateChanged()
      // These values describe the acknowledgements to one leader. A term has only one leader, so they start again with
      // the term.
      self.matchesLeaderThrough = .zero
      self.acknowledgedThrough = .zero
      self.owesAcknowledgement = false
    }
    if isLater || leader != self.leader { self.failForwardedReads(.leadershipLost, into: &effects) }
    self.role = .follower
    self.leader = leader
    self.votes = []
    self.resetElectionDeadline()
  }

  private mutating func becomeLeader(into effects: inout [Effect]) {
    self.role = .leader
    self.leader = self.id
    self.votes = []
    self.heartbeatRounds = HeartbeatRoundTracker()
    self.leaseIsForfeited = false
    self.placement.beginTerm()
    self.uncommittedBytes = 0
    var index = self.commit.next
    while index <= self.log.lastIndex {
      self.uncommittedBytes += self.log.byteCount(at: index)
      index = index.next
    }
    self.peers = []
    self.updatePeerList()
    // 3.6.2: a leader learns what is committed only by committing an entry of its own term.
    self.appendAsLeader(EntryHeader(term: self.term, kind: .noop), into: &effects)
    self.termStartIndex = self.log.lastIndex
    self.beginHeartbeatRound(into: &effects)
    self.advanceCommit(into: &effects)
  }

  /// Fails waiting reads, and ends a transfer of leadership. Proposed entries stay in the log, and the next leader may
  /// commit them.
  private mutating func endLeading(isSuperseded: Bool, into effects: inout [Effect]) {
    self.failPendingReads(into: &effects)
    if let transfer = self.transfer {
      let result: TransferResult = transfer.isCampaignOrdered && isSuperseded ? .handedOver : .leadershipLost
      effects.append(.transferEnded(to: transfer.target, result))
      self.transfer = nil
    }
    self.peers = []
    self.nextHeartbeatRoundAt = .never
    self.heartbeatPause = HeartbeatPause()
    self.remainingHeartbeatsDeadline = .never
    self.fastestHeartbeatResponder = nil
    // This gives up the lease. As a leader, the member was loyal only to itself, so it may vote for others now.
    self.heartbeatRounds = HeartbeatRoundTracker()
  }
}
