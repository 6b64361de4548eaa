// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Support
internal import Trust

/// Replaces the compromised keys on the ways to all names of a file, before a write through one of them.
///
/// Each entry of a file contains its key. So a new key for the file alone is not enough: a compromised directory above
/// another name would reveal that key, too.
struct HardLinkKeys: Sendable {
  /// The names that inodes last had, so that a write need not search directories. Each use checks the name.
  final class NameHints: Sendable {
    fileprivate let names: Mutex<ApproximateLRUCache<Link, PathComponent>> = Mutex(
      ApproximateLRUCache(bytesMax: 2 << 20))
  }

  fileprivate struct Link: Hashable, Sendable {
    let file: FileID
    let directory: FileID
  }

  let core: Filesystem
  let keys: KeyRotation
  let hints: NameHints

  /// Returns whether the caller must look the file up again, because its key may have changed.
  func rotateCompromisedKeys(of links: LinksPart) async throws(FilesystemError) -> Bool {
    guard links.parents.count > 1, (2...KeyEpochs.parentsMaxForKeyRotation).contains(Set(links.parents).count)
    else { return false }
    return try await self.core.retryingPathLookup { () throws(FilesystemError) -> Bool? in
      // These rounds are no retries, because each one replaces a key.
      for round in 0..<TreePath.byteCountMax {
        let compromised = try await ReadConfirmation.groupReads { () async throws(FilesystemError) in
          try await self.firstCompromisedEntry(of: links.fileID)
        }
        guard let compromised else { return round > 0 }
        guard try await self.keys.rotateKeyUnlessConflicting(compromised) else { return nil }
      }
      return nil
    }
  }

  private func firstCompromisedEntry(of file: FileID) async throws(FilesystemError) -> CompromisedEntry? {
    guard let links = try await self.core.newestRecord(file)?.links.part else { return nil }
    for parent in Set(links.parents).sorted() {
      do throws(FilesystemError) {
        if let entry = try await self.firstCompromisedEntry(along: self.way(to: links, in: parent)) { return entry }
      } catch {
        switch error {
        // A directory that this process cannot read must not block writes through the other names.
        case .dataLoss, .noKey, .permissionDenied, .parentUnreachable: continue
        case .sector(.unreachable) where self.core.isHomeStoredElsewhere(self.core.home.fileID): continue
        default: throw error
        }
      }
    }
    return nil
  }

  /// The directories below the home, and then the file. Empty if the directory is not at or below the home.
  private func way(to file: LinksPart, in directory: FileID) async throws(FilesystemError) -> [LinksPart] {
    var way: [LinksPart] = [file]
    var next: FileID = directory
    while next != self.core.home.fileID {
      guard way.count <= TreePath.byteCountMax / 2, let links = try await self.core.newestRecord(next)?.links.part,
        let parent = links.parents.first
      else {
        try await self.requireUnmoved(way)
        return []
      }
      way.append(links)
      next = parent
    }
    return way.reversed()
  }

  private func firstCompromisedEntry(along way: [LinksPart]) async throws(FilesystemError) -> CompromisedEntry? {
    var directory: InodeState = self.core.homeDirectory
    for step in way {
      // Under a directory's first key, the file's entry can only have a mark, which `RemainingNames` passes on.
      guard let key = directory.key, key.epoch > 1 || step.fileID != way.last?.fileID else { return nil }
      guard let (entry, epoch) = try await self.entry(of: step.fileID, in: directory) else {
        try await self.requireUnmoved(way)
        return nil
      }
      if entry.isCompromised(in: epoch) { return CompromisedEntry(directory: directory, name: entry.name) }
      directory = try await self.core.state(of: entry)
    }
    return nil
  }

  /// Causes a retry if one of the inodes was renamed or removed during the search.
  private func requireUnmoved(_ way: [LinksPart]) async throws(FilesystemError) {
    for step in way where try await self.core.newestRecord(step.fileID)?.links.part.version != step.version {
      throw .keyOutdated(step.fileID)
    }
  }

  /// An entry, and the epoch of its directory's key.
  private typealias Found = (entry: DirectoryEntry, epoch: UInt32)

  private func entry(of file: FileID, in directory: InodeState) async throws(FilesystemError) -> Found? {
    func entry(named name: PathComponent?) async throws(FilesystemError) -> Found? {
      guard let name, let looked = try await self.core.recordAndEntry(for: name, in: directory),
        let entry = looked.entry, entry.fileID == file
      else { return nil }
      return (entry, looked.record.content.part.keyEpoch)
    }
    let link = Link(file: file, directory: directory.fileID)
    if let found = try await entry(named: self.hints.names.withLock { $0.value(for: link) }) { return found }
    var found: Found?
    // Try the copy of a delegated home first, because the parent cluster may be unreachable.
    if self.core.isHomeStoredElsewhere(directory.fileID),
      case .list(let list)? = AncestorPersistence(self.core).lastKnownHome?.directory
    {
      found = try await entry(named: list.all.first { $0.fileID == file }?.name)
    }
    if found == nil {
      found = try await entry(named: self.core.newestEntries(in: directory) { $0.fileID == file }?.first?.name)
    }
    if let found { self.hints.names.withLock { $0.insert(found.entry.name, for: link, byteCount: 384) } }
    return found
  }
}
