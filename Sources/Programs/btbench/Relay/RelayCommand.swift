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

  @OptionGroup
  var repetition: RoundsOption

  @Flag(help: "Measure only messages over a direct connection.")
  var onlyMessages = false

  @Option(help: ArgumentHelp("The output directory of scripts/install-peers.", valueName: "dir"))
  var peers = ".build/peers"

  @OptionGroup
  var common: NodeOptions

  func run() async throws {
    try await self.common.measureAndPrint(runCount: self.repetition.rounds, default: 7) { setup in
      DirectAndRelayedBench(
        setup: setup, scale: self.common.quick ? DirectAndRelayedBench.quick : DirectAndRelayedBench.full,
        includesFilesAndRelay: !self.onlyMessages, btbenchPath: "\(BTBench.programDirectory)/btbench",
        referenceSystemsDirectory: self.peers
      )
    }
  }
}
