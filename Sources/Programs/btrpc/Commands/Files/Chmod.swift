// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import Trees
internal import ArgumentParser
internal import BlocktreeClient

/// `btrpc chmod`
struct Chmod: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "chmod",
    abstract: "Change the permissions of files.",
    discussion: """
      EXAMPLES:
        btrpc chmod 0600 /home/ann/diary.txt
        btrpc chmod -R go-rwx /home/ann/private

      Modes work as in GNU chmod, without a umask. Put -- before a mode that begins with a dash. In a private domain, \
      a mode alone opens nothing to other users.

      See docs/sharing.md#permissions.
      """)

  @OptionGroup var options: GlobalOptions

  @Flag(name: .customShort("R"), help: "Change directories and all that is in them.")
  var recursive = false

  @Argument(help: "The new mode.")
  var mode: ModeExpression

  @Argument(help: "Files and directories.", completion: RemotePath.completion, transform: RemotePath.parse)
  var paths: [RemotePath]

  func run(_ client: Client) async throws {
    let mode = self.mode
    try await AttributeChange(options: self.options, recursive: self.recursive).run(client, self.paths) {
      AttributeChanges(mode: mode.applied(to: $0.mode, isDirectory: $0.type == .directory))
    }
    let opens: Bool = mode.applied(to: FileMode(rawValue: 0), isDirectory: false).rawValue & 0o066 != 0
    // Each check costs a call, and a long list usually names files of one directory.
    for path in self.paths.prefix(8).map(\.text) {
      for warning in await AccessAdvice(client).afterModeChange(path, opens: opens) {
        CommandOutput.printNote(warning.description, about: path)
      }
    }
  }
}

/// `btrpc chown`
struct Chown: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "chown",
    abstract: "Change the owners and groups of files.",
    discussion: """
      EXAMPLES:
        btrpc chown /people/bob /projects/x
        btrpc chown -R /people/bob:/teams/x /projects/x
        btrpc chown :/teams/x /projects/x

      Owners and groups are paths. Only the owner of / can change a file's owner.

      See docs/sharing.md#permissions.
      """)

  @OptionGroup var options: GlobalOptions

  @Flag(name: .customShort("R"), help: "Change directories and all that is in them.")
  var recursive = false

  @Argument(help: ArgumentHelp("The new owner, group, or both.", valueName: "owner:group"))
  var ownership: Ownership

  @Argument(help: "Files and directories.", completion: RemotePath.completion, transform: RemotePath.parse)
  var paths: [RemotePath]

  func run(_ client: Client) async throws {
    let changes = AttributeChanges(owner: self.ownership.owner, group: self.ownership.group)
    try await AttributeChange(options: self.options, recursive: self.recursive).run(client, self.paths) {
      _ in changes
    }
    if let owner = self.ownership.owner, let warning = await AccessAdvice(client).afterOwnerChange(to: owner) {
      CommandOutput.printNote(warning)
    }
  }
}

/// Parses `/owner`, `/owner:/group` or `:/group`. A colon separates the two only if a
/// slash follows, so paths may contain colons.
struct Ownership: ExpressibleByArgument, Hashable, Sendable {
  var owner: String?
  var group: String?

  init?(argument: String) {
    if argument.hasPrefix(":/") {
      self.group = String(argument.dropFirst())
    } else if argument.hasPrefix("/"), let separator = argument.firstRange(of: ":/") {
      self.owner = String(argument[..<separator.lowerBound])
      self.group = String(argument[argument.index(after: separator.lowerBound)...])
    } else if argument.hasPrefix("/") {
      self.owner = argument
    } else {
      return nil
    }
  }
}

/// Sets the attributes of files, and with `recursive` also of everything below them.
struct AttributeChange {
  let options: GlobalOptions
  let recursive: Bool

  func run(
    _ client: Client, _ paths: [RemotePath], _ changes: @escaping @Sendable (FileInfo) -> AttributeChanges
  ) async throws {
    var array = JSONArrayWriter()
    let hasFailed = LatchingFlag()
    try await ContinueOnError.change(paths, client) { target -> FileInfo in
      let path: RemotePath = target.path
      let info: FileInfo = try await withErrorPath(path.text) {
        if let known = try target.lookup?.get(), known.type != .symbolicLink { return known }
        return try await client.stat(path.text)
      }
      if self.recursive, info.type == .directory { try await self.changeBelow(path, info, client, changes, hasFailed) }
      // Change the directory itself last: the change may remove permissions that the rest needs.
      return try await withErrorPath(path.text) {
        // The changes of a group must arrive together to share a commit.
        var sender: Client = client
        sender.batchesOperations = target.isInGroup
        return try await sender.setAttributes(path.text, changes(info))
      }
    } finish: { path, changed in
      if self.options.json { try array.append(FileJSON(path: path.text, info: changed)) }
    }
    if self.options.json { try array.finish() }
    if hasFailed.isSet { throw ExitCode.failure }
  }

  /// Changes everything in a directory. Sets `hasFailed` if a file could not be changed, which was reported.
  private func changeBelow(
    _ path: RemotePath, _ info: FileInfo?, _ client: Client,
    _ changes: @escaping @Sendable (FileInfo) -> AttributeChanges, _ hasFailed: LatchingFlag
  ) async throws {
    try await TreeWalk.depthFirst(from: (path: path, info: info, entries: [DirectoryEntry]())) { item in
      let isListed = try await ContinueOnError.perform(item.path) {
        // Owners who have removed their own permission to list a directory must first get it back.
        if let info = item.info, let mode = changes(info).mode, mode.rawValue & ~info.mode.rawValue & 0o500 != 0 {
          try await client.setAttributes(item.path.text, changes(info))
        }
        for try await entry in client.list(item.path.text, includesInfo: true) { item.entries.append(entry) }
      }
      if !isListed { hasFailed.set() }
      return item.entries.filter { $0.type == .directory }.map { (item.path.appending($0.name), $0.info, []) }
    } leave: { (item, _: [Void]) in
      // Skip symbolic links, as elsewhere: their targets may be anywhere.
      try await Parallel.forEach(item.entries.filter { $0.type != .symbolicLink }, limit: 64) { entry in
        let path = item.path.appending(entry.name)
        let isChanged = try await ContinueOnError.perform(path) {
          let info = if let known = entry.info { known } else { try await client.stat(path.text, followsLink: false) }
          try await client.setAttributes(path.text, changes(info), followsLink: false)
        }
        if !isChanged { hasFailed.set() }
      }
    }
  }
}
