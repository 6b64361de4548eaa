// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import SnapshotItems

/// An encoded item of a backup, and its sort key.
struct KeyedBackupItem: Sendable {
  let key: [UInt8]
  let bytes: [UInt8]

  /// Nil if the bytes are not an item.
  init?(_ bytes: [UInt8]) {
    guard let item = EncodedItem(bytes) else { return nil }
    self.key = item.sortKey
    self.bytes = bytes
  }
}

/// Consecutive items of a backup.
struct BackupChunk: Sendable {
  /// From the position of this chunk to that of the next one, as defined by the ``BackupChunkSource``.
  let positions: Range<UInt64>
  /// In ascending order. At least one, unless the chunk is damaged.
  let items: [KeyedBackupItem]
  /// The size of all items.
  let byteCount: Int
  /// If set, items may be missing or wrong, and only their signatures and integrity trees can tell.
  private(set) var damage: BlocktreeError?

  /// The items of a damaged piece, as far as their lengths and keys are plausible.
  init(_ positions: Range<UInt64>, remains: [UInt8], damage: BlocktreeError) {
    var fields: BinaryFieldReader = BinaryFieldReader(bytes: remains[...])
    var items: [KeyedBackupItem] = []
    while let count = fields.number(4), count > 0, let bytes = fields.take(Int(count)) {
      if let item = KeyedBackupItem(Array(bytes)) { items.append(item) }
    }
    items.sort { $0.key.lexicographicallyPrecedes($1.key) }
    (self.positions, self.items, self.byteCount, self.damage) = (positions, items, remains.count, damage)
  }

  /// - Parameter items: the encoded items, at least one.
  init(_ positions: Range<UInt64>, _ items: [[UInt8]]) throws(BackupFault) {
    var keyed: [KeyedBackupItem] = []
    keyed.reserveCapacity(items.count)
    var byteCount = 0
    for bytes in items {
      guard let item = KeyedBackupItem(bytes) else { throw .itemMalformed }
      if let last = keyed.last, !last.key.lexicographicallyPrecedes(item.key) { throw .orderWrong }
      keyed.append(item)
      byteCount += bytes.count
    }
    guard !keyed.isEmpty else { throw .itemMalformed }
    (self.positions, self.items, self.byteCount) = (positions, keyed, byteCount)
  }

  /// The index of the first item whose key is not lower than `key`.
  func index(atOrAfter key: [UInt8]) -> Int {
    var range = 0..<self.items.count
    while let last = range.last {
      let middle = (range.lowerBound + last) / 2
      if self.items[middle].key.lexicographicallyPrecedes(key) {
        range = middle + 1..<range.upperBound
      } else {
        range = range.lowerBound..<middle
      }
    }
    return range.lowerBound
  }
}

/// The position of a chunk, and the key of its first item.
struct BackupChunkStart: Hashable, Sendable {
  let position: UInt64
  let key: [UInt8]
}

/// Gives access to any chunk of a backup. Chunks at higher positions have items with higher keys. Not every number is
/// the position of a chunk.
protocol BackupChunkSource: Sendable {
  /// All positions are lower than this.
  var end: UInt64 { get }
  /// The longest range of positions that a search reads in order. In a longer range, binary search is faster.
  var linearSearchLengthMax: UInt64 { get }
  /// Whether ``start(atOrAfter:verifying:)`` always verifies the data. Otherwise, the key of an unverified start can be
  /// wrong because of damage.
  var verifiesAllStarts: Bool { get }

  /// The start of the first chunk at or after a position; nil if there is none. May skip damaged chunks.
  func start(atOrAfter position: UInt64, verifying: Bool) async throws -> BackupChunkStart?

  /// The first chunk at or after a position, verified or with its damage; nil if there is none.
  func chunk(atOrAfter position: UInt64) async throws -> BackupChunk?
}
