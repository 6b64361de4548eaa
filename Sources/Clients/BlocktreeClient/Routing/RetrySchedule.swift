// SPDX-License-Identifier: Apache-2.0

package import Transport

/// Decides whether and when to retry a failed call. The caller supplies the time.
package struct RetrySchedule: Sendable {
  package typealias Instant = AwakeInstant

  /// Pause after the first failure; doubles with each further one.
  package static let initialDelay: Duration = .milliseconds(50)
  package static let maxDelay: Duration = .seconds(2)
  /// The maximum number of attempts of a call without a deadline. An attempt does not count if another process can be
  /// tried at once. Waiting for a connection, a leader, or a directory that is being moved has its own limit.
  package static let attemptsWithoutDeadlineMax = 10
  /// First pause while a cluster has no leader; doubles with each round.
  package static let initialElectionDelay: Duration = .milliseconds(10)
  package static let maxElectionDelay: Duration = .milliseconds(100)
  /// How long a call without a deadline waits for a leader, unless its client has a timeout.
  package static let defaultLeaderWaitTimeout: Duration = .seconds(30)
  /// How long a call without a deadline waits while a directory moves back to the parent cluster.
  package static let defaultDrainWaitTimeout: Duration = .seconds(60)

  /// When the call must have ended; nil for no limit.
  package let deadline: Instant?
  /// Until then, processes that cannot be reached are tried again.
  package private(set) var unreachableRetryEnd: Instant
  private let leaderWaitTimeout: Duration
  private var failureCount = 0
  /// The rounds in which no process was reached, since the last request was sent.
  private var unreachedRoundCount: Int = 0
  private var hasSentInRound: Bool = false
  /// Whether a process has failed in this round in a way that may pass, as during its restart.
  private var hasTransientFailureInRound: Bool = false
  /// Replaces an earlier ``unreachableRetryEnd``, only for this round.
  private var outageEnd: Instant?
  /// When the cluster was first found without a leader.
  private var leaderlessSince: Instant?
  /// When changes were first refused because the directory is being moved.
  private var directoryDrainingSince: Instant?

  /// - Parameters:
  ///   - timeout: for the whole call; nil for a transfer, which has no limit.
  ///   - patience: how long to retry a process that cannot be reached.
  ///   - electionPatience: how long a call without a timeout waits for a leader.
  package init(
    timeout: Duration?, patience: Duration, electionPatience: Duration = Self.defaultLeaderWaitTimeout, now: Instant
  ) {
    self.deadline = timeout.map { now + $0 }
    self.unreachableRetryEnd = now + patience
    self.leaderWaitTimeout = electionPatience
  }

  /// Notes that a process was reached. If it disappears, it gets this much time to come back.
  package mutating func extendUnreachableRetries(_ now: Instant, patience: Duration) {
    self.unreachableRetryEnd = max(self.unreachableRetryEnd, now + patience)
  }

  /// Notes that an address of this round may only be slow or cut off. If no process is reached, the next round begins
  /// soon, unless `end` has passed.
  package mutating func waitForNetwork(until end: Instant) { self.outageEnd = end }

  /// The time left for the next attempt; nil for no limit. Zero or negative after the deadline.
  package func remaining(_ now: Instant) -> Duration? { self.deadline.map { $0 - now } }

  /// The pause before the next attempt; nil if the error is final.
  ///
  /// - Parameters:
  ///   - wasSent: whether the request may have reached a process.
  ///   - isRepeatable: whether the call may be retried in that case.
  ///   - pause: the pause that the search for a process requires.
  package mutating func delay(
    after error: BlocktreeError, wasSent: Bool, isRepeatable: Bool, pause: LeaderSearch.Pause = .outage, now: Instant,
    using random: inout some RandomNumberGenerator
  ) -> Duration? {
    if wasSent { (self.hasSentInRound, self.unreachedRoundCount) = (true, 0) }
    let isRefused: Bool = error.reason == .nodeRefused
    if error.isTransient, !isRefused { self.hasTransientFailureInRound = true }
    // Nothing was sent, and there is another process to try at once.
    if !wasSent, pause == .none { return self.isInTime(now) ? .zero : nil }
    // Waiting does not help if a process does not know the call, but another process may know it. A storage-only node
    // says so at once, while the node beside it restarts.
    if error.isUnknownCall || isRefused {
      let end: Instant = max(self.unreachableRetryEnd, isRefused ? self.outageEnd ?? now : now)
      guard pause != .outage || self.hasTransientFailureInRound && now < end else { return nil }
    } else {
      guard error.isTransient, !wasSent || isRepeatable || error.hadNoEffect else { return nil }
      if wasSent, error.reason != .notLeader { self.leaderlessSince = nil }
    }
    let delay: Duration
    switch pause {
    case .none: delay = .zero
    case .election(let round):
      let since = self.leaderlessSince ?? now
      self.leaderlessSince = since
      if self.deadline == nil, now - since >= self.leaderWaitTimeout { return nil }
      let step = min(Self.initialElectionDelay * (1 << min(max(round, 0), 16)), Self.maxElectionDelay)
      delay = step * Double.random(in: 0.5...1, using: &random)
    case .outage:
      // All processes were tried, and none of them can reach the parent cluster.
      if error.reason == .parentUnreachable { return nil }
      defer { (self.hasSentInRound, self.hasTransientFailureInRound, self.outageEnd) = (false, false, nil) }
      let waitsForNetwork: Bool = self.outageEnd.map { now < $0 } ?? false
      if !wasSent, !waitsForNetwork, now >= self.unreachableRetryEnd { return nil }
      guard self.hasSentInRound else {
        self.unreachedRoundCount += 1
        // A slow dial can succeed at any moment. The pool limits how often an address is dialled.
        let step: Duration = Self.backoff(after: waitsForNetwork ? 1 : self.unreachedRoundCount)
        delay = max(step * Double.random(in: 0.5...1, using: &random), error.retryDelay ?? .zero)
        break
      }
      self.failureCount += 1
      if error.reason == .generationFrozen {
        let since = self.directoryDrainingSince ?? now
        self.directoryDrainingSince = since
        if self.deadline == nil, now - since >= Self.defaultDrainWaitTimeout { return nil }
        // The freeze ends in a moment, and callers are waiting for it: keep the pauses short.
        self.failureCount = min(self.failureCount, 4)
      } else if self.deadline == nil, self.failureCount >= Self.attemptsWithoutDeadlineMax {
        return nil
      }
      let step: Duration = Self.backoff(after: self.failureCount)
      delay = max(step * Double.random(in: 0.5...1, using: &random), error.retryDelay ?? .zero)
    }
    return self.isInTime(now + delay) ? delay : nil
  }

  private static func backoff(after failureCount: Int) -> Duration {
    min(Self.initialDelay * (1 << min(failureCount - 1, 16)), Self.maxDelay)
  }

  private func isInTime(_ instant: Instant) -> Bool { self.deadline.map { instant < $0 } ?? true }
}
