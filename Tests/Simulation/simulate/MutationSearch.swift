// SPDX-License-Identifier: Apache-2.0

import Raft
import RaftSimulation

/// Tests the simulation's checks: runs worlds with a broken core until one of them fails.
struct MutationSearch {
  /// Whether the core has the code of the mutations. `Defects/Raft.patch` sets this.
  static let isCorePatched: Bool = false

  /// Broken reads, which the clients' history must reveal without any other check.
  private static let brokenReads: Set<InjectedFault> = [
    .readWithoutQuorum, .readBeforeTermCommit, .questionAnswersHeartbeat, .leaseWithoutDriftBound,
    .leaseKeptAcrossTransfer,
  ]

  let seedsMax: UInt64

  /// Whether a world fails because of the mutation. Prints the seed and the failure.
  func detects(_ mutation: InjectedFault) -> Bool {
    var scenario = Scenario.aimed(at: mutation)
    guard self.firstFailure(in: scenario, with: mutation) != nil else { return false }
    guard Self.brokenReads.contains(mutation) else { return true }
    scenario.judgesRecency = false
    if self.firstFailure(in: scenario, with: mutation)?.rule == .linearizability { return true }
    print("\(mutation.rawValue): NOT FOUND in the clients' history")
    return false
  }

  /// Returns nil if no world fails, or if a world fails without the mutation.
  private func firstFailure(in scenario: Scenario, with mutation: InjectedFault) -> Failure? {
    var mutated = scenario
    mutated.mutation = mutation
    for seed in stride(from: 1, through: self.seedsMax, by: 1) {
      var (sound, broken) = (World(scenario, seed: seed), World(mutated, seed: seed))
      if let failure = sound.run() {
        print("\(mutation.rawValue): the SOUND CORE FAILS, seed \(seed), \(failure)")
        return nil
      }
      if let failure = broken.run() {
        print("\(mutation.rawValue): seed \(seed), \(failure)")
        return failure
      }
    }
    print("\(mutation.rawValue): NOT FOUND in \(self.seedsMax) seeds")
    return nil
  }
}
