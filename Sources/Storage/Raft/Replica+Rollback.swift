// SPDX-License-Identifier: Apache-2.0

// A member whose disk was rolled back has forgotten entries and votes, so it must count for no majority.
extension Replica {
  /// Handles another member's refusal with one of its ``AcknowledgedPositions``. If the log lacks that entry, this
  /// member abstains from now on. Otherwise the refusal was based on an outdated end of the log. Flush afterwards.
  package mutating func refused(forLacking position: LogPosition, at now: Instant, into effects: inout [Effect]) {
    guard !self.isRolledBack, self.log.last < position else { return }
    self.now = max(self.now, now)
    self.isRolledBack = true
    self.sendsAwaitingWrite = []
    self.failForwardedReads(.leadershipLost, into: &effects)
    self.becomeFollower(in: self.term, leader: nil, into: &effects)
  }

  /// Only notes who leads, because the driver must ask the leader before it replaces the store.
  mutating func receiveWhileRolledBack(_ message: Message, from sender: MemberID, into effects: inout [Effect]) {
    guard case .heartbeat = message.body else { return }
    self.becomeFollower(in: max(self.term, message.term), leader: sender, into: &effects)
    _ = self.recordLeaderContact(sender, pause: message.pause, into: &effects)
  }

  /// Ends the term of a leader that cannot commit without this member, and never repeats the entries that this member
  /// has acknowledged and lost. In its next term, the leader sends them again.
  mutating func endTermIfLeaderIsBlocked(into effects: inout [Effect]) {
    guard self.membership.needsEveryVoter, self.membership.isVoter(self.id), self.term < Limits.termMax else { return }
    self.becomeFollower(in: self.term.next, leader: nil, into: &effects)
  }
}
