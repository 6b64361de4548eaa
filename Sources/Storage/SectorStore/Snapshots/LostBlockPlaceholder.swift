// SPDX-License-Identifier: Apache-2.0

/// Takes the place of a lost block in snapshots and backups, and in the stores that are made from them.
///
/// It contains the checksum of the lost block. A store that imports it expects that checksum, not the one of the
/// placeholder. So the block is damaged there, too, and can still be repaired from another copy.
///
/// No commit may contain a placeholder, so no other block is taken for one.
package enum LostBlockPlaceholder {
  /// The first bytes. The checksum follows (4 bytes, little-endian), and zeros.
  private static let magicPrefix: [UInt8] = Array("blocktree: this block was lost: ".utf8)

  /// - Parameter checksum: the checksum of the lost block.
  package static func bytes(checksum: UInt32, byteCount: Int) -> [UInt8] {
    var writer = ByteWriter()
    writer.bytes.reserveCapacity(byteCount)
    writer.append(raw: self.magicPrefix)
    writer.append(checksum)
    return writer.bytes + [UInt8](repeating: 0, count: byteCount - writer.bytes.count)
  }

  /// The checksum of the lost block; nil if the bytes are not a placeholder.
  static func lostChecksum(in block: UnsafeRawBufferPointer) -> UInt32? {
    guard block.count >= self.magicPrefix.count + 4, block.starts(with: self.magicPrefix) else { return nil }
    return UInt32(littleEndian: block.loadUnaligned(fromByteOffset: self.magicPrefix.count, as: UInt32.self))
  }

  /// Whether any of these blocks is a placeholder.
  package static func isPresent(in blocks: [UInt8], blockSize: Int) -> Bool {
    blocks.withUnsafeBytes { raw in
      (0..<raw.count / blockSize).contains { number in
        let block = UnsafeRawBufferPointer(rebasing: raw[number * blockSize..<(number + 1) * blockSize])
        return self.lostChecksum(in: block) != nil
      }
    }
  }
}

extension BlockPointer {
  /// Whether these are the intact bytes of the block.
  func matches(_ bytes: UnsafeRawBufferPointer) -> Bool {
    Checksum.ofBlock(bytes) == self.checksum && LostBlockPlaceholder.lostChecksum(in: bytes) == nil
  }

  /// The checksum of the intact block, whose slot has these damaged bytes. It differs from ``checksum`` if an earlier
  /// release has imported a placeholder.
  func intactChecksum(damaged bytes: [UInt8]) -> UInt32 {
    bytes.withUnsafeBytes { bytes in
      guard let lost = LostBlockPlaceholder.lostChecksum(in: bytes), Checksum.ofBlock(bytes) == self.checksum else {
        return self.checksum
      }
      return lost
    }
  }
}

extension SnapshotItem {
  /// The group of this item's blocks, if any of them was lost.
  package var groupWithLostBlocks: BlockGroupKey? {
    guard case .blocks(let blocks) = self, !blocks.checksums.isEmpty,
      LostBlockPlaceholder.isPresent(in: blocks.bytes, blockSize: max(blocks.bytes.count / blocks.checksums.count, 1))
    else { return nil }
    return blocks.key
  }
}
