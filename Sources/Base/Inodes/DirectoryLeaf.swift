// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import SwiftProtobuf
internal import Trust

/// The entries in one leaf of a ``DirectoryTree``, sorted by hash, and then by name.
///
/// Most operations need only one entry of a leaf. So all entries are checked when the leaf is loaded, but stay encoded.
struct DirectoryLeaf: Sendable {
  struct Slot: Sendable {
    let hash: UInt64
    /// The index of the entry's first byte.
    fileprivate var start: Int
    /// See ``DirectorySector/byteCountMax(of:)``.
    let byteCountMax: Int
  }

  /// A serialized `DirectoryTreeSector` that has only entries.
  private(set) var bytes: [UInt8] = []
  /// One for each entry.
  private(set) var slots: [Slot] = []

  init() {}

  /// Checks and hashes the entries of a serialized `DirectoryTreeSector`. Returns nil if they are not sorted, or if the
  /// message has anything that is not an ``EncodedEntry``.
  init?(bytes: [UInt8], hashKey: NameHashKey) {
    var slots: [Slot] = []
    var (start, previousName) = (0, 0..<0)
    while start < bytes.count {
      guard let entry = EncodedEntry(in: bytes, at: start) else { return nil }
      let hash = hashKey.hash(of: bytes[entry.name])
      if let previous = slots.last?.hash, previous >= hash {
        guard previous == hash, bytes[previousName].lexicographicallyPrecedes(bytes[entry.name]) else { return nil }
      }
      slots.append(Slot(hash: hash, start: start, byteCountMax: entry.byteCountMax))
      (start, previousName) = (entry.end, entry.name)
    }
    self.bytes = bytes
    self.slots = slots
  }

  /// Serializes entries for ``init(bytes:hashKey:)``.
  static func encode(_ entries: [DirectoryEntry]) throws(DirectoryTreeError) -> [UInt8] {
    var message = Blocktree_V1_DirectoryTreeSector()
    message.entries = entries.map(DirectorySector.message)
    do { return try message.serializedBytes() } catch { throw .malformed }
  }

  var isEmpty: Bool { self.slots.isEmpty }

  /// An upper bound for the number of `bytes`.
  var byteCountMax: Int { self.slots.reduce(0) { $0 + $1.byteCountMax } }

  // MARK: Reading

  func entry(at index: Int) throws(DirectoryTreeError) -> DirectoryEntry {
    guard let entry = try self.encodedEntry(at: index).decoded(from: self.bytes) else { throw .malformed }
    return entry
  }

  /// The indexes of the entries with this hash or a higher one.
  func indexes(from hash: UInt64) -> Range<Int> {
    (self.slots.firstIndex { $0.hash >= hash } ?? self.slots.count)..<self.slots.count
  }

  /// The index that an entry has, or would have if it were inserted.
  func find(_ name: PathComponent, hash: UInt64) throws(DirectoryTreeError) -> (index: Int, exists: Bool) {
    for index in self.indexes(from: hash) {
      guard self.slots[index].hash == hash else { return (index, false) }
      let stored = self.bytes[try self.encodedEntry(at: index).name]
      if !stored.lexicographicallyPrecedes(name.bytes) { return (index, stored.elementsEqual(name.bytes)) }
    }
    return (self.slots.count, false)
  }

  private func encodedEntry(at index: Int) throws(DirectoryTreeError) -> EncodedEntry {
    guard let entry = EncodedEntry(in: self.bytes, at: self.slots[index].start) else { throw .malformed }
    return entry
  }

  /// The index of an entry's first byte. The entry may be the one behind the last.
  private func start(of index: Int) -> Int { index < self.slots.count ? self.slots[index].start : self.bytes.count }

  // MARK: Changing

  /// - Parameter index: the result of ``find(_:hash:)``.
  mutating func insert(_ entry: DirectoryEntry, hash: UInt64, at index: Int) throws(DirectoryTreeError) {
    let bytes = try Self.encode([entry])
    guard let encoded = EncodedEntry(in: bytes, at: 0) else { throw .malformed }
    let start = self.start(of: index)
    self.bytes.insert(contentsOf: bytes, at: start)
    self.moveSlots(from: index, by: bytes.count)
    self.slots.insert(Slot(hash: hash, start: start, byteCountMax: encoded.byteCountMax), at: index)
  }

  /// Removes an entry, and returns it.
  mutating func remove(at index: Int) throws(DirectoryTreeError) -> DirectoryEntry {
    let entry = try self.entry(at: index)
    let range = self.start(of: index)..<self.start(of: index + 1)
    self.bytes.removeSubrange(range)
    self.slots.remove(at: index)
    self.moveSlots(from: index, by: -range.count)
    return entry
  }

  /// Removes the entries from an index on, and returns them.
  mutating func split(at index: Int) -> DirectoryLeaf {
    let start = self.start(of: index)
    var second = DirectoryLeaf()
    second.bytes = Array(self.bytes[start...])
    second.slots = Array(self.slots[index...])
    second.moveSlots(from: 0, by: -start)
    self.bytes.removeSubrange(start...)
    self.slots.removeSubrange(index...)
    return second
  }

  /// Adds the entries of a leaf with higher hashes.
  mutating func append(_ next: DirectoryLeaf) {
    let index = self.slots.count
    self.slots += next.slots
    self.moveSlots(from: index, by: self.bytes.count)
    self.bytes += next.bytes
  }

  private mutating func moveSlots(from first: Int, by byteCount: Int) {
    for index in first..<self.slots.count { self.slots[index].start += byteCount }
  }
}
