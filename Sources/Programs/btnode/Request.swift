// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import Node
internal import Transport
internal import Trust

struct Request: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "request",
    abstract: "Create the keys of a new node, and print its request for a credential.",
    discussion: """
      EXAMPLES:
        btnode request --dir node2 --listen 10.0.0.2:7777 > node2.request

      This is the first step of adding a node without an invitation code. Send the request, which is not secret, to \
      the domain's owner or another user with an intermediate CA. That user runs 'btrpc node add' and sends the \
      output back. Install the output with 'btnode join'.

      DETAILS:
      If the directory already has a node, the request is for its current keys. Use this to renew a credential when \
      the intermediate CA is on another machine. There, run 'btrpc node add' with --replace.
      """)

  @OptionGroup var directoryOption: DirectoryOption

  @Option(
    help: ArgumentHelp("Where the node will listen; port 0 chooses a free port.", valueName: "host:port"),
    transform: ListenAddress.parseArgument)
  var listen: ListenAddress?

  @Option(
    help: ArgumentHelp(
      "The address that other machines connect to, if it differs from the one that the node listens on.",
      valueName: "host:port"),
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
