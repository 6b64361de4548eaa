// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser

/// `btbench safeguards`
struct SafeguardsCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "safeguards",
    abstract: "Measures the cost of former versions and of limits on space, and the time to get a file from a backup.",
    discussion: """
      Three processes of this machine serve the files, over mutual TLS. Loads with and without a feature alternate. \
      The backup needs 21 GiB on the disk.
      If a phase fails, the other phases are still measured, and the exit status is 1.
      """)

  @Option(help: SafeguardPhase.optionHelp())
  var only: [SafeguardPhase] = []

  @OptionGroup
  var repetition: RunsOption

  @OptionGroup
  var common: NodeOptions

  func run() async throws {
    try await self.common.measureAndPrint(runCount: self.repetition.runs, default: 7) { setup in
      SafeguardsBench(
        setup: setup, phases: SafeguardPhase.selected(by: self.only),
        scale: self.common.quick ? SafeguardsBench.quick : SafeguardsBench.full)
    }
  }
}
