// SPDX-License-Identifier: Apache-2.0

internal import Raft

/// Decides which violations of the consensus's rules are logged. A lasting violation is reported with each heartbeat,
/// but logged rarely.
struct ViolationLogFilter {
  /// After this time, the same violation is logged again.
  static let repeatInterval = Duration.seconds(600)

  private var lastLogged: [Violation: ContinuousClock.Instant] = [:]

  mutating func shouldLog(_ violation: Violation, at now: ContinuousClock.Instant) -> Bool {
    if let last = self.lastLogged[violation], now < last + Self.repeatInterval { return false }
    // Bounded by the number of members and kinds.
    self.lastLogged[violation] = now
    return true
  }
}
