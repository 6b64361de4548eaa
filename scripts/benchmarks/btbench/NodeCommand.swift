// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser

/// `btbench node`: measures a node in its own process, with a client in this process.
struct NodeCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "node",
    abstract: "Measures a node over mutual TLS, beside grpc-go and nginx.",
    discussion: """
      Starts the btnode beside this program, in a temporary directory. Figures are medians of all runs, with the lowest \
      and the highest; ratios are taken in each run. If a phase fails, the other phases are still measured, and the exit \
      status is 1. A note names the programs for comparison that are missing.
      """)

  @Option(help: NodeBenchPhase.optionHelp())
  var only: [NodeBenchPhase] = []

  @OptionGroup
  var repetition: RunsOption

  @Option(help: ArgumentHelp("The folder into which scripts/install-grpc installs.", valueName: "dir"))
  var grpc = ".build/grpc"

  @OptionGroup
  var common: NodeOptions

  func run() async throws {
    try await self.common.measureAndPrint(runCount: self.repetition.runs, default: 3) { setup in
      NodeBench(
        setup: setup, scale: self.common.quick ? .quick : .full, phases: NodeBenchPhase.selected(by: self.only),
        grpcLoadDirectory: self.grpc)
    }
  }
}
