// SPDX-License-Identifier: Apache-2.0

/// A removal or truncation of an inode that affects very many groups of blocks.
///
/// Editing them all at once would take too much memory, and stop the writing thread for too long. So the groups stay in
/// the index at first, and count as empty from this version on. The checkpointing thread removes them in steps.
package struct BlockTruncation: Hashable, Sendable {
  /// The version of the inode that the change created; for a removal, one more than the last version.
  package var version: UInt64
  /// The number of blocks that were kept at level 0, 1, ...; levels not mentioned kept none.
  package var keptCounts: [UInt64]

  package init(version: UInt64, keptCounts: [UInt64]) {
    self.version = version
    self.keptCounts = keptCounts
  }

  func keptCount(level: UInt8) -> UInt64 {
    Int(level) < self.keptCounts.count ? self.keptCounts[Int(level)] : 0
  }

  /// Whether the truncation removes a block that this group may have.
  package func affects(_ key: BlockGroupKey) -> Bool {
    let kept = self.keptCount(level: key.level)
    // The number of a damaged group can be anything.
    return kept < key.firstIndex || kept - key.firstIndex < UInt64(BlockGroup.blockCountMax)
  }

  /// Whether the truncation removed all blocks of a group that has this version.
  package func removes(_ key: BlockGroupKey, version: UInt64) -> Bool {
    version < self.version && self.keptCount(level: key.level) <= key.firstIndex
  }

  /// Whether this truncation keeps no block that an earlier one removed.
  func includes(_ earlier: BlockTruncation) -> Bool {
    self.keptCounts.indices.allSatisfy { self.keptCounts[$0] <= earlier.keptCount(level: UInt8($0)) }
  }

  /// Encodes the truncations of an inode, oldest first.
  static func encoded(_ truncations: [BlockTruncation]) -> [UInt8] {
    var writer = ByteWriter()
    for truncation in truncations {
      writer.append(truncation.version)
      writer.append(UInt32(truncation.keptCounts.count))
      for count in truncation.keptCounts { writer.append(count) }
    }
    return writer.bytes
  }

  /// Nil if the bytes are not a valid encoding.
  static func decoded(_ bytes: [UInt8]) -> [BlockTruncation]? {
    var reader = ByteReader(bytes)
    var truncations: [BlockTruncation] = []
    do throws(ByteReader.Malformed) {
      while !reader.isAtEnd {
        var truncation = BlockTruncation(version: try reader.read(), keptCounts: [])
        for _ in 0..<(try reader.readCount(itemSize: 8)) { truncation.keptCounts.append(try reader.read()) }
        truncations.append(truncation)
      }
    } catch {
      return nil
    }
    return truncations
  }
}
