// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import Node

struct DiscardStore: AsyncParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "discard-store",
    abstract: "Delete a stopped node's copy of the data, if its cluster does not need it.",
    discussion: """
      EXAMPLES:
        btnode discard-store --dir node2

      Use this if 'btrpc doctor' says that the node has too little free space to catch up. At its next start, the node \
      copies all data from the leader. Until that is complete, the cluster has one copy less.

      DETAILS:
      The command asks the leader first. It deletes nothing unless all other voting nodes are up to date, and form a \
      quorum without this node. It also keeps a store that may have changes that the cluster lacks, or the last good \
      copy of any data. To check this, the leader reads its whole store, which takes at least two hours per TB.
      """)

  @OptionGroup var directoryOption: DirectoryOption

  @Flag(help: "Delete the store even if data may be lost with it, and do not verify the leader's copy.")
  var acceptLoss: Bool = false

  func run() async throws {
    let path = try await StoreDiscard.run(
      in: NodeDirectory(self.directoryOption.directory), acceptsLoss: self.acceptLoss, report: Output.error)
    Output.line("deleted \(path); start the node, and it copies the data from the leader")
  }
}
