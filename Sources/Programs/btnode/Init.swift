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
        btnode init --dir home --listen 127.0.0.1:7777
        btnode init --dir home --listen 0.0.0.0:7777 --user ann --root-key-to /media/stick/root-key.pem

      Use this in scripts, or for options that 'btnode setup' lacks. The directory of --dir must be empty or not exist \
      yet. The owner's profile, which btrpc uses to connect, is created in DIR/profile. Afterwards, start the node \
      with 'btnode run'. As with 'btnode setup', the domain is private, and keeps deleted files in a trash.

      The command shows a recovery code to write down, as 'btnode setup' does. Without a terminal, it needs \
      --root-key-to.

      DETAILS:
      If the command fails, it leaves nothing behind. After a crash, a directory .NAME.incomplete may remain beside \
      DIR. The next 'btnode init' removes it.
      """)

  @OptionGroup var directoryOption: DirectoryOption

  @Option(
    help: ArgumentHelp("Where the node listens; port 0 chooses a free port.", valueName: "host:port"),
    transform: ListenAddress.parseArgument)
  var listen: ListenAddress

  @Option(
    help: ArgumentHelp(
      "The address that other machines connect to, if it differs from the one that the node listens on.",
      valueName: "host:port"),
    transform: NetworkAddress.parseArgument)
  var advertise: NetworkAddress?

  @Option(help: "The name of this node, in the root directory.")
  var name = "node1"

  @Option(help: "The name of the user, in the root directory.")
  var user = "owner"

  @Option(
    help: ArgumentHelp(
      "The domain's DNS name. The owner's programs use it to find nodes if they can reach none that they know.",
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
      "How many days to keep deleted and replaced files; 0 deletes them at once. 'btrpc trash keep' can change this.",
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
