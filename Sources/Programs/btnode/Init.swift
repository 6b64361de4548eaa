// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
internal import Node
internal import Transport
internal import Trust

struct Init: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "init",
    abstract: "Create a new domain, with its first node and its owner.",
    discussion: """
      EXAMPLES:
        btnode init --dir home --listen 0.0.0.0:7777 --user ann --root-key-to /media/stick/root-key.pem

      Use this for options that 'btnode setup' lacks. The owner's profile is created in DIR/profile. \
      See docs/install.md#create-a-domain-with-btnode-init.
      """)

  @OptionGroup var directoryOption: DirectoryOption

  @Option(
    help: ArgumentHelp("Where to listen; port 0 chooses a free port.", valueName: "host:port"),
    transform: ListenAddress.parseArgument)
  var listen: ListenAddress

  @Option(
    help: ArgumentHelp(
      "The address that other machines connect to (default: --listen).",
      valueName: "host:port"),
    transform: NetworkAddress.parseArgument)
  var advertise: NetworkAddress?

  @Option(help: "This node's name.")
  var name = "node1"

  @Option(help: "The owner's name.")
  var user = "owner"

  @Option(
    help: ArgumentHelp(
      "The DNS name at which clients can find the nodes.",
      valueName: "name"))
  var dns: String?

  @Flag(
    name: .customLong("public"),
    help: "Let anyone who reaches a node read files with the default mode, even without a certificate.")
  var isPublic: Bool = false

  @Option(
    help: ArgumentHelp("Bytes in a sector: a power of two from 4096 to 65536.", valueName: "bytes"),
    transform: {
      guard let size = ByteSize.parse($0) else { throw ValidationError("Use \(ByteSize.form).") }
      return Int(clamping: size)
    })
  var sectorSize = 4_096

  @Option(
    help: ArgumentHelp(
      "Days to keep deleted and replaced files; 0 deletes them at once.",
      valueName: "days"))
  var trashDays: Int = DomainCreation.defaultTrashDays

  @OptionGroup var rootKey: RootKeyDestination

  func run() async throws {
    let directory = NodeDirectory(self.directoryOption.directory)
    let creation = DomainCreation(
      listen: self.listen, advertise: self.advertise, processName: self.name, userName: self.user,
      sectorSize: self.sectorSize, dns: self.dns, isPublic: self.isPublic, trashDays: self.trashDays)
    let options = [
      "name": "--name", "user": "--user", "sector-size": "--sector-size", "dns": "--dns", "trash-days": "--trash-days",
    ]
    let made = try await withUsageErrors(options) {
      try await creation.run(at: directory, rootKey: self.rootKey.delivery)
    }
    Output.line(
      """
      domain   \(made.domain)
      node     \(made.process), at \(made.address)
      TLS name \(made.tlsName)
      user     \(made.user), with the profile \(directory.profile)

      \(self.rootKey.handOver(besides: directory))

      Start the node:      btnode run --dir \(directory.path)
      Look around:         btrpc --profile \(directory.profile) ls /
      """)
  }
}
