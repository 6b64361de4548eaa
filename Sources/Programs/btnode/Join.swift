// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
internal import Node

struct Join: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "join",
    abstract: "Installs the credential that was issued for this process's request.",
    discussion: "FILE is the output of 'btrpc process add'; - is standard input. It is verified completely.")

  @OptionGroup var directoryOption: DirectoryOption

  @Option(
    name: .customLong("credential"), help: ArgumentHelp("The output of 'btrpc process add'.", valueName: "file"),
    completion: .file())
  var joinPackageFile: String

  func run() async throws {
    let path = try Enrollment(NodeDirectory(self.directoryOption.directory)).join(packageIn: self.joinPackageFile)
    Output.line("joined as \(path)")
  }
}
