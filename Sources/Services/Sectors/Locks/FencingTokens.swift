// SPDX-License-Identifier: Apache-2.0

/// Fencing tokens of locks. A later lock always has a larger token, even after recoveries and restores: a program that
/// hears from two holders trusts the one with the larger token.
///
/// The last token is stored with each lock. A drain carries it to the parent cluster, and a new site begins with its
/// parent's. The number of locks granted after a backup is unknown, so a restore or recovery derives its first token
/// from the present time. The step for each second is larger than the number of locks that a cluster can grant in it.
///
/// A store can lack the last token. Its tokens then consist of the leader's term and a counter, so a new leader also
/// continues above those. A restore adds 2^32 to 2^33 to the term, which leaves no room for a counter.
enum FencingTokens {
  /// The fact that stores the last token, which may not have been granted.
  static let factKey = "last-lock-number"

  /// The token after which a leader continues.
  ///
  /// - Parameter written: the stored token, if any.
  static func lastTokenAtTermStart(in term: UInt64, written: UInt64?) -> UInt64 {
    if term >= self.restoredTermMin { return written ?? self.unstoredTokenMax }
    return max(written ?? 0, term << 32)
  }

  /// The token after which a store continues when it was restored, or when its cluster was recovered.
  ///
  /// - Parameters:
  ///   - written: the token in the store, if any.
  ///   - former: the last term in the store before the restore or recovery.
  ///   - milliseconds: the time of the restore or recovery, since 1970.
  static func lastTokenAfterRestore(written: UInt64?, former: UInt64, atMilliseconds milliseconds: UInt64) -> UInt64 {
    let last = self.lastTokenAtTermStart(in: former, written: written)
    // Larger than the last token, even if a clock was set back.
    return max(self.token(atMilliseconds: milliseconds, following: last), last &+ 1)
  }

  /// Limits another cluster's last token to one that it can have reached by now. A false one could otherwise use up all
  /// tokens, or exceed those of the next restore. It is not refused, because a drain must be able to finish.
  static func bounded(_ carried: UInt64, atMilliseconds milliseconds: UInt64) -> UInt64 {
    let latest: UInt64 = milliseconds + self.clockToleranceMilliseconds
    if carried <= self.token(atMilliseconds: latest, following: carried) { return carried }
    return self.token(atMilliseconds: latest, following: 0)
  }

  /// The token that a restore derives from a time.
  private static func token(atMilliseconds milliseconds: UInt64, following last: UInt64) -> UInt64 {
    let seconds: UInt64 = min(milliseconds / 1_000, UInt64(UInt32.max))
    return last < self.unstoredTokenMax ? self.restoredTokenMin + seconds << 24 : self.unstoredTokenMax + seconds << 16
  }

  /// How far another cluster's clock may be ahead: a day.
  private static let clockToleranceMilliseconds: UInt64 = 86_400_000
  private static let restoredTermMin: UInt64 = 1 << 32
  /// Larger than all tokens from terms that a cluster reaches without a restore. Small enough for programs that compare
  /// tokens as signed numbers.
  private static let restoredTokenMin: UInt64 = 1 << 62
  /// A restored store without a stored token has given out tokens from a term that had lost its upper bits. Those
  /// can have any value below this.
  private static let unstoredTokenMax: UInt64 = 0xFFFF << 48
}
