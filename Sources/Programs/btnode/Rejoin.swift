// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import Node

struct Rejoin: AsyncParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "rejoin",
    abstract: "Make a stopped node copy all data from its cluster again.",
    discussion: """
      EXAMPLES:
        btnode rejoin --dir node2 && btnode run --dir node2

      The command renames the node's store, and deletes nothing. Rejoin one node at a time. \
      See docs/recovery.md#one-node-is-bad.
      """)

  @OptionGroup var directoryOption: DirectoryOption

  @Flag(help: "Do not ask the other members, although the cluster may need this store for its quorum.")
  var force: Bool = false

  func run() async throws {
    let directory: NodeDirectory = NodeDirectory(self.directoryOption.directory)
    let store: String? = try await Rejoining.prepare(directory, isForced: self.force) { Output.line("warning: \($0)") }
    if let store { Output.line("the store is now in \(store)") }
    Output.line("start the node, and it copies the data from the leader")
  }
}
