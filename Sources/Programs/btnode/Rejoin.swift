// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import Node

struct Rejoin: ParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "rejoin",
    abstract: "Make a stopped node copy all data from its cluster again.",
    discussion: """
      EXAMPLES:
        btnode rejoin --dir node2

      Use this if one node's data is damaged or outdated, for example after you have rolled back its virtual machine, \
      while the other nodes work. The command renames the node's store, and deletes nothing. At its next start, the \
      node joins the cluster as a new member.

      DETAILS:
      Rejoin one node at a time, until 'btrpc cluster status' shows it as a follower. A node that was removed cannot \
      rejoin; set it up anew.

      The disk needs room for both stores. If it has none, use 'btnode discard-store'. Delete the old store when \
      'btrpc cluster status' shows the node with a lag of 0.
      """)

  @OptionGroup var directoryOption: DirectoryOption

  func run() throws {
    let (store, otherMemberCount): (String?, Int) = try Rejoining.prepare(NodeDirectory(self.directoryOption.directory))
    if let store { Output.line("the store is now in \(store)") }
    Output.line("start the node, and it copies the data from the leader")
    if otherMemberCount == 1 {
      Output.line("if the cluster has only one other member, that has no quorum: run 'btrpc cluster recover' there")
    }
  }
}
