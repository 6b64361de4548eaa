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

      This is the last of several steps. See docs/recovery.md#reattach-a-site.
      """)

  @OptionGroup var directoryOption: DirectoryOption

  @Option(
    help: ArgumentHelp("A file with the root key or recovery code; - asks.", valueName: "file"),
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
