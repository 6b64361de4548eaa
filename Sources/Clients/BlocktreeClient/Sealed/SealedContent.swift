// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
package import FoundationEssentials
internal import GRPCCore
package import Inodes
internal import SwiftProtobuf
package import Trust

/// The content of one version of an inode whose record was verified. Fetches the encrypted data, verifies it against
/// the signed integrity tree, and decrypts it. The storage needs no key.
package struct SealedContent: SparseSource, Sendable {
  let record: InodeRecord
  let key: FileKey
  private let storage: any SealedStorage
  private let cipher: SectorCipher
  private var tree: IntegrityTree

  /// The maximum number of bytes that one call reads.
  static let rangeByteCountMax: UInt64 = 1 << 20
  /// Tree nodes are fetched ahead for this many sectors, which saves calls.
  private static let treePrefetchSectorCount: UInt64 = 4_096
  /// The maximum number of tree nodes in memory, of 4 KiB each.
  private static let cachedTreeNodeCountMax = 512

  /// - Parameter key: the key of the record's epoch.
  package init(_ record: InodeRecord, key: FileKey, _ storage: any SealedStorage) throws(BlocktreeError) {
    self.record = record
    self.key = key
    self.storage = storage
    let content = record.content.part
    do {
      self.cipher = SectorCipher(keys: try FileKeys(key, content: content), contentID: content.stableContentID)
    } catch {
      throw .damaged(FileID(record.fileID), "The keys of earlier epochs cannot be opened")
    }
    self.tree = IntegrityTree(content)
  }

  var file: FileID { FileID(self.record.fileID) }
  var type: Inodes.FileType { self.record.attributes.part.type }
  package var size: UInt64 { self.record.content.part.size }

  /// Reads a range of at most ``rangeByteCountMax`` bytes. Bytes beyond the end are left out.
  ///
  /// - Throws: with the reason ``BlocktreeError/Reason/versionGone`` or `notFound` if the inode was changed or removed.
  package mutating func read(_ range: Range<UInt64>) async throws -> [UInt8] {
    let content = self.record.content.part
    let range = range.clamped(to: 0..<content.size)
    guard !range.isEmpty else { return [] }
    guard UInt64(range.count) <= Self.rangeByteCountMax else {
      throw BlocktreeError.invalid("One read takes at most 1 MiB.", field: "length")
    }
    if !content.inlineContent.isEmpty { return try self.readInline(range) }
    let size = UInt64(content.sectorSize)
    let indexes: Range<UInt64> = self.sectors(of: range)
    try await self.loadTree(for: indexes)
    var leaves: [Leaf] = []
    leaves.reserveCapacity(indexes.count)
    do {
      for index in indexes { leaves.append(try self.tree.leaf(at: index)) }
    } catch {
      throw BlocktreeError.damaged(self.file, "A leaf of the integrity tree is malformed", part: "node")
    }
    let stored = zip(indexes, leaves).filter { !$0.1.isHole }.map(\.0)
    let blocks = try await self.storage.blocks(
      of: self.file, version: self.record.version.rawValue, level: 0, indexes: stored, byteCount: content.sectorSize)
    var plain: [UInt8] = []
    plain.reserveCapacity(range.count)
    for (index, leaf) in zip(indexes, leaves) {
      let start = index * size
      let part = Int(max(range.lowerBound, start) - start)..<Int(min(range.upperBound, start + size) - start)
      if leaf.isHole {
        plain += [UInt8](repeating: 0, count: part.count)
        continue
      }
      guard let sealed = blocks[index] else {
        throw BlocktreeError.damaged(self.file, "A sector is missing", part: "sector \(index)")
      }
      // Checking the cipher's tag is not enough: anyone with the key can create other data with the same tag.
      guard Digest32(sha256: sealed) == leaf.digest else {
        throw BlocktreeError.damaged(
          self.file, "A sector's bytes are not those that were signed", part: "sector \(index)")
      }
      do { try self.cipher.open(sealed, leaf: leaf, at: index, range: part, into: &plain) } catch {
        throw BlocktreeError.damaged(self.file, "A sector cannot be opened", part: "sector \(index)")
      }
    }
    return plain
  }

  /// Loads the tree nodes for a range, and returns a ``read(_:)`` that can run beside others.
  mutating func prepareRead(_ range: Range<UInt64>) async throws -> @Sendable () async throws -> [UInt8] {
    if self.record.content.part.inlineContent.isEmpty, !range.isEmpty {
      try await self.loadTree(for: self.sectors(of: range))
    }
    return { [self] in
      var content: SealedContent = self
      return try await content.read(range)
    }
  }

  package mutating func prepareRead(_ range: Range<UInt64>, _: FileInfo) async throws -> RangePipeline<[UInt8]>.Fetch {
    try await self.prepareRead(range)
  }

  private func sectors(of range: Range<UInt64>) -> Range<UInt64> {
    let size: UInt64 = UInt64(self.record.content.part.sectorSize)
    return range.lowerBound / size..<(range.upperBound - 1) / size + 1
  }

  /// Finds out whether an offset is in data or in a hole, and where that ends.
  ///
  /// - Parameters:
  ///   - offset: must be less than the size.
  ///   - info: the description of the same version.
  package mutating func dataOrHoleExtent(at offset: UInt64, _ info: FileInfo) async throws -> FileExtent {
    guard info.holeByteCount > 0 else { return FileExtent(dataOf: info) }
    let size = UInt64(self.record.content.part.sectorSize)
    var search = HoleBoundaryScan(from: offset / size, in: self.tree)
    while let indexes = search.sectorsToLoad {
      try await self.loadTree(for: indexes)
      do { try search.advance(in: self.tree) } catch {
        throw BlocktreeError.damaged(self.file, "A leaf of the integrity tree is malformed", part: "node")
      }
    }
    return FileExtent(
      info: info, isHole: search.isHole, end: min(search.end * size, info.size), mayGoOn: !search.isEndKnown)
  }

  private func readInline(_ range: Range<UInt64>) throws(BlocktreeError) -> [UInt8] {
    let content = self.record.content.part
    guard let plain = try? self.cipher.open(content.inlineContent, as: .inlineContent),
      UInt64(plain.count) == content.size
    else { throw .damaged(self.file, "The content cannot be opened", part: "content") }
    return Array(plain[Int(range.lowerBound)..<Int(range.upperBound)])
  }

  /// Loads the tree nodes for some sectors, and for those that will probably follow.
  private mutating func loadTree(for indexes: Range<UInt64>) async throws {
    if self.tree.missing(for: indexes).isEmpty { return }
    if self.tree.loadedNodeCount > Self.cachedTreeNodeCountMax { self.tree.forgetUnchangedNodes() }
    let ahead = indexes.lowerBound..<max(indexes.upperBound, indexes.lowerBound + Self.treePrefetchSectorCount)
    while true {
      let missing = self.tree.missing(for: ahead)
      guard let level = missing.first?.level else { return }
      let blocks = try await self.storage.blocks(
        of: self.file, version: self.record.version.rawValue, level: level, indexes: missing.map(\.index),
        byteCount: TreeShape.nodeByteCount)
      for key in missing {
        do { try self.tree.insert(blocks[key.index].map { Array($0) } ?? [], at: key) } catch {
          throw BlocktreeError.damaged(
            self.file, "A node of the integrity tree is not the one that was signed",
            part: "node \(key.level):\(key.index)")
        }
      }
    }
  }

  // MARK: Directories

  /// The entry with this name; nil if it does not exist. Reads a few sectors of a large directory. Reads a small one
  /// until the name is found.
  package mutating func entry(_ name: PathComponent) async throws -> Inodes.DirectoryEntry? {
    if var names = try await self.directoryTree() {
      while true {
        let missing: Range<Int>
        do throws(DirectoryTreeError) { return try names.entry(name) } catch {
          guard case .missing(let sectors) = error else { throw self.malformedEntries }
          missing = sectors
        }
        let size = self.record.content.part.sectorSize
        let countMax = max(1, Int(Self.rangeByteCountMax) / size)
        for first in stride(from: missing.lowerBound, to: missing.upperBound, by: countMax) {
          let end = min(first + countMax, missing.upperBound)
          let bytes = try await self.read(UInt64(first * size)..<UInt64(end * size))
          // Otherwise, this loop would never end.
          guard bytes.count == (end - first) * size else { throw self.malformedEntries }
          do { try names.load(first, bytes) } catch { throw self.malformedEntries }
        }
      }
    }
    var found: Inodes.DirectoryEntry?
    try await self.scanEntries { entries in
      found = entries.first { $0.name == name }
      return found == nil
    }
    return found
  }

  /// All entries.
  package mutating func entries() async throws -> [Inodes.DirectoryEntry] {
    var all: [Inodes.DirectoryEntry] = []
    try await self.scanEntries { entries in
      all += entries
      return true
    }
    return all
  }

  private var malformedEntries: BlocktreeError {
    BlocktreeError.damaged(self.file, "The entries of the directory are malformed", part: "content")
  }

  /// The root of a directory in format 2; nil for format 1.
  private mutating func directoryTree() async throws -> DirectoryTree? {
    let content = self.record.content.part
    guard content.directoryFormat <= DirectoryTree.format else {
      throw BlocktreeError(
        code: .failedPrecondition, reason: BlocktreeError.Reason(rawValue: "UNSUPPORTED_VERSION"),
        message: "A newer release wrote this directory.",
        metadata: ["file": "\(self.file)", "format": "\(content.directoryFormat)"])
    }
    guard content.directoryFormat == DirectoryTree.format, content.size > 0 else { return nil }
    let root = try await self.read(0..<UInt64(content.sectorSize))
    do {
      return try DirectoryTree(
        root: root[...], sectorCount: Int(content.sectorCount), sectorSize: content.sectorSize,
        subdirectoryCount: content.directoryCount ?? 0)
    } catch {
      throw self.malformedEntries
    }
  }

  /// - Parameter shouldContinue: called with the entries of each sector; returns false to stop.
  private mutating func scanEntries(_ shouldContinue: ([Inodes.DirectoryEntry]) -> Bool) async throws {
    let tree = try await self.directoryTree()
    let content = self.record.content.part
    let size = content.sectorSize
    var offset: UInt64 = 0
    while offset < content.size {
      let bytes = try await self.read(offset..<offset + Self.rangeByteCountMax)
      for start in stride(from: 0, to: bytes.count, by: size) {
        let entries: [Inodes.DirectoryEntry]
        let sector = bytes[start..<min(start + size, bytes.count)]
        do {
          if let tree {
            entries = try tree.storedEntries(sector: Int(offset) / size + start / size, sector)
          } else {
            entries = try DirectorySector.decode(sector)
          }
        } catch {
          throw self.malformedEntries
        }
        guard shouldContinue(entries) else { return }
      }
      offset += UInt64(bytes.count)
    }
  }

  // MARK: Extended attributes

  /// The extended attributes of a file or directory, by name.
  func extendedAttributes() throws(BlocktreeError) -> [String: [UInt8]] {
    let sealed = self.record.attributes.part.extendedAttributes
    if sealed.isEmpty { return [:] }
    guard let plain = try? self.cipher.open(sealed, as: .extendedAttributes),
      let message = try? Blocktree_V1_ExtendedAttributes(serializedBytes: plain)
    else { throw .damaged(self.file, "The extended attributes cannot be opened") }
    // Leave out the Unix attributes, which are stored here, too.
    return message.attributes.reduce(into: [:]) { if $1.name.hasPrefix("user.") { $0[$1.name] = Array($1.value) } }
  }
}

extension SectorClient {
  private static let runsPerRequest = 64

  /// Fetches encrypted sectors or tree nodes of one version into memory. Missing ones are left out. If a process fails,
  /// the call is retried at another one.
  ///
  /// - Parameter byteCount: the size of each block.
  package func blocks(
    of file: FileID, version: UInt64, level: Int, indexes: [UInt64], byteCount: Int
  ) async throws -> [UInt64: Data] {
    var found: [UInt64: Data] = [:]
    var runs = SectorRuns.of(indexes, level: level)[...]
    while !runs.isEmpty {
      let some = Array(runs.prefix(Self.runsPerRequest))
      runs = runs.dropFirst(some.count)
      let request = Blocktree_V1_ReadSectorsRequest.with {
        $0.fileID = file.message
        $0.version = version
        $0.runs = some
      }
      let wanted = Set(some.flatMap { $0.start..<$0.start + UInt64($0.count) })
      let part = try await self.cluster.call(timeout: self.timeout) { connection, options in
        try await connection.sectors.readSectors(request, options: options) { response in
          var part: [UInt64: Data] = [:]
          for try await message in response.messages {
            for block in message.blocks where !block.bytes.isEmpty {
              guard block.level == UInt32(level), wanted.contains(block.index), block.bytes.count == byteCount else {
                throw BlocktreeError.malformedAnswer("blocks")
              }
              part[block.index] = block.bytes
            }
          }
          return part
        }
      }
      found.merge(part) { _, new in new }
    }
    return found
  }
}
