// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

/// Limits how many frames without data a peer may send, and how many calls it may cancel.
struct FrameRateLimits: Sendable {
  private var controlFrames: TokenBucket
  private var resets: TokenBucket
  private var proxyResets: TokenBucket

  init(_ limits: TransportLimits) {
    self.controlFrames = TokenBucket(burst: limits.maxControlFrameBurst, perSecond: limits.controlFramesPerSecond)
    self.resets = TokenBucket(burst: limits.maxCancelledCallBurst, perSecond: limits.cancelledCallsPerSecond)
    self.proxyResets = TokenBucket(
      burst: limits.maxCancelledProxyCallBurst, perSecond: limits.cancelledProxyCallsPerSecond)
  }

  /// Counts frames that cost the peer next to nothing. Returns false when there are too many.
  mutating func spendControlFrames(_ count: Int, at now: NIODeadline) -> Bool {
    self.controlFrames.spend(count, at: now)
  }

  /// Counts streams that the peer has reset. Returns false when there are too many.
  mutating func spendResets(_ count: Int, at now: NIODeadline) -> Bool { self.resets.spend(count, at: now) }

  /// As ``spendResets(_:at:)``, for calls that are passed on.
  mutating func spendProxyResets(_ count: Int, at now: NIODeadline) -> Bool { self.proxyResets.spend(count, at: now) }

  /// Records that data was sent to the peer, which allows the peer one more PING.
  mutating func allowAnotherPing() { self.controlFrames.addToken() }
}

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
