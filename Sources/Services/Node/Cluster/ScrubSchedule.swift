// SPDX-License-Identifier: Apache-2.0

internal import Sectors

/// Decides the speed and the interval of verification. Times are in seconds since 1970, so they hold across restarts.
struct ScrubSchedule: Sendable {
  /// Bytes per second; 0 to verify only on request; nil to complete one pass in each interval.
  var rate: UInt64?
  /// The time between the beginnings of two passes. With a fixed rate, it counts from the end of a pass.
  var interval: Duration = .seconds(168 * 3_600)

  private static let automaticRateMin: Double = 8 * 1_048_576
  /// The part of the interval that a pass may take. The rest is a margin.
  private static let passShare: Double = 6 / 7
  /// How many times faster a late pass may read, so that clients still get their share of the disk.
  private static let catchUpFactorMax: Double = 8

  /// The bytes per second for the next step of a pass.
  ///
  /// - Parameter storeByteCount: the present size of a whole pass.
  func rate(of pass: ScrubPass, storeByteCount: Int, now: Int64) -> Double {
    if let rate = self.rate { return Double(max(rate, 1 << 20)) }
    let allowedSeconds: Double = self.interval / .seconds(1) * Self.passShare
    let evenRate: Double = Double(storeByteCount) / allowedSeconds
    let secondsLeft: Double = allowedSeconds - (Double(now) - Double(pass.start))
    let bytesLeft: Double = Double(storeByteCount) - Double(pass.verifiedByteCount)
    let neededRate: Double = secondsLeft > 0 ? bytesLeft / secondsLeft : .infinity
    return max(Self.automaticRateMin, evenRate, min(neededRate, evenRate * Self.catchUpFactorMax))
  }

  /// The time from the end of a pass to the beginning of the next.
  func rest(after pass: ScrubPass?) -> Duration {
    guard self.rate == nil, let pass, let end = pass.end, pass.start >= 0, pass.start <= end else {
      return self.interval
    }
    return max(self.interval - .seconds(end - pass.start), .zero)
  }
}
