// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser

/// `btbench messages`
struct MessagesCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "messages",
    abstract: "Measures messages between two programs, through one process.",
    discussion: """
      NATS and Erlang's distribution carry the same messages over mutual TLS, if they are installed.
      If a phase fails, the other phases are still measured, and the exit status is 1.
      """)

  @OptionGroup
  var repetition: RunsOption

  @Option(help: ArgumentHelp("The output directory of scripts/install-peers.", valueName: "dir"))
  var peers = ".build/peers"

  @OptionGroup
  var common: NodeOptions

  func run() async throws {
    try await self.common.measureAndPrint(runCount: self.repetition.runs, default: 7) { setup in
      MessagesBench(
        setup: setup, scale: Scale(loadMilliseconds: self.common.quick ? 40 : 500),
        referenceSystemsDirectory: self.peers)
    }
  }
}
