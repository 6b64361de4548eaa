// SPDX-License-Identifier: Apache-2.0

// Changes of the membership by joint consensus: dissertation, 4.3; learners, 4.2.1.
extension Replica {
  mutating func changeMembership(
    _ id: ProposalID, to target: Membership, expecting expected: LogIndex, into effects: inout [Effect]
  ) {
    if let rejection = self.rejection(of: target, expecting: expected) {
      effects.append(.rejected(id, rejection))
      return
    }
    guard let step = self.membership.nextMembershipWithinLimits(to: target) else {
      effects.append(.rejected(id, .tooLarge))
      return
    }
    self.appendMembership(step, into: &effects)
    effects.append(.accepted(id, at: self.log.last))
  }

  private func rejection(of target: Membership, expecting expected: LogIndex) -> ProposalRejection? {
    if let rejection = self.rejectionOfAnyProposal { return rejection }
    let current = self.log.membership
    // Allow one change at a time (4.3), and none before the leader's own entry is committed: it might build on an
    // unfinished change of the former leader.
    let isPending = current.index > self.commit || self.commit < self.termStartIndex || current.membership.isJoint
    if isPending { return .membershipPending }
    return current.index == expected && !target.isJoint ? nil : .membershipConflict(current: current.index)
  }

  /// Appends a membership, which takes effect at once (4.1).
  private mutating func appendMembership(_ membership: Membership, into effects: inout [Effect]) {
    self.appendAsLeader(EntryHeader(term: self.term, kind: .membership(membership)), into: &effects)
    self.updatePeerList()
    if self.nextHeartbeatRoundAt == .never, !self.peers.isEmpty { self.beginHeartbeatRound(into: &effects) }
  }

  /// Tracks the progress of exactly the present members.
  mutating func updatePeerList() {
    let members = self.membership.members
    self.peers.removeAll { !members.contains($0.member) }
    for member in members where member != self.id && self.peerNumber(member) == nil {
      self.peers.append(ReplicationProgress(member: member, next: self.log.lastIndex.next, now: self.now))
    }
    self.peers.sort { $0.member < $1.member }
  }

  /// Acts on a committed membership: leaves a joint one, and steps down if this leader is not a voter in the new one.
  mutating func continueMembershipChange(into effects: inout [Effect]) {
    let current = self.log.membership
    guard self.role == .leader, current.index <= self.commit else { return }
    if current.membership.isJoint {
      if self.isWritable, let left = current.membership.finalMembership {
        self.appendMembership(left, into: &effects)
        // If this member alone decides, no reply will trigger the commit.
        self.advanceCommit(into: &effects)
      }
    } else if !current.membership.voters.contains(self.id), self.commit >= self.termStartIndex {
      // 4.2.2: a removed leader leads until its removal is committed.
      self.stepDown(into: &effects)
    }
  }
}
