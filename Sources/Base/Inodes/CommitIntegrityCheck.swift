// SPDX-License-Identifier: Apache-2.0

package import Trust

/// Checks that the sectors and tree nodes of a commit lead exactly from the stored tree to the signed one: each changed
/// leaf has its sector, each changed node is referenced by its parent, and nothing unreferenced is sent. A store can
/// thus verify sectors that it cannot read.
///
/// The cost is bounded by the size of the commit: a stored node is read only if a sent node replaces it, or if it is
/// above the new last sector of a file that gets shorter.
package struct CommitIntegrityCheck {
  private let old: ContentPart?
  private let new: ContentPart
  private let storedNode: (TreeNodePosition) throws -> [UInt8]?
  private var nodes: [TreeNodePosition: [UInt8]]
  private var sectors: [UInt64: Digest32]
  private var oldNodes: [TreeNodePosition: [UInt8]?] = [:]

  /// Checks the blocks of one inode.
  ///
  /// - Parameters:
  ///   - old: the stored content part, or nil for a new inode.
  ///   - new: the content part of the commit.
  ///   - sectors: the digests of the sealed sectors sent.
  ///   - nodes: the tree nodes sent.
  ///   - storedNode: reads a node of the stored tree.
  /// - Throws: `IntegrityError`, or any error of `storedNode`.
  package static func check(
    from old: ContentPart?, to new: ContentPart, sectors: [UInt64: Digest32], nodes: [TreeNodePosition: [UInt8]],
    storedNode: (TreeNodePosition) throws -> [UInt8]?
  ) throws {
    try withoutActuallyEscaping(storedNode) { storedNode in
      var check = CommitIntegrityCheck(old: old, new: new, storedNode: storedNode, nodes: nodes, sectors: sectors)
      try check.run()
    }
  }

  /// The stored nodes that a check may read: those that the sent nodes replace, those above the last sector of a file
  /// that gets shorter, and all their ancestors.
  package static func storedNodesNeeded(
    from old: ContentPart, to new: ContentPart, nodes: some Sequence<TreeNodePosition>
  ) -> [TreeNodePosition] {
    var seeds = Array(nodes)
    if new.treeLevels > 0 {
      seeds.append(TreeNodePosition(level: new.treeLevels, index: 0))
    } else if new.sectorCount > 0 {
      seeds.append(TreeNodePosition(level: 1, index: 0))
    }
    if new.treeLevels > 0, self.isShorter(new, than: old) { seeds.append(self.lastNode(level: 1, of: new)) }
    var needed: Set<TreeNodePosition> = []
    for seed in seeds {
      var key = seed
      while key.level <= old.treeLevels {
        if key.index < TreeShape.nodeCount(level: key.level, sectorCount: old.sectorCount),
          !needed.insert(key).inserted
        {
          break
        }
        key = key.parent.key
      }
    }
    return needed.sorted()
  }

  private init(
    old: ContentPart?, new: ContentPart, storedNode: @escaping (TreeNodePosition) throws -> [UInt8]?,
    nodes: [TreeNodePosition: [UInt8]], sectors: [UInt64: Digest32]
  ) {
    self.old = old
    self.new = new
    self.storedNode = storedNode
    self.nodes = nodes
    self.sectors = sectors
  }

  private static func isShorter(_ new: ContentPart, than old: ContentPart?) -> Bool {
    old.map { new.sectorCount < $0.sectorCount } ?? false
  }

  private static func lastNode(level: Int, of content: ContentPart) -> TreeNodePosition {
    TreeNodePosition(
      level: level, index: TreeShape.nodeCount(level: level, sectorCount: content.sectorCount) - 1)
  }

  private mutating func run() throws {
    let isShorter = Self.isShorter(self.new, than: self.old)
    let sentNodes = isShorter ? self.nodes : [:]
    if self.new.treeLevels == 0 {
      for (index, leaf) in self.new.recordLeaves.enumerated() { try self.checkLeaf(leaf, at: UInt64(index)) }
    } else {
      let top = TreeNodePosition(level: self.new.treeLevels, index: 0)
      try self.checkDigest(self.new.integrityRoot, of: top)
      if isShorter { try self.checkEnd(sentNodes) }
    }
    if let key = self.nodes.keys.min() { throw IntegrityError.unreferenced(level: key.level, index: key.index) }
    if let sector = self.sectors.keys.min() { throw IntegrityError.unreferenced(level: 0, index: sector) }
  }

  /// Accepts the digest of a node of the new tree if the node was sent, is stored unchanged, or stands for holes.
  private mutating func checkDigest(_ digest: Digest32, of key: TreeNodePosition) throws {
    guard let bytes = self.nodes.removeValue(forKey: key) else {
      if digest.isZero { return }
      if digest == (try self.oldDigest(of: key)) { return }
      throw IntegrityError.nodeMissing(level: key.level, index: key.index)
    }
    guard bytes.count == TreeShape.nodeByteCount, Digest32(sha256: bytes) == digest else {
      throw IntegrityError.nodeMismatch(level: key.level, index: key.index)
    }
    let fanOut = TreeShape.childrenPerNode(level: key.level)
    let entryByteCount = key.level == 1 ? Leaf.byteCount : 32
    let childCount =
      key.level == 1
      ? self.new.sectorCount : TreeShape.nodeCount(level: key.level - 1, sectorCount: self.new.sectorCount)
    let old = try self.oldNode(key)
    for slot in 0..<Int(fanOut) {
      let range = slot * entryByteCount..<(slot + 1) * entryByteCount
      let child = key.index * fanOut + UInt64(slot)
      if child >= childCount {
        guard bytes[range].allSatisfy({ $0 == 0 }) else { throw IntegrityError.shapeMismatch }
        continue
      }
      // An unchanged entry needs no check: its sector or node is already stored. If it was sent all the same, visit it,
      // or it would be refused as unreferenced.
      let isUnchanged = old.map { $0[range].elementsEqual(bytes[range]) } ?? false
      if key.level == 1 {
        if isUnchanged, self.sectors[child] == nil { continue }
        try self.checkLeaf(Leaf(encoded: bytes[range]), at: child)
      } else {
        let childKey = TreeNodePosition(level: key.level - 1, index: child)
        if isUnchanged, self.nodes[childKey] == nil { continue }
        try self.checkDigest(Digest32(copying: bytes[range]), of: childKey)
      }
    }
  }

  /// Checks that the nodes above the new last sector have nothing behind it. Nodes that were not sent are those of the
  /// longer file. The store removes its sectors, so their leaves must not return when the file grows again.
  private mutating func checkEnd(_ sentNodes: [TreeNodePosition: [UInt8]]) throws {
    var digest = self.new.integrityRoot
    for level in stride(from: self.new.treeLevels, to: 0, by: -1) where !digest.isZero {
      let key = Self.lastNode(level: level, of: self.new)
      guard let bytes = try sentNodes[key] ?? self.oldNode(key) else {
        throw IntegrityError.nodeMissing(level: key.level, index: key.index)
      }
      let lastChild = level == 1 ? self.new.sectorCount - 1 : Self.lastNode(level: level - 1, of: self.new).index
      let slot = Int(lastChild % TreeShape.childrenPerNode(level: level))
      let entryByteCount = level == 1 ? Leaf.byteCount : 32
      guard bytes[((slot + 1) * entryByteCount)...].allSatisfy({ $0 == 0 }) else { throw IntegrityError.shapeMismatch }
      if level > 1 { digest = IntegrityTree.digest(in: bytes, slot: slot) }
    }
  }

  private mutating func checkLeaf(_ leaf: Leaf, at sector: UInt64) throws {
    if let digest = self.sectors.removeValue(forKey: sector) {
      guard !leaf.isHole, digest == leaf.digest else { throw IntegrityError.sectorMismatch(index: sector) }
      return
    }
    if leaf.isHole { return }
    guard try self.oldLeafOrHole(at: sector) == leaf else { throw IntegrityError.sectorMismatch(index: sector) }
  }

  // MARK: The stored tree

  private mutating func oldNode(_ key: TreeNodePosition) throws -> [UInt8]? {
    guard let old = self.old, key.level <= old.treeLevels,
      key.index < TreeShape.nodeCount(level: key.level, sectorCount: old.sectorCount)
    else { return nil }
    if let known = self.oldNodes[key] { return known }
    // A zero digest means that the node does not exist now. The disk may still hold an older one.
    let bytes = try self.oldDigest(of: key).isZero ? nil : self.storedNode(key)
    self.oldNodes[key] = .some(bytes)
    return bytes
  }

  private mutating func oldDigest(of key: TreeNodePosition) throws -> Digest32 {
    guard let old = self.old, key.level <= old.treeLevels else { return .zero }
    if key.level == old.treeLevels { return key.index == 0 ? old.integrityRoot : .zero }
    let (parent, slot) = key.parent
    guard let node = try self.oldNode(parent) else { return .zero }
    return IntegrityTree.digest(in: node, slot: slot)
  }

  private mutating func oldLeafOrHole(at sector: UInt64) throws -> Leaf {
    guard let old = self.old, sector < old.sectorCount else { return .hole }
    if old.treeLevels == 0 { return old.recordLeaves[Int(sector)] }
    let key = TreeNodePosition(level: 1, index: sector / UInt64(TreeShape.leavesPerNode))
    guard let node = try self.oldNode(key) else { return .hole }
    return try IntegrityTree.leaf(in: node, slot: Int(sector % UInt64(TreeShape.leavesPerNode)))
  }
}
