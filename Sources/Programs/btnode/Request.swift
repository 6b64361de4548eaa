// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import Node
internal import Transport
internal import Trust

struct Request: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "request",
    abstract: "Makes the keys of a new process, and prints its request for a credential.",
    discussion: """
      Send the request to a person with an authority, who runs 'btrpc process add PATH --services … --request FILE'. \
      Give the output of that command to 'btnode join'. The request is not secret.

      In the directory of an existing node, the request is for its present keys. Use this to renew a credential if the \
      authority is on another machine ('btrpc process add --replace …').
      """)

  @OptionGroup var directoryOption: DirectoryOption

  @Option(
    help: ArgumentHelp("Where the process will listen; port 0 chooses a free port.", valueName: "host:port"),
    transform: ListenAddress.parseArgument)
  var listen: ListenAddress?

  @Option(
    help: ArgumentHelp(
      "The address that other machines connect to, if it differs from the one that the process "
        + "listens on.", valueName: "host:port"),
    transform: NetworkAddress.parseArgument)
  var advertise: NetworkAddress?

  func run() async throws {
    let enrollment = Enrollment(NodeDirectory(self.directoryOption.directory))
    // Check the option only for a new node: an existing one knows where it listens.
    let request = try await withUsageErrors(["listen": "--listen"]) {
      try await enrollment.makeCredentialRequest(listen: self.listen, advertise: self.advertise)
    }
    Output.text(request)
  }
}
