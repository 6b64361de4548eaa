// SPDX-License-Identifier: Apache-2.0

internal import Pacing

/// A transfer of leadership in progress.
struct LeadershipTransfer: Sendable {
  var target: MemberID
  var cause: TransferCause
  var deadline: Instant
  /// Whether the target was told to campaign.
  var isCampaignOrdered = false
}

// Leadership transfer: dissertation, 3.10.
extension Replica {
  /// Like ``Event/transferLeadership(to:)``, with the cause. Flush afterwards.
  package mutating func transferLeadership(
    to target: MemberID?, cause: TransferCause, at now: Instant, into effects: inout [Effect]
  ) {
    self.now = max(self.now, now)
    self.beginTransfer(to: target, cause: cause, into: &effects)
  }

  mutating func beginTransfer(to target: MemberID?, cause: TransferCause = .unfit, into effects: inout [Effect]) {
    guard self.role == .leader, self.transfer == nil, let target = target ?? self.transferSuccessor,
      self.membership.voters.contains(target), let peer = self.peer(target), peer.hasWritableDisk
    else {
      effects.append(.transferEnded(to: target, .impossible))
      return
    }
    self.recordRequest()
    self.transfer = LeadershipTransfer(
      target: target, cause: cause, deadline: self.now.advanced(by: self.electionTimeoutMax(for: target)))
  }

  /// Transfers leadership because this leader cannot write. It continues to lead without accepting proposals if the
  /// members that can write are no majority: a successor could not commit its first entry, and reads would end.
  mutating func beginTransferIfSuccessorExists(into effects: inout [Effect]) {
    guard self.role == .leader, self.transfer == nil, let successor = self.transferSuccessor,
      self.membership.hasQuorum({ member in
        self.peer(member).map { $0.hasWritableDisk && self.wasHeardRecently($0) } ?? false
      })
    else { return }
    self.beginTransfer(to: successor, into: &effects)
  }

  /// Tells the target to campaign once its log is complete.
  mutating func completeTransferIfReady(into effects: inout [Effect]) {
    guard self.role == .leader, let transfer = self.transfer, !transfer.isCampaignOrdered else { return }
    guard let peer = self.peer(transfer.target) else { return self.abortTransfer(into: &effects) }
    guard peer.match >= self.log.lastIndex else { return }
    self.sendTimeoutNow(to: transfer.target, cause: transfer.cause, into: &effects)
    self.transfer?.isCampaignOrdered = true
  }

  private mutating func sendTimeoutNow(to member: MemberID, cause: TransferCause, into effects: inout [Effect]) {
    // The order may arrive late, and releases every member from supporting this leader. So the leader has no lease for
    // the rest of the term, even after an aborted transfer.
    self.leaseIsForfeited = true
    self.placement.recordHandover(cause, at: self.now)
    var report: LinkReport = LinkReport()
    if cause == .manual { report.hold = LeaderPlacement.manualHold }
    self.send(.timeoutNow, with: report, to: member, into: &effects)
  }

  mutating func abortTransfer(into effects: inout [Effect]) {
    guard let transfer = self.transfer else { return }
    self.transfer = nil
    effects.append(.transferEnded(to: transfer.target, .timeout))
  }

  mutating func receiveTimeoutNow(hold: UInt64, from sender: MemberID, into effects: inout [Effect]) {
    guard self.recordLeaderContact(sender, into: &effects), self.mayCampaign, !self.isStopping else { return }
    self.placement.hold(for: hold, at: self.now)
    self.campaign(isTransfer: true, into: &effects)
    self.resignation = hold == 0 ? (sender, self.term) : nil
  }

  /// This leader's term, and the member that has handed over to it. `resigned` is nil after an election or an
  /// operator's transfer. The whole value is nil unless this member leads.
  package var leadershipOrigin: (term: Term, resigned: MemberID?)? {
    guard self.role == .leader else { return nil }
    return (self.term, self.resignation?.term == self.term ? self.resignation?.leader : nil)
  }

  /// The voters that could take over from this leader, in the order of `successors(where:)`.
  package var possibleSuccessors: [ReplicaStatus.Member] {
    self.successors { $0.hasWritableDisk }.map(ReplicaStatus.Member.init)
  }

  /// Steps down, and tells a successor to campaign, so that the cluster need not wait for an election timeout.
  ///
  /// - Parameter successor: nil for the best one that can write.
  mutating func stepDown(to successor: MemberID? = nil, into effects: inout [Effect]) {
    if let successor = successor ?? self.bestSuccessor {
      self.sendTimeoutNow(to: successor, cause: .unfit, into: &effects)
    }
    self.becomeFollower(in: self.term, leader: nil, into: &effects)
  }

  /// The member that should lead instead, because a majority has disk space for other entries, but not for the next
  /// ones of this log. Nil if that is not the case.
  ///
  /// A leader with a larger disk has accepted these entries. They block all later ones: changes that would free space,
  /// and the first entry of a leader that was elected again, without which it serves no reads (6.4). The members that
  /// refuse these entries can elect a leader without them, which replaces them. A member that has no room for the
  /// snapshot that it needs takes no entries either, but it votes.
  var successorIfBlockedByFullDisks: MemberID? {
    let isBlocking = { (peer: ReplicationProgress) in
      peer.hasRefusedNextEntry(for: self.timing.electionTimeoutMax)
    }
    let lacksEntries = { (peer: ReplicationProgress) in
      isBlocking(peer) || peer.isRefusingSnapshots && self.wasHeardRecently(peer)
    }
    guard self.membership.hasQuorum({ self.peer($0).map(lacksEntries) ?? false }) else { return nil }
    return self.bestSuccessor(where: isBlocking)
  }

  private var bestSuccessor: MemberID? { self.bestSuccessor { $0.hasWritableDisk } }

  /// A transfer completes its target's log first, so a preferred voter may be a little behind.
  private var transferSuccessor: MemberID? {
    self.bestSuccessor { self.isPreferredLeader($0) && ReplicaStatus.Member($0).isCaughtUp(with: self.log.lastIndex) }
      ?? self.bestSuccessor
  }

  func isPreferredLeader(_ peer: ReplicationProgress) -> Bool {
    peer.hasWritableDisk && !self.lastResortLeaders.contains(peer.member)
  }

  private func bestSuccessor(where isSuitable: (ReplicationProgress) -> Bool) -> MemberID? {
    self.successors(where: isSuitable).first?.member
  }

  /// The suitable voters that were heard from recently. The longest log comes first, and of equal ones the voter that
  /// is nearest to a majority.
  private func successors(where isSuitable: (ReplicationProgress) -> Bool) -> [ReplicationProgress] {
    func rank(_ peer: ReplicationProgress) -> (LogIndex, UInt64) {
      (peer.match, .max - (self.placement.offer(of: peer.member) ?? .max))
    }
    return self.peers.filter {
      self.membership.voters.contains($0.member) && isSuitable($0) && self.wasHeardRecently($0)
    }
    .sorted { rank($0) > rank($1) }
  }

  func wasHeardRecently(_ peer: ReplicationProgress) -> Bool {
    let contactAgeMax =
      max(self.timing.electionTimeoutMax, self.links[peer.member].silenceAllowance)
      + (self.heartbeatPause.isActive ? self.timing.idleHeartbeatExtraDelay : 0)
    return peer.lastHeard.advanced(by: contactAgeMax) > self.now
  }
}
