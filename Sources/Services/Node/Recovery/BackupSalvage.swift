// SPDX-License-Identifier: Apache-2.0

internal import Backups
internal import BlocktreeClient
internal import Inodes
internal import SectorStore
internal import Sectors
internal import SnapshotItems

/// The files that a restore could not bring back, because its source is damaged.
package struct RestoreLosses: Sendable {
  /// The paths of each file by its inode number; none if they are unknown. Those of directories end with a slash.
  package var files: [UInt64: [String]] = [:]
  /// Likewise, the files that are intact, but lack their last changes.
  package var outdatedFiles: [UInt64: [String]] = [:]
  /// The number of further lost files, of which not even the id is known.
  package var unidentifiedCount: UInt64 = 0
}

/// Turns the intact items of a damaged backup or store into a valid snapshot, and tracks the files that lack data.
struct BackupSalvage: Sendable {
  private struct File {
    var version: UInt64
    var isDirectory: Bool
    /// The level of the top tree node, at least 1.
    var topLevel: UInt8
  }

  private var files: [UInt64: File] = [:]
  private var sessions: Set<SessionID> = []
  private var directories: SalvagedDirectories = SalvagedDirectories()
  private var counts: SnapshotCounts = SnapshotCounts()
  /// The first items of a group that has several.
  private var partialGroup: [SnapshotBlocks] = []
  private var census: BlockCensus = BlockCensus()
  private var lastGroup: BlockGroupKey?
  /// Held back until the last item tells whether records are lost.
  private var facts: [(key: String, value: [UInt8])] = []
  private(set) var damagedInodes: Set<UInt64> = []
  /// Nil until the last item has arrived.
  private(set) var lostRecordCount: UInt64?

  private static let lostState: NodeError = .restoreFailed(
    "the backup has lost the cluster's own state, which all files need; restore another backup, or try 'btrpc backup "
      + "get'")

  var hasRootDirectory: Bool { self.files[Inodes.FileID.rootDirectory.inode.rawValue] != nil }

  /// Adds the remains of a backup to a new store. Blocks.
  ///
  /// - Parameters:
  ///   - last: the last item that was added before.
  ///   - user: writes the store, while the backup is read with the caller's rights.
  mutating func copy(
    _ file: BackupFileReader, after last: SnapshotCursor? = nil, sectorSize: Int, to store: StoreFromSnapshotBuilder,
    as user: ActingUser = .caller
  ) throws -> BackupSummary {
    let remains: BackupRemains = BackupRemains(file)
    var scanner: SnapshotItemScanner = .init(sectorSize: sectorSize, prefixByteCount: remains.itemPrefixByteCount)
    func copy(_ stretch: BackupRemains.Stretch) throws {
      let found: [SnapshotItem] = scanner.add(stretch).filter { item in last.map { $0 < item.cursor } ?? true }
      let items: [SnapshotItem] = try self.add(found)
      try store.add(items, areOriginal: !scanner.mayHaveMissedItems && self.damagedInodes.isEmpty)
    }
    let summary: BackupSummary? = try user.performOnThreadAsCaller {
      try remains.read { stretch in try user.performOnThread { try copy(stretch) } }
    }
    try copy(.gap)
    guard let summary, self.lostRecordCount != nil,
      summary.generation != Generation.root.rawValue || self.hasRootDirectory
    else { throw Self.lostState }
    return summary
  }

  /// Returns the next items of the snapshot.
  ///
  /// - Throws: if certificates or facts are lost. Facts keep removed people out, and inode numbers unique.
  mutating func add(_ found: [SnapshotItem]) throws -> [SnapshotItem] {
    try found.flatMap { item -> [SnapshotItem] in
      let placeholders: [SnapshotItem] = self.advance(to: item)
      return try placeholders + self.add(item)
    }
  }

  /// Returns placeholders for the files before this item that have lost groups.
  private mutating func advance(to item: SnapshotItem) -> [SnapshotItem] {
    let next: UInt64 =
      switch item {
      case .record: 0
      case .blocks(let blocks): blocks.key.inode
      default: .max
      }
    let known: Int = self.census.incompleteInodes.count
    self.census.finishFiles(before: next)
    return self.census.incompleteInodes[known...].flatMap { self.markAsDamaged($0) }
  }

  private mutating func add(_ item: SnapshotItem) throws -> [SnapshotItem] {
    switch item {
    case .record(let stored):
      let record: InodeRecord? = try? InodeRecord(serialized: stored.bytes)
      let isDirectory: Bool = record?.attributes.part.type == .directory
      self.files[stored.inode] = File(
        version: stored.version, isDirectory: isDirectory,
        topLevel: UInt8(clamping: max(record?.content.part.treeLevels ?? 1, 1)))
      self.census.add(item.encoded())
      if isDirectory { self.directories.add(item.encoded()) }
      self.counts.records += 1
    case .blocks(let blocks): return self.add(blocks)
    case .session(let session, _):
      self.sessions.insert(session)
      self.counts.sessions += 1
    case .result(let session, _, _):
      guard self.sessions.contains(session) else { return [] }
      self.counts.results += 1
    case .certificate:
      self.directories.add(item.encoded())
      self.counts.certificates += 1
    case .fact(let key, let value):
      self.facts.append((key, value))
      return []
    case .end(let stated):
      guard stated.facts == UInt64(self.facts.count), stated.certificates == self.counts.certificates,
        stated.records >= self.counts.records
      else { throw Self.lostState }
      self.lostRecordCount = stated.records - self.counts.records
      self.noteLostFiles(stated.records - self.counts.records)
      self.counts.facts = UInt64(self.facts.count)
      return self.facts.map { SnapshotItem.fact(key: $0.key, value: $0.value) } + [.end(self.counts)]
    }
    return [item]
  }

  private mutating func noteLostFiles(_ count: UInt64) {
    guard count > 0 else { return }
    let former: [UInt8] = self.facts.first { $0.key == LostRecordsFact.key }?.value ?? []
    self.facts.removeAll { $0.key == LostRecordsFact.key }
    self.facts.append((LostRecordsFact.key, LostRecordsFact.value(adding: count, to: former)))
    self.facts.sort { $0.key.utf8.lexicographicallyPrecedes($1.key.utf8) }
  }

  /// A store takes a missing group for a hole, so scrubs and backups need a placeholder to see the loss. It goes into
  /// the group after the top tree node, where it hides no intact block and no hole.
  private mutating func markAsDamaged(_ inode: UInt64) -> [SnapshotItem] {
    guard let file = self.files[inode] else { return [] }
    self.damagedInodes.insert(inode)
    // An earlier restore may have marked the file.
    if let last = self.lastGroup, (last.inode, last.level, last.group) >= (inode, file.topLevel, 1) { return [] }
    let bytes: [UInt8] = LostBlockPlaceholder.bytes(checksum: 0, byteCount: TreeShape.nodeByteCount)
    let blocks: SnapshotBlocks = SnapshotBlocks(
      key: BlockGroupKey(inode: inode, level: file.topLevel, group: 1), version: file.version, mask: 1, skipped: 0,
      checksums: [UInt32(truncatingIfNeeded: Checksum.of(bytes))], bytes: bytes)
    self.counts.blockGroups += 1
    return [.blocks(blocks)]
  }

  /// Returns the items of a group once it is complete. A store accepts only whole groups of known records.
  private mutating func add(_ blocks: SnapshotBlocks) -> [SnapshotItem] {
    let inode: UInt64 = blocks.key.inode
    guard let file = self.files[inode] else {
      self.damagedInodes.insert(inode)
      return []
    }
    if self.partialGroup.last?.key != blocks.key { self.partialGroup = [] }
    let earlierCount: Int = self.partialGroup.reduce(0) { $0 + $1.checksums.count }
    guard earlierCount == blocks.earlierGroupBlockCount else { return [] }
    let checked: SnapshotBlocks = Self.replacingDamagedBlocks(in: blocks)
    if checked.checksums != blocks.checksums { self.damagedInodes.insert(inode) }
    self.partialGroup.append(checked)
    let count: Int = earlierCount + blocks.checksums.count
    guard count == blocks.presentBlockMask.nonzeroBitCount else { return [] }
    self.counts.blockGroups += 1
    self.lastGroup = blocks.key
    let items: [SnapshotItem] = exchange(&self.partialGroup, with: []).map(SnapshotItem.blocks)
    for encoded in items.map({ $0.encoded() }) {
      self.census.add(encoded)
      if file.isDirectory { self.directories.add(encoded) }
    }
    return items
  }

  private static func replacingDamagedBlocks(in blocks: SnapshotBlocks) -> SnapshotBlocks {
    var result: SnapshotBlocks = blocks
    let size: Int = blocks.bytes.count / blocks.checksums.count
    for (number, checksum) in blocks.checksums.enumerated() {
      let range: Range<Int> = number * size..<(number + 1) * size
      if blocks.bytes[range].withUnsafeBytes({ UInt32(truncatingIfNeeded: Checksum.of($0)) }) == checksum { continue }
      let placeholder: [UInt8] = LostBlockPlaceholder.bytes(checksum: checksum, byteCount: size)
      result.bytes.replaceSubrange(range, with: placeholder)
      result.checksums[number] = UInt32(truncatingIfNeeded: Checksum.of(placeholder))
    }
    return result
  }

  /// Names the files that lack their record or data. Call this after the last item.
  ///
  /// - Parameter store: the further losses of a salvaged store.
  func losses(of summary: BackupSummary, _ keys: BackupReaderKeys, store: StoreSalvage.Losses?) async throws
    -> RestoreLosses
  {
    let lostCount: UInt64 = self.lostRecordCount ?? 0
    let known: Set<UInt64> = self.damagedInodes.union(store?.outdatedInodes ?? [])
    guard lostCount > 0 || !known.isEmpty || store?.mayLackRecords == true else { return RestoreLosses() }
    var paths: [UInt64: [String]] = try await self.directories.paths(in: summary, keys) {
      self.files[$0] == nil || known.contains($0)
    }
    for inode in known {
      let file: Inodes.FileID = Inodes.FileID(generation: Generation(summary.generation), inode: InodeNumber(inode))
      paths[inode] = paths[inode] ?? (file == .rootDirectory ? ["/"] : [])
    }
    let identifiedCount: UInt64 = UInt64(paths.keys.count { self.files[$0] == nil })
    let lost: [UInt64: [String]] = paths.filter { self.files[$0.key] == nil || self.damagedInodes.contains($0.key) }
    return RestoreLosses(
      files: lost, outdatedFiles: paths.filter { lost[$0.key] == nil },
      unidentifiedCount: lostCount - min(identifiedCount, lostCount))
  }
}
