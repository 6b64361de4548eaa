// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser

/// `btbench relay`
struct RelayCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "relay",
    abstract: "Measures reads and messages over a relay and over a direct connection.",
    discussion: """
      Creates a domain on this machine with a process that publishes an unreachable address, as if it were behind a \
      firewall. A client that starts at the root's process reaches it through that process, as a relay. A client that \
      knows its real address connects directly.
      NATS and Erlang's distribution carry the same messages over mutual TLS, if they are installed. Messages are \
      measured again while other programs keep all cores busy.
      If a phase fails, the other phases are still measured, and the exit status is 1.
      """)

  @Option(help: "The number of rounds.")
  var rounds: Int?

  @Flag(help: "Measure only messages over a direct connection.")
  var onlyMessages = false

  @Option(help: ArgumentHelp("The output directory of scripts/install-peers.", valueName: "dir"))
  var peers = ".build/peers"

  @OptionGroup
  var common: NodeOptions

  func validate() throws {
    guard (1...100).contains(self.rounds ?? 1) else { throw ValidationError("--rounds: 1 to 100") }
  }

  func run() async throws {
    try await self.common.measureAndPrint { directory in
      let bench = DirectAndRelayedBench(
        scale: self.common.quick ? DirectAndRelayedBench.quick : DirectAndRelayedBench.full,
        roundCount: self.rounds ?? (self.common.quick ? 1 : 7),
        includesFilesAndRelay: !self.onlyMessages,
        directory: "\(directory)/domain", btnodePath: self.common.btnodePath,
        btrpcPath: self.common.btrpcPath, btbenchPath: "\(BTBench.programDirectory)/btbench",
        referenceSystemsDirectory: self.peers
      )
      return await bench.run()
    }
  }
}
