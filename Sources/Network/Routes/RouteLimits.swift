// SPDX-License-Identifier: Apache-2.0

/// The limits of a trie.
package struct RouteLimits: Hashable, Sendable {
  /// The memory in bytes that the trie may allocate, used or not. While a table grows, the old and the new one briefly
  /// exist at the same time; this is not counted.
  package var byteCountMax: Int
  /// The longest time for which a route is cached, even if it expires later. Does not apply to `RouteTime.never`.
  package var lifetimeMax: Duration

  package init(byteCountMax: Int = 64 << 20, lifetimeMax: Duration = .seconds(600)) {
    self.byteCountMax = byteCountMax
    self.lifetimeMax = lifetimeMax
  }
}

/// Counts the events in a trie since it was created.
package struct RouteCounters: Hashable, Sendable {
  /// Lookups with a result, including negative ones.
  package var hits: UInt64 = 0
  package var misses: UInt64 = 0
  /// Routes that were removed after they had expired.
  package var expirations: UInt64 = 0
  /// Routes that were removed before their expiry to make room.
  package var evictions: UInt64 = 0
  /// Routes that were not stored: they need more memory than one route may use, or there are too many services.
  package var refusedInsertions: UInt64 = 0
}
