// SPDX-License-Identifier: Apache-2.0

/// Decides when a client reads the members of one cluster again. Does no I/O.
///
/// The pause doubles while the members stay the same. It is short after a change, because a new cluster gets its
/// members one after the other, and may soon remove the one that the profile names.
struct MemberListSchedule {
  enum Outcome {
    /// The client has learned a new address.
    case changed
    /// The client has learned nothing, or may not read the members.
    case unchanged
    /// The process could not answer for now.
    case failed
  }

  private static let pauseMin = Duration.seconds(2)
  private static let pauseMax = Duration.seconds(60)
  /// The longest pause after a failure: the process that has failed may be the only one that the client knows.
  private static let pauseAfterFailureMax = Duration.seconds(8)

  private var lastRead: ContinuousClock.Instant?
  private var pause = Duration.zero
  private var callCountAtLastRead: UInt64?

  /// - Parameter callCount: the number of calls that the cluster has answered; nil to read even if it is not in use.
  func isDue(at now: ContinuousClock.Instant, callCount: UInt64? = nil) -> Bool {
    if let callCount, callCount == self.callCountAtLastRead { return false }
    return self.lastRead.map { now - $0 >= self.pause } ?? true
  }

  mutating func record(_ outcome: Outcome, at now: ContinuousClock.Instant, callCount: UInt64? = nil) {
    self.callCountAtLastRead = callCount
    let limit =
      switch outcome {
      case .changed: Self.pauseMin
      case .unchanged: Self.pauseMax
      case .failed: Self.pauseAfterFailureMax
      }
    self.pause = min(max(self.pause * 2, Self.pauseMin), limit)
    self.lastRead = now
  }
}
