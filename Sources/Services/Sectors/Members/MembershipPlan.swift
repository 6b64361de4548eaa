// SPDX-License-Identifier: Apache-2.0

package import Raft

/// Decides the next step from a cluster's present membership to the one that the credentials require. Has no side
/// effects.
package enum MembershipPlan {
  /// The next membership; nil if no change is needed or possible now.
  ///
  /// - Parameters:
  ///   - status: the status of this member. Only a leader without a pending change of membership gets a plan.
  ///   - wanted: the members that the cluster should have.
  ///   - now: by the clock of the status.
  ///   - memberAbsenceThreshold: nanoseconds after which a member that has not proved its presence counts as absent.
  ///   - released: a member that may give up its store at any time, and so counts as absent.
  package static func nextMembership(
    _ status: ReplicaStatus, wanted: Set<MemberID>, at now: Raft.Instant, memberAbsenceThreshold: UInt64,
    released: MemberID? = nil
  ) -> Membership? {
    guard status.leadership.role == .leader, !status.membershipIsPending else { return nil }
    let current = status.membership
    var voters = current.voters.filter(wanted.contains)
    var learners = current.learners.filter(wanted.contains)
    learners += wanted.filter { !current.contains($0) }
    for learner in learners where self.isCaughtUp(learner, status) {
      learners.removeAll { $0 == learner }
      voters.append(learner)
    }
    // A membership needs a voter. If no wanted member can vote, the cluster stays as it is.
    guard let target = Membership(voters: voters, learners: learners), target != current else { return nil }
    // A change that its own majority cannot commit would block everything else. Use `presentAt` here, because
    // `lastHeard` may stem from old messages that a delayed leader has read late.
    let present = target.voters.count { voter in
      if voter == released { return false }
      let presentAt = status.members.first { $0.member == voter }?.presentAt.nanoseconds ?? 0
      return voter == status.member || presentAt + memberAbsenceThreshold > now.nanoseconds
    }
    return target.voters == current.voters || 2 * present > target.voters.count ? target : nil
  }

  private static func isCaughtUp(_ learner: MemberID, _ status: ReplicaStatus) -> Bool {
    status.members.first { $0.member == learner }?.isCaughtUp(with: status.last.index) ?? false
  }
}
