// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Inodes
internal import SectorStore
internal import Trust

/// The files that a restore could not bring back, because the backup is damaged.
package struct RestoreLosses: Sendable {
  /// The paths of each file by its inode number; none if they are unknown. Those of directories end with a slash.
  package var files: [UInt64: [String]] = [:]
  /// The number of further lost files, of which not even the id is known.
  package var unidentifiedCount: UInt64 = 0
}

/// Turns the intact items of a damaged backup into a valid snapshot, and tracks the files that lack data.
struct BackupSalvage: Sendable {
  private struct File {
    var isDirectory: Bool
    /// Too high for some files with holes, so it counts only near a gap.
    var awaitedBlockCount: UInt64
  }

  private var files: [UInt64: File] = [:]
  private var sessions: Set<SessionID> = []
  private var directories: SalvagedDirectories = SalvagedDirectories()
  private var counts: SnapshotCounts = SnapshotCounts()
  /// The first items of a group that has several.
  private var partialGroup: [SnapshotBlocks] = []
  private var isAfterGap: Bool = false
  /// The inode of the last blocks; 0 before all blocks, and the highest number after them.
  private var position: UInt64 = 0
  /// The inodes whose blocks may have been in gaps.
  private var gaps: [ClosedRange<UInt64>] = []
  private(set) var damagedInodes: Set<UInt64> = []
  /// Nil until the last item has arrived.
  private(set) var lostRecordCount: UInt64?

  private static let lostState: NodeError = .restoreFailed(
    "the backup has lost the cluster's own state, which all files need; restore another backup, or try 'btrpc backup "
      + "get'")

  /// Adds the remains of a backup to a new store. Blocks.
  mutating func copy(_ file: BackupFileReader, sectorSize: Int, to store: StoreFromSnapshotBuilder) throws
    -> BackupSummary
  {
    let remains: BackupRemains = BackupRemains(file)
    var scanner: SnapshotItemScanner = .init(sectorSize: sectorSize, prefixByteCount: remains.itemPrefixByteCount)
    let summary: BackupSummary? = try remains.read { try store.add(try self.add(scanner.add($0))) }
    try store.add(try self.add(scanner.add(.gap)))
    guard let summary, self.lostRecordCount != nil,
      summary.generation != Generation.root.rawValue || self.files[Inodes.FileID.rootDirectory.inode.rawValue] != nil
    else { throw Self.lostState }
    return summary
  }

  /// Returns the next items of the snapshot.
  ///
  /// - Throws: if certificates or facts are lost. Facts keep removed people out, and inode numbers unique.
  mutating func add(_ found: [SnapshotItemScanner.Found]) throws -> [SnapshotItem] {
    try found.flatMap { found -> [SnapshotItem] in
      guard case .item(let item) = found else {
        self.isAfterGap = true
        return []
      }
      self.advance(to: item)
      return try self.add(item)
    }
  }

  private mutating func advance(to item: SnapshotItem) {
    let next: UInt64 =
      switch item {
      case .record: 0
      case .blocks(let blocks): blocks.key.inode
      default: .max
      }
    if self.isAfterGap, self.position <= next { self.gaps.append(self.position...next) }
    (self.position, self.isAfterGap) = (next, false)
  }

  private mutating func add(_ item: SnapshotItem) throws -> [SnapshotItem] {
    switch item {
    case .record(let stored):
      let record: InodeRecord? = try? InodeRecord(serialized: stored.bytes)
      let isDirectory: Bool = record?.attributes.part.type == .directory
      self.files[stored.inode] = File(
        isDirectory: isDirectory, awaitedBlockCount: record.map { Self.blockCount(of: $0.content.part) } ?? 0)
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
    case .fact: self.counts.facts += 1
    case .end(let stated):
      guard stated.facts == self.counts.facts, stated.certificates == self.counts.certificates,
        stated.records >= self.counts.records
      else { throw Self.lostState }
      self.lostRecordCount = stated.records - self.counts.records
      if stated.blockGroups != self.counts.blockGroups { self.noteFilesInGaps() }
      return [.end(self.counts)]
    }
    return [item]
  }

  private mutating func noteFilesInGaps() {
    for (inode, file) in self.files where file.awaitedBlockCount > 0 && self.gaps.contains(where: { $0 ~= inode }) {
      self.damagedInodes.insert(inode)
    }
  }

  private static func blockCount(of content: ContentPart) -> UInt64 {
    guard content.inlineContent.isEmpty, content.sectorCount > content.knownHoleSectorCount else { return 0 }
    var width: UInt64 = content.sectorCount
    var count: UInt64 = width - content.knownHoleSectorCount
    for level in 0..<content.treeLevels {
      width = (width - 1) / UInt64(level == 0 ? TreeShape.leavesPerNode : TreeShape.digestsPerNode) + 1
      count += width
    }
    return count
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
    self.files[inode]?.awaitedBlockCount -= min(UInt64(count), file.awaitedBlockCount)
    self.counts.blockGroups += 1
    let items: [SnapshotItem] = exchange(&self.partialGroup, with: []).map(SnapshotItem.blocks)
    if file.isDirectory { for item in items { self.directories.add(item.encoded()) } }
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
  func losses(of summary: BackupSummary, _ keys: BackupReaderKeys) async throws -> RestoreLosses {
    let lostCount: UInt64 = self.lostRecordCount ?? 0
    guard lostCount > 0 || !self.damagedInodes.isEmpty else { return RestoreLosses() }
    var paths: [UInt64: [String]] = try await self.directories.paths(in: summary, keys) {
      self.files[$0] == nil || self.damagedInodes.contains($0)
    }
    for inode in self.damagedInodes where paths[inode] == nil {
      let file: Inodes.FileID = Inodes.FileID(generation: Generation(summary.generation), inode: InodeNumber(inode))
      paths[inode] = file == .rootDirectory ? ["/"] : []
    }
    let identifiedCount: UInt64 = UInt64(paths.keys.count { self.files[$0] == nil })
    return RestoreLosses(files: paths, unidentifiedCount: lostCount - min(identifiedCount, lostCount))
  }
}
