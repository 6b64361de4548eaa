// SPDX-License-Identifier: Apache-2.0

internal import Crypto
internal import Foundation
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

  /// An entry in a leaf.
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
    /// Sorted by ``HashedEntry/precedes(_:)``. Empty only if the leaf is the root.
    case leaf([HashedEntry])
    /// Sorted by `start`. Never empty.
    case inner([Child])
  }

  struct Header: Sendable {
    var hashKey: SymmetricKey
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
  /// The loaded nodes, by sector. Always includes the root.
  var nodes: [Int: Node]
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
  package func hash(of name: PathComponent) -> UInt64 {
    let code = HMAC<SHA256>.authenticationCode(for: name.bytes, using: self.header.hashKey)
    return code.prefix(8).reduce(0) { $0 << 8 | UInt64($1) } >> 1
  }

  func hashed(_ entry: DirectoryEntry) -> HashedEntry {
    HashedEntry(
      hash: self.hash(of: entry.name), entry: entry, byteCount: DirectorySector.byteCountMax(of: entry))
  }

  /// Whether the directory has no entries.
  package var isEmpty: Bool {
    guard self.header.unsortedStart == nil, case .leaf(let entries)? = self.nodes[0] else { return false }
    return entries.isEmpty
  }

  /// Whether any sector must be stored.
  package var isChanged: Bool { !self.changedSectors.isEmpty }

  /// Estimated memory use, in bytes.
  package var memoryByteCount: Int {
    let counts = self.nodes.values.reduce(0) { sum, node in
      switch node {
      case .leaf(let entries): sum + 64 + entries.count * 400
      case .inner(let children): sum + 64 + children.count * 16
      }
    }
    return counts + (self.unsorted?.count ?? 0) * 400
  }

  /// Number of nodes in memory.
  package var loadedNodeCount: Int { self.nodes.count }

  /// Whether all sectors are in memory.
  package var isComplete: Bool {
    self.nodes.count == self.sectorCount - self.header.spareCount
      && (self.header.unsortedStart == nil || self.unsorted != nil)
  }

  /// Removes all unchanged leaves from memory, except the root. Operations load them again when they need them.
  package mutating func evictLeaves() {
    self.nodes = self.nodes.filter { sector, node in
      if case .inner = node { return true }
      return sector == 0 || self.changedSectors.contains(sector)
    }
  }

  // MARK: Searching

  /// The entry with this name; nil if it does not exist.
  package func entry(_ name: PathComponent) throws(DirectoryTreeError) -> DirectoryEntry? {
    let hash = self.hash(of: name)
    guard case .leaf(let entries) = try self.node(try self.leafPath(for: hash).leaf) else { throw .malformed }
    if let found = entries.first(where: { $0.hash == hash && $0.entry.name == name }) { return found.entry }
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
    for case .leaf(let entries) in self.nodes.values { found += entries.map(\.entry).filter(isWanted) }
    return found
  }

  /// The node in a sector. Throws `missing` if it is not loaded.
  func node(_ sector: Int) throws(DirectoryTreeError) -> Node {
    if let node = self.nodes[sector] { return node }
    guard sector > self.header.spareCount, sector < self.sectorCount else { throw .malformed }
    throw .missing(sector..<sector + 1)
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

  // MARK: Listing

  /// The most leaves that one page of a listing reads.
  private static let leavesPerPageMax = 64

  /// Returns one page of a listing in the order of the hashes, and the hash at which the next page starts; nil after
  /// the last page. Returns about `count` entries: more if several have the same hash, and fewer or none if most names
  /// are not wanted.
  package func page(
    from start: UInt64, count: Int, where isWanted: (PathComponent) -> Bool = { _ in true }
  ) throws(DirectoryTreeError) -> (entries: [DirectoryEntry], next: UInt64?) {
    var listed: [DirectoryEntry] = []
    var last: UInt64?
    var position = start
    for _ in 0..<Self.leavesPerPageMax {
      let path = try self.leafPath(for: position)
      guard case .leaf(let stored) = try self.node(path.leaf) else { throw .malformed }
      var found = stored.filter { $0.hash >= position }
      if let unsortedStart = self.header.unsortedStart, unsortedStart < path.end {
        try self.requireUnsortedLoaded()
        found += self.unsortedEntries(in: position..<max(position, path.end))
        found.sort { $0.precedes($1) }
      }
      for entry in found where isWanted(entry.entry.name) {
        if listed.count >= count, entry.hash != last { return (listed, entry.hash) }
        listed.append(entry.entry)
        last = entry.hash
      }
      guard path.end < Self.hashUpperBound else { return (listed, nil) }
      // Without this check, a malformed tree could cause an endless listing.
      guard path.end > position else { throw .malformed }
      position = path.end
    }
    return (listed, position)
  }
}
