// SPDX-License-Identifier: Apache-2.0

/// Limits guesses by their success: each guess spends credit, and each one that a program uses earns a multiple back.
struct GuessCredit: Sendable {
  /// Guessing continues while programs use one in this many guesses.
  private static let reward: Int = 4
  /// After this time without an access, failed guesses no longer count.
  private static let recoveryTime: Duration = .seconds(60)

  private let initial: Int
  private let limit: Int
  private var lastAccess: ContinuousClock.Instant?
  private(set) var balance: Int

  init(initial: Int, limit: Int) { (self.initial, self.limit, self.balance) = (initial, limit, initial) }

  /// Notes an access of a program. A new walk does not inherit the earnings of an earlier one.
  mutating func recordAccess(at now: ContinuousClock.Instant) {
    let pause: Duration = now - (self.lastAccess ?? now)
    if pause >= TreeWalk.pauseMax { self.balance = min(self.balance, self.initial) }
    if pause >= Self.recoveryTime { self.balance = self.initial }
    self.lastAccess = now
  }

  mutating func spend(_ cost: Int) { self.balance = max(self.balance - cost, 0) }

  mutating func recordUse(ofCost cost: Int) { self.balance = min(self.balance + Self.reward * cost, self.limit) }
}
