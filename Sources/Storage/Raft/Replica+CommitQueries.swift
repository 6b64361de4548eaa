// SPDX-License-Identifier: Apache-2.0

/// A follower's schedule for asking its leader whether the last entries are committed.
struct CommitQuerySchedule: Sendable {
  /// Nanoseconds before the first query. In a busy cluster, the next append arrives sooner and makes it unnecessary.
  static let firstDelay: UInt64 = 2_000_000

  /// The last entry from the leader. Another entry begins a new schedule.
  let lastIndex: LogIndex
  /// The time of the next query; `never` after the last one.
  private(set) var deadline: Instant
  private var delay = Self.firstDelay

  init(lastIndex: LogIndex, at now: Instant) {
    self.lastIndex = lastIndex
    self.deadline = now.advanced(by: Self.firstDelay)
  }

  /// Doubles the delay. Ends the schedule if the next heartbeat would come sooner than the next query.
  mutating func backOff(at now: Instant, heartbeatInterval: UInt64) {
    guard self.delay < heartbeatInterval / 2 else {
      self.deadline = .never
      return
    }
    self.delay *= 2
    self.deadline = now.advanced(by: self.delay)
  }
}

// A leader sends no message just to announce a commit. So after the last append of a burst, a follower would apply the
// entries only at the next heartbeat. A follower with watchers asks earlier. Its query is a read request without reads:
// leaders of all releases answer it with their commit index.
extension Replica {
  /// Sets whether clients wait for this member to apply new entries. Takes effect with the next flush.
  package mutating func setHasWatchers(_ hasWatchers: Bool) { self.hasWatchers = hasWatchers }

  /// Starts, continues or ends the schedule of queries.
  mutating func queryCommitIfDue(into effects: inout [Effect]) {
    // Wait until the entries are durable here: the leader may need this member's acknowledgement to commit them.
    guard self.hasWatchers, self.role == .follower, let leader = self.leader,
      self.commit < self.matchesLeaderThrough, self.matchesLeaderThrough <= self.writeTracker.persisted
    else {
      self.commitQueries = nil
      return
    }
    guard let schedule = self.commitQueries, schedule.lastIndex == self.matchesLeaderThrough else {
      self.commitQueries = CommitQuerySchedule(lastIndex: self.matchesLeaderThrough, at: self.now)
      return
    }
    guard self.now >= schedule.deadline else { return }
    // The leader may answer before it has committed the entries, so plan another query.
    let interval: UInt64 = self.activeHeartbeatInterval
    self.commitQueries?.backOff(at: self.now, heartbeatInterval: interval)
    if self.readsSentToLeader.isEmpty { self.sendReadRequest(to: leader, into: &effects) }
  }
}
