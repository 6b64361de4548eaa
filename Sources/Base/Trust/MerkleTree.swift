// SPDX-License-Identifier: Apache-2.0

/// The Merkle tree of RFC 6962, 2.1, with SHA-256, over digests as leaves.
///
/// It is built level by level: neighbours are joined, and an odd node at the end moves up unchanged. This gives the
/// same tree as the RFC, which splits at the largest power of two.
struct MerkleTree {
  // The leaf hashes come first, the root last.
  private let levels: [[Digest32]]

  /// Builds the tree of these leaves, of which there must be at least one.
  init(_ leaves: some Collection<Digest32>) {
    assert(!leaves.isEmpty)
    var level = leaves.map(Self.leafHash)
    var levels = [level]
    while level.count > 1 {
      var above: [Digest32] = []
      above.reserveCapacity((level.count + 1) / 2)
      for index in stride(from: 0, to: level.count, by: 2) {
        above.append(index + 1 < level.count ? Self.nodeHash(level[index], level[index + 1]) : level[index])
      }
      levels.append(above)
      level = above
    }
    self.levels = levels
  }

  var root: Digest32 { self.levels[self.levels.count - 1][0] }

  /// The sibling hashes from the leaf up.
  func auditPath(to leaf: Int) -> [Digest32] {
    var path: [Digest32] = []
    var index = leaf
    for level in self.levels.dropLast() {
      let sibling = index ^ 1
      if sibling < level.count { path.append(level[sibling]) }
      index >>= 1
    }
    return path
  }

  /// Length of the audit path of a leaf in a tree of `size` leaves.
  static func auditPathCount(leaf: Int, size: Int) -> Int {
    var (index, width, count) = (leaf, size, 0)
    while width > 1 {
      if index ^ 1 < width { count += 1 }
      index >>= 1
      width = (width + 1) >> 1
    }
    return count
  }

  /// The root that an audit path leads to; nil if the path's length does not match the position.
  static func root(leaf: Digest32, at leafIndex: Int, size: Int, path: [Digest32]) -> Digest32? {
    guard leafIndex >= 0, leafIndex < size else { return nil }
    var (index, width, hash) = (leafIndex, size, self.leafHash(leaf))
    var rest = path[...]
    while width > 1 {
      if index ^ 1 < width {
        guard let sibling = rest.popFirst() else { return nil }
        hash = index & 1 == 0 ? self.nodeHash(hash, sibling) : self.nodeHash(sibling, hash)
      }
      index >>= 1
      width = (width + 1) >> 1
    }
    return rest.isEmpty ? hash : nil
  }

  // Leaves and nodes are hashed with different prefixes, so that a node cannot pass as a leaf.
  static func leafHash(_ leaf: Digest32) -> Digest32 { self.hash(prefix: 0, leaf, nil) }

  static func nodeHash(_ left: Digest32, _ right: Digest32) -> Digest32 { self.hash(prefix: 1, left, right) }

  private static func hash(prefix: UInt8, _ first: Digest32, _ second: Digest32?) -> Digest32 {
    withUnsafeTemporaryAllocation(byteCount: 1 + 2 * Digest32.byteCount, alignment: 1) { buffer in
      buffer[0] = prefix
      var end = 1
      func append(_ digest: Digest32) {
        digest.withUnsafeBytes { UnsafeMutableRawBufferPointer(rebasing: buffer[end...]).copyMemory(from: $0) }
        end += Digest32.byteCount
      }
      append(first)
      if let second { append(second) }
      return Digest32(hashing: UnsafeRawBufferPointer(rebasing: buffer[..<end]))
    }
  }
}
