// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Sectors
internal import Transport
internal import Trust

/// The entries of a directory. In format 2, only those that an operation needed are in memory.
enum DirectoryEntries: Sendable {
  /// Format 1, with all entries.
  case list(DirectoryList)
  /// Format 2, for large directories.
  case tree(DirectoryTree)

  /// The number of the format in the directory's content part.
  var format: UInt32 {
    switch self {
    case .list: DirectoryList.format
    case .tree: DirectoryTree.format
    }
  }

  var isEmpty: Bool {
    switch self {
    case .list(let list): list.isEmpty
    case .tree(let tree): tree.isEmpty
    }
  }

  /// Whether any sector must be written.
  var isChanged: Bool {
    switch self {
    case .list(let list): list.isChanged
    case .tree(let tree): tree.isChanged
    }
  }

  /// Number of sectors in use.
  var sectorCount: Int {
    switch self {
    case .list(let list): list.sectorCount
    case .tree(let tree): tree.sectorCount
    }
  }

  var untrashedSubdirectoryCount: UInt32 {
    switch self {
    case .list(let list): list.untrashedSubdirectoryCount
    case .tree(let tree): tree.untrashedSubdirectoryCount
    }
  }

  /// Estimated memory use, in bytes.
  var memoryByteCount: Int {
    switch self {
    case .list(let list): list.memoryByteCount
    case .tree(let tree): tree.memoryByteCount
    }
  }

  /// Whether all entries are in memory.
  var isComplete: Bool {
    switch self {
    case .list: true
    case .tree(let tree): tree.isComplete
    }
  }

  /// The entry with this name; nil if it does not exist, or is not in memory.
  func loadedEntry(_ name: PathComponent) -> DirectoryEntry? {
    switch self {
    case .list(let list): list.entry(name)
    case .tree(let tree): try? tree.entry(name)
    }
  }

  /// The cursor for continuing a listing between two names that follow each other in it.
  func cursor(after last: PathComponent, before next: PathComponent) -> DirectoryCursor? {
    switch self {
    case .list(let list): list.cursorIfPresent(after: last).map { .list($0) }
    case .tree(let tree): .hash(tree.hash(of: next))
    }
  }

  /// The entries in memory.
  var loadedEntries: [DirectoryEntry] {
    switch self {
    case .list(let list): Array(list.all)
    case .tree(let tree): tree.loadedEntries
    }
  }

  /// Changes the entries of format 1 in place. Returns false, and does nothing, if the directory has another format.
  mutating func changeList(_ body: (inout DirectoryList) -> Void) -> Bool {
    guard case .list(var list) = self else { return false }
    // Release the other reference to the list, so that changing the list does not copy it.
    self = .list(DirectoryList(sectorSize: list.sectorSize))
    body(&list)
    self = .list(list)
    return true
  }

  /// The sectors that must be written, in order.
  mutating func takeChangedSectors() throws(FilesystemError) -> [(index: Int, bytes: [UInt8])] {
    do {
      switch self {
      case .list(var list):
        let sectors = try list.takeChangedSectors()
        self = .list(list)
        return sectors
      case .tree(var tree):
        let sectors = try tree.takeChangedSectors()
        self = .tree(tree)
        return sectors
      }
    } catch {
      throw .sector(.internalFault("directory"))
    }
  }

  /// The most memory for the cached nodes of a tree, in bytes.
  private static let cachedNodesByteCountMax = 4 << 20
  /// The most nodes of the integrity tree to cache for a large directory, of 4 KiB each. With sectors of that size, a
  /// million names have about 500.
  fileprivate static let cachedIntegrityNodesMax = 1_024

  /// Removes nodes from memory when there are many, so that a large directory needs no more memory than a small one.
  ///
  /// - Parameter integrity: the integrity tree of this directory.
  mutating func trim(with integrity: inout IntegrityTree) {
    // In format 1, all entries are in memory, and no sector is read again.
    guard case .tree(var tree) = self else { return integrity.forgetUnchangedNodes() }
    tree.evictNodes(ifAbove: Self.cachedNodesByteCountMax)
    self = .tree(tree)
    if integrity.loadedNodeCount > Self.cachedIntegrityNodesMax { integrity.forgetUnchangedNodes() }
  }
}

/// The position at which a listing continues.
enum DirectoryCursor: Hashable, Sendable {
  case list(DirectoryList.Cursor)
  /// In format 2: the lowest hash to list.
  case hash(UInt64)

  /// Decodes the cursor that a client sends back. The highest bit is set if it contains a hash, which has only 63 bits.
  init?(bytes: [UInt8]) {
    if bytes.count == 8, bytes[0] >= 0x80 {
      self = .hash(bytes.reduce(0) { $0 << 8 | UInt64($1) } & ~DirectoryTree.hashUpperBound)
    } else if let cursor = DirectoryList.Cursor(bytes: bytes), bytes[0] < 0x80 {
      self = .list(cursor)
    } else {
      return nil
    }
  }

  var bytes: [UInt8] {
    switch self {
    case .list(let cursor): cursor.bytes
    case .hash(let hash): withUnsafeBytes(of: (hash | DirectoryTree.hashUpperBound).bigEndian, Array.init)
    }
  }
}

/// Reads the entries of a directory in pages, so that a large directory is never in memory as a whole.
///
/// A scan returns each entry that exists during the whole scan. If the directory is converted to another format
/// meanwhile, some entries are returned twice.
struct DirectoryScan: Sendable {
  let directory: InodeState
  /// For work that other callers may be waiting for. It must have a time limit of its own.
  let ignoresCancellation: Bool
  fileprivate(set) var next: DirectoryCursor?
  fileprivate(set) var isDone = false

  init(_ directory: InodeState, ignoresCancellation: Bool = false) {
    self.directory = directory
    self.ignoresCancellation = ignoresCancellation
  }

  fileprivate static let entriesPerPageMax = 1_000
}

extension Filesystem {
  // MARK: Reading sectors

  /// Performs an operation on a tree, and loads the sectors that it needs.
  ///
  /// - Parameters:
  ///   - known: the stored version of the directory. Loaded nodes of its integrity tree are added.
  ///   - body: the operation. It runs again after each load, so it must be safe to repeat.
  /// - Throws: a conflict if the version is no longer stored.
  func withSectors<Value>(
    of state: InodeState, _ known: inout InodeState.VerifiedVersion, in tree: inout DirectoryTree,
    _ body: (inout DirectoryTree) throws(DirectoryTreeError) -> Value
  ) async throws(FilesystemError) -> Value {
    while true {
      let missing: Range<Int>
      do throws(DirectoryTreeError) { return try body(&tree) } catch {
        switch error {
        case .missing(let sectors): missing = sectors
        case .malformed: throw .dataLoss(state.fileID, .entries)
        case .full: throw .limitReached("entries")
        }
      }
      let size = known.record.content.part.sectorSize
      let countMax = max(1, FileContentIO.chunkByteCount / size)
      for first in stride(from: missing.lowerBound, to: missing.upperBound, by: countMax) {
        let bytes = try await self.readSectors(first..<min(first + countMax, missing.upperBound), of: state, &known)
        do throws(DirectoryTreeError) { try tree.load(first, bytes) } catch { throw .dataLoss(state.fileID, .entries) }
      }
    }
  }

  private func readSectors(
    _ sectors: Range<Int>, of state: InodeState, _ known: inout InodeState.VerifiedVersion
  ) async throws(FilesystemError) -> [UInt8] {
    let part = known.record.content.part
    let size = UInt64(part.sectorSize)
    let range = UInt64(sectors.lowerBound) * size..<min(UInt64(sectors.upperBound) * size, part.size)
    guard range.lowerBound < part.size else { throw .dataLoss(state.fileID, .entries) }
    return try await self.content.read(
      range, of: part, tree: &known.tree, key: state.key, version: known.record.version)
  }

  /// Reads the root of a directory in format 2.
  func readTree(
    of state: InodeState, _ known: inout InodeState.VerifiedVersion
  ) async throws(FilesystemError) -> DirectoryEntries {
    let part = known.record.content.part
    let root = try await self.readSectors(0..<1, of: state, &known)
    do throws(DirectoryTreeError) {
      return .tree(
        try DirectoryTree(
          root: root[...], sectorCount: Int(part.sectorCount), sectorSize: part.sectorSize,
          subdirectoryCount: part.directoryCount ?? 0))
    } catch {
      throw .dataLoss(state.fileID, .entries)
    }
  }

  // MARK: Formats

  /// About how many bytes of entries one commit moves while a directory is being converted.
  private static let convertedBytesPerCommit = InjectedLimit.convertedBytesPerCommit.value ?? 512 << 10
  /// How many spare sectors one commit removes from a directory.
  private static let removedSpareSectorsMax = 4

  /// Changes the format of a directory, if necessary. A directory with too many names for format 1 is converted to
  /// format 2 in steps, one in each commit that changes it. An empty directory gets format 1 again. Call this before
  /// the changes are sealed.
  func advanceFormat(of directory: inout Edit.OpenDirectory) async throws(FilesystemError) {
    var tree: DirectoryTree
    switch directory.entries {
    case .list(let list):
      guard list.count > self.format1NameCountMax else { return }
      tree = DirectoryTree(
        converting: list.entriesBySector, changed: list.changedSectors, sectorSize: list.sectorSize)
    case .tree(let present):
      guard !present.isEmpty else {
        directory.entries = .list(DirectoryList(sectorSize: directory.known.record.content.part.sectorSize))
        return
      }
      tree = present
    }
    try await self.withSectors(of: directory.state, &directory.known, in: &tree) { tree throws(DirectoryTreeError) in
      if tree.isConverting {
        try tree.convertNextEntries(byteCountMax: Self.convertedBytesPerCommit)
      } else {
        try tree.removeSpareSectors(countMax: Self.removedSpareSectorsMax)
      }
    }
    directory.entries = .tree(tree)
  }

  // MARK: Single entries

  /// The entry with this name in a version of a directory; nil if it does not exist.
  ///
  /// - Throws: a conflict if the version is no longer stored.
  func entry(
    _ name: PathComponent, in state: InodeState, _ known: InodeState.VerifiedVersion
  ) async throws(FilesystemError) -> DirectoryEntry? {
    switch known.directory {
    case nil: return nil
    case .list(let list)?: return list.entry(name)
    case .tree(var tree)?:
      do throws(DirectoryTreeError) { return try tree.entry(name) } catch {
        // Load the missing sectors below.
      }
      let pin = try await self.pinFileIfSupported(state.fileID, version: known.record.version)
      defer { withExtendedLifetime(pin) {} }
      var known = known
      let entry = try await self.withSectors(of: state, &known, in: &tree) { tree throws(DirectoryTreeError) in
        try tree.entry(name)
      }
      self.remember(tree, of: state, known)
      return entry
    }
  }

  /// Caches the loaded sectors of a directory.
  private func remember(_ tree: DirectoryTree, of state: InodeState, _ known: InodeState.VerifiedVersion) {
    var known = known
    var entries = DirectoryEntries.tree(tree)
    entries.trim(with: &known.tree)
    known.directory = entries
    self.inodes.remember(known, of: state)
  }

  /// The newest version of a directory, and its entry with this name, if it exists; nil when the directory was removed.
  func newestEntry(
    _ name: PathComponent, in state: InodeState
  ) async throws(FilesystemError) -> (known: InodeState.VerifiedVersion, entry: DirectoryEntry?)? {
    try await self.readingNewestDirectory(state) {
      known throws(FilesystemError) -> (known: InodeState.VerifiedVersion, entry: DirectoryEntry?) in
      (known, try await self.entry(name, in: state, known))
    }
  }

  // MARK: Several entries

  /// The wanted entries in a version of a directory. Reads a large directory once, from the first sector to the last,
  /// and keeps only the wanted entries in memory.
  ///
  /// - Throws: a conflict if the version is no longer stored.
  func entries(
    in state: InodeState, _ known: InodeState.VerifiedVersion, where isWanted: (DirectoryEntry) -> Bool = { _ in true }
  ) async throws(FilesystemError) -> [DirectoryEntry] {
    switch known.directory {
    case nil: return []
    case .list(let list)?: return list.all.filter(isWanted)
    case .tree(let tree)?:
      let pin = try await self.pinFileIfSupported(state.fileID, version: known.record.version)
      defer { withExtendedLifetime(pin) {} }
      var known = known
      let (size, count) = (known.record.content.part.sectorSize, Int(known.record.content.part.sectorCount))
      let countMax = max(1, FileContentIO.chunkByteCount / size)
      var found: [DirectoryEntry] = []
      for first in stride(from: 0, to: count, by: countMax) {
        await LongWork.pauseIfNeeded()
        let bytes = try await self.readSectors(first..<min(first + countMax, count), of: state, &known)
        for (number, start) in stride(from: 0, to: bytes.count, by: size).enumerated() {
          do throws(DirectoryTreeError) {
            found += try tree.storedEntries(sector: first + number, bytes[start..<min(start + size, bytes.count)])
              .filter(isWanted)
          } catch {
            throw .dataLoss(state.fileID, .entries)
          }
        }
        if known.tree.loadedNodeCount > DirectoryEntries.cachedIntegrityNodesMax { known.tree.forgetUnchangedNodes() }
      }
      return found
    }
  }

  /// The wanted entries in the newest version of a directory; nil when the directory was removed. Reads a large
  /// directory like ``entries(in:_:where:)``.
  func newestEntries(
    in state: InodeState, where isWanted: (DirectoryEntry) -> Bool = { _ in true }
  ) async throws(FilesystemError) -> [DirectoryEntry]? {
    try await self.readingNewestDirectory(state) { known throws(FilesystemError) -> [DirectoryEntry] in
      try await self.entries(in: state, known, where: isWanted)
    }
  }

  /// Returns one page of a version of a directory, and the cursor of the next one; nil after the last page.
  ///
  /// - Parameters:
  ///   - cursor: nil for the first page. If the directory has another format since the cursor was made, this also
  ///     returns the first page.
  ///   - count: the most entries to return. Entries with the same hash are never separated.
  ///   - isWanted: selects the names to list.
  /// - Throws: a conflict if the version is no longer stored.
  func page(
    of state: InodeState, _ known: InodeState.VerifiedVersion, from cursor: DirectoryCursor?, count: Int,
    where isWanted: (PathComponent) -> Bool = { _ in true }
  ) async throws(FilesystemError) -> (entries: [DirectoryEntry], next: DirectoryCursor?) {
    switch known.directory {
    case nil: throw .notDirectory
    case .list(let list)?:
      var start: DirectoryList.Cursor?
      if case .list(let cursor)? = cursor { start = cursor }
      let page = list.page(after: start, count: count, where: isWanted)
      return (page.entries, page.next.map { .list($0) })
    case .tree(var tree)?:
      var start: UInt64 = 0
      if case .hash(let hash)? = cursor { start = hash }
      let pin = try await self.pinFileIfSupported(state.fileID, version: known.record.version)
      defer { withExtendedLifetime(pin) {} }
      var known = known
      var page = DirectoryTree.Page(from: start, count: count)
      try await self.withSectors(of: state, &known, in: &tree) { tree throws(DirectoryTreeError) in
        try tree.fill(&page, where: isWanted)
      }
      self.remember(tree, of: state, known)
      return (page.entries, page.next.map { .hash($0) })
    }
  }

  /// Up to about `count` entries of a directory, empty only if it has none; nil when the directory was removed.
  func firstEntries(in state: InodeState, count: Int) async throws(FilesystemError) -> [DirectoryEntry]? {
    try await self.readingNewestDirectory(state) { known throws(FilesystemError) -> [DirectoryEntry] in
      var page = try await self.page(of: state, known, from: nil, count: count)
      while page.entries.isEmpty, let next = page.next {
        page = try await self.page(of: state, known, from: next, count: count)
      }
      return page.entries
    }
  }

  /// The next entries of a scan, with the version that they were read from; nil at the end, and when the directory was
  /// removed. A page can be empty.
  ///
  /// - Throws: `busy` if the task is cancelled, even at the end: the walk may have skipped entries after that error.
  func nextPage(
    of scan: inout DirectoryScan
  ) async throws(FilesystemError) -> (known: InodeState.VerifiedVersion, entries: [DirectoryEntry])? {
    if scan.ignoresCancellation { await LongWork.pauseIfNeeded() } else { try await WalkStep.begin() }
    guard !scan.isDone else { return nil }
    let (directory, cursor) = (scan.directory, scan.next)
    let page = try await self.readingNewestDirectory(directory) {
      known throws(FilesystemError) -> (InodeState.VerifiedVersion, [DirectoryEntry], DirectoryCursor?) in
      // A small directory is in memory anyway.
      if case .list(let list)? = known.directory { return (known, Array(list.all), nil) }
      let page = try await self.page(of: directory, known, from: cursor, count: DirectoryScan.entriesPerPageMax)
      return (known, page.entries, page.next)
    }
    guard let (known, entries, next) = page else { return nil }
    (scan.next, scan.isDone) = (next, next == nil)
    return (known, entries)
  }
}
