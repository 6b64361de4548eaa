// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
internal import Node

struct Join: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "join",
    abstract: "Install the credential that was issued for this node's request.",
    discussion: """
      EXAMPLES:
        btnode join --dir node2 --credential node2.join

      See docs/clusters.md#add-a-node-without-a-connection.
      """)

  @OptionGroup var directoryOption: DirectoryOption

  @Option(
    name: .customLong("credential"), help: ArgumentHelp("The output of 'btrpc node add', or -.", valueName: "file"),
    completion: .file())
  var joinPackageFile: String

  func run() async throws {
    let path = try Enrollment(NodeDirectory(self.directoryOption.directory)).join(packageIn: self.joinPackageFile)
    Output.line("joined as \(path)")
  }
}
