// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema

/// Decides from the leader's status whether data can be lost with a member's store. Results are reasons for people, or
/// nil if there is no risk.
enum StoreLossRisk {
  /// The place of a store in its cluster's history.
  struct Position: Sendable {
    var member: UInt64?
    var incarnation: UInt64
    var appliedIndex: UInt64
  }

  static func missingChanges(of store: Position, leader: LeaderInspection.Status) -> String? {
    let isInHistory: Bool =
      store.incarnation == leader.incarnation && store.appliedIndex <= leader.lastLogIndex
      && leader.members.contains { $0.member == store.member }
    if isInHistory { return nil }
    return "it may have changes that the cluster lacks, as after a recovery or restore; 'btnode rejoin' keeps them"
  }

  static func lastGoodCopy(leader: LeaderInspection.Status) -> String? {
    if leader.scrub.damages.isEmpty, leader.scrub.omittedDamages == 0 { return nil }
    return "it may have the last good copy of data that is damaged at \(leader.process); start this node, and run "
      + "'btrpc cluster scrub --wait'"
  }

  /// For a running member, from which the leader can heal. Damage that no member could heal does not count.
  static func pendingRepair(leader: LeaderInspection.Status) -> String? {
    let isPending: Bool = leader.scrub.damages.contains {
      !$0.file.isEmpty && [.unreachable, .waits].contains($0.cause)
    }
    return isPending ? "\(leader.process) may need this store to repair its own" : nil
  }
}
