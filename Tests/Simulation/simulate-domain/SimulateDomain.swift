// SPDX-License-Identifier: Apache-2.0

import DomainSimulation
import Foundation
import Glibc

/// Runs worlds with a domain of three processes. Started by a person, this program starts the simulated system, which
/// starts it again as the director of the worlds.
@main
struct SimulateDomain {
  static let usage = """
    simulate-domain [--seeds COUNT] [--from SEED]  runs so many worlds, from this seed on (10, from 1)
                    --operations COUNT             in each world (1000)
                    --calm                         without faults
                    --transactions                 short worlds that only run transactions
                    --unchecked WORKLOAD           runs their workload without the check that it needs, which must fail
                    --first                        ends at the first failure
                    --trace                        prints everything that happens
                    --jobs COUNT                   how many worlds run at once (1)
                    --defect NAME                  enables a deliberate bug: see Tests/Simulation/Defects
                    --defects                      tests that worlds detect each of these bugs
                                                   (both only in the build of 'make simulate-defects')
                    --btnode PATH                  the program of the processes (next to this one)
                    --btrpc PATH                   the program that people use (next to this one)
                    --system DIRECTORY             simulate-system and its library (.build/simulated-system)
    """

  static func main() async {
    do {
      let arguments = Array(CommandLine.arguments.dropFirst())
      if let options = DirectorOptions(arguments) { return try await self.direct(options) }
      let options = try Options(arguments)
      if options.isHelp { return print(self.usage) }
      if options.searchesDefects { exit(try DefectSearch(options).run() ? 0 : 1) }
      exit(try WorldRunner(options).run() ? 0 : 1)
    } catch {
      FileHandle.standardError.write(Data("simulate-domain: \(error)\n".utf8))
      exit(64)
    }
  }

  /// Runs in the simulated system. The process of each world succeeds if all expectations were fulfilled.
  private static func direct(_ options: DirectorOptions) async throws {
    var plan = SimulationPlan(
      program: WorldFiles.program, clientProgram: WorldFiles.clientProgram, directory: options.directory)
    plan.firstSeed = options.firstSeed
    plan.worldCount = options.worldCount
    plan.operationCount = options.operationCount
    plan.hasFaults = !options.isCalm
    plan.defect = options.defect
    (plan.runsTransactions, plan.uncheckedWorkload) = (options.runsTransactions, options.uncheckedWorkload)
    // Clients and mounts run in this process. They read the variable when they first need it.
    if let defect = options.defect { setenv(DefectNames.variable, defect, 1) }
    plan.isOver = { options.endsAtFailure && access(WorldFiles.failure, F_OK) == 0 }
    try await SimulatedWorld.run(plan) { result in
      try WorldReport(result, options).write()
      _exit(result.failures.isEmpty ? 0 : 1)
    }
  }
}
