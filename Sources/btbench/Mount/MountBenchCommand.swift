// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser

/// `btbench mount`
struct MountBenchCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "mount",
    abstract: "Measures a mounted directory, and compares it with a local folder.",
    discussion: """
      Three processes of this machine serve the directory, over mutual TLS. It is mounted twice: with the defaults of \
      'btrpc mount', and with '--cache 1'. Each run measures the folders one after the other.
      If a phase fails, the other phases are still measured, and the exit status is 1.
      """)

  @Option(
    help: ArgumentHelp(
      "Run only this phase; may be repeated: \(MountPhase.allCases.map(\.rawValue).joined(separator: ", ")).",
      valueName: "name"))
  var only: [MountPhase] = []

  @Option(help: "How many processes serve the directory.")
  var members = 3

  @Option(help: "The number of runs.")
  var runs: Int?

  @OptionGroup
  var common: NodeOptions

  func validate() throws {
    guard (1...100).contains(self.runs ?? 1) else { throw ValidationError("--runs must be 1 to 100.") }
    guard (1...7).contains(self.members) else { throw ValidationError("The number of processes must be 1 to 7.") }
  }

  func run() async throws {
    try await self.common.measureAndPrint { directory in
      let bench = MountBench(
        phases: MountPhase.allCases.filter { self.only.isEmpty || self.only.contains($0) },
        scale: self.common.quick ? MountBench.quick : MountBench.full, memberCount: self.members,
        runCount: self.runs ?? (self.common.quick ? 1 : 3), workDirectory: directory,
        btnodePath: self.common.btnodePath,
        btrpcPath: self.common.btrpcPath)
      return await bench.run()
    }
  }
}
