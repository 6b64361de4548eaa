// SPDX-License-Identifier: Apache-2.0

internal import Trust

/// Checks that a commit claims no more holes than the file has, because quotas do not count holes. The commit must have
/// passed ``CommitIntegrityCheck``.
///
/// A count that follows from the stored count needs only the nodes above the sent sectors. For a higher count, the
/// check reads the tree until it has found more sectors than the count allows.
package struct HoleCountCheck {
  private let old: ContentPart?
  private let new: ContentPart
  private let sentNodes: [TreeNodePosition: [UInt8]]

  package init(from old: ContentPart?, to new: ContentPart, nodes: [TreeNodePosition: [UInt8]]) {
    self.old = old
    self.new = new
    self.sentNodes = nodes
  }

  /// - Parameters:
  ///   - sectors: the indexes of the sent sectors.
  ///   - storedNode: reads a node of the stored tree.
  /// - Returns: whether the count follows from the stored one. If not, it may include stored sectors that have become
  ///   holes in the tree.
  /// - Throws: `IntegrityError`, or any error of `storedNode`.
  package func run(
    sectors: some Sequence<UInt64>, storedNode: (TreeNodePosition) async throws -> [UInt8]?
  ) async throws -> Bool {
    if self.new.knownHoleSectorCount == 0 { return true }
    // A node of holes has a zero digest, and is not stored. It would take space that no quota counts.
    for (key, bytes) in self.sentNodes where bytes.allSatisfy({ $0 == 0 }) {
      throw IntegrityError.unreferenced(level: key.level, index: key.index)
    }
    let claimedCount = self.new.sectorCount - min(self.new.knownHoleSectorCount, self.new.sectorCount)
    var tree = self.old.map { IntegrityTree($0) } ?? IntegrityTree()
    var derivedCount = tree.sectorCount - tree.knownHoleSectorCount
    for sector in sectors {
      while sector < tree.sectorCount, let key = tree.missing(for: sector..<sector + 1).first {
        try tree.insert(try await storedNode(key) ?? [], at: key)
      }
      if try sector >= tree.sectorCount || tree.leaf(at: sector).isHole { derivedCount += 1 }
    }
    if claimedCount < derivedCount { try await self.requireSectors(atMost: claimedCount, storedNode) }
    return claimedCount >= derivedCount
  }

  private func requireSectors(
    atMost countMax: UInt64, _ storedNode: (TreeNodePosition) async throws -> [UInt8]?
  ) async throws {
    var count = self.new.recordLeaves.count { !$0.isHole }
    var pending = [(TreeNodePosition(level: self.new.treeLevels, index: 0), self.new.integrityRoot)]
    while count <= countMax, let (key, digest) = pending.popLast() {
      if digest.isZero { continue }
      var node = self.sentNodes[key]
      if node == nil { node = try await storedNode(key) }
      guard let node, Digest32(sha256: node) == digest else {
        throw IntegrityError.nodeMismatch(level: key.level, index: key.index)
      }
      let fanOut = TreeShape.childrenPerNode(level: key.level)
      for slot in 0..<Int(fanOut) {
        if key.level > 1 {
          let child = TreeNodePosition(level: key.level - 1, index: key.index * fanOut + UInt64(slot))
          pending.append((child, IntegrityTree.digest(in: node, slot: slot)))
        } else if try !IntegrityTree.leaf(in: node, slot: slot).isHole {
          count += 1
        }
      }
    }
    guard count <= countMax else { throw IntegrityError.shapeMismatch }
  }
}
