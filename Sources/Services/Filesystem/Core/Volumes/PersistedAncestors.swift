// SPDX-License-Identifier: Apache-2.0

package import Inodes

/// The data of the clusters above that a process of a delegated directory stores on its disk. With it, the process can
/// serve its directory after a restart while these clusters cannot be reached. It contains signed records and the
/// home's sealed sectors, so names and keys cannot be read without the home's key.
package struct PersistedAncestors: Hashable, Sendable {
  /// The stored content of the home. It belongs to the home's record in `homeAndAncestorRecords`.
  package struct SealedHomeContent: Hashable, Sendable {
    package var nodes: [TreeNodePosition: [UInt8]]
    /// Sectors that are not holes.
    package var sectors: [UInt64: [UInt8]]

    package init(nodes: [TreeNodePosition: [UInt8]] = [:], sectors: [UInt64: [UInt8]] = [:]) {
      self.nodes = nodes
      self.sectors = sectors
    }
  }

  /// The largest content of a home that is copied. For a larger one, only the record is.
  package static let homeContentByteCountMax = 8 << 20

  /// The records of the home, its parent, and so on up to the root directory.
  package var homeAndAncestorRecords: [InodeRecord]
  /// The content of the home; nil before it was read, and when it is too large.
  package var homeContent: SealedHomeContent?
  /// Inodes of this process's own generation whose name in the home is known. The name is valid while the inode's links
  /// part has this version; see ``HomeEntryCache``.
  package var homeEntryLinkVersions: [InodeNumber: Version]

  package init(records: [InodeRecord], content: SealedHomeContent?, links: [InodeNumber: Version]) {
    self.homeAndAncestorRecords = records
    self.homeContent = content
    self.homeEntryLinkVersions = links
  }
}

extension PersistedAncestors.SealedHomeContent {
  /// The leaves of all sectors, verified against the record.
  ///
  /// - Throws: `nodeMissing` when the tree is incomplete.
  func leaves(of part: ContentPart) throws(IntegrityError) -> [Leaf] {
    var tree = IntegrityTree(part)
    while true {
      let missing = tree.missing(for: 0..<part.sectorCount)
      if missing.isEmpty { break }
      for key in missing {
        guard let bytes = self.nodes[key] else { throw .nodeMissing(level: key.level, index: key.index) }
        try tree.insert(bytes, at: key)
      }
    }
    var leaves: [Leaf] = []
    leaves.reserveCapacity(Int(part.sectorCount))
    for index in 0..<part.sectorCount { leaves.append(try tree.leaf(at: index)) }
    return leaves
  }
}
