// SPDX-License-Identifier: Apache-2.0

internal import HashTreeCollections
package import Trust

/// Reasons why an operation on a ``DirectoryTree`` did nothing.
package enum DirectoryTreeError: Error, Hashable, Sendable {
  /// The operation needs these sectors. Pass them to ``DirectoryTree/load(_:_:)``, and repeat the operation.
  case missing(Range<Int>)
  /// The sectors do not form a valid tree.
  case malformed
  /// A sector has no room for all names with the same hash. This practically never happens.
  case full
}

/// The loaded sectors of a directory in format 2, which can have any number of entries.
///
/// The sectors are a B+ tree, ordered by a keyed hash of the name. So an operation needs only the sectors on the path
/// from the root to one leaf. Each directory has its own secret key for the hashes, so a caller cannot choose names
/// that all belong into the same sector. Listings have the order of the hashes, and can continue at any hash even after
/// the directory has changed.
///
/// The tree does no I/O. An operation that needs more sectors throws ``DirectoryTreeError/missing(_:)``. After changes,
/// ``takeChangedSectors()`` returns the sectors to store.
///
/// Sector 0 is always the root. After a conversion from format 1, spare sectors follow, as many as the header says: see
/// ``DirectoryTree/init(converting:changed:sectorSize:hashKey:)``. All other sectors are nodes. When a node is removed,
/// the last node moves to its sector, so a directory that shrinks needs less space.
package struct DirectoryTree: Sendable {
  /// The number of this format in a directory's content part.
  package static let format: UInt32 = 2
  /// All hashes are lower than this number, because they have 63 bits.
  package static let hashUpperBound: UInt64 = 1 << 63

  /// A decoded entry and the hash of its name.
  struct HashedEntry: Sendable {
    let hash: UInt64
    let entry: DirectoryEntry
    /// Size of the encoded entry.
    let byteCount: Int

    func precedes(_ other: HashedEntry) -> Bool {
      self.hash == other.hash ? self.entry.name < other.entry.name : self.hash < other.hash
    }
  }

  struct Child: Hashable, Sendable {
    /// The lowest hash below the child. Ignored for the first child of a node, which also covers all lower hashes.
    var start: UInt64
    var sector: Int
  }

  enum Node: Sendable {
    /// Empty only if the leaf is the root.
    case leaf(DirectoryLeaf)
    /// Sorted by `start`. Never empty.
    case inner([Child])
  }

  struct Header: Sendable {
    var hashKey: NameHashKey
    /// Number of spare sectors, which follow sector 0 and are not nodes.
    var spareCount: Int
    /// The next hash to convert; nil if no conversion is running. Entries with lower hashes are in the tree, and the
    /// spare sectors contain the others.
    var unsortedStart: UInt64?
  }

  /// An entry that a conversion has not moved to the tree yet.
  struct UnsortedEntry: Sendable {
    let hashed: HashedEntry
    /// The spare sector that contains it.
    let sector: Int
  }

  let sectorSize: Int
  var header: Header
  /// The loaded nodes, by sector. Always includes the root. Most operations change a copy of the tree, and a
  /// `Dictionary` would copy all nodes each time.
  var nodes: TreeDictionary<Int, Node>
  /// The entries that were not converted yet, sorted by descending hash. Nil until all spare sectors are loaded.
  var unsorted: [UnsortedEntry]?
  /// The entries in the spare sectors that are loaded, until all of them are, and `unsorted` replaces this.
  var loadedUnsortedSectors: [Int: [HashedEntry]] = [:]
  var changedSectors: Set<Int> = []
  /// Number of sectors in use.
  package internal(set) var sectorCount: Int
  /// Number of subdirectories, not counting those in the trash.
  package internal(set) var untrashedSubdirectoryCount: UInt32

  /// No valid tree is deeper than this, even with the smallest sectors.
  static let depthMax = 12

  /// The hash of a name.
  package func hash(of name: PathComponent) -> UInt64 { self.header.hashKey.hash(of: name.bytes[...]) }

  func hashed(_ entry: DirectoryEntry) -> HashedEntry {
    HashedEntry(
      hash: self.hash(of: entry.name), entry: entry, byteCount: DirectorySector.byteCountMax(of: entry))
  }

  /// Whether the directory has no entries.
  package var isEmpty: Bool {
    guard self.header.unsortedStart == nil, case .leaf(let leaf)? = self.nodes[0] else { return false }
    return leaf.isEmpty
  }

  /// Whether any sector must be stored.
  package var isChanged: Bool { !self.changedSectors.isEmpty }

  /// Estimated memory use, in bytes.
  package var memoryByteCount: Int { self.nodesByteCount + (self.unsorted?.count ?? 0) * 400 }

  /// A node needs at most a sector for its bytes, and usually less than that for finding its entries.
  private var nodesByteCount: Int { self.nodes.count * 2 * self.sectorSize }

  /// Number of nodes in memory.
  package var loadedNodeCount: Int { self.nodes.count }

  /// Whether all sectors are in memory.
  package var isComplete: Bool {
    self.nodes.count == self.sectorCount - self.header.spareCount
      && (self.header.unsortedStart == nil || self.unsorted != nil)
  }

  /// Removes unchanged nodes from memory if all nodes together need more bytes than this. Operations load them again
  /// when they need them. Keeps the root, and the other inner nodes if they need at most half of the bytes.
  package mutating func evictNodes(ifAbove byteCountMax: Int) {
    guard self.nodesByteCount > byteCountMax else { return }
    let required = self.changedSectors.union([0])
    self.nodes = self.nodes.filter { sector, node in
      if case .inner = node { return true }
      return required.contains(sector)
    }
    if self.nodesByteCount > byteCountMax / 2 { self.nodes = self.nodes.filter { required.contains($0.key) } }
  }

  // MARK: Searching

  /// The entry with this name; nil if it does not exist.
  package func entry(_ name: PathComponent) throws(DirectoryTreeError) -> DirectoryEntry? {
    let hash = self.hash(of: name)
    let leaf = try self.leaf(try self.leafPath(for: hash).leaf)
    let (index, exists) = try leaf.find(name, hash: hash)
    if exists { return try leaf.entry(at: index) }
    guard let start = self.header.unsortedStart, hash >= start else { return nil }
    try self.requireUnsortedLoaded()
    return self.unsortedIndex(of: hash, name).flatMap { self.unsorted?[$0].hashed.entry }
  }

  /// The names of an inode among the loaded entries. Sectors that are not loaded may contain more.
  package func loadedEntries(of file: FileID) -> [DirectoryEntry] { self.loadedEntries { $0.fileID == file } }

  /// All entries in memory. These are all entries of the directory only if ``isComplete``.
  package var loadedEntries: [DirectoryEntry] { self.loadedEntries { _ in true } }

  private func loadedEntries(where isWanted: (DirectoryEntry) -> Bool) -> [DirectoryEntry] {
    var found = (self.unsorted ?? []).map(\.hashed.entry).filter(isWanted)
    for case .leaf(let leaf) in self.nodes.values {
      // The entries were checked when the leaf was loaded, so decoding does not fail.
      found += leaf.slots.indices.compactMap { try? leaf.entry(at: $0) }.filter(isWanted)
    }
    return found
  }

  /// The node in a sector. Throws `missing` if it is not loaded.
  func node(_ sector: Int) throws(DirectoryTreeError) -> Node {
    if let node = self.nodes[sector] { return node }
    guard sector > self.header.spareCount, sector < self.sectorCount else { throw .malformed }
    throw .missing(sector..<sector + 1)
  }

  /// The leaf in a sector. Throws `missing` if it is not loaded.
  func leaf(_ sector: Int) throws(DirectoryTreeError) -> DirectoryLeaf {
    guard case .leaf(let leaf) = try self.node(sector) else { throw .malformed }
    return leaf
  }

  /// A node on the path to a leaf, and the index of the next node among its children.
  struct Step: Sendable {
    let sector: Int
    let child: Int
  }

  /// The path from the root to the leaf for a hash.
  struct LeafPath: Sendable {
    var steps: [Step] = []
    /// The sector of the leaf.
    var leaf = 0
    /// All hashes in the leaf are lower than this one.
    var end = DirectoryTree.hashUpperBound
  }

  func leafPath(for hash: UInt64) throws(DirectoryTreeError) -> LeafPath {
    var path = LeafPath()
    while case .inner(let children) = try self.node(path.leaf) {
      guard !children.isEmpty, path.steps.count < Self.depthMax else { throw .malformed }
      let child = Self.child(for: hash, in: children)
      if child + 1 < children.count { path.end = children[child + 1].start }
      path.steps.append(Step(sector: path.leaf, child: child))
      path.leaf = children[child].sector
    }
    return path
  }

  /// The index of the child that covers a hash.
  static func child(for hash: UInt64, in children: [Child]) -> Int {
    var (low, high) = (0, children.count)
    while high - low > 1 {
      let middle = (low + high) / 2
      if children[middle].start <= hash { low = middle } else { high = middle }
    }
    return low
  }
}
