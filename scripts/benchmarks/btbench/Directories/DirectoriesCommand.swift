// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser

/// `btbench directories`
struct DirectoriesCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "directories",
    abstract: "Measures a directory with a million names, and compares it with one that has a thousand.",
    discussion: """
      Three processes of this machine serve the directories, over mutual TLS. The names are created once, for all runs.
      If a phase fails, the other phases are still measured, and the exit status is 1.
      """)

  @Option(help: DirectoryPhase.optionHelp())
  var only: [DirectoryPhase] = []

  @Option(help: "The number of names in the large directory. Default: 1000000, or 12000 with --quick.")
  var names: Int?

  @OptionGroup
  var repetition: RunsOption

  @OptionGroup
  var common: NodeOptions

  func validate() throws {
    guard (1...100_000_000).contains(self.names ?? 1) else { throw ValidationError("--names must be 1 to 100000000.") }
  }

  func run() async throws {
    // The quick number is just enough for the format of large directories.
    let scale = Scale(
      loadMilliseconds: self.common.quick ? 100 : 3_000,
      fileCount: self.names ?? (self.common.quick ? 12_000 : 1_000_000))
    try await self.common.measureAndPrint(runCount: self.repetition.runs, default: 5) { setup in
      DirectoriesBench(
        setup: setup, phases: DirectoryPhase.selected(by: self.only), scale: scale)
    }
  }
}
