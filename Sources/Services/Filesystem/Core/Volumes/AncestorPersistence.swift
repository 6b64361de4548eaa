// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import SectorStore
internal import Sectors
internal import Trust

/// Builds ``PersistedAncestors`` from a site's caches, and fills the caches from them after a restart.
package struct AncestorPersistence: Sendable {
  private let core: Filesystem

  package init(_ core: Filesystem) { self.core = core }

  // MARK: Saving

  /// The data to store on the disk now; nil before the records above are known. Reads the changed parts of the home's
  /// content from the cluster that stores it. If that fails, keeps the former copy.
  ///
  /// Call this regularly, from one task at a time.
  package func fetch() async -> PersistedAncestors? {
    let records = self.core.ancestors.records
    guard let home = records.first else { return nil }
    try? await self.cacheContent(of: home)
    guard let copy = self.core.ancestors.homeWithContent else {
      return PersistedAncestors(records: records, content: nil, links: [:])
    }
    // The record and the content must be of the same version.
    return PersistedAncestors(
      records: [copy.home] + records.dropFirst(), content: copy.content, links: self.homeEntryLinkVersions(in: copy))
  }

  /// Updates the copy of the home's content to match a record.
  private func cacheContent(of home: InodeRecord) async throws(FilesystemError) {
    let former = self.core.ancestors.homeWithContent
    if let former, former.home.content == home.content {
      self.core.ancestors.homeWithContent = .init(home: home, content: former.content)
      return
    }
    let part = home.content.part
    guard part.size <= UInt64(PersistedAncestors.homeContentByteCountMax) else {
      self.core.ancestors.homeWithContent = nil
      return
    }
    let volume = try await self.core.volumes.volume(of: home.fileID)
    do {
      let reader = HomeContentFetcher(volume: volume, home: home, former: former)
      self.core.ancestors.homeWithContent = .init(home: home, content: try await reader.read())
    } catch let error as SectorError {
      throw volume.failure(error)
    } catch let error as IntegrityError {
      throw FilesystemError(error, file: home.fileID, sectorSize: part.sectorSize)
    } catch {
      throw .sector(.internalFault("\(error)"))
    }
  }

  /// For each inode with one known name in the home: the version of its links part for which that name is valid.
  private func homeEntryLinkVersions(in copy: AncestorCache.HomeCopy) -> [InodeNumber: Version] {
    let cacheUpdateCount = self.core.names.cacheUpdateCount
    if let known = self.core.ancestors.links, known.cacheUpdateCount == cacheUpdateCount,
      known.version == copy.home.version
    {
      return known.links
    }
    let links = self.uncachedEntryLinkVersions(in: copy)
    self.core.ancestors.links = .init(cacheUpdateCount: cacheUpdateCount, version: copy.home.version, links: links)
    return links
  }

  private func uncachedEntryLinkVersions(in copy: AncestorCache.HomeCopy) -> [InodeNumber: Version] {
    let seen = self.core.names.all
    guard !seen.isEmpty, let directory = self.cachedOrDecryptedHome(at: copy)?.directory else { return [:] }
    var links: [InodeNumber: Version] = [:]
    var several: Set<InodeNumber> = []
    for (name, seen) in seen where directory.loadedEntry(name) == seen.entry {
      let inode = seen.entry.fileID.inode
      // With several known names, it would be unclear which one the version belongs to.
      if links.updateValue(seen.links, forKey: inode) != nil { several.insert(inode) }
    }
    for inode in several { links[inode] = nil }
    // Leave out inodes with several names in the home. This process may not have seen all of these names.
    var counts: [InodeNumber: Int] = [:]
    for entry in directory.loadedEntries where links[entry.fileID.inode] != nil {
      counts[entry.fileID.inode, default: 0] += 1
    }
    for (inode, count) in counts where count > 1 { links[inode] = nil }
    return links
  }

  private func cachedOrDecryptedHome(at copy: AncestorCache.HomeCopy) -> InodeState.VerifiedVersion? {
    if let known = self.core.homeDirectory.lastCachedVersion, known.directory?.isComplete == true,
      known.record.content == copy.home.content
    {
      return known
    }
    return try? self.decryptHome(copy)
  }

  // MARK: Restoring

  /// Restores the data from the disk. Call this before serving requests. The caller must have verified the signatures
  /// of the records.
  ///
  /// - Throws: `dataLoss` when the records do not lead from the home to the root directory, and nothing is restored; or
  ///   when the home's entries cannot be read, and only the records are restored.
  package func restore(_ copies: PersistedAncestors) throws(FilesystemError) {
    guard let home = copies.homeAndAncestorRecords.first, home.fileID == self.core.home.fileID,
      copies.homeAndAncestorRecords.last?.fileID == .rootDirectory, copies.homeAndAncestorRecords.count >= 2
    else { throw .dataLoss(self.core.home.fileID, .record) }
    for (record, parent) in zip(copies.homeAndAncestorRecords, copies.homeAndAncestorRecords.dropFirst()) {
      guard record.links.part.parents.first == parent.fileID else { throw .dataLoss(record.fileID, .record) }
    }
    self.core.ancestors.restore(copies.homeAndAncestorRecords)
    guard let content = copies.homeContent else { return }
    let copy = AncestorCache.HomeCopy(home: home, content: content)
    let known = try self.decryptHome(copy)
    self.core.ancestors.homeWithContent = copy
    self.core.inodes.remember(known, of: self.core.homeDirectory)
    guard let entries = known.directory else { return }
    for entry in entries.loadedEntries where entry.fileID.generation == self.core.sectors.generation {
      if let links = copies.homeEntryLinkVersions[entry.fileID.inode] { self.core.names.note(entry, links: links) }
    }
  }

  /// The last known version of the home with its entries; nil when there is none.
  var lastKnownHome: InodeState.VerifiedVersion? {
    if let known = self.core.homeDirectory.lastCachedVersion, known.directory?.isComplete == true { return known }
    guard let copy = self.core.ancestors.homeWithContent, let known = try? self.decryptHome(copy) else { return nil }
    self.core.inodes.remember(known, of: self.core.homeDirectory)
    return known
  }

  /// Decrypts the home's entries.
  private func decryptHome(_ copy: AncestorCache.HomeCopy) throws(FilesystemError) -> InodeState.VerifiedVersion {
    let (file, part) = (copy.home.fileID, copy.home.content.part)
    guard part.directoryFormat <= DirectoryTree.format else {
      throw .newerFormat(file, format: part.directoryFormat)
    }
    // The home may have got another key since this process joined.
    guard let key = self.core.openReadcap(of: copy.home) ?? self.core.homeDirectory.key, key.epoch == part.keyEpoch,
      part.size <= UInt64(PersistedAncestors.homeContentByteCountMax)
    else { throw .noKey(file) }
    self.core.keysFromReadcaps.note(key, of: file)
    var list = DirectoryList(sectorSize: part.sectorSize)
    var tree: DirectoryTree?
    do {
      let cipher = SectorCipher(keys: try FileKeys(key, content: part), contentID: part.stableContentID)
      for (index, leaf) in try copy.content.leaves(of: part).enumerated() {
        let index = UInt64(index)
        var plain: [UInt8] = []
        if leaf.isHole {
          plain = [UInt8](repeating: 0, count: part.sectorSize)
        } else {
          guard let sealed = copy.content.sectors[index] else { throw IntegrityError.sectorMismatch(index: index) }
          try cipher.open(sealed, leaf: leaf, at: index, range: 0..<part.sectorSize, into: &plain)
        }
        if part.directoryFormat != DirectoryTree.format {
          try list.appendSector(plain[...])
        } else if index == 0 {
          tree = try DirectoryTree(
            root: plain[...], sectorCount: Int(part.sectorCount), sectorSize: part.sectorSize,
            subdirectoryCount: part.directoryCount ?? 0)
        } else {
          try tree?.load(Int(index), plain)
        }
      }
    } catch {
      throw .dataLoss(file, .entries)
    }
    let entries: DirectoryEntries = if let tree { .tree(tree) } else { .list(list) }
    return InodeState.VerifiedVersion(record: copy.home, tree: IntegrityTree(part), directory: entries)
  }
}

/// Reads the sealed content of a directory. Reuses unchanged parts of a former copy.
private struct HomeContentFetcher {
  let volume: any Volume
  let home: InodeRecord
  let former: AncestorCache.HomeCopy?

  /// The most bytes in one read.
  private static let readByteCountMax = 1 << 20

  func read() async throws -> PersistedAncestors.SealedHomeContent {
    let part = self.home.content.part
    var copy = PersistedAncestors.SealedHomeContent()
    var tree = IntegrityTree(part)
    while true {
      let missing = tree.missing(for: 0..<part.sectorCount)
      if missing.isEmpty { break }
      for key in missing {
        if let bytes = self.former?.content.nodes[key], (try? tree.insert(bytes, at: key)) != nil {
          copy.nodes[key] = bytes
          continue
        }
        guard let bytes = try await self.blocks(key.level, key.index..<key.index + 1)[key.index] else {
          throw IntegrityError.nodeMissing(level: key.level, index: key.index)
        }
        try tree.insert(Array(bytes), at: key)
        copy.nodes[key] = Array(bytes)
      }
    }
    let formerLeaves = self.former.flatMap { try? $0.content.leaves(of: $0.home.content.part) } ?? []
    var absent: [UInt64] = []
    for index in 0..<part.sectorCount {
      let leaf = try tree.leaf(at: index)
      if leaf.isHole { continue }
      if Int(index) < formerLeaves.count, formerLeaves[Int(index)] == leaf,
        let bytes = self.former?.content.sectors[index]
      {
        copy.sectors[index] = bytes
      } else {
        absent.append(index)
      }
    }
    let countMax = max(1, Self.readByteCountMax / part.sectorSize)
    var rest = absent[...]
    while let first = rest.first {
      var count = 1
      while count < min(rest.count, countMax), rest[rest.startIndex + count] == first + UInt64(count) { count += 1 }
      let range = try await self.blocks(0, first..<first + UInt64(count))
      for index in first..<first + UInt64(count) {
        guard let bytes = range[index], Digest32(sha256: bytes) == (try tree.leaf(at: index)).digest else {
          throw IntegrityError.sectorMismatch(index: index)
        }
        copy.sectors[index] = Array(bytes)
      }
      rest = rest.dropFirst(count)
    }
    return copy
  }

  private func blocks(_ level: Int, _ indexes: Range<UInt64>) async throws -> BlockContents {
    try await self.volume.read(self.home.fileID, level: level, indexes: indexes, version: self.home.version)
  }
}

/// The data of the clusters above that a process of a delegated directory stores on its disk. With it, the process can
/// serve its directory after a restart while these clusters cannot be reached. It contains signed records and the
/// home's sealed sectors, so names and keys cannot be read without the home's key.
package struct PersistedAncestors: Hashable, Sendable {
  /// The stored content of the home. It belongs to the home's record in `homeAndAncestorRecords`.
  package struct SealedHomeContent: Hashable, Sendable {
    package var nodes: [TreeNodePosition: [UInt8]]
    /// Sectors that are not holes.
    package var sectors: [UInt64: [UInt8]]

    package init(nodes: [TreeNodePosition: [UInt8]] = [:], sectors: [UInt64: [UInt8]] = [:]) {
      self.nodes = nodes
      self.sectors = sectors
    }
  }

  /// The largest content of a home that is copied. For a larger one, only the record is.
  package static let homeContentByteCountMax = 8 << 20

  /// The records of the home, its parent, and so on up to the root directory.
  package var homeAndAncestorRecords: [InodeRecord]
  /// The content of the home; nil before it was read, and when it is too large.
  package var homeContent: SealedHomeContent?
  /// Inodes of this process's own generation whose name in the home is known. The name is valid while the inode's links
  /// part has this version; see ``HomeEntryCache``.
  package var homeEntryLinkVersions: [InodeNumber: Version]

  package init(records: [InodeRecord], content: SealedHomeContent?, links: [InodeNumber: Version]) {
    self.homeAndAncestorRecords = records
    self.homeContent = content
    self.homeEntryLinkVersions = links
  }
}

extension PersistedAncestors.SealedHomeContent {
  /// The leaves of all sectors, verified against the record.
  ///
  /// - Throws: `nodeMissing` when the tree is incomplete.
  func leaves(of part: ContentPart) throws(IntegrityError) -> [Leaf] {
    var tree = IntegrityTree(part)
    while true {
      let missing = tree.missing(for: 0..<part.sectorCount)
      if missing.isEmpty { break }
      for key in missing {
        guard let bytes = self.nodes[key] else { throw .nodeMissing(level: key.level, index: key.index) }
        try tree.insert(bytes, at: key)
      }
    }
    var leaves: [Leaf] = []
    leaves.reserveCapacity(Int(part.sectorCount))
    for index in 0..<part.sectorCount { leaves.append(try tree.leaf(at: index)) }
    return leaves
  }
}
