// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

// The keys and contents of the items that files consist of.
extension BackupItem {
  private static func bigEndianBytes(_ number: UInt64) -> [UInt8] {
    withUnsafeBytes(of: number.bigEndian, Array.init)
  }

  /// The key of an inode's record.
  static func recordKey(_ inode: InodeNumber) -> [UInt8] {
    [Kind.record.rawValue] + self.bigEndianBytes(inode.rawValue)
  }

  /// The beginning of the keys of a group of blocks.
  static func blocksKeyPrefix(_ inode: InodeNumber, level: Int, group: UInt64) -> [UInt8] {
    [Kind.blocks.rawValue] + self.bigEndianBytes(inode.rawValue) + [UInt8(clamping: level)]
      + self.bigEndianBytes(group)
  }

  static func certificateKey(_ digest: Digest32) -> [UInt8] { [Kind.certificate.rawValue] + digest.bytes }

  /// The fields after version and kind.
  private static func fields(of item: [UInt8]) -> BinaryFieldReader { BinaryFieldReader(bytes: item.dropFirst(2)) }

  /// The encoded record in an item; nil if the item is malformed.
  static func record(in item: [UInt8]) -> [UInt8]? {
    var fields = self.fields(of: item)
    // Skip the inode, its version, flags and parents. The record has them, too.
    guard fields.take(8 + 8 + 4) != nil, let parentCount = fields.number(4), fields.take(Int(parentCount) * 8) != nil,
      let byteCount = fields.number(4), let record = fields.take(Int(byteCount))
    else { return nil }
    return Array(record)
  }

  /// The encoded certificate chain in an item; nil if the item is malformed.
  static func certificateChain(in item: [UInt8]) -> [UInt8]? {
    var fields = self.fields(of: item)
    guard fields.take(Digest32.byteCount) != nil, let byteCount = fields.number(4),
      let chain = fields.take(Int(byteCount))
    else { return nil }
    return Array(chain)
  }

  /// The number of blocks in a complete group.
  static let blocksPerGroup: UInt64 = 64

  /// The blocks in an item, with their numbers within the group; nil if the item is malformed.
  static func blocks(in item: [UInt8], byteCount: Int) -> [(number: UInt64, bytes: ArraySlice<UInt8>)]? {
    var fields = self.fields(of: item)
    // Skip the inode, level, group and version.
    guard fields.take(8 + 1 + 8 + 8) != nil, let mask = fields.number(8), let skipped = fields.number(1),
      let count = fields.number(4), skipped + count <= UInt64(mask.nonzeroBitCount),
      // Skip the checksums of the blocks and of these fields. Readers verify digests instead.
      fields.take(Int(count) * 4 + 8) != nil, fields.bytes.count == Int(count) * byteCount
    else { return nil }
    let numbers = (0..<Self.blocksPerGroup).filter { mask >> $0 & 1 == 1 }.dropFirst(Int(skipped)).prefix(Int(count))
    return numbers.compactMap { number in fields.take(byteCount).map { (number, $0) } }
  }
}
