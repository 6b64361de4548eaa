// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import Trees
internal import ArgumentParser
internal import BlocktreeClient

/// A permission as an argument, such as `r`, `rw` or `rx`.
struct PermissionArgument: ExpressibleByArgument, Hashable, Sendable {
  /// A sum of 4 for read, 2 for write, 1 for execute.
  let bits: UInt8

  init?(argument: String) {
    var bits: UInt8 = 0
    for letter in argument {
      let bit: UInt8 =
        switch letter {
        case "r": 4
        case "w": 2
        case "x": 1
        case "-": 0
        default: 8
        }
      guard bit < 8, bit == 0 || bits & bit == 0 else { return nil }
      bits |= bit
    }
    guard bits > 0 else { return nil }
    self.bits = bits
  }
}

/// `btrpc grant`
struct Grant: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "grant",
    abstract: "Give a user, node or group access to a file or directory.",
    usage: """
      btrpc grant <path> <principal> [--permission <permission>] [--key] [--group]
      btrpc grant <path> --parent
      """,
    discussion: """
      EXAMPLES:
        btrpc grant /projects/x /people/bob --permission rwx
        btrpc grant /handbook / --group
        btrpc grant /projects/x /people/bob --key

      The command sets an entry in the ACL. A directory's key (--key) opens everything below it, whatever the modes \
      say.

      See docs/sharing.md#permissions.
      """)

  @OptionGroup var options: GlobalOptions

  @Option(
    help: ArgumentHelp(
      "One or more of r, w and x (default: r for a file, rx for a directory).", valueName: "permission"))
  var permission: PermissionArgument?

  @Flag(help: "Also give the encryption key.")
  var key = false

  @Flag(help: "The path is a group: a directory that stands for all users and nodes below it.")
  var group = false

  @Flag(name: .customLong("parent"), help: "End the directory's key isolation.")
  var rejoinsParent = false

  @Argument(help: "A file or directory.", completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath

  @Argument(
    help: "The path of a credential, or with --group the path of a directory.", completion: RemotePath.completion,
    transform: RemotePath.parse)
  var principal: RemotePath?

  func validate() throws {
    if self.rejoinsParent {
      guard self.principal == nil, self.permission == nil, !self.key, !self.group else {
        throw ValidationError("--parent takes no user and no other options.")
      }
    } else if self.principal == nil {
      throw ValidationError("Name a user or program, or use --parent.")
    }
    guard !(self.key && self.group) else { throw ValidationError("A group cannot have a key.") }
    if self.key, let permission, permission.bits & 4 == 0 {
      throw ValidationError("With --key, the permission must include r.")
    }
  }

  func run(_ client: Client) async throws {
    let path = self.path.text
    let info = try await withErrorPath(path) {
      guard let principal else { return try await client.setCutOff(path, false) }
      let bits: UInt8
      if let permission {
        bits = permission.bits
      } else {
        bits = try await client.stat(path).type == .directory ? 5 : 4
      }
      let info: FileInfo
      do {
        info = try await client.grant(
          path, to: principal.text, isGroup: self.group, permission: bits, withKey: self.key)
      } catch let error as BlocktreeError where error.reason == .notFound && self.key {
        guard (try? await client.stat(path)) != nil else { throw error }
        throw CommandFailure("\(path): no credential was found at \(principal.text); see 'btrpc user list'")
      }
      let warnings: [Explanation] = await AccessAdvice(client).afterGrant(
        path, to: principal.text, isGroup: self.group, permission: bits)
      for warning in warnings { CommandOutput.printNote(warning.description, about: path) }
      return info
    }
    if self.options.json { try JSONOutput.print(FileJSON(path: path, info: info)) }
  }
}

/// A file, and the background task that its change has started.
struct ChangedFileJSON: Encodable {
  var file: FileJSON
  var task: TaskJSON?
}

/// `btrpc revoke`
struct Revoke: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "revoke",
    abstract: "Take back access to a file or directory, and its key.",
    usage: """
      btrpc revoke <path> <principal> [--group] [--wait]
      btrpc revoke <path> --parent
      """,
    discussion: """
      EXAMPLES:
        btrpc revoke /projects/x /people/bob
        btrpc revoke /projects/x /people/bob --wait

      If the user had the key, the files are encrypted again in the background. After --parent, not even the root key \
      opens the directory.

      See docs/sharing.md#revoke-access.
      """)

  @OptionGroup var options: GlobalOptions

  @Flag(help: "The path is a group (a directory).")
  var group = false

  @Flag(name: .customLong("parent"), help: "Make the directory key-isolated: remove its key from its parent.")
  var cutsOffFromParent = false

  @OptionGroup var taskWaitFlags: TaskWaitFlags

  @Argument(help: "A file or directory.", completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath

  @Argument(
    help: "The path of a credential, even of a removed one, or with --group the path of a directory.",
    completion: RemotePath.completion, transform: RemotePath.parse)
  var principal: RemotePath?

  func validate() throws {
    if self.cutsOffFromParent {
      guard self.principal == nil, !self.group, !self.taskWaitFlags.wait else {
        throw ValidationError("--parent takes no user and no other options.")
      }
    } else if self.principal == nil {
      throw ValidationError("Name a user or program, or use --parent.")
    }
  }

  func run(_ client: Client) async throws {
    let path = self.path.text
    guard let principal else {
      let info = try await Self.explainingLastKeyRefusal(path) { try await client.setCutOff(path, true) }
      if !info.readcaps.contains(client.profile.path ?? "") {
        CommandOutput.printNote(
          "neither your profile nor the root key opens its backups; keep a holder's keys, or use 'btrpc grant --key'",
          about: path)
      }
      if self.options.json { try JSONOutput.print(ChangedFileJSON(file: FileJSON(path: path, info: info))) }
      return
    }
    let advice: AccessAdvice = AccessAdvice(client)
    let before: FileInfo? = await advice.beforeRevoke(path)
    let (info, task) = try await Self.explainingLastKeyRefusal(path) {
      try await client.revoke(path, from: principal.text, isGroup: self.group)
    }
    let warnings: [Explanation] = await advice.afterRevoke(
      path, from: principal.text, isGroup: self.group, before: before)
    for warning in warnings { CommandOutput.printNote(warning.description, about: path) }
    try await self.taskWaitFlags.waitOrReport(task, of: path, client, json: self.options.json) {
      ChangedFileJSON(file: FileJSON(path: path, info: info), task: $0)
    }
  }
}

extension Revoke {
  /// Explains why the change is refused: no principal would have the key, and the data would be lost.
  fileprivate static func explainingLastKeyRefusal<Result>(
    _ path: String, _ body: () async throws -> Result
  ) async throws -> Result {
    do {
      return try await withErrorPath(path, body)
    } catch let failure as PathFailure {
      guard let error = failure.error as? BlocktreeError, error.reason == .invalidRequest,
        let field = error.metadata["field"], field == "principal" || field == "is_cut_off"
      else { throw failure }
      throw CommandFailure(
        "\(path): nothing was changed, as no other user or node has the key, and all data would be "
          + "lost; grant the key first")
    }
  }
}

/// `btrpc rekey`
struct Rekey: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "rekey",
    abstract: "Give a file or directory, and everything below it, new keys.",
    discussion: """
      EXAMPLES:
        btrpc rekey /projects/x --wait

      Use this if a key may have leaked. Users and nodes that were granted the old key get the new one.

      See docs/access-reference.md#keys.
      """)

  @OptionGroup var options: GlobalOptions

  @OptionGroup var taskWaitFlags: TaskWaitFlags

  @Argument(help: "A file or directory.", completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath

  func run(_ client: Client) async throws {
    let path = self.path.text
    let (info, task) = try await withErrorPath(path) { try await client.rekey(path) }
    try await self.taskWaitFlags.waitOrReport(task, of: path, client, json: self.options.json) {
      ChangedFileJSON(file: FileJSON(path: path, info: info), task: $0)
    }
  }
}
