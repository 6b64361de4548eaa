// SPDX-License-Identifier: Apache-2.0

/// Fencing tokens of locks. A later lock always has a larger token, even after recoveries and restores: a program that
/// hears from two holders trusts the one with the larger token.
///
/// While terms are small, a token consists of the leader's term and a counter.
/// A restore adds 2^32 to 2^33 to the term, which leaves no room for a
/// counter. From then on the last token is stored with each lock. The number of locks granted after a backup is
/// unknown, so the next restore derives its first token from the present time. The step for each second is larger than
/// the number of locks that a cluster can grant in it.
enum FencingTokens {
  /// The fact that stores the last token, which may not have been granted.
  static let factKey = "last-lock-number"

  /// Whether tokens are stored in this term.
  static func areStored(in term: UInt64) -> Bool { term >= self.storedTokensTermMin }

  /// The token after which a leader continues.
  ///
  /// - Parameter written: the stored token, if any.
  static func lastTokenAtTermStart(in term: UInt64, written: UInt64?) -> UInt64 {
    if self.areStored(in: term) { return written ?? self.unstoredTokenMax }
    return max(written ?? 0, term << 32)
  }

  /// The token after which a store continues when it was restored, or when its cluster was recovered.
  ///
  /// - Parameters:
  ///   - written: the token in the store, if any.
  ///   - former: the last term in the store before the restore or recovery.
  ///   - milliseconds: the time of the restore or recovery, since 1970.
  static func lastTokenAfterRestore(written: UInt64?, former: UInt64, atMilliseconds milliseconds: UInt64) -> UInt64 {
    let seconds = min(milliseconds / 1_000, UInt64(UInt32.max))
    let last = self.lastTokenAtTermStart(in: former, written: written)
    let next =
      last < self.unstoredTokenMax ? self.restoredTokenMin + seconds << 24 : self.unstoredTokenMax + seconds << 16
    // Larger than the last token, even if a clock was set back.
    return max(next, last &+ 1)
  }

  private static let storedTokensTermMin: UInt64 = 1 << 32
  /// Larger than all tokens from terms that a cluster reaches without a restore. Small enough for programs that compare
  /// tokens as signed numbers.
  private static let restoredTokenMin: UInt64 = 1 << 62
  /// A restored store without a stored token has given out tokens from a term that had lost its upper bits. Those
  /// can have any value below this.
  private static let unstoredTokenMax: UInt64 = 0xFFFF << 48
}
