// SPDX-License-Identifier: Apache-2.0

/// For each member, a committed entry that it has had on its disk. The table is replicated, so every member can notice
/// that another one was rolled back, also after an election.
///
/// Each entry was committed in its own term. So a log has the entry exactly if it ends at that position or a later one
/// (dissertation, 3.6.3), and a healthy member's log never ends earlier again.
package struct AcknowledgedPositions: Hashable, Sendable {
  package var byMember: [MemberID: LogPosition]

  package init(_ byMember: [MemberID: LogPosition] = [:]) { self.byMember = byMember }

  /// The position with which to refuse a member whose log ends at `last`; nil to accept its messages.
  ///
  /// One of two voters is always accepted. The other voter has every committed entry, and cannot lead without it.
  package func refusal(of member: MemberID, endingAt last: LogPosition, in membership: Membership) -> LogPosition? {
    guard let position = self.byMember[member], last < position else { return nil }
    return membership.needsEveryVoter && membership.isVoter(member) ? nil : position
  }
}

extension Membership {
  /// Whether the only majority consists of all voters.
  var needsEveryVoter: Bool { self.voters.count <= 2 && !self.isJoint }
}
