// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Sectors
internal import Trust

private import struct Synchronization.Atomic

/// Reads and verifies the contents of inodes, and prepares changed contents for a commit. Combines sectors, integrity
/// trees and keys.
final class FileContentIO: Sendable {
  let volumes: VolumeTable
  let workers: CryptoThreadPool
  private let directorySectorsRead = Atomic<UInt64>(0)

  /// The most bytes in one read, and in one write to a path.
  static let chunkByteCount = 1 << 20
  /// The most bytes that one call may read: more than a chunk, because callers may extend a range to whole sectors.
  private static let rangeReadByteCountMax = 4 << 20

  init(volumes: VolumeTable, workers: CryptoThreadPool) {
    self.volumes = volumes
    self.workers = workers
  }

  /// The number of directory sectors read so far, without the nodes of integrity trees.
  var directorySectorCountRead: UInt64 { self.directorySectorsRead.load(ordering: .relaxed) }

  // MARK: The tree

  /// Loads the missing tree nodes for a range of sectors.
  func loadTreeNodes(
    _ tree: inout IntegrityTree, for range: Range<UInt64>, of file: FileID, version: Version
  ) async throws(FilesystemError) {
    while true {
      let missing = tree.missing(for: range)
      if missing.isEmpty { return }
      var rest = missing[...]
      while let first = rest.first {
        // Read adjacent nodes of one level together.
        var count = 1
        while count < rest.count, rest[rest.startIndex + count].level == first.level,
          rest[rest.startIndex + count].index == first.index + UInt64(count)
        { count += 1 }
        let blocks = try await self.readUnverifiedBlocks(
          file, level: first.level, indexes: first.index..<first.index + UInt64(count), version: version)
        do {
          for offset in 0..<count {
            let index = first.index + UInt64(offset)
            guard let bytes = blocks[index] else {
              throw IntegrityError.nodeMissing(level: first.level, index: index)
            }
            try tree.insert(Array(bytes), at: TreeNodePosition(level: first.level, index: index))
          }
        } catch let error as IntegrityError {
          let size = try await self.volumes.volume(of: file).sectorSize
          throw FilesystemError(error, file: file, sectorSize: size)
        } catch {
          throw .sector(.internalFault("\(error)"))
        }
        rest = rest.dropFirst(count)
      }
    }
  }

  private func readUnverifiedBlocks(
    _ file: FileID, level: Int, indexes: Range<UInt64>, version: Version
  ) async throws(FilesystemError) -> BlockContents {
    let volume = try await self.volumes.volume(of: file)
    do { return try await volume.read(file, level: level, indexes: indexes, version: version) } catch {
      if try await self.volumes.isCausedByRemoval(error, of: file, in: volume) { throw .sector(.notFound(file)) }
      throw volume.failure(error)
    }
  }

  // MARK: Reading

  /// Reads a range of bytes of one version. Throws `outOfRange` if the range ends beyond the file, or has more than
  /// `rangeReadByteCountMax` bytes.
  func read(
    _ range: Range<UInt64>, of content: ContentPart, tree: inout IntegrityTree, key: FileKey?, version: Version
  ) async throws(FilesystemError) -> [UInt8] {
    guard !range.isEmpty else { return [] }
    guard range.count <= Self.rangeReadByteCountMax, range.upperBound <= content.size else { throw .outOfRange }
    let file = content.fileID
    guard let key else { throw .noKey(file) }
    guard key.epoch == content.keyEpoch else { throw .keyOutdated(file) }
    let cipher: SectorCipher
    do { cipher = SectorCipher(keys: try FileKeys(key, content: content), contentID: content.stableContentID) } catch {
      throw .dataLoss(file, .record)
    }
    if !content.inlineContent.isEmpty {
      do {
        let plain = try cipher.open(content.inlineContent, as: .inlineContent)
        guard plain.count == Int(content.size) else { throw IntegrityError.malformed }
        return Array(plain[Int(range.lowerBound)..<Int(range.upperBound)])
      } catch {
        throw .dataLoss(file, .content(offset: 0))
      }
    }
    let size = UInt64(content.sectorSize)
    let indexes = range.lowerBound / size..<(range.upperBound - 1) / size + 1
    try await self.loadTreeNodes(&tree, for: indexes, of: file, version: version)
    var leaves: [Leaf] = []
    leaves.reserveCapacity(indexes.count)
    do {
      for index in indexes { leaves.append(try tree.leaf(at: index)) }
    } catch {
      throw FilesystemError(error, file: file, sectorSize: content.sectorSize)
    }
    if leaves.allSatisfy(\.isHole) { return [UInt8](repeating: 0, count: range.count) }
    let blocks = try await self.readUnverifiedBlocks(file, level: 0, indexes: indexes, version: version)
    // Only directories have a format.
    if content.directoryFormat != 0 {
      self.directorySectorsRead.add(UInt64(leaves.count { !$0.isHole }), ordering: .relaxed)
    }
    let opened = await self.workers.run(byteCount: range.count) { [leaves] in
      Result { () throws(IntegrityError) in
        try Self.decryptBlocks(blocks, leaves: leaves, range: range, sectorSize: content.sectorSize, cipher: cipher)
      }
    }
    do { return try opened.get() } catch {
      throw FilesystemError(error, file: file, sectorSize: content.sectorSize)
    }
  }

  private static func decryptBlocks(
    _ blocks: BlockContents, leaves: [Leaf], range: Range<UInt64>, sectorSize: Int, cipher: SectorCipher
  ) throws(IntegrityError) -> [UInt8] {
    var plain: [UInt8] = []
    // Sectors are decrypted in place, also those of which only a part is read.
    plain.reserveCapacity(leaves.count * sectorSize)
    let size = UInt64(sectorSize)
    for (leaf, index) in zip(leaves, range.lowerBound / size..<UInt64.max) {
      let start = index * size
      let part = Int(max(range.lowerBound, start) - start)..<Int(min(range.upperBound, start + size) - start)
      if leaf.isHole {
        plain += [UInt8](repeating: 0, count: part.count)
      } else {
        guard let sealed = blocks[index] else { throw .sectorMismatch(index: index) }
        try cipher.open(sealed, leaf: leaf, at: index, range: part, into: &plain)
      }
    }
    return plain
  }

  // MARK: Writing

  /// A changed content that is not committed yet.
  struct ChangedContent: Sendable {
    var content: ContentPart
    var tree: IntegrityTree
    var blocks = Commit.Blocks()

    /// Finishes the tree: copies its root and leaves into the content part, and its changed nodes into the blocks.
    mutating func finishTree() {
      for node in self.tree.updateDigests() { self.blocks.nodes[node.key] = node.bytes }
      self.content.recordLeaves = self.tree.recordLeaves
      self.content.integrityRoot = self.tree.levels == 0 ? .zero : self.tree.root
      self.content.treeLevels = self.tree.levels
      self.content.knownHoleSectorCount = self.tree.knownHoleSectorCount
    }
  }

  /// Sectors that were sealed while the write was waiting in the queue of its file, so that the queue is blocked for
  /// less time.
  struct PresealedSectors: Sendable {
    fileprivate let offset: UInt64
    fileprivate let key: FileKey
    fileprivate let contentID: [UInt8]
    fileprivate let sectors: (leaves: [Leaf], run: SealedSectors)
  }

  /// Seals bytes for a later write; nil if they do not begin at a sector boundary, or if the key's epoch is not that of
  /// the content.
  func presealSectors(
    _ data: ArraySlice<UInt8>, at offset: UInt64, of content: ContentPart, key: FileKey
  ) async -> PresealedSectors? {
    let size = UInt64(content.sectorSize)
    guard !data.isEmpty, offset.isMultiple(of: size), key.epoch == content.keyEpoch else { return nil }
    let cipher = SectorCipher(key: key, contentID: content.stableContentID)
    let sealed = await self.workers.run(byteCount: data.count) {
      try? cipher.seal(data, from: offset / size, sectorSize: Int(size))
    }
    return sealed.map { PresealedSectors(offset: offset, key: key, contentID: content.stableContentID, sectors: $0) }
  }

  /// Writes bytes at an offset, and grows the content if needed.
  ///
  /// - Parameters:
  ///   - version: the stored version that `change` is based on; nil when nothing is stored yet.
  ///   - ahead: the same bytes, if they were sealed before.
  func write(
    _ data: ArraySlice<UInt8>, at offset: UInt64, to change: inout ChangedContent, key: FileKey, version: Version?,
    sealed ahead: PresealedSectors? = nil
  ) async throws(FilesystemError) {
    guard !data.isEmpty else { return }
    let (end, overflow) = offset.addingReportingOverflow(UInt64(data.count))
    guard !overflow, end <= TreeShape.fileByteCountMax else { throw .outOfRange }
    let size = UInt64(change.content.sectorSize)
    let indexes = offset / size..<(end - 1) / size + 1
    let oldSize = change.content.size
    // The new bytes, with the old bytes that share their first and last sector. Stays empty if there are no old bytes.
    var buffer: [UInt8] = []
    let headStart = indexes.lowerBound * size
    let tailEnd = min(indexes.upperBound * size, oldSize)
    let needsHead = headStart < offset && headStart < oldSize
    let needsTail = end < tailEnd
    if needsHead || needsTail || headStart < offset {
      buffer.reserveCapacity(Int(indexes.upperBound * size - headStart))
      if headStart < offset {
        let kept = headStart..<min(offset, max(oldSize, headStart))
        buffer = try await self.read(
          kept, of: change.content, tree: &change.tree, key: key, version: version ?? .absent)
        buffer += [UInt8](repeating: 0, count: Int(offset - headStart) - buffer.count)
      }
      buffer += data
      if needsTail {
        buffer += try await self.read(
          end..<tailEnd, of: change.content, tree: &change.tree, key: key, version: version ?? .absent)
      }
    }
    if let version {
      try await self.loadTreeNodes(&change.tree, for: indexes, of: change.content.fileID, version: version)
    }
    let plain = buffer.isEmpty ? data : buffer[...]
    guard key.epoch == change.content.keyEpoch else { throw .keyOutdated(change.content.fileID) }
    let cipher = SectorCipher(key: key, contentID: change.content.stableContentID)
    let sealed: Result<(leaves: [Leaf], run: SealedSectors), IntegrityError>
    // Bytes that were sealed ahead are usable only if no old bytes share their sectors.
    if let ahead, buffer.isEmpty, ahead.offset == offset, ahead.key == key,
      ahead.contentID == change.content.stableContentID
    {
      sealed = .success(ahead.sectors)
    } else {
      sealed = await self.workers.run(byteCount: plain.count) {
        Result { () throws(IntegrityError) in
          try cipher.seal(plain, from: indexes.lowerBound, sectorSize: Int(size))
        }
      }
    }
    do {
      let (leaves, run) = try sealed.get()
      change.content.size = max(oldSize, end)
      try change.tree.resize(to: max(change.tree.sectorCount, indexes.upperBound))
      for (offset, leaf) in leaves.enumerated() { try change.tree.set(leaf, at: indexes.lowerBound + UInt64(offset)) }
      change.blocks.runs.append(run)
    } catch {
      throw FilesystemError(error, file: change.content.fileID, sectorSize: Int(size))
    }
  }

  /// Changes the size. Discards the bytes beyond it; added bytes read as zeros.
  func resize(
    to byteCount: UInt64, _ change: inout ChangedContent, key: FileKey, version: Version
  ) async throws(FilesystemError) {
    guard byteCount <= TreeShape.fileByteCountMax else { throw .outOfRange }
    let file = change.content.fileID
    let size = UInt64(change.content.sectorSize)
    let sectorCount = TreeShape.sectorCount(byteCount: byteCount, sectorSize: change.content.sectorSize)
    if byteCount < change.content.size, byteCount % size != 0 {
      // Seal the last sector again without the removed bytes, so that they do not reappear when the file grows.
      let start = byteCount - byteCount % size
      let kept = try await self.read(
        start..<byteCount, of: change.content, tree: &change.tree, key: key, version: version)
      try await self.shrinkTree(&change, to: sectorCount, version: version)
      change.content.size = start
      try await self.write(kept[...], at: start, to: &change, key: key, version: version)
    } else {
      try await self.shrinkTree(&change, to: sectorCount, version: version)
      if sectorCount > change.tree.sectorCount {
        do { try change.tree.resize(to: sectorCount) } catch {
          throw FilesystemError(error, file: file, sectorSize: Int(size))
        }
      }
    }
    change.content.size = byteCount
  }

  private func shrinkTree(
    _ change: inout ChangedContent, to sectorCount: UInt64, version: Version
  ) async throws(FilesystemError) {
    guard sectorCount < change.tree.sectorCount else { return }
    let file = change.content.fileID
    let needed = change.tree.sectorsToLoad(beforeResizingTo: sectorCount)
    try await self.loadTreeNodes(&change.tree, for: needed, of: file, version: version)
    do { try change.tree.resize(to: sectorCount) } catch {
      throw FilesystemError(error, file: file, sectorSize: change.content.sectorSize)
    }
  }

  /// Seals the changed sectors of a directory, and adds them to `change`. The caller must put the result into its edit.
  func sealDirectorySectors(
    sectors: [(index: Int, bytes: [UInt8])], count: Int, to change: inout ChangedContent, key: FileKey,
    version: Version?
  ) async throws(FilesystemError) {
    let file = change.content.fileID
    guard key.epoch == change.content.keyEpoch else { throw .keyOutdated(change.content.fileID) }
    let cipher = SectorCipher(key: key, contentID: change.content.stableContentID)
    if let version {
      try await self.shrinkTree(&change, to: UInt64(count), version: version)
      for (index, _) in sectors {
        try await self.loadTreeNodes(&change.tree, for: UInt64(index)..<UInt64(index) + 1, of: file, version: version)
      }
    }
    do {
      try change.tree.resize(to: UInt64(count))
      for (index, bytes) in sectors {
        let (leaves, run) = try cipher.seal(bytes[...], from: UInt64(index), sectorSize: change.content.sectorSize)
        for leaf in leaves { try change.tree.set(leaf, at: UInt64(index)) }
        change.blocks.runs.append(run)
      }
    } catch {
      throw FilesystemError(error, file: file, sectorSize: change.content.sectorSize)
    }
    change.content.size = UInt64(count) * UInt64(change.content.sectorSize)
  }
}

extension FileContentIO {
  /// A range of a file that is either all data or all hole.
  struct DataOrHoleExtent: Hashable, Sendable {
    let isHole: Bool
    /// The offset after the last byte.
    let end: UInt64
    /// Whether the range may continue at `end`: one search covers only a limited part of the file.
    let mayGoOn: Bool
  }

  /// The sector after the hole at a sector, or after a part of it; nil if the sector has data.
  func endOfHole(
    at sector: UInt64, of content: ContentPart, tree: inout IntegrityTree, version: Version
  ) async throws(FilesystemError) -> UInt64? {
    try await self.loadTreeNodes(&tree, for: sector..<sector + 1, of: content.fileID, version: version)
    guard (try? tree.leaf(at: sector))?.isHole == true else { return nil }
    let size = UInt64(content.sectorSize)
    let hole = try await self.dataOrHoleExtent(at: sector * size, of: content, tree: &tree, version: version)
    return max(sector + 1, hole.end / size)
  }

  /// Finds the data or hole at an offset, and where it ends.
  ///
  /// - Parameter offset: below the size.
  func dataOrHoleExtent(
    at offset: UInt64, of content: ContentPart, tree: inout IntegrityTree, version: Version
  ) async throws(FilesystemError) -> DataOrHoleExtent {
    let size = UInt64(content.sectorSize)
    var search = HoleBoundaryScan(from: offset / size, in: tree)
    while let sectors = search.sectorsToLoad {
      if tree.loadedNodeCount > 64 { tree.forgetUnchangedNodes() }
      try await self.loadTreeNodes(&tree, for: sectors, of: content.fileID, version: version)
      do { try search.advance(in: tree) } catch {
        throw FilesystemError(error, file: content.fileID, sectorSize: content.sectorSize)
      }
    }
    return DataOrHoleExtent(
      isHole: search.isHole, end: min(search.end * size, content.size), mayGoOn: !search.isEndKnown)
  }
}
