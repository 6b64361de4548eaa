// SPDX-License-Identifier: Apache-2.0

internal import Pacing

// Heartbeats show followers that the leader is alive (dissertation, 3.4). The replies show the leader that its
// followers still follow it (6.2), so that it may serve reads (6.4).
extension Replica {
  /// Handles a leader's deadlines.
  mutating func handleLeaderDeadlines(into effects: inout [Effect]) {
    if self.isStorageStalled { return self.stepDown(into: &effects) }
    if let transfer = self.transfer, self.now >= transfer.deadline { self.abortTransfer(into: &effects) }
    guard self.now >= self.nextHeartbeatRoundAt else {
      if self.now >= self.remainingHeartbeatsDeadline { self.sendRemainingHeartbeats(into: &effects) }
      return
    }
    self.endHeartbeatPause()

    // 6.2: a leader that does not hear from a majority steps down, so that clients turn to another member. From then
    // on, it can also vote for others.
    let isHeard: Bool = self.membership.hasQuorum { member in
      let lastHeard: Instant = member == self.id ? self.now : self.peer(member)?.lastHeard ?? .zero
      return lastHeard.advanced(by: self.electionTimeoutMax(for: member)) > self.now
    }
    if !isHeard {
      self.leadershipInstability.recordLeaderLoss(at: self.now, self.timing)
      return self.becomeFollower(in: self.term, leader: nil, into: &effects)
    }
    for number in self.peers.indices { self.askAboutLateAppends(toPeer: number, into: &effects) }
    self.reviewPlacementIfDue(into: &effects)
    if !self.isWritable { self.beginTransferIfSuccessorExists(into: &effects) }
    if let successor = self.successorIfBlockedByFullDisks { return self.stepDown(to: successor, into: &effects) }
    self.beginHeartbeatRound(into: &effects)
  }

  /// Asks all members whether they still follow, or only one member at first. Reads waiting for a round join this one.
  mutating func beginHeartbeatRound(asking first: MemberID? = nil, into effects: inout [Effect]) {
    let round = self.heartbeatRounds.begin(at: self.now)
    self.remainingHeartbeatsDeadline =
      first == nil ? .never : self.now.advanced(by: self.timing.remainingHeartbeatsDelay)
    if self.commit >= self.termStartIndex {
      for number in self.readsInRoundCount..<self.reads.count {
        self.reads[number].round = round
        self.reads[number].index = self.commit
      }
      self.readsInRoundCount = self.reads.count
    }
    // A round for reads must not postpone the next regular one, which also detects unresponsive members and lost
    // appends. Otherwise these checks would never run while clients read.
    let isByTime = first == nil && (self.nextHeartbeatRoundAt == .never || self.now >= self.nextHeartbeatRoundAt)
    if isByTime { self.announcePauseIfIdle(in: round) }
    for peer in self.peers where first == nil || peer.member == first { self.sendHeartbeat(peer, into: &effects) }
    if isByTime {
      self.nextHeartbeatRoundAt = self.peers.isEmpty ? .never : self.now.advanced(by: self.activeHeartbeatInterval)
    }
    self.confirmHeartbeatRounds(into: &effects)
  }

  /// Also asks the members that were left out of the last round. This continues the same round, so that later reads can
  /// still begin a new one.
  private mutating func sendRemainingHeartbeats(into effects: inout [Effect]) {
    self.remainingHeartbeatsDeadline = .never
    for peer in self.peers where peer.member != self.fastestHeartbeatResponder {
      self.sendHeartbeat(peer, into: &effects)
    }
  }

  private mutating func sendHeartbeat(_ peer: ReplicationProgress, into effects: inout [Effect]) {
    // Name only entries that the member is known to have: a heartbeat does not show where the logs agree.
    let commit = min(self.commit, peer.match)
    self.send(
      .heartbeat(round: self.heartbeatRounds.last, commit: commit, isLeased: self.timing.leaseDuration > 0),
      with: self.heartbeatReport(for: peer.member), to: peer.member, into: &effects)
    if let number = self.peerNumber(peer.member) {
      self.peers[number].heartbeatSent(in: self.heartbeatRounds.last, at: self.now)
    }
  }

  /// Records that the leader of the present term was heard from. Returns false if the sender cannot be that leader.
  ///
  /// - Parameter pause: how much later than usual its next heartbeat comes, if the message says so.
  mutating func recordLeaderContact(_ sender: MemberID, pause: UInt64? = nil, into effects: inout [Effect]) -> Bool {
    if self.role == .leader || (self.leader != nil && self.leader != sender) {
      self.violated(.secondLeader, by: sender, into: &effects)
      return false
    }
    if self.leader != sender {
      self.isBoundByLeaderLease = true
      self.heartbeatsPausedUntil = .zero
      self.leaderSilenceAllowance = self.links[sender].silenceAllowance
    }
    if let pause { self.heartbeatsPausedUntil = self.now.advanced(by: min(pause, self.timing.idleHeartbeatExtraDelay)) }
    if self.leader != sender || self.role != .follower {
      self.becomeFollower(in: self.term, leader: sender, into: &effects)
    } else {
      self.resetElectionDeadline()
    }
    self.lastHeardFromLeader = self.now
    self.leaderProcessSeemsEnded = false
    return true
  }

  mutating func receiveHeartbeat(
    round: HeartbeatRound, commit: LogIndex, isLeased: Bool, pause: UInt64, _ report: LinkReport, from sender: MemberID,
    into effects: inout [Effect]
  ) {
    guard self.recordLeaderContact(sender, pause: pause, into: &effects) else { return }
    self.isBoundByLeaderLease = isLeased
    let allowance: UInt64 = min(report.silenceAllowance, LinkEstimate.allowanceMax)
    if allowance != self.leaderSilenceAllowance {
      self.leaderSilenceAllowance = allowance
      self.resetElectionDeadline()
    }
    if commit > self.log.lastIndex {
      // A heartbeat names only entries that its receiver has acknowledged in this term. So this member's disk has lost
      // them.
      if commit <= Limits.indexMax { self.requiredLastIndex = max(self.requiredLastIndex, commit) }
      self.violated(.commitBeyondLog, by: sender, into: &effects)
      self.endTermIfLeaderIsBlocked(into: &effects)
    } else {
      self.advanceCommit(to: commit)
    }
    self.send(
      .heartbeatReply(round: round, isWritable: self.isWritable), with: report.reply, to: sender, into: &effects)
  }

  mutating func receiveHeartbeatReply(
    round: HeartbeatRound, isWritable: Bool, pause: UInt64, from sender: MemberID, into effects: inout [Effect]
  ) {
    guard self.role == .leader, let number = self.peerNumber(sender) else { return }
    guard round <= self.heartbeatRounds.last else { return self.violated(.unknownRound, by: sender, into: &effects) }
    self.peers[number].lastHeard = self.now
    if round >= self.peers[number].acknowledgedRound {
      self.peers[number].acknowledged(round)
      self.peers[number].hasWritableDisk = isWritable
      self.peers[number].heartbeatDelayAcceptedByMember = pause
      self.pauseHeartbeatsIfAcknowledged()
    }
    let confirmed = self.heartbeatRounds.confirmed
    self.confirmHeartbeatRounds(into: &effects)
    if self.heartbeatRounds.confirmed > confirmed {
      self.fastestHeartbeatResponder = sender
      self.remainingHeartbeatsDeadline = .never
    }
  }

  mutating func confirmHeartbeatRounds(into effects: inout [Effect]) {
    let isNews = self.heartbeatRounds.confirm(self.roundAnsweredByQuorum())
    // In a joint membership, one more answer may complete one majority but not the other.
    let almost = self.membership.isJoint ? .zero : self.roundAnsweredByQuorum(lacking: 1)
    if self.heartbeatRounds.recordAlmostConfirmed(almost) || isNews {
      self.completeConfirmedReads(almost: almost, into: &effects)
    }
  }

  /// The last round that a majority has answered, or would have answered with `count` more replies.
  private func roundAnsweredByQuorum(lacking count: Int = 0) -> HeartbeatRound {
    let answered = self.membership.valueReachedByQuorum(lacking: count) { member in
      member == self.id ? self.heartbeatRounds.last : self.peer(member)?.acknowledgedRound ?? .zero
    }
    return answered ?? .zero
  }
}
