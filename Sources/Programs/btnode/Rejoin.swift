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

      Use this if one node's data is damaged or outdated while the other nodes work, or if a restore has left the \
      node out. The command renames the node's store, and deletes nothing. At its next start, the node joins the \
      cluster as a new member.

      The command asks the other members first, and refuses if they answer, but have no quorum without this node. If \
      none answers, or the cluster has only two members, it warns and goes on.

      DETAILS:
      Rejoin one node at a time, until 'btrpc cluster status' shows it as a follower. After a restore, first stop all \
      outdated nodes. A node that was removed cannot rejoin; set it up anew.

      The disk needs room for both stores. If it has none, use 'btnode discard-store'. After a restore, the old \
      store has the files that the backup lacked, and 'btrpc doctor' says how to read them. Otherwise, delete it when \
      'btrpc cluster status' shows the node with a lag of 0.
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
