// SPDX-License-Identifier: Apache-2.0

/// Deliberate bugs in the core, enabled one at a time. The simulation must detect each. `Defects/Raft.patch` has their
/// code. Without the patch, they only name the scenarios that are aimed at them.
package enum InjectedFault: String, CaseIterable, Hashable, Sendable {
  // Faults in elections
  case campaignWithoutPreVote, ignoreStickiness, preVoteWithoutTermCheck, preVoteWithoutLogCheck
  case voteWithoutLogCheck, voteTwice, forgetVote, voteBeforePersisted, restartWithoutGrace
  // Faults in replication
  case acceptOlderTerm, keepConflictingSuffix, appendWithoutPreviousCheck, acknowledgeBeforePersisted
  case commitBeyondMatch, commitOlderTerm, leaderCountsUnpersisted
  // Faults in reads
  case readWithoutQuorum, readBeforeTermCommit, questionAnswersHeartbeat
  case leaseWithoutDriftBound, leaseKeptAcrossTransfer, endOverridesLease
  // Faults in changes of the membership
  case singleQuorumInJoint, learnerCountsAsVoter, removedLeaderCountsItself, membershipKeptOnTruncation
  case leaveJointBeforeCommit, changesOverlap, removedNeverCampaigns
  // Faults with full disks
  case blockedLeaderStays
  // Faults in snapshots
  case snapshotForgetsMembership, snapshotKeepsConflictingSuffix
}
