// SPDX-License-Identifier: Apache-2.0

import Foundation
import RaftSimulation
import TestSupport
import Testing

/// The result of one simulated run.
struct Outcome: Sendable {
  let failure: Failure?
  let coverage: Coverage
}

/// Runs a scenario to its end.
func outcome(of scenario: Scenario, seed: UInt64) async -> Outcome {
  await inTheBackground {
    var world = World(scenario, seed: seed)
    let failure = world.run()
    return Outcome(failure: failure, coverage: world.coverage)
  }
}

/// Runs a scenario that must not fail. A failure's message says how to repeat the run.
@discardableResult
func run(_ scenario: Scenario, seed: UInt64, _ options: String = "") async -> Coverage {
  let outcome = await outcome(of: scenario, seed: seed)
  if let failure = outcome.failure {
    Issue.record(
      """
      Seed \(seed) of \(scenario.name): \(failure)
      Again: swift run simulate --seed \(seed) --trace\(options), or this test with BLOCKTREE_SEED=\(seed)
      """)
  }
  return outcome.coverage
}
