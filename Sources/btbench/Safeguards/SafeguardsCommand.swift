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

  @Option(
    help: ArgumentHelp(
      "Run only this phase; may be repeated: \(SafeguardPhase.allCases.map(\.rawValue).joined(separator: ", ")).",
      valueName: "name"))
  var only: [SafeguardPhase] = []

  @Option(help: "The number of runs.")
  var runs: Int?

  @OptionGroup
  var common: NodeOptions

  func validate() throws {
    guard (1...100).contains(self.runs ?? 1) else { throw ValidationError("--runs must be 1 to 100.") }
  }

  func run() async throws {
    try await self.common.measureAndPrint { directory in
      let bench = SafeguardsBench(
        phases: SafeguardPhase.allCases.filter { self.only.isEmpty || self.only.contains($0) },
        scale: self.common.quick ? SafeguardsBench.quick : SafeguardsBench.full,
        runCount: self.runs ?? (self.common.quick ? 1 : 7), workDirectory: directory,
        btnodePath: self.common.btnodePath, btrpcPath: self.common.btrpcPath)
      return await bench.run()
    }
  }
}
