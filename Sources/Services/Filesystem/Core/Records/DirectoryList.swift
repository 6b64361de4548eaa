// SPDX-License-Identifier: Apache-2.0

internal import HashTreeCollections
internal import Inodes
internal import Trust

/// The entries of a directory in format 1, and their positions in sectors.
///
/// An entry stays in its sector unless it outgrows the free space there. So a change rewrites one sector, and a listing
/// can resume at a sector and name after other changes. A lookup needs all sectors in memory, so large directories have
/// format 2: see ``DirectoryEntries``.
///
/// Copies are cheap: they share all unchanged data.
struct DirectoryList: Sendable {
  /// The number of this format in a directory's content part.
  static let format = DirectorySector.format

  private struct PlacedEntry: Sendable {
    var entry: DirectoryEntry
    var sector: Int
    /// Size of the encoded entry.
    var byteCount: Int
  }

  private struct Sector: Sendable {
    var names: [PathComponent] = []
    var byteCount = 0

    /// The size of the sector when the keys of all its entries have been replaced.
    var byteCountAfterKeyRotation: Int { self.byteCount + self.names.count * DirectoryList.keyReplacementByteCount }
  }

  /// By how many bytes an entry grows when its key is marked as compromised and replaced. New entries leave this room
  /// in their sector, so that they need not move then.
  private static let keyReplacementByteCount = 8

  let sectorSize: Int
  private var entriesByName: TreeDictionary<PathComponent, PlacedEntry> = [:]
  private var sectors: [Sector] = []
  /// Index of the first sector that may have room. All earlier sectors are nearly full.
  private var firstSectorToTry = 0
  /// Indexes of the sectors changed since the last `takeChangedSectors()`.
  private(set) var changedSectors: Set<Int> = []
  /// Total size of the encoded entries.
  private var entriesByteCount = 0
  /// Number of subdirectories, not counting those in the trash.
  private(set) var untrashedSubdirectoryCount: UInt32 = 0
  /// The names of the items in the trash, by their former names.
  private var trashNamesByOriginal: TreeDictionary<PathComponent, [TrashName]> = [:]

  init(sectorSize: Int) { self.sectorSize = sectorSize }

  /// Number of sectors in use.
  var sectorCount: Int { self.sectors.count }
  var count: Int { self.entriesByName.count }
  var isEmpty: Bool { self.entriesByName.isEmpty }

  /// Estimated memory use: for each entry a tree node, the name, and a separately allocated key.
  var memoryByteCount: Int { self.entriesByName.count * 256 + self.entriesByteCount + self.sectors.count * 64 }

  func entry(_ name: PathComponent) -> DirectoryEntry? { self.entriesByName[name]?.entry }

  /// Whether any sector must be written.
  var isChanged: Bool { !self.changedSectors.isEmpty }

  /// The names of the items in the trash that had this name, in no particular order.
  func trashNames(of original: PathComponent) -> [TrashName] { self.trashNamesByOriginal[original] ?? [] }

  /// Updates the count of subdirectories and the names in the trash for a new entry.
  private mutating func countAdded(_ entry: DirectoryEntry) {
    if let name = TrashName(of: entry) {
      self.trashNamesByOriginal[name.original, default: []].append(name)
    } else if entry.type == .directory {
      self.untrashedSubdirectoryCount += 1
    }
  }

  /// Updates the count of subdirectories and the names in the trash for a removed entry.
  private mutating func countRemoved(_ entry: DirectoryEntry) {
    if let name = TrashName(of: entry) {
      let others = self.trashNames(of: name.original).filter { $0 != name }
      self.trashNamesByOriginal[name.original] = others.isEmpty ? nil : others
    } else if entry.type == .directory {
      self.untrashedSubdirectoryCount -= 1
    }
  }

  // MARK: Changes

  /// Adds an entry. Its name must be new.
  mutating func insertUnchecked(_ entry: DirectoryEntry) {
    let byteCount = DirectorySector.byteCountMax(of: entry)
    let room = self.sectorSize - DirectorySector.headerByteCount - Self.keyReplacementByteCount
    var sector = self.firstSectorToTry
    while sector < self.sectors.count, self.sectors[sector].byteCountAfterKeyRotation + byteCount > room {
      // Skip a sector permanently only when it is nearly full: a short name may fit where a long one did not.
      if sector == self.firstSectorToTry, self.sectors[sector].byteCountAfterKeyRotation > room - 128 {
        self.firstSectorToTry += 1
      }
      sector += 1
    }
    if sector == self.sectors.count { self.sectors.append(Sector()) }
    self.sectors[sector].names.append(entry.name)
    self.sectors[sector].byteCount += byteCount
    self.entriesByteCount += byteCount
    self.entriesByName[entry.name] = PlacedEntry(entry: entry, sector: sector, byteCount: byteCount)
    self.countAdded(entry)
    self.changedSectors.insert(sector)
  }

  /// Replaces the entry of the same name. It moves to a new last sector if its own has no room, so a concurrent listing
  /// may return the entry twice, but never misses it.
  mutating func update(_ entry: DirectoryEntry) {
    guard let placed = self.entriesByName[entry.name] else { return }
    let byteCount = DirectorySector.byteCountMax(of: entry)
    let room = self.sectorSize - DirectorySector.headerByteCount
    guard self.sectors[placed.sector].byteCount - placed.byteCount + byteCount <= room else {
      self.remove(entry.name)
      self.sectors.append(Sector(names: [entry.name], byteCount: byteCount))
      self.entriesByteCount += byteCount
      self.entriesByName[entry.name] = PlacedEntry(entry: entry, sector: self.sectors.count - 1, byteCount: byteCount)
      self.countAdded(entry)
      self.changedSectors.insert(self.sectors.count - 1)
      return
    }
    if entry.nameEnd != placed.entry.nameEnd {
      self.countRemoved(placed.entry)
      self.countAdded(entry)
    }
    self.sectors[placed.sector].byteCount += byteCount - placed.byteCount
    self.entriesByteCount += byteCount - placed.byteCount
    self.entriesByName[entry.name] = PlacedEntry(entry: entry, sector: placed.sector, byteCount: byteCount)
    self.changedSectors.insert(placed.sector)
  }

  /// All entries, by the sector that contains them.
  var entriesBySector: [[DirectoryEntry]] {
    self.sectors.map { $0.names.compactMap { self.entriesByName[$0]?.entry } }
  }

  /// All entries, in no particular order.
  var all: some Sequence<DirectoryEntry> { self.entriesByName.lazy.map(\.value.entry) }

  mutating func remove(_ name: PathComponent) {
    guard let removed = self.entriesByName.removeValue(forKey: name) else { return }
    self.sectors[removed.sector].names.removeAll { $0 == name }
    self.sectors[removed.sector].byteCount -= removed.byteCount
    self.entriesByteCount -= removed.byteCount
    self.countRemoved(removed.entry)
    self.firstSectorToTry = min(self.firstSectorToTry, removed.sector)
    self.changedSectors.insert(removed.sector)
    while let last = self.sectors.last, last.names.isEmpty {
      self.sectors.removeLast()
      self.changedSectors.remove(self.sectors.count)
    }
    self.firstSectorToTry = min(self.firstSectorToTry, self.sectors.count)
  }

  /// The encoded sectors that must be written, in order.
  mutating func takeChangedSectors() throws(IntegrityError) -> [(index: Int, bytes: [UInt8])] {
    var result: [(index: Int, bytes: [UInt8])] = []
    for index in self.changedSectors.sorted() { result.append((index, try self.encodeSector(index))) }
    self.changedSectors = []
    return result
  }

  // MARK: Listing

  /// The position at which a listing resumes: after this name in this sector.
  struct Cursor: Hashable, Sendable {
    var sector: Int
    var name: [UInt8]

    init(sector: Int, name: [UInt8]) {
      self.sector = sector
      self.name = name
    }

    /// Decodes `bytes`: the sector (4 bytes, big-endian) and the name.
    init?(bytes: [UInt8]) {
      guard bytes.count >= 4, bytes.count <= 4 + PathComponent.byteCountMax else { return nil }
      self.sector = bytes[0..<4].reduce(0) { $0 << 8 | Int($1) }
      self.name = Array(bytes[4...])
    }

    var bytes: [UInt8] { withUnsafeBytes(of: UInt32(self.sector).bigEndian, Array.init) + self.name }
  }

  /// Returns up to `count` entries after the cursor, and the cursor for the next page; nil after the last page.
  ///
  /// - Parameter isWanted: selects the names to list.
  func page(
    after cursor: Cursor?, count: Int, where isWanted: (PathComponent) -> Bool = { _ in true }
  ) -> (entries: [DirectoryEntry], next: Cursor?) {
    var entries: [DirectoryEntry] = []
    var sector = cursor?.sector ?? 0
    var after = cursor?.name ?? []
    while sector < self.sectors.count {
      let names = self.sectors[sector].names.filter { after.isEmpty || after.lexicographicallyPrecedes($0.bytes) }
        .sorted()
      for name in names where isWanted(name) {
        // The last listed entry may be in the previous sector.
        if entries.count == count, let last = entries.last { return (entries, self.cursorIfPresent(after: last.name)) }
        if let entry = self.entriesByName[name]?.entry { entries.append(entry) }
      }
      sector += 1
      after = []
    }
    return (entries, nil)
  }

  /// The position after an entry; nil if it does not exist.
  func cursorIfPresent(after name: PathComponent) -> Cursor? {
    self.entriesByName[name].map { Cursor(sector: $0.sector, name: name.bytes) }
  }

  // MARK: Bytes

  private func encodeSector(_ index: Int) throws(IntegrityError) -> [UInt8] {
    try DirectorySector.encode(
      self.sectors[index].names.compactMap { self.entriesByName[$0]?.entry }, sectorSize: self.sectorSize)
  }

  /// Decodes the next sector while a directory is being read.
  mutating func appendSector(_ bytes: ArraySlice<UInt8>) throws(IntegrityError) {
    var sector = Sector()
    for entry in try DirectorySector.decode(bytes) {
      guard self.entriesByName[entry.name] == nil else { throw .malformed }
      let byteCount = DirectorySector.byteCountMax(of: entry)
      sector.names.append(entry.name)
      sector.byteCount += byteCount
      self.entriesByteCount += byteCount
      self.entriesByName[entry.name] = PlacedEntry(entry: entry, sector: self.sectors.count, byteCount: byteCount)
      self.countAdded(entry)
    }
    self.sectors.append(sector)
  }
}
