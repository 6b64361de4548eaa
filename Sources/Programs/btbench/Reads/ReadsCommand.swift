// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser

/// `btbench reads`
struct ReadsCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "reads",
    abstract: "Measures reads of files that other clusters serve or store.",
    discussion: """
      Creates a domain on this machine with two directories that have their own processes: those of the first serve \
      its files, and those of the second only store them. A client that starts at the root's processes reads over a \
      cached route. It is compared with a client that starts at the directory's processes. The clients alternate in \
      each round. Two of them are identical, so their difference shows the noise.
      If a phase fails, the other phases are still measured, and the exit status is 1.
      """)

  @Option(help: "The number of processes for the root directory, and for the delegated directory: 1 to 5.")
  var members = 1

  @OptionGroup
  var repetition: RoundsOption

  @Option(help: "The number of nested delegations for measuring process searches: 1 to 8.")
  var depth: Int?

  @OptionGroup
  var common: NodeOptions

  func validate() throws {
    guard (1...5).contains(self.members) else { throw ValidationError("--members: 1 to 5") }
    guard (1...8).contains(self.depth ?? 1) else { throw ValidationError("--depth: 1 to 8") }
  }

  func run() async throws {
    try await self.common.measureAndPrint(runCount: self.repetition.rounds, default: 15) { setup in
      ReadRoutesBench(
        setup: setup, scale: self.common.quick ? ReadRoutesBench.quick : ReadRoutesBench.full,
        memberCount: self.members, searchDelegationDepth: self.depth ?? (self.common.quick ? 2 : 4))
    }
  }
}
