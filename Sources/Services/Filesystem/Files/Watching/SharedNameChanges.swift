// SPDX-License-Identifier: Apache-2.0

internal import Inodes
private import Support
internal import Trust

/// The recent changes of names in large watched directories. Each version of a directory is read and compared once,
/// however many watches follow it. The watches check their callers' permissions themselves.
final class SharedNameChanges: Sendable {
  /// The names of one directory, and the steps that led to them.
  private final class History: Sendable {
    let queue: BatchingQueue<Never, Never> = BatchingQueue(batchCountMax: 1)
    let state: Mutex<State> = Mutex(State())
  }

  private struct State {
    var version: Version = .absent
    var names: [PathComponent: WatchedNames.NamedInode] = [:]
    /// Oldest first. Each step ends at the version at which the next begins, and the last at `version`.
    var steps: [(start: Version, changes: WatchedNames.Changes)] = []
  }

  /// The most recently used comes last.
  private let histories: Mutex<[(directory: FileID, history: History)]> = Mutex([])

  /// Smaller directories are cheap enough to read for each watch.
  private static let sectorCountMin: UInt64 = 2
  private static let directoryCountMax: Int = 32
  private static let stepCountMax: Int = 32
  /// The most changes in one step. After more, each watch reads the directory itself.
  private static let changeCountMax: Int = 4_096

  /// How the names in a version of a directory differ from those in an earlier one. Nil if that is unknown.
  ///
  /// - Parameter read: reads the entries of `content`'s version.
  func changes(
    in content: ContentPart, since earlier: Version, read: () async throws(FilesystemError) -> [DirectoryEntry]
  ) async throws(FilesystemError) -> WatchedNames.Changes? {
    guard content.sectorCount >= Self.sectorCountMin else { return nil }
    let history: History = self.history(of: content.fileID)
    return try await history.queue.runExclusively { () async throws(FilesystemError) in
      if history.state.withLock({ $0.version < content.version }) {
        let entries: [DirectoryEntry] = try await read()
        history.state.withLock { Self.advance(&$0, to: entries, at: content.version) }
        self.limitNameCount()
      }
      return history.state.withLock { state in
        // Later steps may show names that the caller is no longer allowed to see.
        guard let first = state.steps.firstIndex(where: { $0.start == earlier }),
          let end = (state.steps.map(\.start) + [state.version]).firstIndex(of: content.version), first < end
        else { return nil }
        return state.steps[first..<end].reduce(into: [:]) { all, step in all.merge(step.changes) { _, new in new } }
      }
    }
  }

  func removeAll() { self.histories.withLock { $0 = [] } }

  private static func advance(_ state: inout State, to entries: [DirectoryEntry], at version: Version) {
    let changes: WatchedNames.Changes = WatchedNames.changes(from: state.names, to: entries)
    let isStep: Bool = state.version != .absent && changes.count <= self.changeCountMax
    state.steps = isStep ? state.steps.suffix(self.stepCountMax - 1) + [(state.version, changes)] : []
    for (name, inode) in changes { state.names[name] = inode }
    state.version = version
  }

  private func history(of directory: FileID) -> History {
    self.histories.withLock { histories in
      let history: History = histories.first { $0.directory == directory }?.history ?? History()
      histories = histories.filter { $0.directory != directory }.suffix(Self.directoryCountMax - 1)
      histories.append((directory, history))
      return history
    }
  }

  /// All histories together have about as many names as one watch may cover.
  private func limitNameCount() {
    self.histories.withLock { histories in
      var count: Int = histories.reduce(0) { $0 + $1.history.state.withLock { $0.names.count } }
      while count > WatchLimits.namesPerWatchMax, histories.count > 1 {
        count -= histories.removeFirst().history.state.withLock { $0.names.count }
      }
    }
  }
}
