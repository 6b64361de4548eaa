// SPDX-License-Identifier: Apache-2.0

import RaftSimulation
import TestSupport
import Testing

@Suite("Simulated rollbacks of one disk", .needsMake, .serialized)
struct RollbackWorldTests {
  @Test("No write is lost, no other member is accused, and the cluster serves and becomes idle", arguments: [2, 3, 5])
  func rollback(voters: Int) async {
    let seeds = Seeds.first(1_000, quick: 150)
    let outcomes = await inTheBackground { seeds.map { RollbackStory.run(voters: voters, seed: $0) } }
    for (seed, outcome) in zip(seeds, outcomes) {
      #expect(outcome.failure == nil, "repeat it with BLOCKTREE_SEED=\(seed)")
    }
    #expect(outcomes.allSatisfy { $0.hasAbstained == (voters > 2) })
    if voters > 2, seeds.count > 1 { #expect(outcomes.contains { $0.staleHeaderCount > 0 }) }
  }

  @Test("Without the check of connections, writes are lost", arguments: [3, 5])
  func unchecked(voters: Int) async {
    let failures = await inTheBackground {
      (UInt64(1)...20).map { RollbackStory.run(voters: voters, seed: $0, checksConnections: false).failure }
    }
    #expect(failures.contains(.lostWrite))
  }
}
