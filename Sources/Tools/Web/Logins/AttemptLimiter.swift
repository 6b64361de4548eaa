// SPDX-License-Identifier: Apache-2.0

internal import HTTPTypes
internal import HummingbirdCore
private import Support

/// Limits attempts at a password: a number at once for each key, and as many again in each minute.
package final class AttemptLimiter: Sendable {
  private static let keyCountMax: Int = 16_384

  private let interval: Duration
  private let tolerance: Duration
  /// When each key has all its attempts again. Keys are stored as hashes, because callers choose their length.
  private let recoveries: Mutex<[Int: ContinuousClock.Instant]> = Mutex([:])

  package init(countPerMinute: Int = 10) {
    self.interval = .seconds(60) / countPerMinute
    self.tolerance = .seconds(60) - self.interval
  }

  /// Counts an attempt; false if the key has none left.
  package func admit(_ key: String, now: ContinuousClock.Instant = .now) -> Bool {
    self.recoveries.withLock { recoveries in
      let recovery = max(recoveries[key.hashValue] ?? now, now)
      guard recovery - now <= self.tolerance else { return false }
      if recoveries.count >= Self.keyCountMax {
        // Forget the keys with the fewest attempts. Refusing new keys would lock out all other callers.
        for (key, _) in recoveries.sorted(by: { $0.value < $1.value }).prefix(Self.keyCountMax / 2) {
          recoveries[key] = nil
        }
      }
      recoveries[key.hashValue] = recovery + self.interval
      return true
    }
  }

  /// Takes back an attempt that was right.
  package func refund(_ key: String) { self.recoveries.withLock { $0[key.hashValue]? -= self.interval } }
}

extension Response {
  static let tooManyAttemptsText: String = "Too many wrong passwords. Try again in a minute."

  static var tooManyAttempts: Response {
    var response = Response.plain(.tooManyRequests, Self.tooManyAttemptsText)
    response.headers[.retryAfter] = "60"
    return response
  }
}
