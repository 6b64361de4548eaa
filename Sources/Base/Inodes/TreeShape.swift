// SPDX-License-Identifier: Apache-2.0

/// The shape of an integrity tree, which depends only on the number of sectors.
package enum TreeShape {
  /// Bytes of a tree node, for all sector sizes.
  package static let nodeByteCount = 4096
  /// Leaves in a node of level 1.
  package static let leavesPerNode = nodeByteCount / Leaf.byteCount
  /// Digests in a node of a higher level.
  package static let digestsPerNode = nodeByteCount / 32
  /// The most sectors whose leaves fit in the record itself, without nodes.
  package static let recordLeavesMax = 4
  /// Bytes in the largest file.
  package static let fileByteCountMax: UInt64 = 1 << 50
  /// Levels of the tree for the largest file with the smallest sectors.
  package static let levelsMax = 6

  /// The number of sectors needed for this many bytes.
  package static func sectorCount(byteCount: UInt64, sectorSize: Int) -> UInt64 {
    let size = UInt64(sectorSize)
    return byteCount / size + (byteCount % size == 0 ? 0 : 1)
  }

  /// Levels of nodes above this many sectors; 0 if the leaves are in the record.
  package static func levels(sectorCount: UInt64) -> Int {
    if sectorCount <= UInt64(Self.recordLeavesMax) { return 0 }
    var levels = 1
    var capacity = UInt64(Self.leavesPerNode)
    while capacity < sectorCount {
      capacity *= UInt64(Self.digestsPerNode)
      levels += 1
    }
    return levels
  }

  /// The number of children that fit in a node of this level.
  package static func childrenPerNode(level: Int) -> UInt64 {
    UInt64(level == 1 ? Self.leavesPerNode : Self.digestsPerNode)
  }

  /// The number of nodes in this level.
  package static func nodeCount(level: Int, sectorCount: UInt64) -> UInt64 {
    var count = sectorCount
    for level in 1...max(level, 1) {
      let fanOut = Self.childrenPerNode(level: level)
      count = count / fanOut + (count % fanOut == 0 ? 0 : 1)
    }
    return count
  }
}

/// The position of a node in an integrity tree.
package struct TreeNodePosition: Hashable, Sendable, Comparable {
  /// 1 for nodes that hold leaves, and higher towards the top.
  package let level: Int
  /// Counts from 0 within the level.
  package let index: UInt64

  package init(level: Int, index: UInt64) {
    self.level = level
    self.index = index
  }

  /// The node that holds this node's digest, and the position of the digest in it.
  var parent: (key: TreeNodePosition, slot: Int) {
    let fanOut = UInt64(TreeShape.digestsPerNode)
    return (TreeNodePosition(level: self.level + 1, index: self.index / fanOut), Int(self.index % fanOut))
  }

  package static func < (left: Self, right: Self) -> Bool {
    (left.level, left.index) < (right.level, right.index)
  }
}
