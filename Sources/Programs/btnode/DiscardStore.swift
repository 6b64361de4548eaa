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

      The cluster has one copy less until the node has caught up. See docs/disks.md#too-little-space-to-catch-up.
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
