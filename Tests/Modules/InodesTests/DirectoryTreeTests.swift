// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing
import Trust

@testable import Inodes

/// A stored directory of format 2, and the expected entries.
private struct StoredDirectory {
  static let sectorSize = 4_096

  var sectors: [Int: [UInt8]] = [:]
  var sectorCount = 0
  var subdirectoryCount: UInt32 = 0
  var expected: [PathComponent: DirectoryEntry] = [:]
  /// The expected names, in an order that depends only on the seed.
  var names: [PathComponent] = []
  /// Number of sectors that the last operation has read.
  var readCount = 0

  /// A tree with only the root in memory, as after a restart.
  func opened() throws -> DirectoryTree {
    let root = try #require(self.sectors[0])
    return try DirectoryTree(
      root: root[...], sectorCount: self.sectorCount, sectorSize: Self.sectorSize,
      subdirectoryCount: self.subdirectoryCount)
  }

  /// Stores these entries in format 1, and begins to convert the directory.
  mutating func convert(_ entries: [DirectoryEntry], hashKey: [UInt8]) throws -> DirectoryTree {
    var (list, byteCount): ([[DirectoryEntry]], Int) = ([[]], 0)
    for entry in entries {
      self.expect(entry)
      let size = DirectorySector.byteCountMax(of: entry)
      if byteCount + size > Self.sectorSize - DirectorySector.headerByteCount {
        list.append([])
        byteCount = 0
      }
      list[list.count - 1].append(entry)
      byteCount += size
    }
    for (sector, entries) in list.enumerated() {
      self.sectors[sector] = try DirectorySector.encode(entries, sectorSize: Self.sectorSize)
    }
    var tree = DirectoryTree(converting: list, sectorSize: Self.sectorSize, hashKey: hashKey)
    try self.store(&tree)
    return tree
  }

  private mutating func expect(_ entry: DirectoryEntry) {
    if self.expected.updateValue(entry, forKey: entry.name) == nil { self.names.append(entry.name) }
  }

  /// Performs an operation, and loads the sectors that it needs.
  mutating func perform<Value>(
    _ tree: inout DirectoryTree, _ body: (inout DirectoryTree) throws(DirectoryTreeError) -> Value
  ) throws -> Value {
    self.readCount = 0
    while true {
      do throws(DirectoryTreeError) { return try body(&tree) } catch {
        guard case .missing(let missing) = error else { throw error }
        for sector in missing {
          self.readCount += 1
          try tree.load(sector, #require(self.sectors[sector]))
        }
      }
    }
  }

  mutating func entry(_ name: PathComponent, in tree: inout DirectoryTree) throws -> DirectoryEntry? {
    try self.perform(&tree) { tree throws(DirectoryTreeError) in try tree.entry(name) }
  }

  mutating func put(_ entry: DirectoryEntry, in tree: inout DirectoryTree) throws {
    self.expect(entry)
    try self.perform(&tree) { tree throws(DirectoryTreeError) in try tree.put(entry) }
  }

  mutating func remove(nameAt index: Int, from tree: inout DirectoryTree) throws {
    self.names.swapAt(index, self.names.count - 1)
    let name = self.names.removeLast()
    self.expected[name] = nil
    try self.perform(&tree) { tree throws(DirectoryTreeError) in try tree.remove(name) }
    let count = self.readCount
    let found = try self.entry(name, in: &tree)
    #expect(found == nil)
    self.readCount = count
  }

  /// The step that accompanies each change of a directory.
  mutating func arrange(_ tree: inout DirectoryTree, byteCountMax: Int) throws {
    try self.perform(&tree) { tree throws(DirectoryTreeError) in
      if tree.isConverting {
        try tree.convertNextEntries(byteCountMax: byteCountMax)
      } else {
        try tree.removeSpareSectors(countMax: 4)
      }
    }
  }

  mutating func store(_ tree: inout DirectoryTree) throws {
    for (sector, bytes) in try tree.takeChangedSectors() {
      #expect(bytes.count == Self.sectorSize && sector < tree.sectorCount)
      self.sectors[sector] = bytes
    }
    let count = tree.sectorCount
    self.sectorCount = count
    self.subdirectoryCount = tree.untrashedSubdirectoryCount
    self.sectors = self.sectors.filter { $0.key < count }
  }

  /// Compares the stored directory with the expected entries: each single one, a listing, and a read of all sectors.
  mutating func verify(pageSize: Int) throws {
    var tree = try self.opened()
    var listed: [DirectoryEntry] = []
    var position: UInt64? = 0
    while let start = position {
      var page = DirectoryTree.Page(from: start, count: pageSize)
      try self.perform(&tree) { tree throws(DirectoryTreeError) in try tree.fill(&page) }
      try #require(page.next ?? .max > start)
      listed += page.entries
      position = page.next
    }
    try self.compare(listed)
    var scanned: [DirectoryEntry] = []
    for sector in 0..<self.sectorCount {
      let bytes = try #require(self.sectors[sector])
      scanned += try tree.storedEntries(sector: sector, bytes[...])
    }
    try self.compare(scanned)
    for (name, entry) in self.expected {
      let found = try self.entry(name, in: &tree)
      #expect(found == entry)
    }
    let count = self.expected.values.count { $0.type == .directory && !$0.name.isInTrash }
    #expect(self.subdirectoryCount == UInt32(count))
  }

  private func compare(_ entries: [DirectoryEntry]) throws {
    #expect(entries.count == self.expected.count)
    #expect(Dictionary(entries.map { ($0.name, $0) }, uniquingKeysWith: { $1 }) == self.expected)
  }
}

@Suite("Directories of any size")
struct DirectoryTreeTests {
  private static func entry(_ text: String, _ number: Int) throws -> DirectoryEntry {
    let file = FileID(generation: .root, inode: InodeNumber(UInt64(number) + 10))
    return DirectoryEntry(
      name: try PathComponent(text), fileID: file, type: number.isMultiple(of: 5) ? .directory : .file, key: .random())
  }

  /// An entry with a name of random length.
  private static func entry(_ number: Int, _ random: inout SeededRandom) throws -> DirectoryEntry {
    let length = [0, 0, 10, 100, 240].randomElement(using: &random) ?? 0
    return try Self.entry("\(number)-" + String(repeating: "x", count: length), number)
  }

  @Test(
    "Random changes leave the expected entries, also during a conversion",
    arguments: Seeds.random(usually(2, soak: 4), quick: 1))
  func model(seed: UInt64) throws {
    var random = SeededRandom(seed: seed)
    var directory = StoredDirectory()
    var number = 0
    func next() throws -> DirectoryEntry {
      number += 1
      return try Self.entry(number, &random)
    }
    var entries: [DirectoryEntry] = []
    for _ in 0..<Int.random(in: 1...3_000, using: &random) { entries.append(try next()) }
    var tree = try directory.convert(entries, hashKey: random.bytes(32))
    try directory.verify(pageSize: 100)
    // The directory first grows, and then shrinks.
    for round in 0..<60 {
      for _ in 0..<Int.random(in: 1...100, using: &random) {
        if directory.names.isEmpty || Int.random(in: 0..<100, using: &random) < (round < 30 ? 70 : 20) {
          try directory.put(next(), in: &tree)
          continue
        }
        let index = Int.random(in: directory.names.indices, using: &random)
        if Bool.random(using: &random), var entry = directory.expected[directory.names[index]] {
          // A larger entry of the same name.
          entry.nextKey = .random(epoch: 2)
          try directory.put(entry, in: &tree)
        } else {
          try directory.remove(nameAt: index, from: &tree)
        }
      }
      try directory.arrange(&tree, byteCountMax: 20_000)
      try directory.store(&tree)
      switch Int.random(in: 0..<4, using: &random) {
      case 0: tree = try directory.opened()
      case 1: tree.evictNodes(ifAbove: 8 * StoredDirectory.sectorSize)
      default: break
      }
      if round.isMultiple(of: 10) { try directory.verify(pageSize: Int.random(in: 1...500, using: &random)) }
    }
    while !directory.names.isEmpty {
      try directory.remove(nameAt: Int.random(in: directory.names.indices, using: &random), from: &tree)
    }
    // The spare sectors of the conversion go, too.
    while tree.isConverting || tree.sectorCount > 1 {
      let before = (tree.isConverting, tree.sectorCount)
      try directory.arrange(&tree, byteCountMax: 1)
      try #require(before != (tree.isConverting, tree.sectorCount), Seeds.again(seed))
    }
    #expect(tree.isEmpty && tree.untrashedSubdirectoryCount == 0, Seeds.again(seed))
  }

  @Test("Each operation reads a few sectors, however large the directory is")
  func readCounts() throws {
    var directory = StoredDirectory()
    var tree = try directory.convert([], hashKey: [UInt8](repeating: 7, count: 32))
    try directory.arrange(&tree, byteCountMax: 1)
    #expect(!tree.isConverting)
    let count = 40_000
    for number in 0..<count {
      try directory.put(Self.entry("file-\(number)", number), in: &tree)
      guard number.isMultiple(of: 1_000) else { continue }
      try directory.store(&tree)
      tree.evictNodes(ifAbove: 100 * StoredDirectory.sectorSize)
    }
    try directory.store(&tree)
    // An entry has about 85 bytes, and sectors are more than half full on average.
    #expect(directory.sectorCount < count * 85 / (StoredDirectory.sectorSize / 2))
    for number in stride(from: 0, to: count, by: 997) {
      var tree = try directory.opened()
      let name = try PathComponent("file-\(number)")
      let found = try directory.entry(name, in: &tree)
      #expect(found?.name == name && directory.readCount <= 2)
      try directory.perform(&tree) { tree throws(DirectoryTreeError) in try tree.remove(name) }
      #expect(directory.readCount <= 6 && tree.loadedNodeCount <= 10)
    }
  }

  /// A stored directory with about ten names in each leaf.
  private static func directoryOfLongNames(count: Int) throws -> StoredDirectory {
    var directory = StoredDirectory()
    var tree = try directory.convert([], hashKey: [UInt8](repeating: 5, count: 32))
    try directory.arrange(&tree, byteCountMax: 1)
    let padding = String(repeating: "x", count: 240)
    for number in 0..<count { try directory.put(Self.entry("\(number)-\(padding)", number), in: &tree) }
    try directory.store(&tree)
    return directory
  }

  @Test("A page continues where a leaf was missing, and looks at each name once")
  func pageContinues() throws {
    var directory = try Self.directoryOfLongNames(count: 200)
    var tree = try directory.opened()
    var page = DirectoryTree.Page(from: 0, count: 1_000)
    var lookCount = 0
    try directory.perform(&tree) { tree throws(DirectoryTreeError) in
      try tree.fill(&page) { _ in
        lookCount += 1
        return true
      }
    }
    #expect(directory.readCount > 10)
    #expect(page.entries.count == 200 && page.next == nil && lookCount == 200)
  }

  @Test("Leaves are evicted first, inner nodes only if they are many, and changed nodes never")
  func eviction() throws {
    var directory = try Self.directoryOfLongNames(count: 5_000)
    var tree = try directory.opened()
    for name in directory.names { _ = try directory.entry(name, in: &tree) }
    let (nodeCount, byteCount) = (tree.loadedNodeCount, tree.memoryByteCount)
    tree.evictNodes(ifAbove: byteCount)
    #expect(tree.loadedNodeCount == nodeCount)
    tree.evictNodes(ifAbove: byteCount - 1)
    #expect(tree.loadedNodeCount > 1 && tree.loadedEntries.isEmpty)
    tree.evictNodes(ifAbove: tree.memoryByteCount - 1)
    #expect(tree.loadedNodeCount == 1)
    try directory.put(Self.entry("new", 5_000), in: &tree)
    tree.evictNodes(ifAbove: 0)
    try directory.store(&tree)
    try directory.verify(pageSize: 1_000)
  }

  @Test("A large directory is converted in steps, and is complete after each")
  func conversion() throws {
    var directory = StoredDirectory()
    let entries = try (0..<5_000).map { try Self.entry("file-\($0)", $0) }
    var tree = try directory.convert(entries, hashKey: [UInt8](repeating: 9, count: 32))
    let listedSectorCount = directory.sectorCount - 1
    var stepCount = 0
    while tree.isConverting {
      stepCount += 1
      try directory.arrange(&tree, byteCountMax: 100_000)
      // One step stores little more than it moves.
      #expect(tree.changedSectors.count * StoredDirectory.sectorSize < 200_000)
      try directory.store(&tree)
      try directory.verify(pageSize: 1_000)
      // A crash loses what was in memory.
      tree = try directory.opened()
    }
    #expect(stepCount > 3)
    // Later changes return the space of the old sectors.
    let fullSectorCount = tree.sectorCount
    while tree.header.spareCount > 0 {
      try directory.arrange(&tree, byteCountMax: 1)
      try directory.store(&tree)
    }
    #expect(tree.sectorCount == fullSectorCount - listedSectorCount)
    try directory.verify(pageSize: 1_000)
  }

  @Test("Damaged sectors are refused, and never cause an endless search")
  func damage() throws {
    var directory = StoredDirectory()
    var tree = try directory.convert([], hashKey: [UInt8](repeating: 3, count: 32))
    try directory.arrange(&tree, byteCountMax: 1)
    for number in 0..<2_000 { try directory.put(Self.entry("file-\(number)", number), in: &tree) }
    try directory.store(&tree)
    let root = try #require(directory.sectors[0])
    #expect(throws: DirectoryTreeError.malformed) {
      try DirectoryTree(
        root: [UInt8](repeating: 0, count: 4_096)[...], sectorCount: 2, sectorSize: 4_096, subdirectoryCount: 0)
    }
    // The children are beyond the end of the directory.
    #expect(throws: DirectoryTreeError.malformed) {
      try DirectoryTree(root: root[...], sectorCount: 2, sectorSize: 4_096, subdirectoryCount: 0)
    }
    // Each node leads to others, and none to a leaf.
    for sector in 1..<directory.sectorCount { directory.sectors[sector] = root }
    var looped = try directory.opened()
    #expect(throws: DirectoryTreeError.malformed) { _ = try directory.entry(PathComponent("file-1"), in: &looped) }
  }
}
