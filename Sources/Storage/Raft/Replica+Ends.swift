// SPDX-License-Identifier: Apache-2.0

internal import Pacing

// Detects quickly that the leader's process has ended, for instance because it was killed. Its machine then closes the
// connections and refuses new ones, while an unresponsive leader is only detected by a timeout.
//
// This is a hint, not a proof: a device in the network could do the same. So a follower still waits until some
// heartbeats are missing, and then asks for pre-votes. Only members that got the same hint, or have waited for the
// usual time, grant them. If all hints are wrong, the cluster elects another leader although the old one is alive, as
// it does whenever a leader is unreachable.
//
// Leases are different. They rely on the followers' promise to wait for an election timeout. If followers broke it,
// reads of a live leader would be stale. So unless the leader has said that it uses no lease, the promise is kept in
// spite of the hint, and only the additional random wait is skipped.
extension Replica {
  /// How many heartbeats must be missing before a hint that the leader's process has ended counts.
  private static let missedHeartbeatsConfirmingLeaderEnd: UInt64 = 2

  /// Until when this member supports the leader that it last heard from.
  var leaderSupportEnd: Instant {
    self.leaderProcessSeemsEnded
      ? self.lastHeardFromLeader.advanced(by: self.leaderSupportDuration) : self.leaderSupportTimeoutEnd
  }

  private var leaderSupportTimeoutEnd: Instant {
    max(self.lastHeardFromLeader, self.heartbeatsPausedUntil)
      .advanced(by: max(self.timing.electionTimeoutMin, self.leaderSilenceAllowance))
  }

  private var leaderSupportDuration: UInt64 {
    let promise = self.timing.electionTimeoutMin
    guard self.leaderProcessSeemsEnded, !self.isBoundByLeaderLease else { return promise }
    return min(promise, self.timing.heartbeatInterval * Self.missedHeartbeatsConfirmingLeaderEnd)
  }

  mutating func hastenElectionIfLeaderEnded(_ member: MemberID) {
    guard self.role == .follower, self.leader == member else { return }
    self.leaderProcessSeemsEnded = true
    // Campaign a little after this member may support another leader: the other followers may have heard the last
    // heartbeat later, and must be free to vote, too. In an idle cluster, all of them have already waited long enough,
    // and take turns from now on.
    let interval = self.timing.heartbeatInterval
    // A turn must last for the pre-vote and the request for votes.
    let roundTrip: UInt64 = self.links.greatest(at: self.now) { $0.roundTrips.least(at: self.now.nanoseconds) ?? 0 }
    let turn = interval / 4 + (interval + 3 * roundTrip) * self.campaignOrderPosition(after: member)
    self.electionDeadline = min(self.electionDeadline, max(self.leaderSupportEnd, self.now).advanced(by: turn))
  }

  /// The number of voters between a member and this one, in a ring. All followers learn at the same time that the
  /// leader has ended. If they also asked for votes at the same time, none of them might win.
  private func campaignOrderPosition(after member: MemberID) -> UInt64 {
    let membership = self.membership
    let between = membership.members.count { other in
      guard membership.isVoter(other), other != self.id, other != member else { return false }
      return member < self.id ? other > member && other < self.id : other > member || other < self.id
    }
    return UInt64(between)
  }

  /// Other members may learn later that the leader has ended. So ask again soon, until the usual waiting time is over.
  mutating func hastenPreVoteRetry() {
    guard self.leaderProcessSeemsEnded, self.leaderSupportTimeoutEnd > self.now else { return }
    self.electionDeadline = min(
      self.electionDeadline,
      self.now.advanced(by: self.timing.heartbeatInterval * Self.missedHeartbeatsConfirmingLeaderEnd))
  }
}
