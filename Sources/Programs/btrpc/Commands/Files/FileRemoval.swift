// SPDX-License-Identifier: Apache-2.0

internal import Administration
private import Support
internal import Trees
internal import BlocktreeClient
internal import Trust

/// Removes files and directories, for `btrpc rm`.
struct FileRemoval: Sendable {
  let client: Client
  let options: GlobalOptions
  /// Whether to bypass the trash, and to delete versions and the contents of trashes, too.
  let isPermanent: Bool
  let isVerbose: Bool
  /// Whether the user must confirm the removal of each credential.
  var asksForCredentials: Bool = false

  /// - Returns: also the line of `--verbose` for the path itself, which the caller must print in its turn.
  func remove(
    _ target: PathGroups.Target, directories: TreeRemoval.RemovableDirectories
  ) async throws -> (outcome: TreeRemoval.Outcome, line: String?) {
    let path: RemotePath = target.path
    let lastLine: Mutex<String?> = Mutex(nil)
    let removedCount: Mutex<Int> = Mutex(0)
    let removal: TreeRemoval = TreeRemoval(
      self.client, isPermanent: self.isPermanent,
      removeOne: { step in
        let item: TrashItem? = try await self.removeOne(step)
        if self.isVerbose, !self.options.json {
          let line: String = "removed \(step.path)" + (item.map { ", kept until \(Format.time($0.keptUntil))" } ?? "")
          if step.path == path { lastLine.withLock { $0 = line } } else { try CommandOutput.printLine(line) }
        }
        removedCount.withLock { $0 += 1 }
        return item
      }, report: ContinueOnError.report)
    var isComplete: Bool = false
    defer {
      if !isComplete, !self.options.json, case let count = removedCount.withLock({ $0 }), count > 0 {
        CommandOutput.printNote("the removal is incomplete (\(count) removed)", about: path.text)
      }
    }
    do {
      let outcome: TreeRemoval.Outcome = try await removal.run(path, directories: directories, lookup: target.lookup)
      if case .removed = outcome { isComplete = true }
      return (outcome, lastLine.withLock { $0 })
    } catch let error as TreeRemoval.DelegatedDirectory {
      throw CommandFailure(
        "\(path): nothing was removed, as \(error.path) has a cluster of its own; run 'btrpc node drain "
          + "\(ShellWord.quoted(error.path.text))', and then remove its nodes with 'btrpc node remove'")
    }
  }

  private func removeOne(_ step: TreeRemoval.Step) async throws -> TrashItem? {
    var principal: VerifiedCredential.PrincipalKind?
    var atSite: SiteMemberRemoval?
    if let id = step.credential {
      let holder: CredentialHolder = await self.client.credentialHolder(id, at: step.path.text)
      if self.asksForCredentials,
        try await !TerminalPrompt.confirm("\(holder.fact), and the trash cannot bring it back. Remove it for good?")
      {
        throw BlocktreeError(code: .failedPrecondition, message: "it was not removed")
      }
      // Assume a process if the caller may not know, or the query fails.
      principal = holder.kind ?? .process
      if principal == .process, let file = try await self.credential(id, at: step.path) {
        atSite = try await SiteMemberRemoval(file, self.client)
      }
    }
    var item: TrashItem?
    func remove() async throws {
      item = try await self.trashOrDelete(step.path, step.kind, withContents: step.withContents)
    }
    if let atSite { try await atSite.run(removeCredential: remove) } else { try await remove() }
    await self.warnOrUpdateProfile(principal, at: step.path)
    return item
  }

  /// Throws after an outage, because the credential may belong to a node that its site needs.
  private func credential(_ id: FileID, at path: RemotePath) async throws -> VerifiedCredentialFile? {
    do { return try await self.client.storedCredential(id, at: path.text) } catch let error as BlocktreeError {
      guard error.isRefusal else { throw error }
      return try? await self.client.credentialFromAbove(at: path.text)
    }
  }

  /// - Returns: the item in the trash; nil if the file was deleted.
  private func trashOrDelete(_ path: RemotePath, _ kind: RemovalKind, withContents: Bool) async throws -> TrashItem? {
    if self.isPermanent { return try await self.client.removeWithVersions(path.text, kind) }
    do {
      return try await self.client.discard(path.text, kind, withContents: withContents)
    } catch let error as BlocktreeError where error.reason == .noSpace {
      throw CommandFailure(
        "\(path): it was not removed, as there is no room for it in the trash; 'btrpc rm --permanent' removes it for "
          + "good")
    }
  }

  /// After a credential file was removed, warns that the next user with this path inherits the files, or removes the
  /// process from the profile.
  private func warnOrUpdateProfile(_ principal: VerifiedCredential.PrincipalKind?, at path: RemotePath) async {
    switch principal {
    case nil: break
    case .user:
      CommandOutput.printError(
        Terminal.escaped(
          "btrpc: \(path): its files and permissions stay with the path, and the next user with this path inherits "
            + "them; see 'btrpc user add --help'"))
    case .process:
      // Remove the process from the profile, so that clients no longer connect to it first.
      await self.options.updateProfile { try Profile.removeUnlessOnlyProcess(at: path.pathInDomain, in: $0) }
    }
  }

}
