// SPDX-License-Identifier: Apache-2.0

internal import Replication
internal import Support
internal import Telemetry

/// Counts how often the leader or its term changes. It checks periodically, so it may miss a leader that leads only
/// briefly.
struct LeaderChangeCounter: Sendable {
  static let changes = "blocktree_cluster_leader_changes_total"

  let replica: ReplicaDriver
  let registry: MetricsRegistry

  static let descriptions: [String: MetricsRegistry.HelpAndBuckets] = [
    changes: .init(
      "How often this node saw a new leader, or the same leader in a new term, including the first one.")
  ]

  func run() async {
    let changes = self.registry.counter(Self.changes)
    var last: ReplicaDriver.StateRevision?
    await Worker("counting leader changes", every: .seconds(8), startsAtOnce: true).run { round in
      let now = self.replica.stateRevision
      if now.differsInLeadership(than: last) {
        changes.increment()
        last = now
      }
      round.wakesEarly = { [replica, last] in replica.stateRevision.differsInLeadership(than: last) }
    }
  }
}

extension ReplicaDriver.StateRevision {
  fileprivate func differsInLeadership(than last: Self?) -> Bool {
    self.leader != nil && (self.leader, self.term) != (last?.leader, last?.term)
  }
}
