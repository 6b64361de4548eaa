// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
private import Support
internal import Trust

private import struct Synchronization.Atomic

/// A cache of the names in the home directory when another cluster stores it, so that this process need not ask that
/// cluster for every path.
///
/// The cached names lead to inodes of this process's own generation. Before such a name is removed or moved, the inode
/// gets a new links part (see `Filesystem+Crossing.swift`). So a cached name is valid as long as the inode's links part
/// has the same version. Only this process's own cluster must be asked for that, and the answer is as reliable as that
/// of the other cluster.
final class HomeEntryCache: Sendable {
  struct CachedEntry: Sendable {
    let entry: DirectoryEntry
    /// The version of the inode's links part when the name was seen.
    let links: Version
  }

  /// When there are this many names, all are dropped.
  private static let countMax = 65_536

  private let seen = Mutex<[PathComponent: CachedEntry]>([:])
  /// Counts the names that were added to the cache or changed in it. Removals do not count.
  private let cacheUpdates = Atomic<UInt64>(0)
  var cacheUpdateCount: UInt64 { self.cacheUpdates.load(ordering: .relaxed) }

  func seen(_ name: PathComponent) -> CachedEntry? { self.seen.withLock { $0[name] } }

  var all: [PathComponent: CachedEntry] { self.seen.withLock { $0 } }

  func note(_ entry: DirectoryEntry, links: Version) {
    self.seen.withLock { seen in
      if let known = seen[entry.name], known.entry == entry, known.links == links { return }
      if seen.count >= Self.countMax, seen[entry.name] == nil { seen.removeAll() }
      seen[entry.name] = CachedEntry(entry: entry, links: links)
      self.cacheUpdates.add(1, ordering: .relaxed)
    }
  }

  func forget(_ name: PathComponent) { self.seen.withLock { $0[name] = nil } }

  /// Forgets all names of an inode.
  func forget(_ file: FileID) {
    self.seen.withLock { seen in
      for (name, known) in seen where known.entry.fileID == file { seen[name] = nil }
    }
  }
}

extension Filesystem {
  /// Whether a directory is this process's home, and another cluster stores it.
  func isHomeStoredElsewhere(_ file: FileID) -> Bool {
    file == self.home.fileID && file.generation != self.sectors.generation
  }

  /// Whether a directory's key is in no directory entry, so that only principals with a readcap can read it.
  func isCutOff(_ directory: FileID) async throws(FilesystemError) -> Bool {
    // Do not use the cached state: this must also work without the directory's newest key.
    guard let record = try await self.newestRecord(directory) else { return false }
    try await self.verify(record)
    return record.attributes.part.isCutOff
  }

  /// The record of a directory, and its entry for a name; nil when the directory was removed.
  func recordAndEntry(
    for name: PathComponent, in directory: InodeState
  ) async throws(FilesystemError) -> (record: InodeRecord, entry: DirectoryEntry?)? {
    guard self.isHomeStoredElsewhere(directory.fileID) else {
      return try await self.newestEntry(name, in: directory).map { ($0.known.record, $0.entry) }
    }
    if let looked = try await self.validCachedHomeEntry(for: name) { return looked }
    do throws(FilesystemError) {
      return try await self.lookUpInParentCluster(for: name, in: directory)
    } catch {
      // The parent cluster cannot be reached, so use the last copy of the home. A name that is not in the copy may
      // exist, so throw the error.
      guard case .sector(.unreachable) = error, let known = AncestorPersistence(self).lastKnownHome,
        let entry = known.directory?.loadedEntry(name)
      else { throw self.convertToParentUnreachable(error, about: [directory]) }
      return (known.record, entry)
    }
  }

  /// Looks up a cached name in the home; nil when it is not cached or no longer valid.
  private func validCachedHomeEntry(
    for name: PathComponent
  ) async throws(FilesystemError) -> (record: InodeRecord, entry: DirectoryEntry?)? {
    // After a drain, the names lead to other inodes. A gateway cannot tell whether its cluster was drained.
    guard self.role.replica(of: self.sectors.generation)?.isRetired == false else { return nil }
    guard let home = self.ancestors.home, let seen = self.names.seen(name) else { return nil }
    guard let links = try await self.newestRecord(seen.entry.fileID)?.links.part, links.version == seen.links,
      links.pending == nil
    else {
      self.names.forget(name)
      return nil
    }
    return (home, seen.entry)
  }

  /// A cached entry of a file in the home, outside the trash; nil when none is cached and valid.
  func validCachedHomeEntry(of file: FileID) async throws(FilesystemError) -> DirectoryEntry? {
    for (name, seen) in self.names.all where seen.entry.fileID == file && !name.isInTrash {
      if let entry = try await self.validCachedHomeEntry(for: name)?.entry, entry.fileID == file { return entry }
    }
    return nil
  }

  private func lookUpInParentCluster(
    for name: PathComponent, in directory: InodeState
  ) async throws(FilesystemError) -> (record: InodeRecord, entry: DirectoryEntry?)? {
    guard let (known, entry) = try await self.newestEntry(name, in: directory) else { return nil }
    if let entry, entry.fileID.generation == self.sectors.generation,
      let links = try await self.newestRecord(entry.fileID)?.links.part, links.pending == nil,
      // Make sure that the name still existed after the links part was read.
      try await self.newestRecord(directory.fileID)?.version == known.record.version
    {
      self.names.note(entry, links: links.version)
    }
    return (known.record, entry)
  }

  /// Converts `unreachable` to `parentUnreachable` if the error concerns the home and another cluster stores it.
  func convertToParentUnreachable(_ error: FilesystemError, about directories: [InodeState]) -> FilesystemError {
    guard case .sector(.unreachable) = error, directories.contains(where: { self.isHomeStoredElsewhere($0.fileID) })
    else {
      return error
    }
    return .parentUnreachable
  }

  /// The newest version of an inode. For the home, the last copy if the parent cluster cannot be reached.
  func newestVersionOrStaleHome(
    _ state: InodeState
  ) async throws(FilesystemError) -> (known: InodeState.VerifiedVersion, isStale: Bool)? {
    do throws(FilesystemError) {
      return try await self.newestVersion(state).map { ($0, false) }
    } catch {
      guard case .sector(.unreachable) = error, self.isHomeStoredElsewhere(state.fileID),
        let known = state.lastCachedVersion ?? AncestorPersistence(self).lastKnownHome
      else { throw error }
      return (known, true)
    }
  }

  /// The newest version of a directory with its entries. For the home, the last copy if the parent cluster cannot be
  /// reached.
  func newestDirectoryOrStaleHome(
    _ state: InodeState
  ) async throws(FilesystemError) -> (known: InodeState.VerifiedVersion, isStale: Bool)? {
    do throws(FilesystemError) {
      return try await self.newestDirectory(state).map { ($0, false) }
    } catch {
      guard case .sector(.unreachable) = error, self.isHomeStoredElsewhere(state.fileID),
        let known = AncestorPersistence(self).lastKnownHome
      else { throw error }
      return (known, true)
    }
  }
}
