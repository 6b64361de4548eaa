// SPDX-License-Identifier: Apache-2.0

private import Support

/// Lets a member serve content under a lease without asking the other members each time.
///
/// The lease tells an honest holder that its description and its permissions are current. Only the leader knows the
/// leases, so the member also catches up regularly: that limits how long any caller can use a removed permission.
final class RecentCatchUp: Sendable {
  private struct Attempt {
    let start: ContinuousClock.Instant
    let succeeds: Task<Bool, Never>
  }

  private let now: @Sendable () -> ContinuousClock.Instant
  private let appliedIndex: @Sendable () -> UInt64
  private let catchUp: @Sendable () async -> Bool
  private let last: Mutex<Attempt?> = Mutex(nil)

  /// - Parameter catchUp: returns true when the member has applied all commits that were answered before.
  init(
    now: @escaping @Sendable () -> ContinuousClock.Instant, appliedIndex: @escaping @Sendable () -> UInt64,
    catchUp: @escaping @Sendable () async -> Bool
  ) {
    (self.now, self.appliedIndex, self.catchUp) = (now, appliedIndex, catchUp)
  }

  /// Whether the member has applied this entry, and all commits older than ``LeaseLimits/catchUpValidity``. All calls
  /// within that time share one attempt to catch up.
  func covers(_ logIndex: UInt64) async -> Bool {
    let attempt: Attempt = self.last.withLock { last in
      if let last, self.isRecent(last) { return last }
      let attempt: Attempt = Attempt(start: self.now(), succeeds: Task { await self.catchUp() })
      last = attempt
      return attempt
    }
    return await attempt.succeeds.value && self.isRecent(attempt) && self.appliedIndex() >= logIndex
  }

  private func isRecent(_ attempt: Attempt) -> Bool { self.now() - attempt.start < LeaseLimits.catchUpValidity }
}
