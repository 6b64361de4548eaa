// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import Node

struct Health: ParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "health",
    abstract: "Check that a node on this machine is running and answers.",
    discussion: """
      EXAMPLES:
        btnode health --dir home

      The exit status is 0 if the node answers on its local socket within five seconds, even without a quorum.
      """)

  @OptionGroup var directoryOption: DirectoryOption

  func run() throws {
    Output.line("healthy: \(try HealthSocket.status(of: NodeDirectory(self.directoryOption.directory)))")
  }
}
