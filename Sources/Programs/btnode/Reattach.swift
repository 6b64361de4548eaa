// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import Node

struct Reattach: AsyncParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "reattach",
    abstract: "Brings back a site that was delegated after the backup from which its parent was restored.",
    discussion: """
      Stop the site's processes, and choose the one that led last. Make the site's directory private, or else its \
      files stay hidden. Then add the process at its former path, and reattach it before you start it:

        btrpc mkdir -p SITE && btrpc chmod 0700 SITE
        btnode request --dir DIR > request
        btrpc process add PATH --services sector,filesystem --request request > joined
        btnode join --dir DIR --credential joined
        btnode reattach --dir DIR --root-key root-key.pem

      The process becomes the only member of its cluster, and the files appear within seconds after its start. Add the \
      other processes again with empty directories.
      """)

  @OptionGroup var directoryOption: DirectoryOption

  @Option(help: ArgumentHelp("The root principal's key.", valueName: "file"), completion: .file())
  var rootKey: String

  func run() async throws {
    let reattachment: SiteReattachment = SiteReattachment(
      NodeDirectory(self.directoryOption.directory), rootKey: self.rootKey,
      sudoUserID: OwnerProfileInstaller.sudoUser?.number)
    for warning in try await reattachment.run() {
      Output.line("warning: \(warning)")
    }
    Output.line("the site's permissions are lost, so its files appear only after 'btrpc chmod 0700' on its directory")
    Output.line("the process is the only one of its cluster now; start it, and set permissions when the files appear")
  }
}
