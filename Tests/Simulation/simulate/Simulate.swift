// SPDX-License-Identifier: Apache-2.0

import Raft
import RaftSimulation

/// Runs the simulated world outside of the tests: for any number of seeds, for one seed with a trace, or for all
/// mutations.
struct Simulate {
  static let usage = """
    simulate [--seeds COUNT] [--from SEED]     runs so many seeds, from this one on (100, from 1)
    simulate --seed SEED [--trace]             runs one seed, and tells all that happens in it
    simulate --mutations [NAME] [--seeds MAX]  tells in which seed the world finds each way to break the core
             --mutation NAME                   with seeds: in the world that is aimed at it, with the core so broken
             --aimed NAME                      with seeds: in that world, with a sound core
    simulate --measure                         measures the core without a world around it
    """

  let options: Options

  private func scenario(seed: UInt64) -> Scenario {
    let mutation = self.options["--mutation"].flatMap { InjectedFault(rawValue: $0) }
    let aimed = mutation ?? self.options["--aimed"].flatMap { InjectedFault(rawValue: $0) }
    var scenario = aimed.map { Scenario.aimed(at: $0) } ?? .random(seed: seed)
    scenario.mutation = mutation
    return scenario
  }

  /// The command that repeats this seed in the same world.
  private func command(seed: UInt64) -> String {
    let world = ["--mutation", "--aimed"].compactMap { option in self.options[option].map { " \(option) \($0)" } }
    return "\(CommandLine.arguments[0]) --seed \(seed) --trace" + world.joined()
  }

  /// Returns the number of failures.
  func run() -> Int {
    if !MutationSearch.isCorePatched, self.options.has("--mutations") || self.options.has("--mutation") {
      print("this build has no deliberate bugs; run 'make simulate-raft-defects', which builds .build/defects/simulate")
      return 1
    }
    if self.options.has("--mutations") {
      let search = MutationSearch(seedsMax: self.options.integer("--seeds") ?? 100)
      let chosen = InjectedFault.allCases.filter { self.options["--mutations"] ?? $0.rawValue == $0.rawValue }
      return chosen.count { !search.detects($0) }
    }
    if let seed = self.options.integer("--seed") { return self.run(seeds: seed...seed) }
    let first = self.options.integer("--from") ?? 1
    return self.run(seeds: first...(first + max(1, self.options.integer("--seeds") ?? 100) - 1))
  }

  private func run(seeds: ClosedRange<UInt64>) -> Int {
    var coverage = Coverage()
    var failures = 0
    var steps = 0
    for seed in seeds {
      var world = World(self.scenario(seed: seed), seed: seed)
      if self.options.has("--trace") { world.trace = { print($0) } }
      if let failure = world.run() {
        failures += 1
        print("seed \(seed): \(failure)\n  again: \(self.command(seed: seed))")
      }
      steps += world.stepCount
      coverage = coverage + world.coverage
    }
    print("\(seeds.count) seeds, \(failures) failures, \(steps) steps\n\(coverage)")
    return failures
  }
}
