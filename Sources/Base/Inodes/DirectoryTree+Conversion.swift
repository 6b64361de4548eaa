// SPDX-License-Identifier: Apache-2.0

internal import HashTreeCollections
internal import Trust

// A directory of format 1 can be too large to be converted in one commit. So each later commit that changes the
// directory also moves some entries to the tree, in the order of their hashes. The header contains the next hash to
// move (`unsortedStart`): entries with lower hashes are in the tree. The others are still in their old sectors, except
// those that were added or changed since the conversion began. After each commit, the directory is complete and can be
// used.
extension DirectoryTree {
  /// Begins to convert a directory of format 1. Call ``convertNextEntries(byteCountMax:)`` until ``isConverting`` is
  /// false.
  ///
  /// - Parameters:
  ///   - sectors: the entries of each sector, in order. At least one sector.
  ///   - changed: the sectors that are not stored as they are in `sectors`.
  ///   - hashKey: 32 secret random bytes.
  package init(
    converting sectors: [[DirectoryEntry]], changed: Set<Int> = [], sectorSize: Int,
    hashKey: [UInt8] = FileKey.random().bytes
  ) {
    self.sectorSize = sectorSize
    self.sectorCount = sectors.count + 1
    self.header = Header(hashKey: NameHashKey(hashKey), spareCount: sectors.count, unsortedStart: 0)
    self.nodes = [0: .leaf(DirectoryLeaf())]
    self.untrashedSubdirectoryCount = 0
    var unsorted: [UnsortedEntry] = []
    for (sector, entries) in sectors.enumerated() {
      for entry in entries {
        // Sector 0 becomes the root, so its entries move to a new sector at the end.
        unsorted.append(UnsortedEntry(hashed: self.hashed(entry), sector: sector == 0 ? sectors.count : sector))
        if entry.type == .directory, !entry.name.isInTrash { self.untrashedSubdirectoryCount += 1 }
      }
    }
    self.unsorted = unsorted.sorted { $1.hashed.precedes($0.hashed) }
    self.changedSectors = changed.union([0, sectors.count])
  }

  /// Whether some entries are still in sectors of format 1.
  package var isConverting: Bool { self.header.unsortedStart != nil }

  /// Moves the next entries to the tree. When all entries have moved, their old sectors can be reused.
  ///
  /// - Parameter byteCountMax: about how many bytes of entries to move. The changed sectors are somewhat larger.
  package mutating func convertNextEntries(byteCountMax: Int) throws(DirectoryTreeError) {
    guard self.isConverting else { return }
    var tree = self
    try tree.requireUnsortedLoaded()
    var byteCount = 0
    var last: UInt64?
    while let next = tree.unsorted?.last?.hashed, byteCount < byteCountMax || next.hash == last {
      tree.unsorted?.removeLast()
      try tree.put(next)
      byteCount += next.byteCount
      last = next.hash
    }
    tree.header.unsortedStart = tree.unsorted?.last?.hashed.hash
    if tree.header.unsortedStart == nil { tree.unsorted = nil }
    tree.changedSectors.insert(0)
    self = tree
  }

  // MARK: Unsorted entries

  /// Throws `missing` unless all unsorted entries are loaded.
  func requireUnsortedLoaded() throws(DirectoryTreeError) {
    guard self.unsorted == nil else { return }
    let missing = (1...max(1, self.header.spareCount)).first { self.loadedUnsortedSectors[$0] == nil }
    throw .missing((missing ?? 1)..<self.header.spareCount + 1)
  }

  /// Sorts the unsorted entries when all of their sectors are loaded.
  mutating func finishLoadingUnsorted() {
    guard self.isConverting, self.unsorted == nil, self.loadedUnsortedSectors.count == self.header.spareCount else {
      return
    }
    let entries = self.loadedUnsortedSectors.flatMap { sector, entries in
      entries.map { UnsortedEntry(hashed: $0, sector: sector) }
    }
    self.unsorted = entries.sorted { $1.hashed.precedes($0.hashed) }
    self.loadedUnsortedSectors = [:]
  }

  /// The index of an unsorted entry; nil if it does not exist, or is not loaded.
  func unsortedIndex(of hash: UInt64, _ name: PathComponent) -> Int? {
    guard let unsorted else { return nil }
    return unsorted[self.unsortedIndexes(of: hash..<hash + 1)].firstIndex { $0.hashed.entry.name == name }
  }

  func unsortedEntries(in hashes: Range<UInt64>) -> [HashedEntry] {
    (self.unsorted ?? [])[self.unsortedIndexes(of: hashes)].map(\.hashed)
  }

  /// The indexes of unsorted entries with these hashes.
  private func unsortedIndexes(of hashes: Range<UInt64>) -> Range<Int> {
    let unsorted = self.unsorted ?? []
    /// Number of entries with this hash or a higher one. They come first in `unsorted`.
    func count(from hash: UInt64) -> Int {
      var (low, high) = (0, unsorted.count)
      while low < high {
        let middle = (low + high) / 2
        if unsorted[middle].hashed.hash >= hash { low = middle + 1 } else { high = middle }
      }
      return low
    }
    return count(from: hashes.upperBound)..<count(from: hashes.lowerBound)
  }

  /// Removes an unsorted entry, and returns it; nil if it does not exist. All unsorted entries must be loaded.
  mutating func removeUnsorted(_ hash: UInt64, _ name: PathComponent) -> DirectoryEntry? {
    guard let index = self.unsortedIndex(of: hash, name), let removed = self.unsorted?.remove(at: index) else {
      return nil
    }
    self.changedSectors.insert(removed.sector)
    return removed.hashed.entry
  }
}
