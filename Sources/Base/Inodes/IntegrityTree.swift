// SPDX-License-Identifier: Apache-2.0

package import Trust

/// The loaded parts of a file's Merkle tree. With the verified digest of the top node, a client can verify each sector
/// that a replica returns, and change leaves and size.
///
/// The tree does no I/O. The caller asks for the nodes that are `missing` for a range of sectors, loads them, passes
/// them to `insert`, which verifies them, and repeats this until none are missing. After changes, `updateDigests`
/// computes the new digests from the bottom up and returns the nodes to store.
///
/// A node whose bytes are all zero stands for holes only. It is not stored, and its digest is all zeros.
package struct IntegrityTree: Sendable {
  private struct Node {
    var bytes: [UInt8]
    var isChanged: Bool
  }

  /// A changed node, which must be stored.
  package struct ChangedNode: Sendable {
    package let key: TreeNodePosition
    package let bytes: [UInt8]
    package let digest: Digest32
  }

  /// Sectors of the file, including holes.
  package private(set) var sectorCount: UInt64
  /// Levels of nodes; 0 if the leaves are in the record.
  package private(set) var levels: Int
  /// The digest of the top node; zero if `levels` is 0 or the file has only holes.
  package private(set) var root: Digest32
  /// The leaves, if `levels` is 0.
  package private(set) var recordLeaves: [Leaf]
  /// The number of sectors that are holes, or a lower number. Each change of a leaf knows the previous leaf, so keeping
  /// the count is free, while an exact count would need all nodes. Two events make it too low, so that holes are taken
  /// for stored sectors: truncation, because the removed leaves are not read; and a record without a count.
  package private(set) var knownHoleSectorCount: UInt64
  private var nodes: [TreeNodePosition: Node] = [:]

  /// The tree of an empty file.
  package init() {
    self.sectorCount = 0
    self.levels = 0
    self.root = .zero
    self.recordLeaves = []
    self.knownHoleSectorCount = 0
  }

  /// The tree that a verified record describes.
  package init(_ content: ContentPart) {
    self.sectorCount = content.sectorCount
    self.levels = content.treeLevels
    self.root = content.integrityRoot
    self.recordLeaves = content.recordLeaves
    self.knownHoleSectorCount = min(content.knownHoleSectorCount, content.sectorCount)
  }

  /// The number of nodes in memory.
  package var loadedNodeCount: Int { self.nodes.count }

  // MARK: Loading

  /// The nodes to load next before the leaves of these sectors can be read or changed; empty if all are loaded. Nodes
  /// of a level are returned only once their parents are loaded.
  ///
  /// - Parameter sectors: may include sectors that `resize` has yet to create.
  package func missing(for sectors: Range<UInt64>) -> [TreeNodePosition] {
    guard !sectors.isEmpty, self.sectorCount > 0 else { return [] }
    // Sectors added at the end lie below the nodes that lead to the last sector.
    let sectors = min(sectors.lowerBound, self.sectorCount - 1)..<min(sectors.upperBound, self.sectorCount)
    // A zero root is meaningful only while no node has changed.
    guard self.levels > 0, !self.root.isZero || !self.nodes.isEmpty else { return [] }
    var level = self.levels
    while level >= 1 {
      let span = Self.sectorsBelow(level: level)
      var absent: [TreeNodePosition] = []
      for index in sectors.lowerBound / span...(sectors.upperBound - 1) / span {
        let key = TreeNodePosition(level: level, index: index)
        if self.nodes[key] == nil, let digest = self.expectedDigest(of: key), !digest.isZero { absent.append(key) }
      }
      if !absent.isEmpty { return absent }
      level -= 1
    }
    return []
  }

  /// Adds a requested node after verifying its digest.
  package mutating func insert(_ bytes: [UInt8], at key: TreeNodePosition) throws(IntegrityError) {
    guard bytes.count == TreeShape.nodeByteCount, let expected = self.expectedDigest(of: key),
      Digest32(sha256: bytes) == expected
    else { throw .nodeMismatch(level: key.level, index: key.index) }
    if self.nodes[key] == nil { self.nodes[key] = Node(bytes: bytes, isChanged: false) }
  }

  /// Drops unchanged nodes, so that a long transfer holds few of them. Keeps those above the last sector, where the
  /// transfer continues.
  package mutating func forgetUnchangedNodes() {
    let last = self.sectorCount == 0 ? 0 : self.sectorCount - 1
    self.nodes = self.nodes.filter { key, node in
      node.isChanged || key.index == last / Self.sectorsBelow(level: key.level)
    }
  }

  /// The end of the run of holes around a sector, if a zero digest above the sector stands for them. Returns nil if no
  /// such digest exists, or the nodes above are not loaded.
  package func endOfEmptySubtree(from sector: UInt64) -> UInt64? {
    for level in stride(from: self.levels, to: 0, by: -1) {
      let span = Self.sectorsBelow(level: level)
      let key = TreeNodePosition(level: level, index: sector / span)
      if self.nodes[key] != nil { continue }
      guard let digest = self.expectedDigest(of: key), digest.isZero else { return nil }
      return min((key.index + 1) * span, self.sectorCount)
    }
    return nil
  }

  /// The digest that a node must have, or nil if the nodes above it are not loaded.
  private func expectedDigest(of key: TreeNodePosition) -> Digest32? {
    if key.level == self.levels { return key.index == 0 ? self.root : nil }
    if key.level > self.levels { return nil }
    let (parent, slot) = key.parent
    if let node = self.nodes[parent] { return Self.digest(in: node.bytes, slot: slot) }
    guard let above = self.expectedDigest(of: parent), above.isZero else { return nil }
    return .zero
  }

  // MARK: Leaves

  /// The leaf of a sector. All nodes above it must be loaded.
  package func leaf(at sector: UInt64) throws(IntegrityError) -> Leaf {
    guard sector < self.sectorCount else { throw .outOfRange }
    if self.levels == 0 { return self.recordLeaves[Int(sector)] }
    let key = TreeNodePosition(level: 1, index: sector / UInt64(TreeShape.leavesPerNode))
    guard let node = self.nodes[key] else {
      guard let expected = self.expectedDigest(of: key), expected.isZero else {
        throw .nodeMissing(level: key.level, index: key.index)
      }
      return .hole
    }
    return try Self.leaf(in: node.bytes, slot: Int(sector % UInt64(TreeShape.leavesPerNode)))
  }

  /// Replaces the leaf of a sector. All nodes above it must be loaded.
  package mutating func set(_ leaf: Leaf, at sector: UInt64) throws(IntegrityError) {
    guard sector < self.sectorCount else { throw .outOfRange }
    // A malformed leaf can be replaced like any other.
    let wasHole = (try? self.leaf(at: sector))?.isHole ?? false
    if self.levels == 0 {
      self.recordLeaves[Int(sector)] = leaf
    } else {
      let key = TreeNodePosition(level: 1, index: sector / UInt64(TreeShape.leavesPerNode))
      try self.markChanged(key)
      leaf.encode(
        into: &self.nodes[key, default: Node(bytes: [], isChanged: true)].bytes,
        at: Int(sector % UInt64(TreeShape.leavesPerNode)) * Leaf.byteCount)
    }
    if leaf.isHole, !wasHole { self.knownHoleSectorCount += 1 }
    if !leaf.isHole, wasHole, self.knownHoleSectorCount > 0 { self.knownHoleSectorCount -= 1 }
  }

  /// Marks a node and all its ancestors as changed. Creates those that were missing because they stood for holes.
  private mutating func markChanged(_ key: TreeNodePosition) throws(IntegrityError) {
    var key = key
    while true {
      if let present = self.nodes[key] {
        // If a node is marked, so are all its ancestors.
        if present.isChanged { return }
        self.nodes[key]?.isChanged = true
      } else {
        guard let expected = self.expectedDigest(of: key), expected.isZero else {
          throw .nodeMissing(level: key.level, index: key.index)
        }
        self.nodes[key] = Node(bytes: [UInt8](repeating: 0, count: TreeShape.nodeByteCount), isChanged: true)
      }
      if key.level >= self.levels { return }
      key = key.parent.key
    }
  }

  // MARK: Size

  /// The sectors whose tree nodes must be loaded before `resize` to this count. Pass them to `missing`.
  package func sectorsToLoad(beforeResizingTo count: UInt64) -> Range<UInt64> {
    if count >= self.sectorCount || count == 0 { return 0..<0 }
    return TreeShape.levels(sectorCount: count) == 0 ? 0..<count : count - 1..<count
  }

  /// Changes the number of sectors. New sectors are holes; leaves beyond the new end are removed.
  package mutating func resize(to count: UInt64) throws(IntegrityError) {
    if count < self.sectorCount {
      try self.shrink(to: count)
    } else if count > self.sectorCount {
      try self.grow(to: count)
    }
  }

  private mutating func grow(to count: UInt64) throws(IntegrityError) {
    let newLevels = TreeShape.levels(sectorCount: count)
    let holeCount = self.knownHoleSectorCount + count - self.sectorCount
    if newLevels == 0 {
      self.recordLeaves += Array(repeating: .hole, count: Int(count) - self.recordLeaves.count)
    } else if self.levels == 0 {
      var bytes = [UInt8](repeating: 0, count: TreeShape.nodeByteCount)
      for (slot, leaf) in self.recordLeaves.enumerated() { leaf.encode(into: &bytes, at: slot * Leaf.byteCount) }
      let hasContent = self.recordLeaves.contains { !$0.isHole }
      self.recordLeaves = []
      self.levels = newLevels
      self.root = .zero
      self.sectorCount = count
      if hasContent {
        let key = TreeNodePosition(level: 1, index: 0)
        try self.markChanged(key)
        self.nodes[key] = Node(bytes: bytes, isChanged: true)
      }
    } else if newLevels > self.levels {
      // The old top becomes the first child of the new levels.
      let oldTop = TreeNodePosition(level: self.levels, index: 0)
      let oldRoot = self.root
      self.levels = newLevels
      if !oldRoot.isZero || self.nodes[oldTop]?.isChanged == true {
        self.root = .zero  // The new nodes have no stored predecessors.
        try self.markChanged(oldTop.parent.key)
        self.setDigest(oldRoot, of: oldTop)
      }
    }
    self.sectorCount = count
    self.knownHoleSectorCount = holeCount
  }

  private mutating func shrink(to count: UInt64) throws(IntegrityError) {
    let newLevels = TreeShape.levels(sectorCount: count)
    if newLevels == 0 {
      var leaves: [Leaf] = []
      for sector in 0..<count { leaves.append(try self.leaf(at: sector)) }
      self.recordLeaves = leaves
      self.nodes = [:]
      self.root = .zero
      self.levels = 0
      self.sectorCount = count
      self.knownHoleSectorCount = UInt64(leaves.count { $0.isHole })
      return
    }
    // Clear everything after the new last sector, in each node above it.
    let last = count - 1
    for level in 1...newLevels {
      let childSpan = level == 1 ? 1 : Self.sectorsBelow(level: level - 1)
      let key = TreeNodePosition(level: level, index: last / Self.sectorsBelow(level: level))
      let firstCleared = Int((last / childSpan) % TreeShape.childrenPerNode(level: level)) + 1
      let entryByteCount = level == 1 ? Leaf.byteCount : 32
      let start = firstCleared * entryByteCount
      guard let node = self.nodes[key] else {
        guard let expected = self.expectedDigest(of: key), expected.isZero else {
          throw .nodeMissing(level: key.level, index: key.index)
        }
        continue
      }
      if start < TreeShape.nodeByteCount, node.bytes[start...].contains(where: { $0 != 0 }) {
        try self.markChanged(key)
        for offset in start..<TreeShape.nodeByteCount {
          self.nodes[key, default: Node(bytes: [], isChanged: true)].bytes[offset] = 0
        }
      }
    }
    // The new top may be a lower node of the old tree.
    let newTop = TreeNodePosition(level: newLevels, index: 0)
    guard let newRoot = self.expectedDigest(of: newTop) else {
      throw .nodeMissing(level: newTop.level, index: newTop.index)
    }
    self.root = newRoot
    self.levels = newLevels
    // Each removed sector may have been a hole.
    self.knownHoleSectorCount -= min(self.knownHoleSectorCount, self.sectorCount - count)
    self.sectorCount = count
    self.nodes = self.nodes.filter { key, _ in
      key.level <= newLevels && key.index < TreeShape.nodeCount(level: key.level, sectorCount: count)
    }
  }

  // MARK: Sealing

  /// Computes the digests of all changed nodes and returns these nodes, lower levels first.
  package mutating func updateDigests() -> [ChangedNode] {
    var changed: [ChangedNode] = []
    for key in self.nodes.filter({ $0.value.isChanged }).keys.sorted() {
      guard let bytes = self.nodes[key]?.bytes else { continue }
      self.nodes[key]?.isChanged = false
      let isEmpty = !bytes.contains { $0 != 0 }
      let digest = isEmpty ? Digest32.zero : Digest32(sha256: bytes)
      if isEmpty {
        self.nodes[key] = nil
      } else {
        changed.append(ChangedNode(key: key, bytes: bytes, digest: digest))
      }
      if key.level == self.levels {
        self.root = digest
      } else {
        self.setDigest(digest, of: key)
      }
    }
    return changed
  }

  private mutating func setDigest(_ digest: Digest32, of key: TreeNodePosition) {
    let (parent, slot) = key.parent
    self.nodes[parent]?.bytes.replaceSubrange(slot * 32..<slot * 32 + 32, with: digest.bytes)
  }

  // MARK: Node bytes

  /// The number of sectors below a node of this level.
  private static func sectorsBelow(level: Int) -> UInt64 {
    var span = UInt64(TreeShape.leavesPerNode)
    for _ in 1..<max(level, 1) { span *= UInt64(TreeShape.digestsPerNode) }
    return span
  }

  static func digest(in node: [UInt8], slot: Int) -> Digest32 {
    Digest32(copying: node[slot * 32..<slot * 32 + 32])
  }

  static func leaf(in node: [UInt8], slot: Int) throws(IntegrityError) -> Leaf {
    try Leaf(encoded: node[slot * Leaf.byteCount..<(slot + 1) * Leaf.byteCount])
  }
}
