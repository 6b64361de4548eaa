// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

/// The channels of a server that have not closed yet.
///
/// A channel is *established* while it serves its purpose. Channels in their handshake, and those that are closing, are
/// *evictable*: they are closed first when a new channel needs room.
struct ChannelTable {
  private struct EvictionEntry {
    let channel: any Channel
    /// The position in `evictionOrder`; nil when the channel is not evictable.
    var evictionPosition: UInt64?
    /// Whether the channel was evicted, and is closing. That takes almost no time.
    var isEvicted = false
  }

  private var entries: [ObjectIdentifier: EvictionEntry] = [:]
  private var evictionOrder: [UInt64: ObjectIdentifier] = [:]
  private var oldestEvictionPosition: UInt64 = 0
  private var nextEvictionPosition: UInt64 = 0
  private var closingEvictedCount = 0

  /// All channels except for the evicted ones.
  var count: Int { self.entries.count - self.closingEvictedCount }
  /// Channels in their handshake, and those that are closing.
  var unestablishedCount: Int { self.evictionOrder.count }
  /// Channels that serve their purpose.
  var establishedCount: Int { self.count - self.unestablishedCount }

  var all: [any Channel] { self.entries.values.map(\.channel) }
  var unestablishedChannels: [any Channel] { self.evictionOrder.values.compactMap { self.entries[$0]?.channel } }
  var any: (any Channel)? { self.entries.values.first?.channel }

  /// Adds a channel that begins its handshake.
  mutating func add(_ channel: any Channel) {
    self.entries[ObjectIdentifier(channel)] = EvictionEntry(channel: channel)
    self.markEvictable(channel)
  }

  /// Records that the channel serves its purpose, so that it cannot be evicted.
  mutating func markEstablished(_ channel: any Channel) {
    guard let turn = self.entries[ObjectIdentifier(channel)]?.evictionPosition else { return }
    self.entries[ObjectIdentifier(channel)]?.evictionPosition = nil
    self.evictionOrder[turn] = nil
  }

  /// Makes the channel evictable, because it is about to close.
  mutating func markEvictable(_ channel: any Channel) {
    let id = ObjectIdentifier(channel)
    guard let entry = self.entries[id], entry.evictionPosition == nil, !entry.isEvicted else { return }
    self.entries[id]?.evictionPosition = self.nextEvictionPosition
    self.evictionOrder[self.nextEvictionPosition] = id
    self.nextEvictionPosition += 1
  }

  /// Removes the channel that has been evictable for longest, and returns it. The caller must close it at once. Returns
  /// nil when there is none.
  mutating func evictOldestUnestablished() -> (any Channel)? {
    while self.oldestEvictionPosition < self.nextEvictionPosition {
      defer { self.oldestEvictionPosition += 1 }
      guard let id = self.evictionOrder.removeValue(forKey: self.oldestEvictionPosition) else { continue }
      self.entries[id]?.evictionPosition = nil
      self.entries[id]?.isEvicted = true
      self.closingEvictedCount += 1
      return self.entries[id]?.channel
    }
    return nil
  }

  /// Removes a channel that has closed.
  mutating func remove(_ channel: any Channel) {
    guard let entry = self.entries.removeValue(forKey: ObjectIdentifier(channel)) else { return }
    if let turn = entry.evictionPosition { self.evictionOrder[turn] = nil }
    if entry.isEvicted { self.closingEvictedCount -= 1 }
  }
}
