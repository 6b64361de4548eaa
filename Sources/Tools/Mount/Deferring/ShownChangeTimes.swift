// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// Keeps the `ctime` that recent files had before they were stored, until they really change. Programs such as git
/// take a new `ctime` for an edit.
struct ShownChangeTimes: Sendable {
  /// At least this many files are remembered, and at most twice as many.
  private static let recentCountMax: Int = 40_000

  private var recent: [FileID: (stored: Timestamp, shown: Timestamp)] = [:]
  private var older: [FileID: (stored: Timestamp, shown: Timestamp)] = [:]

  mutating func record(_ deferred: FileInfo, storedAt time: Timestamp) {
    if self.recent.count >= Self.recentCountMax { (self.older, self.recent) = (self.recent, [:]) }
    self.recent[deferred.id] = (time, deferred.changed)
  }

  func time(of info: FileInfo) -> Timestamp {
    guard let times = self.recent[info.id] ?? self.older[info.id] else { return info.changed }
    return times.stored == info.changed ? times.shown : info.changed
  }
}
