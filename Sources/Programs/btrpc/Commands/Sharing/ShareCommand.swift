// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import ArgumentParser
internal import BlocktreeClient
internal import Trees

/// `btrpc share`
struct ShareCommand: AsyncParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "share",
    abstract: "Share folders with people of the domain, and make links for outsiders.",
    discussion: """
      EXAMPLES:
        btrpc share add /team /ann /bob
        btrpc share list
        btrpc share remove /team /bob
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
    abstract: "Let people work on everything in a folder, and close it to all others.",
    discussion: """
      The share covers existing files, new ones, and those moved in, whatever their owners and modes are. The command \
      names the people who can read besides, such as holders of a key above. Run it again to add people, or to change \
      whether a person may write.

      The folder's owner or the owner of / can share it, and becomes its manager. If the folder has files of other \
      owners, only the owner of / can. A shared folder inside another one has only its own members.

      Inside a shared folder, only its manager and the owner of / can share; the command names the people who lose \
      access. Only the owner of / can share a very large folder, or one with credentials or delegated directories.

      EXAMPLES:
        btrpc share add /team /ann /bob
        btrpc share add /team /carl --read-only
        btrpc share add /team /ann --manager
      """)

  @OptionGroup var options: GlobalOptions

  @Flag(help: "Let these people read, but not write.")
  var readOnly: Bool = false

  @Flag(help: "Make this person the manager, and the former manager a writer. Only for the owner of /.")
  var manager: Bool = false

  @Argument(help: "An existing directory.", completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath

  @Argument(help: "People, such as /ann.", completion: RemotePath.completion, transform: RemotePath.parse)
  var people: [RemotePath]

  func validate() throws {
    guard !self.manager || self.people.count == 1 && !self.readOnly else {
      throw ValidationError("With --manager, name one person, and leave out --read-only.")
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
    abstract: "Remove people from a shared folder.",
    discussion: """
      They lose access within seconds, also to files that they made or have open. The command warns about access \
      that remains, such as a grant on a single file. Without members, the folder stays closed to all but its manager.

      The owner of / can also remove the manager, and then becomes the manager.

      EXAMPLES:
        btrpc share remove /team /bob
      """)

  @OptionGroup var options: GlobalOptions

  @Argument(help: "A shared folder.", completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath

  @Argument(help: "Members, such as /ann.", completion: RemotePath.completion, transform: RemotePath.parse)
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
      Owners and modes decide again. Inside another shared folder, that share decides instead.

      Other people would reach the files that they own. So a folder with such files becomes an automatic share, which \
      is open only to you.

      EXAMPLES:
        btrpc share end /team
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
