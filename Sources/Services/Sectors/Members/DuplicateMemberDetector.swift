// SPDX-License-Identifier: Apache-2.0

internal import Raft

/// Distinguishes a restarted member from two processes that run as the same member with copies of one store.
///
/// After a restart, the former run sends nothing more. Only messages that were already on their way can still arrive,
/// and a network that was cut may deliver them much later. So if both runs of a member are heard from for a while after
/// the second one has appeared, two processes are running. The one that started later is refused from then on.
struct DuplicateMemberDetector: Sendable {
  private struct Run: Sendable {
    let number: UInt64
    /// Since when the run has been heard from without a pause while both runs are known; nil if it was not.
    var firstHeard: ContinuousClock.Instant?
    var lastHeard: ContinuousClock.Instant
    /// How often the run was heard from again after a pause, while both runs are known.
    var pauseCount = 0

    mutating func hear(at now: ContinuousClock.Instant) {
      if self.firstHeard != nil, now - self.lastHeard > DuplicateMemberDetector.runActivityTimeout {
        self.pauseCount += 1
        self.firstHeard = nil
      }
      self.firstHeard = self.firstHeard ?? now
      self.lastHeard = now
    }
  }

  private struct RecentRuns: Sendable {
    /// At most two: the most recently heard ones.
    var runs: [Run] = []
    var refused: UInt64?

    mutating func acceptsUnlessLaterDuplicate(_ number: UInt64, at now: ContinuousClock.Instant) -> Bool {
      if number == self.refused { return false }
      if let index = self.runs.firstIndex(where: { $0.number == number }) {
        self.runs[index].hear(at: now)
      } else {
        if self.runs.count == 2 {
          self.runs.remove(at: self.runs[0].lastHeard <= self.runs[1].lastHeard ? 0 : 1)
        }
        // Earlier messages of the other run say nothing about whether it still runs.
        for index in self.runs.indices { (self.runs[index].firstHeard, self.runs[index].pauseCount) = (nil, 0) }
        self.runs.append(.init(number: number, firstHeard: now, lastHeard: now))
      }
      guard self.runs.count == 2,
        self.runs.allSatisfy({ run in
          let isSteady = run.firstHeard.map { run.lastHeard - $0 >= DuplicateMemberDetector.observationTime } ?? false
          return (isSteady || run.pauseCount > DuplicateMemberDetector.latePauseCountMax)
            && now - run.lastHeard <= DuplicateMemberDetector.runActivityTimeout
        }),
        let later = self.runs.map(\.number).max()
      else { return true }
      self.refused = later
      self.runs.removeAll { $0.number == later }
      return number != later
    }
  }

  /// For how long both runs must be heard from before they count as two processes. The last messages on a stream of an
  /// ended process arrive within a shorter time.
  static let observationTime = Duration.seconds(3)
  /// Each stream of an ended process can deliver its last messages at another time. A run that is heard from after more
  /// pauses than this still runs, and sends rarely.
  static let latePauseCountMax = MessagePriority.allCases.count
  /// A run heard from within this time is considered to be running.
  static let runActivityTimeout = Duration.seconds(2)
  /// More members than a cluster can have. Beyond this, all entries are dropped.
  private static let memberCountMax = 256

  private var entries: [MemberID: RecentRuns] = [:]

  /// Records a message from a member.
  ///
  /// - Parameter run: the sender's run.
  /// - Returns: whether to accept the message.
  mutating func acceptsUnlessLaterDuplicate(_ run: UInt64, of member: MemberID, at now: ContinuousClock.Instant) -> Bool
  {
    if self.entries.count >= Self.memberCountMax, self.entries[member] == nil { self.entries = [:] }
    return self.entries[member, default: RecentRuns()].acceptsUnlessLaterDuplicate(run, at: now)
  }
}
