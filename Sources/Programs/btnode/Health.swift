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

      The command prints one line. Its exit status is 0 if the node answers within five seconds, and 1 if the node is \
      starting, stopping, hung or not running. A node also counts as healthy while it has no quorum, or waits for \
      other nodes, because restarting it would not help. To check the cluster, use 'btrpc doctor'.

      DETAILS:
      The command needs no profile, and writes no files. It asks through a local socket, so run it in the node's \
      container. It does not test whether other machines can reach the node.
      """)

  @OptionGroup var directoryOption: DirectoryOption

  func run() throws {
    Output.line("healthy: \(try HealthSocket.status(of: NodeDirectory(self.directoryOption.directory)))")
  }
}
