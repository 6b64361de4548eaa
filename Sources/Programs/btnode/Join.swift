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

      This is the last step of adding a node by hand, after 'btnode request' and 'btrpc node add'. The command \
      verifies the whole credential before it installs it. With --credential -, it reads standard input. Afterwards, \
      start the node with 'btnode run'.
      """)

  @OptionGroup var directoryOption: DirectoryOption

  @Option(
    name: .customLong("credential"), help: ArgumentHelp("The output of 'btrpc node add'.", valueName: "file"),
    completion: .file())
  var joinPackageFile: String

  func run() async throws {
    let path = try Enrollment(NodeDirectory(self.directoryOption.directory)).join(packageIn: self.joinPackageFile)
    Output.line("joined as \(path)")
  }
}
