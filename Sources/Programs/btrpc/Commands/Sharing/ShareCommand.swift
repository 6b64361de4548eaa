// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import ArgumentParser
internal import BlocktreeClient
internal import Trees

/// `btrpc share`
struct ShareCommand: AsyncParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "share",
    abstract: "Share folders with other users, or by a link with anyone.",
    discussion: """
      EXAMPLES:
        btrpc share add /team /ann /bob
        btrpc share list
        btrpc share link /team/photo.jpg

      See docs/sharing.md.
      """,
    subcommands: [
      ShareAddCommand.self, ShareListCommand.self, ShareRemoveCommand.self, ShareEndCommand.self,
      ShareLinkCommand.self, ShareLinksCommand.self, ShareUnlinkCommand.self,
    ])
}

/// `btrpc share add`
struct ShareAddCommand: ClientCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "add",
    abstract: "Share a folder with users, and make it private for everyone else.",
    discussion: """
      EXAMPLES:
        btrpc share add /team /ann /bob
        btrpc share add /team /carl --read-only
        btrpc share add /team /ann --manager

      Members can use all files in the folder, regardless of owners and modes. Run the command again to add members or \
      change their roles.

      See docs/sharing.md#share-a-folder.
      """)

  @OptionGroup var options: GlobalOptions

  @Flag(help: "Let these users read, but not write.")
  var readOnly: Bool = false

  @Flag(help: "Make this user the manager, and the previous manager a writer. Only for the owner of /.")
  var manager: Bool = false

  @Argument(help: "An existing directory.", completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath

  @Argument(
    help: ArgumentHelp("Users, such as /ann.", valueName: "users"), completion: RemotePath.completion,
    transform: RemotePath.parse)
  var people: [RemotePath]

  func validate() throws {
    guard !self.manager || self.people.count == 1 && !self.readOnly else {
      throw ValidationError("With --manager, name one user, and leave out --read-only.")
    }
  }

  func run(_ client: Client) async throws {
    let path: String = self.path.text
    let result: ShareResult = try await withErrorPath(path) {
      if self.manager, let person = self.people.first { return try await client.share(path, managedBy: person.text) }
      return try await client.share(path, with: self.people.map(\.text), readOnly: self.readOnly)
    }
    let warnings: [String] = await AccessAdvice(client).afterSharing(path, result).map(\.description)
    try ShareChangeOutput(path, result, warnings).print(json: self.options.json)
  }
}

/// `btrpc share remove`
struct ShareRemoveCommand: ClientCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "remove",
    abstract: "Remove users from a shared folder.",
    discussion: """
      EXAMPLES:
        btrpc share remove /team /bob

      The users lose access within seconds, even to their own files there.
      """)

  @OptionGroup var options: GlobalOptions

  @Argument(help: "A shared folder.", completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath

  @Argument(
    help: ArgumentHelp("Members, such as /ann.", valueName: "users"), completion: RemotePath.completion,
    transform: RemotePath.parse)
  var people: [RemotePath]

  func run(_ client: Client) async throws {
    let (path, people): (String, [String]) = (self.path.text, self.people.map(\.text))
    let result: ShareResult = try await withErrorPath(path) { try await client.unshare(path, from: people) }
    var warnings: [String] = self.people.map(\.pathInDomain)
      .filter { $0 != result.former?.manager && result.former?.members.map(\.person).contains($0) == false }.map {
        "\($0) was not a member"
      }
    warnings += await AccessAdvice(client).afterUnsharing(path, people: people).map(\.description)
    try ShareChangeOutput(path, result, warnings).print(json: self.options.json)
  }
}

/// `btrpc share end`
struct ShareEndCommand: ClientCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "end",
    abstract: "Turn a shared folder back into an ordinary directory.",
    discussion: """
      EXAMPLES:
        btrpc share end /team

      The folder becomes private to its manager. Inside another shared folder, that folder's members get access \
      instead.

      See docs/access-reference.md#ending-a-share.
      """)

  @OptionGroup var options: GlobalOptions

  @Argument(help: "A shared folder.", completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath

  func run(_ client: Client) async throws {
    let path: String = self.path.text
    let result: ShareResult = try await withErrorPath(path) { try await client.endShare(path) }
    let warnings: [String] = await AccessAdvice(client).afterEndingShare(path, result).map(\.description)
    try ShareChangeOutput(path, result, warnings).print(json: self.options.json)
  }
}

/// The output of the commands that change a share.
private struct ShareChangeOutput: Encodable {
  var path: String
  var share: ShareJSON?
  var keyHolders: [String]
  var warnings: [String]

  init(_ path: String, _ result: ShareResult, _ warnings: [String]) {
    (self.path, self.keyHolders, self.warnings) = (path, result.keyHolders, warnings)
    self.share = result.info.share.map(ShareJSON.init)
  }

  func print(json: Bool) throws {
    if json { return try JSONOutput.print(self) }
    try CommandOutput.printLine("\(self.path): \(self.share?.text ?? "not shared")")
    for warning in self.warnings { CommandOutput.printNote(warning, about: self.path) }
  }
}
