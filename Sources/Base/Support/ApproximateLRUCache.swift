// SPDX-License-Identifier: Apache-2.0

/// A bounded cache in two halves. Entries not used while the young half fills up are dropped. Cheaper than an exact
/// least-recently-used order, and nearly as good.
@usableFromInline package struct ApproximateLRUCache<Key: Hashable & Sendable, Value: Sendable>: Sendable {
  @usableFromInline typealias SizedValue = (value: Value, byteCount: Int)

  @usableFromInline var young: [Key: SizedValue] = [:]
  @usableFromInline var youngBytes: Int = 0
  @usableFromInline var old: [Key: SizedValue] = [:]
  @usableFromInline let youngBytesMax: Int

  /// Once full, the cache holds between half of `bytesMax` and `bytesMax`.
  package init(bytesMax: Int) { self.youngBytesMax = bytesMax / 2 }

  package var count: Int { self.young.count + self.old.keys.count { self.young[$0] == nil } }

  @inlinable package mutating func value(for key: Key) -> Value? {
    if let entry = self.young[key] { return entry.value }
    guard let entry = self.old.removeValue(forKey: key) else { return nil }
    self.insert(entry.value, for: key, byteCount: entry.byteCount)
    return entry.value
  }

  /// Adds an entry; `byteCount` is its approximate size in memory.
  @inlinable package mutating func insert(_ value: Value, for key: Key, byteCount: Int) {
    if self.youngBytes + byteCount > self.youngBytesMax {
      swap(&self.young, &self.old)
      self.young.removeAll(keepingCapacity: true)
      self.youngBytes = 0
    }
    let before = self.young.updateValue((value, byteCount), forKey: key)
    self.youngBytes += byteCount - (before?.byteCount ?? 0)
  }

  @inlinable package mutating func remove(_ key: Key) {
    if let entry = self.young.removeValue(forKey: key) { self.youngBytes -= entry.byteCount }
    self.old[key] = nil
  }
}
