// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
private import Support

/// Tells the filesystem service of this process which inodes have changed, but not their names or contents.
///
/// Every member fills its own feed from the same log. So a client can continue a watch at another member.
package final class ChangeFeed: Sendable {
  /// All changes in a range of log entries.
  package struct Batch: Hashable, Sendable {
    package let changes: [InodeChange]
    /// The index of the last entry in the range.
    package let lastIndex: UInt64
  }

  private struct State {
    var history: ChangeHistory
    /// The listeners to wake after the next entry. Listeners that are still busy with earlier changes are not included,
    /// so that applying an entry costs little.
    var waiting: [ObjectIdentifier: ChangeListener] = [:]
  }

  /// The number of changes to remember. With the older ones that wait for removal, they need up to 13 MB.
  private static let historyCountMax = 1 << 18

  /// The cluster's incarnation. A recovery begins a new one, in which a log index can mean another entry.
  package let incarnation: UInt64
  private let state: Mutex<State>

  init(incarnation: UInt64, after index: UInt64) {
    self.incarnation = incarnation
    self.state = Mutex(State(history: ChangeHistory(after: index, countMax: Self.historyCountMax)))
  }

  /// Adds entries that were applied.
  func append(_ entries: [AppliedEntry]) {
    let woken = self.state.withLock { state in
      for entry in entries {
        state.history.append(
          entry.records.lazy.map { change in
            switch change {
            case .put(let record): InodeChange(InodeNumber(record.inode), Version(record.version))
            case .remove(let inode): InodeChange(InodeNumber(inode), .absent)
            }
          }, at: entry.index.rawValue)
      }
      defer { state.waiting = [:] }
      return state.waiting
    }
    for listener in woken.values { listener.wakeUp.yield() }
  }

  /// The last applied log index.
  package var lastIndex: UInt64 { self.state.withLock { $0.history.lastIndex } }

  /// All changes after a log index. Nil if some of them are no longer known, or if this member has not applied the
  /// entry with this index.
  package func changes(after index: UInt64) -> Batch? {
    self.state.withLock { state in
      guard index <= state.history.lastIndex, let changes = state.history.changes(after: index) else { return nil }
      return Batch(changes: changes, lastIndex: state.history.lastIndex)
    }
  }

  /// Wakes a listener once, after the next entry was applied. Call this again each time before reading the changes.
  package func wakeOnNextChange(_ listener: ChangeListener) {
    self.state.withLock { $0.waiting[ObjectIdentifier(listener)] = listener }
  }

  /// Removes a listener, so that it is not woken.
  package func remove(_ listener: ChangeListener) {
    _ = self.state.withLock { $0.waiting.removeValue(forKey: ObjectIdentifier(listener)) }
  }
}

/// Wakes a task when entries were applied.
package final class ChangeListener: Sendable {
  fileprivate let wakeUp: AsyncStream<Void>.Continuation

  package init(_ wakeUp: AsyncStream<Void>.Continuation) { self.wakeUp = wakeUp }
}
