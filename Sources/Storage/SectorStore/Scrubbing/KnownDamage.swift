// SPDX-License-Identifier: Apache-2.0

internal import Support

/// The known damage of an open store, found by scrubs and reads. The store forgets it when it closes.
package struct KnownDamage: Codable, Hashable, Sendable {
  /// The damaged places, in the order in which they were found.
  package private(set) var places: [DamagePlace] = []
  /// Number of damaged places beyond the limit. One place may be counted more than once.
  package private(set) var omittedCount = 0
  /// Whether the block map or the structure of the index was ever among the places.
  private(set) var hasIncludedIndex = false

  /// Maximum number of places in the report.
  package static let placesMax = 256

  package init() {}

  package var isEmpty: Bool { self.places.isEmpty && self.omittedCount == 0 }

  /// Whether places were omitted, and the list is no longer full.
  package var hasRoomForOmitted: Bool { self.omittedCount > 0 && self.places.count < Self.placesMax }

  mutating func note(_ place: DamagePlace) {
    switch place {
    case .blockMap, .index: self.hasIncludedIndex = true
    default: break
    }
    if self.places.contains(place) { return }
    guard self.places.count >= Self.placesMax else { return self.places.append(place) }
    self.omittedCount += 1
    // A failing disk fills the report with blocks. They must not hide that the index is damaged, too.
    if Self.isIndex(place), !self.places.contains(where: Self.isIndex) { self.places[Self.placesMax - 1] = place }
  }

  private static func isIndex(_ place: DamagePlace) -> Bool { if case .index = place { true } else { false } }

  mutating func add(_ other: KnownDamage) {
    for place in other.places { self.note(place) }
    self.omittedCount += Int(UInt32(clamping: other.omittedCount))
  }

  mutating func remove(_ place: DamagePlace) { self.places.removeAll { $0 == place } }

  mutating func removeOmitted(count: Int) { self.omittedCount -= min(count, self.omittedCount) }

  /// Resets the omitted findings at the start of a pass, which finds them again.
  mutating func forgetOmitted() { self.omittedCount = 0 }
}

extension SectorStore {
  /// The damage that is known now. A place is removed when it is repaired, or found to be intact.
  package var knownDamage: KnownDamage { self.live.damage.withLock { $0 } }

  /// Adds damage that was known before the store was opened. It may be outdated, because a repair checks each place.
  package func addKnownDamage(_ damage: KnownDamage) { self.live.damage.withLock { $0.add(damage) } }

  /// Notes the repair of places that ``knownDamage`` has only counted.
  package func removeOmittedDamage(count: Int) { self.live.damage.withLock { $0.removeOmitted(count: count) } }
}
