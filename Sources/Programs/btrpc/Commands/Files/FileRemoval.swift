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
        let item: TrashItem? = try await self.trashOrDelete(step.path, step.kind, withContents: step.withContents)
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
      let outcome: TreeRemoval.Outcome = try await removal.run(path, directories: directories)
      if case .removed = outcome { isComplete = true }
      return (outcome, lastLine.withLock { $0 })
    } catch let error as TreeRemoval.DelegatedDirectory {
      throw CommandFailure(
        "\(path): nothing was removed, as \(error.path) has a cluster of its own; run 'btrpc node drain "
          + "\(ShellWord.quoted(error.path.text))', and then remove its nodes with 'btrpc node remove'")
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
}
