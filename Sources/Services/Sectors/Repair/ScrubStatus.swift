// SPDX-License-Identifier: Apache-2.0

package import SectorStore

/// One pass of verifying everything that a member stores.
package struct ScrubPass: Codable, Hashable, Sendable {
  /// The number of the pass, counted from 1.
  package var number: UInt64
  /// When the pass began, in seconds since 1970.
  package var start: Int64
  /// When the pass ended, in seconds since 1970; nil while it is running.
  package var end: Int64?
  package var verifiedByteCount: UInt64 = 0
  /// Approximate bytes stored when the pass began.
  package var expectedByteCount: UInt64
  /// The number of damaged places that this pass has found.
  package var foundCount: UInt64 = 0
  /// The number of damaged places healed since this pass began, at most ``foundCount``.
  package var healedCount: UInt64 = 0

  package init(number: UInt64, start: Int64, expectedByteCount: UInt64) {
    self.number = number
    self.start = start
    self.expectedByteCount = expectedByteCount
  }

  /// Counts a healed place. Reads also find damage, so more places may be healed than the pass has found.
  package mutating func countHealed() {
    if self.healedCount < self.foundCount { self.healedCount += 1 }
  }
}

/// Damage that could not be healed yet.
package struct UnhealedDamage: Hashable, Sendable {
  package var place: DamagePlace
  /// The result of the last attempt to heal the damage.
  package var healingResult: SectorHealer.HealingResult
  /// Details for operators.
  package var detail: String

  package init(place: DamagePlace, healing: SectorHealer.HealingResult, detail: String = "") {
    self.place = place
    self.healingResult = healing
    self.detail = detail
  }
}

/// The results of scrubbing a member's store.
package struct ScrubStatus: Hashable, Sendable {
  package var running: ScrubPass?
  package var lastCompleted: ScrubPass?
  /// The damage that could not be healed yet: at most ``damagesMax`` places, in the order in which they were found.
  package var damages: [UnhealedDamage] = []
  package var omittedCount: UInt64 = 0

  package static let damagesMax = 32

  package init() {}
}

/// Maintains a member's store. All functions are called on event loops and must answer from memory.
package protocol StoreMaintenance: Sendable {
  var scrubStatus: ScrubStatus { get }
  /// Names of stores that are set aside on disk, because they were damaged or a recovery has superseded them.
  var storesSetAside: [String] { get }
  /// Begins a pass now, and stops the running one.
  ///
  /// - Parameter rate: bytes per second; nil for the configured rate.
  /// - Returns: the number of the new pass.
  func beginScrub(rate: UInt64?) -> UInt64
}
