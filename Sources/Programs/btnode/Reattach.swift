// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import Node
internal import Trust

struct Reattach: AsyncParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "reattach",
    abstract: "Reconnect a site that its restored parent cluster does not know.",
    discussion: """
      EXAMPLES:
        btnode reattach --dir nas1 --root-key -

      A site is a directory with a cluster of its own. If you restore the parent cluster from a backup that is older \
      than the site, the parent no longer knows the site. The site's nodes still have its files, and this command \
      brings them back.

      Stop the site's nodes, and choose the one that was the leader last. Make the site's directory private, or else \
      its files stay hidden. Then add the node at its previous path, and reattach it before you start it. For the node \
      /site/nas1 in the local directory nas1:

        btrpc mkdir -p /site && btrpc chmod 0700 /site
        btnode request --dir nas1 > req
        btrpc node add /site/nas1 --services sector,filesystem --request req > ok
        btnode join --dir nas1 --credential ok
        btnode reattach --dir nas1 --root-key -

      The node becomes the only member of its cluster, and the files appear within seconds after it starts. Add the \
      other nodes again, with empty directories.
      """)

  @OptionGroup var directoryOption: DirectoryOption

  @Option(
    help: ArgumentHelp("A file with the root key or the recovery code; - asks for the code.", valueName: "file"),
    completion: .file())
  var rootKey: String?

  func validate() throws {
    guard self.rootKey != nil || RecoveryCodePrompt.standard != nil else {
      throw ValidationError("Give --root-key, as there is no terminal to ask for the recovery code.")
    }
  }

  func run() async throws {
    let reattachment: SiteReattachment = SiteReattachment(
      NodeDirectory(self.directoryOption.directory), rootKey: self.rootKey ?? RootKeyFile.standardInput)
    for warning in try await reattachment.run() {
      Output.line("warning: \(warning)")
    }
    Output.line("the site's permissions are lost, so its files appear only after 'btrpc chmod 0700' on its directory")
    Output.line("the node is the only one of its cluster now; start it, and set permissions when the files appear")
  }
}
