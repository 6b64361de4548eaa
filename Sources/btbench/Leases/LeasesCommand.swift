// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser

/// `btbench leases`
struct LeasesCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "leases",
    abstract: "Measures failover while many clients hold leases, and compares it with failover without leases.",
    discussion: """
      Three processes of this machine serve a directory for each holder, over mutual TLS. Ten of the holders are \
      stopped just before the leader is killed. The figure is the longest time without a successful write.
      If a trial fails, the other trials are still measured, and the exit status is 1.
      """)

  @Option(
    help: ArgumentHelp(
      "Run only this scenario; may be repeated: \(LeaseScenario.allCases.map(\.rawValue).joined(separator: ", ")).",
      valueName: "name"))
  var only: [LeaseScenario] = []

  @Option(help: "The number of clients that hold leases. Default: 1000, or 20 with --quick.")
  var holders: Int?

  @Option(help: "The number of runs.")
  var runs: Int?

  @OptionGroup
  var common: NodeOptions

  func validate() throws {
    guard (1...100).contains(self.runs ?? 1) else { throw ValidationError("--runs must be 1 to 100.") }
    guard (2...LeasesBench.holderCountMax).contains(self.holders ?? 2) else {
      throw ValidationError("--holders must be 2 to \(LeasesBench.holderCountMax).")
    }
  }

  func run() async throws {
    // A full trial outlasts the leases of the stopped holders.
    let scale = Scale(
      loadMilliseconds: self.common.quick ? 4_000 : 12_000, transferByteCount: 0,
      fileCount: self.holders ?? (self.common.quick ? 20 : 1_000), readInodeCount: 0, syncedByteCount: 0)
    try await self.common.measureAndPrint { directory in
      let bench = LeasesBench(
        scenarios: LeaseScenario.allCases.filter { self.only.isEmpty || self.only.contains($0) }, scale: scale,
        runCount: self.runs ?? (self.common.quick ? 1 : 5), workDirectory: directory,
        btnodePath: self.common.btnodePath, btrpcPath: self.common.btrpcPath)
      return await bench.run()
    }
  }
}
