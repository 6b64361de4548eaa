// SPDX-License-Identifier: Apache-2.0

internal import Backups
internal import SectorStore
internal import SnapshotItems

/// Finds items in damaged bytes by the checksums of their fields. Does not verify blocks.
struct SnapshotItemScanner {
  private let sectorSize: Int
  private let prefixByteCount: Int
  private var buffer: [UInt8] = []
  /// Whether the next item can begin at any byte.
  private var isSearching: Bool = false
  /// Whether there was a gap, or bytes that belong to no intact item.
  private(set) var mayHaveMissedItems: Bool = false

  /// More than the fields of any item.
  private static let fieldByteCountMax: Int = 80 << 10
  /// One wrong bit is corrected in this many bytes of an item. All files can depend on one record, certificate or fact.
  private static let correctedByteCountMax: Int = 8 << 10

  /// - Parameter prefixByteCount: the number of other bytes before each item.
  init(sectorSize: Int, prefixByteCount: Int) {
    (self.sectorSize, self.prefixByteCount) = (sectorSize, prefixByteCount)
  }

  /// Takes the next stretch. The last items are returned only after a gap.
  mutating func add(_ stretch: BackupRemains.Stretch) -> [SnapshotItem] {
    guard case .bytes(let bytes) = stretch else {
      defer { (self.isSearching, self.mayHaveMissedItems) = (false, true) }
      return self.scan(leaving: 0)
    }
    self.buffer += bytes
    return self.scan(leaving: SnapshotItem.encodedBytesMax + self.prefixByteCount)
  }

  private mutating func scan(leaving restByteCount: Int) -> [SnapshotItem] {
    var found: [SnapshotItem] = []
    var index: Int = 0
    while self.buffer.count - index > restByteCount {
      let rest: ArraySlice<UInt8> = self.buffer[index...].dropFirst(self.isSearching ? 0 : self.prefixByteCount)
      if let fields = Self.verifiedFields(of: rest) ?? (self.isSearching ? nil : Self.correctedFields(of: rest)),
        let encoded = self.addingBlocks(to: fields, from: rest), let item = SnapshotItem(encoded: encoded)
      {
        found.append(item)
        (index, self.isSearching) = (min(rest.startIndex + encoded.count, self.buffer.count), false)
      } else {
        (index, self.isSearching, self.mayHaveMissedItems) = (index + 1, true, true)
      }
    }
    self.buffer.removeFirst(index)
    return found
  }

  /// The whole item, with zeros for the bytes of blocks that are cut off.
  private func addingBlocks(to fields: [UInt8], from bytes: ArraySlice<UInt8>) -> [UInt8]? {
    guard case .blocks(let outline) = SnapshotItem(encoded: fields) else { return fields }
    let count: Int = outline.checksums.count * (outline.key.level == 0 ? self.sectorSize : StoreConfiguration.nodeSize)
    guard count <= SnapshotItem.encodedBytesMax else { return nil }
    let blocks: ArraySlice<UInt8> = bytes.dropFirst(fields.count).prefix(count)
    return fields + Array(blocks) + [UInt8](repeating: 0, count: count - blocks.count)
  }

  private static func correctedFields(of bytes: ArraySlice<UInt8>) -> [UInt8]? {
    BitErrorCorrector.corrected(Array(bytes.prefix(self.fieldByteCountMax)), inFirst: self.correctedByteCountMax) {
      self.verifiedFields(of: $0[...])
    }
  }

  /// The beginning of an item, up to and including its checksum; nil unless that matches.
  private static func verifiedFields(of bytes: ArraySlice<UInt8>) -> [UInt8]? {
    EncodedItem(beginning: bytes.prefix(self.fieldByteCountMax))?.body?.verifiedOutline.map { Array($0) }
  }
}
