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

  @Option(help: LeaseScenario.optionHelp("Run only this scenario"))
  var only: [LeaseScenario] = []

  @Option(help: "The number of clients that hold leases. Default: 1000, or 20 with --quick.")
  var holders: Int?

  @OptionGroup
  var repetition: RunsOption

  @OptionGroup
  var common: NodeOptions

  func validate() throws {
    guard (2...LeasesBench.holderCountMax).contains(self.holders ?? 2) else {
      throw ValidationError("--holders must be 2 to \(LeasesBench.holderCountMax).")
    }
  }

  func run() async throws {
    // A full trial outlasts the leases of the stopped holders.
    let scale = Scale(
      loadMilliseconds: self.common.quick ? 4_000 : 12_000,
      fileCount: self.holders ?? (self.common.quick ? 20 : 1_000))
    try await self.common.measureAndPrint(runCount: self.repetition.runs, default: 5) { setup in
      LeasesBench(
        setup: setup, scenarios: LeaseScenario.selected(by: self.only), scale: scale)
    }
  }
}
