// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import Trees
internal import ArgumentParser
internal import BlocktreeClient

/// `btrpc quota`
struct QuotaCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "quota",
    abstract: "Limit the space that a directory or a user can use.",
    discussion: """
      EXAMPLES:
        btrpc quota set /home/ann 50G
        btrpc quota list

      Only the owner of / or of the cluster's directory can set and list quotas. Other users run 'btrpc df'.

      See docs/quotas.md.
      """,
    subcommands: [QuotaSet.self, QuotaList.self])
}

/// `btrpc quota set`
struct QuotaSet: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "set",
    abstract: "Set or remove the quota of a directory or a user.",
    discussion: """
      EXAMPLES:
        btrpc quota set /home/ann 50G
        btrpc quota set --owner /ann 200G
        btrpc quota set /home/ann off

      The command waits until the existing files are counted, which can take minutes.

      See docs/quotas.md.
      """)

  @OptionGroup var options: GlobalOptions

  @Flag(help: "Limit all files of the user or program at the path, instead of a directory.")
  var owner = false

  @OptionGroup var scope: ClusterScope

  @Argument(
    help: ArgumentHelp("The directory, or the user with --owner.", valueName: "directory"),
    completion: RemotePath.completion, transform: RemotePath.parse)
  var target: RemotePath

  @Argument(help: "A size, such as 50G or 1.5TiB; or off.", transform: SpaceSize.parse)
  var size: SpaceSize

  func validate() throws {
    guard self.owner || self.scope.path == nil else {
      throw ValidationError("--path is only for --owner: a directory's limit belongs to the cluster that stores it.")
    }
  }

  private func requireCredential(_ client: Client) async throws {
    // The limit of a removed person still applies to colleagues who append to that person's files.
    let limits: [SpaceLimit]? = try? await self.scope.cluster(client).spaceLimits()
    if limits?.contains(where: { $0.scope == .owner(self.target.pathInDomain) }) == true { return }
    let info = try await withErrorPath(self.target.text) { try await client.stat(self.target.text) }
    guard info.type == .credential else {
      throw CommandFailure("\(self.target): nothing was changed: this is not a user or program")
    }
    do {
      if try await Devices(client).actsInOwnName(self.target.text) { return }
    } catch let error as BlocktreeError where error.reason == .permissionDenied {
      // The owner of a site can also limit people whose credentials are closed to that owner.
      return
    }
    throw CommandFailure(
      "\(self.target): nothing was changed: devices and symbolic links own no files; name the user instead")
  }

  private struct Limit: Encodable {
    var path: String
    var isOwner: Bool
    /// Nil if the limit was removed.
    var limitBytes: UInt64?
  }

  func run(_ client: Client) async throws {
    // With a typing error, the real user would have no limit.
    if self.owner, self.size.byteCount != nil { try await self.requireCredential(client) }
    let path = self.target.text
    if !self.owner, (try? await client.stat(path))?.type == .credential {
      throw CommandFailure("\(path): nothing was changed: this is not a directory; for a user's quota, add --owner")
    }
    do {
      if self.owner {
        let cluster = try await self.scope.cluster(client)
        try await cluster.setSpaceLimit(ofOwner: path, to: self.size.byteCount)
        try await self.waitForCounting(cluster)
      } else if let byteCount = self.size.byteCount {
        try await self.setDirectoryLimit(byteCount, client)
      } else {
        try await self.removeDirectoryLimit(client)
      }
    } catch let error as BlocktreeError {
      throw Self.explained(error, path)
    }
    if self.options.json {
      try JSONOutput.print(Limit(path: path, isOwner: self.owner, limitBytes: self.size.byteCount))
    }
  }

  private func setDirectoryLimit(_ byteCount: UInt64, _ client: Client) async throws {
    let info: FileInfo = try await client.stat(self.target.text)
    let stored = DirectoryLimits(client: client, path: self.target, id: info.id)
    guard info.servedByGeneration != nil else { return try await stored.set(byteCount) }
    let cluster: ClusterClient = try await client.cluster(serving: self.target.text)
    try await cluster.setSpaceLimit(below: self.target.text, to: byteCount)
    try await self.waitForCounting(cluster)
    // The parent cluster keeps a limit from before the delegation, which applies to all files again after a drain.
    if (try? await stored.ownLimit()) != nil { try await stored.set(byteCount) }
  }

  private func waitForCounting(_ cluster: ClusterClient) async throws {
    while self.size.byteCount != nil, try await cluster.spaceLimits().contains(where: \.isCounting) {
      try await Task.sleep(for: .milliseconds(100))
    }
  }

  /// Removes the limit of the directory from all clusters at or above it.
  ///
  /// If the directory, or one above it, got processes of its own since, a cluster further up still lists the limit.
  private func removeDirectoryLimit(_ client: Client) async throws {
    var firstFailure: BlocktreeError?
    var isDone = false
    var next: RemotePath? = self.target
    while let place = next {
      next = place.parent
      // A drained directory may still contain the processes of its retired cluster, which accepts no changes.
      if next != nil, let info = try? await client.stat(place.text), info.servedByGeneration == nil { continue }
      do {
        try await client.cluster(serving: place.text).setSpaceLimit(below: self.target.text, to: nil)
        isDone = true
      } catch let error as BlocktreeError
        where [.notFound, .notDirectory, .wrongGeneration, .permissionDenied].contains(error.reason)
      {
        firstFailure = firstFailure ?? error
      }
    }
    if !isDone, let firstFailure { throw firstFailure }
  }

  /// An error that says what to do after a refusal.
  static func explained(_ error: BlocktreeError, _ path: String) -> any Error {
    if error.reason == .wrongGeneration {
      return CommandFailure(
        "\(path): nothing was changed: this directory existed before the nodes that serve it; limit the directory "
          + "that contains these nodes")
    }
    return PathFailure(path: path, error: error)
  }
}

/// `btrpc quota list`
struct QuotaList: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "list",
    abstract: "List all quotas of a cluster.",
    discussion: """
      EXAMPLES:
        btrpc quota list
        btrpc quota list --path /site-b
        btrpc --json quota list | jq '.[] | select(.usedBytes > .limitBytes)'
      """)

  @OptionGroup var options: GlobalOptions

  @OptionGroup var scope: ClusterScope

  func run(_ client: Client) async throws {
    let limits = try await self.scope.cluster(client).spaceLimits()
    if self.options.json { return try JSONOutput.print(limits.map(SpaceLimitJSON.init)) }
    if limits.isEmpty { return try CommandOutput.printLine("there are no limits") }
    for line in SpaceLimitJSON.table(limits) { try CommandOutput.printLine(line) }
  }
}

/// A number of bytes as an argument, or none.
struct SpaceSize: Hashable, Sendable {
  /// Nil for `off`.
  let byteCount: UInt64?

  static func parse(_ text: String) throws -> SpaceSize {
    SpaceSize(byteCount: text == "off" ? nil : try SizeArgument.parse(text, in: 1...UInt64(Int64.max)))
  }
}
