// SPDX-License-Identifier: Apache-2.0

internal import Raft

/// Limits how often a storage-only leader hands over to each voter. A transfer blocks writes, and a voter with a
/// damaged or full disk gives leadership back.
struct HandoverBackoff {
  private struct Attempt {
    /// Identifies the run of the voter's process.
    let run: UInt64
    let time: ContinuousClock.Instant
    let pause: Duration
  }

  private static let firstPause: Duration = .seconds(2)
  private static let pauseMax: Duration = .seconds(3_600)

  private var attempts: [MemberID: Attempt] = [:]

  /// Returns whether to hand over to a voter now, and counts that as an attempt.
  ///
  /// - Parameter run: the present run of the voter's process. A restart may have repaired it, so it resets the delay.
  mutating func beginAttempt(to voter: MemberID, run: UInt64, at now: ContinuousClock.Instant) -> Bool {
    self.attempts = self.attempts.filter { now < $0.value.time + $0.value.pause + Self.pauseMax }
    var pause: Duration = Self.firstPause
    if let last = self.attempts[voter], last.run == run {
      guard now >= last.time + last.pause else { return false }
      pause = min(last.pause * 4, Self.pauseMax)
    }
    self.attempts[voter] = Attempt(run: run, time: now, pause: pause)
    return true
  }
}
