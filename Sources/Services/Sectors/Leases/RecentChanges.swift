// SPDX-License-Identifier: Apache-2.0

internal import Inodes

/// The cached data that commits are changing, or have changed a moment ago.
///
/// A read that overlaps with a change may return the former data, which the change will not recall. So such data gets
/// no lease.
struct RecentChanges: Sendable {
  typealias Instant = ContinuousClock.Instant

  private struct History: Sendable {
    /// The origins of the unfinished changes.
    var unfinished: [LeaseHolderID?] = []
    /// The directories whose holders the last change has left without the data.
    var directories: [InodeNumber] = []
    /// The origin of that change, and the directories of the last change with another origin.
    var directoriesOrigin: LeaseHolderID?
    var directoriesOfOthers: [InodeNumber] = []
    var lastEnd: Instant?
    var lastOrigin: LeaseHolderID?
    /// When the last change with another origin than `lastOrigin` has ended.
    var lastEndOfOthers: Instant?
  }

  private var histories: [CachedDataChange.Subject: History] = [:]

  mutating func begin(_ change: CachedDataChange) {
    var history: History = self.histories.removeValue(forKey: change.subject) ?? History()
    history.unfinished.append(change.origin)
    if history.directoriesOrigin != change.origin { history.directoriesOfOthers = history.directories }
    (history.directories, history.directoriesOrigin) = (change.directories + change.newDirectories, change.origin)
    self.histories[change.subject] = history
  }

  /// Call this when the change was applied, or never will be.
  mutating func end(_ change: CachedDataChange, at now: Instant) {
    guard var history = self.histories.removeValue(forKey: change.subject) else { return }
    if let index = history.unfinished.firstIndex(of: change.origin) { history.unfinished.remove(at: index) }
    if history.lastOrigin != change.origin { history.lastEndOfOthers = history.lastEnd }
    (history.lastEnd, history.lastOrigin) = (now, change.origin)
    self.histories[change.subject] = history
  }

  /// Whether a change of the data is unfinished, or has ended at or after `start`. The holder's own changes do not
  /// count.
  func hasChange(of subject: CachedDataChange.Subject, since start: Instant, unknownTo holder: LeaseHolderID) -> Bool {
    guard let history = self.histories[subject] else { return false }
    if history.unfinished.contains(where: { $0 != holder }) { return true }
    return (history.lastOrigin == holder ? history.lastEndOfOthers : history.lastEnd).map { $0 >= start } ?? false
  }

  /// Whether the last change of the data has concerned the same directories. It may have been validated before a move.
  /// The holder's own changes do not count.
  func lastChangeHasDirectories(of change: CachedDataChange, unknownTo holder: LeaseHolderID) -> Bool {
    guard let history = self.histories[change.subject] else { return false }
    return (history.directoriesOrigin == holder ? history.directoriesOfOthers : history.directories)
      == change.directories
  }

  mutating func forgetChanges(before start: Instant) {
    self.histories = self.histories.filter { !$0.value.unfinished.isEmpty || $0.value.lastEnd ?? start >= start }
  }
}
