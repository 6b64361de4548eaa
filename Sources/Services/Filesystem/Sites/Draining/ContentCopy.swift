// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Sectors

/// Copies the sealed content of one file version to an inode of another generation, piece by piece. Skips sectors that
/// the copy already has. Needs no keys: the copy has the same content id as the source, so sectors and tree stay valid
/// without being sealed again.
struct ContentCopy: Sendable {
  private let filesystem: Filesystem
  private let source: ContentPart
  private let sourceVersion: Version
  private let sourcePinIfSupported: any BestEffortPin
  /// The nodes of the source's tree that were loaded so far.
  private var sourceTree: IntegrityTree
  /// The stored version of the copy; nil when nothing is stored yet.
  private var copyVersion: Version?
  /// The first sector that was not compared yet.
  private var nextSector: UInt64 = 0
  /// The copy's content so far, with the blocks that must be committed next.
  private(set) var change: FileContentIO.ChangedContent

  /// Number of sectors to compare at once.
  private let sectorsPerStep: UInt64

  /// - Parameters:
  ///   - record: the source's record. It must be verified.
  ///   - file: the id of the copy.
  ///   - copy: the stored record of the copy; nil for a new one.
  /// - Throws: `versionGone` when the source's volume keeps versions, and the source has changed since. For other
  ///   volumes, `copyUntilExceeding(byteCountMax:)` throws it.
  init(
    of record: InodeRecord, to file: FileID, from copy: InodeRecord?, in filesystem: Filesystem
  ) async throws(FilesystemError) {
    self.filesystem = filesystem
    self.source = record.content.part
    self.sourceVersion = record.version
    self.sourcePinIfSupported = try await filesystem.pinFileIfSupported(record.fileID, version: record.version)
    self.sourceTree = IntegrityTree(record.content.part)
    self.copyVersion = copy?.version
    self.sectorsPerStep = UInt64(max(1, FileContentIO.chunkByteCount / record.content.part.sectorSize))
    var content = record.content.part
    content.fileID = file
    content.actingFor = nil
    self.change = FileContentIO.ChangedContent(
      content: content, tree: copy.map { IntegrityTree($0.content.part) } ?? IntegrityTree())
  }

  var isDone: Bool { self.nextSector >= self.source.sectorCount }

  /// Copies until at least `byteCountMax` bytes must be committed, or the end is reached.
  ///
  /// - Throws: `versionGone`; `dataLoss` when the data does not match the source's record.
  mutating func copyUntilExceeding(byteCountMax: Int) async throws(FilesystemError) {
    let count = self.source.sectorCount
    if self.nextSector == 0, self.change.tree.sectorCount > count { try await self.shrinkCopy(to: count) }
    var byteCount = 0
    while self.nextSector < count, byteCount < byteCountMax {
      if try await self.skipLargeHole() { continue }
      let step: UInt64 = min(self.sectorsPerStep, UInt64(max(byteCountMax / self.source.sectorSize, 1)))
      let range = self.nextSector..<min(self.nextSector + step, count)
      byteCount += try await self.copyCountingBytes(range)
      self.nextSector = range.upperBound
      if self.sourceTree.loadedNodeCount > 64 { self.sourceTree.forgetUnchangedNodes() }
    }
    // A copy that is being updated can have its final length before all of its sectors are up to date.
    let isWhole = self.change.tree.sectorCount == count
    self.change.content.size =
      isWhole ? self.source.size : self.change.tree.sectorCount * UInt64(self.source.sectorSize)
    self.change.finishTree()
    guard self.isDone else { return }
    guard self.change.content.recordLeaves == self.source.recordLeaves,
      self.change.content.integrityRoot == self.source.integrityRoot,
      self.change.content.treeLevels == self.source.treeLevels
    else { throw .dataLoss(self.source.fileID, .content(offset: 0)) }
  }

  /// Call this after committing `change`, with the copy's new version.
  mutating func recordCommit(_ version: Version) {
    self.copyVersion = version
    self.change.blocks = Commit.Blocks()
    if self.change.tree.loadedNodeCount > 64 { self.change.tree.forgetUnchangedNodes() }
  }

  private mutating func shrinkCopy(to count: UInt64) async throws(FilesystemError) {
    let file = self.change.content.fileID
    if let copyVersion {
      let needed = self.change.tree.sectorsToLoad(beforeResizingTo: count)
      try await self.filesystem.content.loadTreeNodes(&self.change.tree, for: needed, of: file, version: copyVersion)
    }
    do { try self.change.tree.resize(to: count) } catch {
      throw FilesystemError(error, file: file, sectorSize: self.source.sectorSize)
    }
  }

  /// Skips a large hole that the copy has, too. A sparse file can have billions of sectors.
  ///
  /// - Returns: false if there is no such hole.
  private mutating func skipLargeHole() async throws(FilesystemError) -> Bool {
    let (first, io) = (self.nextSector, self.filesystem.content)
    guard
      var end = try await io.endOfHole(at: first, of: self.source, tree: &self.sourceTree, version: self.sourceVersion)
    else { return false }
    if first < self.change.tree.sectorCount {
      guard let copyVersion,
        let copyEnd = try await io.endOfHole(
          at: first, of: self.change.content, tree: &self.change.tree, version: copyVersion)
      else { return false }
      end = min(end, copyEnd)
    }
    guard end > first + self.sectorsPerStep else { return false }
    do { try self.change.tree.resize(to: max(self.change.tree.sectorCount, end)) } catch {
      throw FilesystemError(error, file: self.change.content.fileID, sectorSize: self.source.sectorSize)
    }
    self.nextSector = end
    return true
  }

  /// - Returns: the number of copied bytes.
  private mutating func copyCountingBytes(_ sectors: Range<UInt64>) async throws(FilesystemError) -> Int {
    let (file, copy, sectorSize) = (self.source.fileID, self.change.content.fileID, self.source.sectorSize)
    try await self.filesystem.content.loadTreeNodes(
      &self.sourceTree, for: sectors, of: file, version: self.sourceVersion)
    if let copyVersion {
      try await self.filesystem.content.loadTreeNodes(&self.change.tree, for: sectors, of: copy, version: copyVersion)
    }
    var differing: [UInt64] = []
    do {
      try self.change.tree.resize(to: max(self.change.tree.sectorCount, sectors.upperBound))
      for index in sectors {
        let leaf = try self.sourceTree.leaf(at: index)
        guard try leaf != self.change.tree.leaf(at: index) else { continue }
        try self.change.tree.set(leaf, at: index)
        if !leaf.isHole { differing.append(index) }
      }
    } catch {
      throw FilesystemError(error, file: file, sectorSize: sectorSize)
    }
    var rest = differing[...]
    while let first = rest.first {
      let run = rest.enumerated().prefix { $0.element == first + UInt64($0.offset) }.count
      try await self.copySealedSectors(first..<first + UInt64(run))
      rest = rest.dropFirst(run)
    }
    return differing.count * sectorSize
  }

  private mutating func copySealedSectors(_ sectors: Range<UInt64>) async throws(FilesystemError) {
    let sectorSize = self.source.sectorSize
    let blocks: BlockContents
    let volume = try await self.filesystem.volumes.volume(of: self.source.fileID)
    do {
      blocks = try await volume.read(self.source.fileID, level: 0, indexes: sectors, version: self.sourceVersion)
    } catch {
      throw FilesystemError(error, sectorSize: sectorSize)
    }
    guard !blocks.isHole.contains(true), blocks.bytes.count == sectors.count * sectorSize else {
      throw FilesystemError(
        .sectorMismatch(index: sectors.lowerBound), file: self.source.fileID, sectorSize: sectorSize)
    }
    let run = await self.filesystem.content.workers.run(byteCount: blocks.bytes.count) {
      SealedSectors(start: sectors.lowerBound, bytes: blocks.bytes, sectorSize: sectorSize)
    }
    // Verify the sectors here, because the receiving cluster trusts the digests.
    for (index, digest) in zip(sectors, run.digests) {
      let leaf: Leaf
      do { leaf = try self.sourceTree.leaf(at: index) } catch {
        throw FilesystemError(error, file: self.source.fileID, sectorSize: sectorSize)
      }
      guard leaf.digest == digest else {
        throw FilesystemError(.sectorMismatch(index: index), file: self.source.fileID, sectorSize: sectorSize)
      }
    }
    self.change.blocks.runs.append(run)
  }
}
