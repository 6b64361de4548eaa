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

      For an existing node, the request is for its current keys. See docs/clusters.md#add-a-node-without-a-connection.
      """)

  @OptionGroup var directoryOption: DirectoryOption

  @Option(
    help: ArgumentHelp("Where to listen; port 0 chooses a free port.", valueName: "host:port"),
    transform: ListenAddress.parseArgument)
  var listen: ListenAddress?

  @Option(
    help: ArgumentHelp(
      "The address that other machines connect to (default: --listen).",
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
