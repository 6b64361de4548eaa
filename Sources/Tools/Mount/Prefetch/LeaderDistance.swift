// SPDX-License-Identifier: Apache-2.0

private import Pacing
private import Support

/// Tells whether the leader's answers take longer than on a local network. Only then are guesses worth their leases.
final class LeaderDistance: Sendable {
  private let origin: ContinuousClock.Instant = .now
  private let link: Mutex<LinkEstimate> = Mutex(LinkEstimate())

  /// False until the first answer.
  var isDistant: Bool { self.link.withLock { $0.isDistant } }

  /// Records the answer to a small request.
  func recordAnswer(sent: ContinuousClock.Instant, at now: ContinuousClock.Instant) {
    self.link.withLock {
      $0.roundTrips.record(sentAt: sent.nanoseconds(since: self.origin), at: now.nanoseconds(since: self.origin))
    }
  }
}

extension ContinuousClock.Instant {
  /// Zero for a time before `origin`.
  func nanoseconds(since origin: Self) -> UInt64 { UInt64(max(self - origin, .zero) / .nanoseconds(1)) }
}
