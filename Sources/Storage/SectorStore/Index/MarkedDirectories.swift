// SPDX-License-Identifier: Apache-2.0

internal import Support

/// The directories that one walk from the top must enter: the marked ones, and those above them.
///
/// Applying an entry marks the directories that it changes, so the writers need not know about marks. The marks belong
/// to this copy of the store, and survive an orderly close. Otherwise, all directories with contents are marked again.
package struct MarkedDirectories: Sendable {
  private let live: LiveState
  private let appliedIndex: LogIndex
  private var inodes: Set<UInt64>
  private var entersAll: Bool = false
  /// False if the directories above a marked one are unknown, because its record is damaged.
  package private(set) var isComplete: Bool = true

  /// The most records that one job of a reader thread reads.
  private static let batchCountMax: Int = 256

  /// The time that a call may spend on finding the directories, well within a client's timeout.
  package static let timeInCallMax: Duration = .seconds(5)

  /// - Parameter limit: if finding the directories takes longer, or the task is cancelled, the walk must enter all.
  ///   After a crash, that can save reading every directory of the store in advance.
  package init(_ store: SectorStore, within limit: Duration? = nil) async throws(StoreError) {
    let start: ContinuousClock.Instant = .now
    let live: LiveState = store.live
    if !live.state.withLock({ $0.directoryMarks.isComplete }) {
      try await store.runOnReaderThread { () throws(StoreError) in try Self.markAll(live) }
    }
    let (marks, index) = live.state.withLock { ($0.directoryMarks, $0.appliedIndex) }
    var unread: [UInt64] = marks.lastChanges.keys.sorted()
    self.live = live
    self.appliedIndex = index
    self.inodes = Set(unread)
    while !unread.isEmpty {
      if Task.isCancelled || limit.map({ start + $0 <= .now }) == true {
        self.entersAll = true
        return
      }
      let batch: [UInt64] = unread.suffix(Self.batchCountMax)
      unread.removeLast(batch.count)
      let parents: [[UInt64]?] = try await store.runOnReaderThread { () throws(StoreError) in
        // A directory with a damaged record cannot be entered. It stays marked.
        batch.map { inode -> [UInt64]? in
          do { return try live.record(inode)?.parents ?? [] } catch { return nil }
        }
      }
      if parents.contains(nil) { self.isComplete = false }
      for parent in parents.flatMap({ $0 ?? [] }) where self.inodes.insert(parent).inserted { unread.append(parent) }
    }
  }

  private static func markAll(_ live: LiveState) throws(StoreError) {
    // Read the layers first: a layer that is written to the index meanwhile is then found there.
    let recent: [UInt64] = live.state.withLock { state in
      state.directoryMarks.isTracking = true
      return Array(state.active.children.keys) + (state.frozen?.children ?? [:]).keys
    }
    let all: [UInt64] = try recent + live.index.parentInodes()
    live.state.withLock { $0.directoryMarks.complete(with: all) }
  }

  package func mustEnter(_ inode: UInt64) -> Bool { self.entersAll || self.inodes.contains(inode) }

  /// Lets later walks skip a directory, unless it has changed since this walk began.
  package func unmark(_ inode: UInt64) {
    self.live.state.withLock { $0.directoryMarks.unmark(inode, unlessChangedAfter: self.appliedIndex) }
  }
}
