// SPDX-License-Identifier: Apache-2.0

internal import SectorStore

/// Decides whether a leader that failed to send a snapshot lets another member lead and send it.
struct DamageHandoverPolicy {
  /// All members may be damaged. They must not pass leadership around all the time.
  static let interval = Duration.seconds(60)

  private var lastHandover: ContinuousClock.Instant?

  /// Returns true if the leader cannot read its own data, at most once in ``interval``.
  mutating func shouldHandOver(after error: any Error, at now: ContinuousClock.Instant) -> Bool {
    guard case .damaged? = error as? StoreError else { return false }
    if let lastHandover, now - lastHandover < Self.interval { return false }
    self.lastHandover = now
    return true
  }
}
