// SPDX-License-Identifier: Apache-2.0

internal import Raft
internal import Replication
internal import ServiceLifecycle
internal import Support
internal import Telemetry

/// Counts how often the leader or its term changes. It checks periodically, so it may miss a leader that leads only
/// briefly.
struct LeaderChangeCounter: ServiceLifecycle.Service {
  static let changes = "blocktree_cluster_leader_changes_total"

  let replica: ReplicaDriver
  let registry: MetricsRegistry

  static let descriptions: [String: MetricsRegistry.HelpAndBuckets] = [
    changes: .init(
      "How often this node saw a new leader, or the same leader in a new term, including the first one.")
  ]

  func run() async throws {
    let changes = self.registry.counter(Self.changes)
    await cancelWhenGracefulShutdown {
      var last: ReplicaDriver.StateRevision?
      while !Task.isCancelled {
        let now = self.replica.stateRevision
        if now.differsInLeadership(than: last) {
          changes.increment()
          last = now
        }
        try? await ProcessWideTimer.next(every: .seconds(8)) { [replica, last] in
          replica.stateRevision.differsInLeadership(than: last)
        }
      }
    }
  }
}

extension ReplicaDriver.StateRevision {
  fileprivate func differsInLeadership(than last: Self?) -> Bool {
    self.leader != nil && (self.leader, self.term) != (last?.leader, last?.term)
  }
}
