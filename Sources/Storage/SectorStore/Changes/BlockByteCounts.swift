// SPDX-License-Identifier: Apache-2.0

/// Bytes of blocks, by kind of data file: free slots of one kind cannot hold blocks of the other.
package struct BlockByteCounts: Hashable, Sendable {
  package var sectorBytes: Int
  package var nodeBytes: Int

  package init(sectors: Int = 0, nodes: Int = 0) {
    self.sectorBytes = sectors
    self.nodeBytes = nodes
  }

  package var total: Int { self.sectorBytes + self.nodeBytes }

  /// Bytes that do not fit into half of the free slots. The other half is for changes that are not counted yet.
  func bytesNotFitting(inHalfOf free: BlockByteCounts) -> Int {
    max(self.sectorBytes - free.sectorBytes / 2, 0) + max(self.nodeBytes - free.nodeBytes / 2, 0)
  }

  package static func + (one: BlockByteCounts, other: BlockByteCounts) -> BlockByteCounts {
    BlockByteCounts(sectors: one.sectorBytes + other.sectorBytes, nodes: one.nodeBytes + other.nodeBytes)
  }

  package static func - (one: BlockByteCounts, other: BlockByteCounts) -> BlockByteCounts {
    BlockByteCounts(sectors: one.sectorBytes - other.sectorBytes, nodes: one.nodeBytes - other.nodeBytes)
  }
}

extension Change {
  /// Bytes that the blocks of the change take in data files.
  package var blockByteCounts: BlockByteCounts {
    self.blocks.reduce(into: BlockByteCounts()) { bytes, block in
      if block.level == 0 { bytes.sectorBytes += block.bytes.count } else { bytes.nodeBytes += block.bytes.count }
    }
  }
}
