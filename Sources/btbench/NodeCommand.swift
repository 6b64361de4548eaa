// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser

/// `btbench node`: measures a node in its own process, with a client in this process, and the machine itself.
struct NodeCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "node",
    abstract: "Measures a node over mutual TLS, beside the machine's disk, grpc-go and nginx.",
    discussion: """
      Starts the btnode beside this program, in a temporary directory. Figures are medians of all runs, with the lowest \
      and the highest; ratios are taken in each run. If a phase fails, the other phases are still measured, and the exit \
      status is 1. A note names the programs for comparison that are missing.
      """)

  @Option(
    help: ArgumentHelp(
      "Run only this phase; may be repeated: \(NodeBenchPhase.allCases.map(\.rawValue).joined(separator: ", ")).",
      valueName: "name"))
  var only: [NodeBenchPhase] = []

  @Option(help: "The number of runs.")
  var runs: Int?

  @Option(help: ArgumentHelp("The folder into which scripts/install-grpc installs.", valueName: "dir"))
  var grpc = ".build/grpc"

  @OptionGroup
  var common: NodeOptions

  func validate() throws {
    if let runs, !(1...100).contains(runs) { throw ValidationError("--runs must be 1 to 100.") }
  }

  func run() async throws {
    try await self.common.measureAndPrint { directory in
      let phases = NodeBenchPhase.allCases.filter { self.only.isEmpty || self.only.contains($0) }
      let bench = NodeBench(
        scale: self.common.quick ? .quick : .full, phases: phases, runCount: self.runs ?? (self.common.quick ? 1 : 3),
        directory: directory, btnodePath: self.common.btnodePath,
        btrpcPath: self.common.btrpcPath, btbenchPath: "\(BTBench.programDirectory)/btbench",
        grpcLoadDirectory: self.grpc)
      return await bench.run()
    }
  }
}
