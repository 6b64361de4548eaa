// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

/// Limits how often a peer may do something: a burst, and then a number of times per second.
struct TokenBucket: Hashable, Sendable {
  let burst: Int
  let perSecond: Int
  private var tokens: Double
  private var lastRefill: NIODeadline?

  init(burst: Int, perSecond: Int) {
    self.burst = burst
    self.perSecond = perSecond
    self.tokens = Double(burst)
  }

  /// Returns false when the peer exceeds the limit.
  mutating func spend(_ count: Int = 1, at now: NIODeadline) -> Bool {
    if let lastRefill {
      let seconds = Double((now - lastRefill).nanoseconds) / 1e9
      self.tokens = min(Double(self.burst), self.tokens + max(0, seconds) * Double(self.perSecond))
    }
    self.lastRefill = now
    guard self.tokens >= Double(count) else { return false }
    self.tokens -= Double(count)
    return true
  }

  /// Allows the peer one more, in addition to those per second.
  mutating func addToken() { self.tokens = min(Double(self.burst), self.tokens + 1) }
}
