// SPDX-License-Identifier: Apache-2.0

/// Counts recent losses of leaders that may still be alive, and failed elections in which other members took part.
///
/// If machines or networks are too slow for the election timeout, the members would elect leaders forever, and do no
/// other work. So with each further loss they wait twice as long, until a leader stays. The first few losses have no
/// effect: after a leader is really gone, the next one is elected without delay.
struct LeadershipInstability: Hashable, Sendable {
  /// Losses that do not extend timeouts.
  static let toleratedLeaderLossCount: UInt64 = 2
  /// Timeouts are at most two to this power times as long.
  static let timeoutDoublingsMax: UInt64 = 4
  /// The number of election timeouts after which one loss is forgotten.
  static let lossLifetimeInTimeouts: UInt64 = 32

  private var leaderLossCount: UInt64 = 0
  /// When the last loss was counted.
  private var lastLossAt = Instant.zero

  /// Counts the loss of a leader, or a failed election.
  mutating func recordLeaderLoss(at now: Instant, _ timing: TimingInNanoseconds) {
    self.leaderLossCount = min(
      self.currentLossCount(at: now, timing) + 1, Self.toleratedLeaderLossCount + Self.timeoutDoublingsMax)
    self.lastLossAt = now
  }

  private func currentLossCount(at now: Instant, _ timing: TimingInNanoseconds) -> UInt64 {
    let passed = now > self.lastLossAt ? now.nanoseconds - self.lastLossAt.nanoseconds : 0
    return self.leaderLossCount
      - min(self.leaderLossCount, passed / timing.electionTimeoutMax / Self.lossLifetimeInTimeouts)
  }

  /// Doubles a timeout for each recent loss of a leader beyond the tolerated ones.
  func extendedTimeout(_ nanoseconds: UInt64, at now: Instant, _ timing: TimingInNanoseconds) -> UInt64 {
    let count = self.currentLossCount(at: now, timing)
    guard count > Self.toleratedLeaderLossCount else { return nanoseconds }
    let (product, overflow) = nanoseconds.multipliedReportingOverflow(by: 1 << (count - Self.toleratedLeaderLossCount))
    return overflow ? .max : product
  }
}
