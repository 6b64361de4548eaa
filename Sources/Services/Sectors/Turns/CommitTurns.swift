// SPDX-License-Identifier: Apache-2.0

internal import Inodes
private import Support
internal import Trust

/// Delays commits as the ``TurnTable`` decides. Without it, the leader's own filesystem service would win nearly every
/// conflict. Turns change only the order of commits, so they are not stored.
final class CommitTurns: Sendable {
  private let table: Mutex<TurnTable> = Mutex(TurnTable())

  private static let pollInterval: Duration = .milliseconds(1)

  /// Waits for at most one turn of another process.
  func wait(toPerform commits: [Commit], by process: TreePath) async {
    let turn: TurnTable.Turn? = self.table.withLock { table in
      if table.isEmpty { return nil }
      return table.blockingTurn(
        for: process, written: commits.flatMap(Self.written), concerned: commits.flatMap(Self.concerned), at: .now)
    }
    guard let turn else { return }
    while !Task.isCancelled, !self.table.withLock({ $0.isOver(turn, at: .now) }) {
      try? await Task.sleep(for: Self.pollInterval)
    }
  }

  /// Gives turns only to a filesystem service at or above the inode. Other callers must not be able to delay writers.
  func note(
    _ outcomes: [Result<CommitSuccess, SectorError>], of commits: [Commit], by committer: VerifiedCredential,
    in core: SectorCluster
  ) async {
    for (commit, outcome) in zip(commits, outcomes) {
      guard case .failure(.conflict(let file, let version)) = outcome else {
        self.table.withLock { table in
          if !table.isEmpty { table.noteEnd(ofCommitBy: committer.path, concerning: Self.concerned(commit), at: .now) }
        }
        continue
      }
      guard version != .absent, let directory = core.roles.filesystemServiceDirectory(of: committer),
        (try? await core.isAtOrAbove(directory, [file], .init(term: 0))) == true
      else { continue }
      self.table.withLock { $0.noteConflict(of: committer.path, on: file, at: .now) }
    }
  }

  private static func written(_ commit: Commit) -> [FileID] { commit.records.map(\.fileID) + commit.removals }
  private static func concerned(_ commit: Commit) -> [FileID] { self.written(commit) + commit.conditions.map(\.fileID) }
}
