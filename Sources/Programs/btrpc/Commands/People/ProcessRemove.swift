// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import ArgumentParser
internal import BlocktreeClient
internal import BlocktreeSchema
internal import Support
internal import Trees
internal import Trust

/// `btrpc node remove`
struct ProcessRemove: ClientCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "remove",
    abstract: "Remove a node from the domain.",
    discussion: """
      EXAMPLES:
        btrpc node remove /node2
        btrpc node remove /node2 --keys-only

      The node is locked out, and all files that it could read are encrypted again in the background. \
      See docs/clusters.md#remove-or-replace-a-node.
      """,
    aliases: ["rm"])

  @OptionGroup var options: GlobalOptions

  @Flag(help: "For a trusted machine: do not encrypt existing data again.")
  var keysOnly: Bool = false

  @Flag(help: "Do not ask the node's site, which can lose its quorum or its only copy.")
  var force: Bool = false

  @Argument(
    help: "The path of the node's credential.", completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath

  private struct Removed: Encodable {
    let path: String
    let keysOnly: Bool
    /// The most bytes of contents that the directory's cluster encrypts again; nil if unknown.
    let rewriteBytes: UInt64?
  }

  private static let absenceMillisecondsMin: UInt64 = 1_000

  /// The other members that are away, and have not confirmed the last change of members. Only a leader reports them.
  private func outdatedMembers(_ client: Client, of directory: String) async throws -> [String] {
    guard let status = try await client.cluster(serving: directory).leaderStatus() else { return [] }
    let others: [Blocktree_V1_ClusterMember] = status.members.filter { $0.process != self.path.pathInDomain }
    guard others.count < status.members.count else { return [] }
    return others.filter { (member: Blocktree_V1_ClusterMember) -> Bool in
      member.progress.silenceMs >= Self.absenceMillisecondsMin && member.progress.matchIndex < status.membershipIndex
    }.map(\.process)
  }

  /// Asks the cluster above first, so that a stolen node cannot hide its credential.
  private func credential(_ client: Client) async throws -> VerifiedCredentialFile {
    var file: VerifiedCredentialFile?
    do { file = try await client.credentialFromAbove(at: self.path.text) } catch let error as BlocktreeError {
      guard error.isRefusal else { throw error }
    }
    if file == nil {
      let info: FileInfo = try await client.stat(self.path.text, followsLink: false)
      if info.type == .credential { file = try await client.storedCredential(info.id, at: self.path.text) }
    }
    guard let file, file.credential.kind == .process else {
      throw CommandFailure("\(self.path): this is not the credential of a node or program; see 'btrpc node list'")
    }
    return file
  }

  func run(_ client: Client) async throws {
    let path: String = self.path.pathInDomain
    let directory: String = self.path.parent?.text ?? "/"
    let outdated: [String]? = try? await withTimeout(.seconds(2)) {
      try await self.outdatedMembers(client, of: directory)
    }
    let removed: Removed = try await withErrorPath(self.path.text) {
      let file: VerifiedCredentialFile = try await self.credential(client)
      // The directory's cluster may be lost. That must not delay the removal for long.
      let used: UInt64? = try? await withTimeout(.seconds(2)) {
        try await client.statFilesystem(directory).usedByteCount
      }
      var isRevoked: Bool = false
      do {
        isRevoked = try await client.removeCredential(self.path.text, keysOnly: self.keysOnly, force: self.force)
      } catch var error as BlocktreeError where !error.isRefusal {
        let asksSite: Bool = !self.force && file.services.contains(.sector) && file.credential.path.depth > 1
        error.explanation = Explanation(
          "\(ErrorText.explanation(of: error).fact); the node may not be locked out",
          remedy: "run the command again" + (asksSite ? "; if the node's site is down, see --force" : ""))
        throw error
      }
      if !isRevoked, file.claims.namesNodeService {
        CommandOutput.printNote(
          "it is removed, but clients still accept its key; run 'btrpc node revoke' with a profile that has an "
            + "intermediate CA", about: path)
      }
      return Removed(path: path, keysOnly: self.keysOnly, rewriteBytes: self.keysOnly ? 0 : used)
    }
    await self.options.updateProfile { try Profile.removeUnlessOnlyProcess(at: path, in: $0) }
    for member in outdated ?? [] {
      CommandOutput.printNote(
        "it is away, and may not know the newer members; start it now, because it can catch up and vote only "
          + "while a member that it knows is running", about: member)
    }
    if self.options.json { return try JSONOutput.print(removed) }
    let amount: String = removed.rewriteBytes.map { ": up to \(Format.size($0))B in its cluster" } ?? ""
    CommandOutput.printNote(
      removed.keysOnly
        ? "its keys still open existing data; 'btrpc rekey \(directory)' encrypts that again"
        : "the data that it had keys for will be encrypted again\(amount)", about: path)
  }
}
