// SPDX-License-Identifier: Apache-2.0

internal import Raft
internal import SectorStore

/// Payloads of the newest entries, by index and term. It holds entries that are being written or not yet applied, and
/// as many older ones as fit, for followers that are slightly behind.
struct PayloadCache {
  private struct Item {
    var term: UInt64
    var payload: LogPayload
    var byteCount: Int
    var blockBytes = BlockByteCounts()
  }

  private var items: [UInt64: Item] = [:]
  /// The lowest index that may have an item.
  private var firstIndex: UInt64
  private var applied: UInt64
  private var byteCount = 0
  /// The size of the blocks in entries that are not applied yet.
  private(set) var unappliedBlockBytes = BlockByteCounts()
  /// Payloads that came with the message being processed.
  private var receivedItems: [UInt64: Item] = [:]

  /// Applied entries are removed while all payloads in the cache together are larger than this.
  private static let evictionThreshold = 16 << 20

  init(applied: UInt64) {
    self.applied = applied
    self.firstIndex = applied + 1
  }

  mutating func insert(_ payload: LogPayload, index: UInt64, term: UInt64) {
    self.insertReplacing(Self.item(payload, term: term), index: index)
  }

  private static func item(_ payload: LogPayload, term: UInt64) -> Item {
    guard case .change(let change) = payload else { return Item(term: term, payload: payload, byteCount: 64) }
    return Item(term: term, payload: payload, byteCount: 64 + change.byteCount, blockBytes: change.blockByteCounts)
  }

  private mutating func insertReplacing(_ item: Item, index: UInt64) {
    self.remove(index)
    self.items[index] = item
    self.byteCount += item.byteCount
    if index > self.applied { self.unappliedBlockBytes = self.unappliedBlockBytes + item.blockBytes }
    self.firstIndex = min(self.firstIndex, index)
  }

  private mutating func remove(_ index: UInt64) {
    guard let old = self.items.removeValue(forKey: index) else { return }
    self.byteCount -= old.byteCount
    if index > self.applied { self.unappliedBlockBytes = self.unappliedBlockBytes - old.blockBytes }
  }

  /// Returns nil if the payload is not in memory.
  mutating func payload(index: UInt64, term: UInt64) -> LogPayload? {
    if let item = self.receivedItems[index], item.term == term {
      self.insertReplacing(item, index: index)
      return item.payload
    }
    guard let item = self.items[index], item.term == term else { return nil }
    return item.payload
  }

  /// One payload for each entry of an append; nil if any is missing.
  func payloads(of message: Message) -> [LogPayload?]? {
    guard case .append(let after, let entries, _) = message.body else { return nil }
    let payloads = self.cachedPayloadPrefix(after: after.index.rawValue, entries[...])
    return payloads.count == entries.count ? payloads : nil
  }

  /// One payload for each of the entries after an index, up to the first missing one.
  func cachedPayloadPrefix(after index: UInt64, _ entries: ArraySlice<EntryHeader>) -> [LogPayload?] {
    var payloads: [LogPayload?] = []
    payloads.reserveCapacity(entries.count)
    var index = index
    for header in entries {
      index += 1
      switch header.kind {
      case .noop: payloads.append(.noop)
      case .membership: payloads.append(nil)
      case .command:
        guard let item = self.items[index], item.term == header.term.rawValue else { return payloads }
        payloads.append(item.payload)
      }
    }
    return payloads
  }

  mutating func addReceived(_ payloads: [LogPayload?], after index: UInt64, _ entries: [EntryHeader]) {
    for (offset, (payload, header)) in zip(payloads, entries).enumerated() {
      guard let payload, case .change = payload else { continue }
      self.receivedItems[index + 1 + UInt64(offset)] = Self.item(payload, term: header.term.rawValue)
    }
  }

  mutating func dropReceived() {
    if !self.receivedItems.isEmpty { self.receivedItems.removeAll(keepingCapacity: true) }
  }

  /// Removes the entries from an index on, except those that belong to this write.
  mutating func truncate(from index: UInt64, keeping write: Write) {
    let last = write.firstIndex.rawValue + UInt64(write.entries.count)
    for other in self.items.keys where other >= index {
      let offset = Int(clamping: Int64(clamping: other) - Int64(clamping: write.firstIndex.rawValue))
      // Keep entries of this write: a new leader adds its own entries before the write that removes the old ones.
      let isKept =
        other >= write.firstIndex.rawValue && other < last
        && self.items[other]?.term == write.entries[offset].term.rawValue
      if isKept { continue }
      self.remove(other)
    }
  }

  mutating func applied(through index: UInt64) {
    while self.applied < index {
      self.applied += 1
      if let item = self.items[self.applied] { self.unappliedBlockBytes = self.unappliedBlockBytes - item.blockBytes }
    }
    while self.byteCount > Self.evictionThreshold, self.firstIndex <= self.applied {
      self.remove(self.firstIndex)
      self.firstIndex += 1
    }
    if self.items.isEmpty { self.firstIndex = self.applied + 1 }
  }
}
