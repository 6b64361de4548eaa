// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import SectorStore
internal import Support
internal import Trust

/// Caches which directories one caller can pass, during one call.
struct PathAccessCache {
  let caller: CallerIdentity
  /// With a context, the results include commits in flight; if nil, only the state that this member has applied.
  let validationContext: SectorCluster.ValidationContext?
  /// For each directory, the access to the inodes directly in it.
  var directoryAccess: [FileID: PathAccess] = [:]
  /// Directories whose parents do not lead to the home.
  var detached: Set<FileID> = []
  /// Directories that are frozen, or lie below a frozen one.
  var frozen: Set<FileID> = []

  init(_ caller: CallerIdentity, in view: SectorCluster.ValidationContext? = nil) {
    self.caller = caller
    self.validationContext = view
  }
}

extension SectorCluster {
  /// The most directories on a path walk. No path has more.
  private static let pathDepthMax = TreePath.byteCountMax / 2

  /// A caller's access to an inode, for each directory in which it has a name. Never empty.
  func accesses(to record: InodeRecord, _ accessCache: inout PathAccessCache) async throws(SectorError) -> [PathAccess]
  {
    if record.fileID == .rootDirectory { return [.start] }
    if record.fileID.inode == .superblock { return [.open] }
    var accesses: [PathAccess] = []
    for directory in CommitPolicy.parentDirectories(of: record) {
      accesses.append(try await self.access(in: directory, &accessCache))
    }
    return accesses.isEmpty ? [.belowClosedDirectory] : accesses
  }

  /// A caller's access to an inode by those of its names that are not frozen. Empty for a frozen inode.
  func liveAccesses(
    to record: InodeRecord, _ accessCache: inout PathAccessCache
  ) async throws(SectorError) -> [PathAccess] {
    if record.links.part.isFrozen { return [] }
    let accesses: [PathAccess] = try await self.accesses(to: record, &accessCache)
    let (parents, frozen): ([FileID], Set<FileID>) = (CommitPolicy.parentDirectories(of: record), accessCache.frozen)
    return parents.isEmpty ? accesses : zip(parents, accesses).filter { !frozen.contains($0.0) }.map(\.1)
  }

  /// A caller's access to the inodes directly in a directory.
  private func access(in directory: FileID, _ accessCache: inout PathAccessCache) async throws(SectorError)
    -> PathAccess
  {
    var walk: [InodeRecord] = []
    var next: FileID? = directory
    var top: PathAccess?
    var isFrozen: Bool = false
    while let file = next.take(), walk.count < Self.pathDepthMax {
      if let known = accessCache.directoryAccess[file] {
        (top, isFrozen) = (known, accessCache.frozen.contains(file))
      } else if file.generation != self.generation {
        // Other clusters store the records of the home and of the directories above it.
        top = file == self.home.directory ? await self.pathAccessInHome(for: accessCache.caller) : nil
        accessCache.directoryAccess[file] = top
      } else if !accessCache.detached.contains(file),
        let record = try await self.directoryRecord(file, accessCache.validationContext)
      {
        walk.append(record)
        if file == .rootDirectory { top = .start }
        next = record.links.part.parents.first ?? record.links.part.pending?.directory
      }
    }
    guard var access = top else {
      accessCache.detached.formUnion(walk.map(\.fileID) + [directory])
      return .unknown
    }
    for record in walk.reversed() {
      access = access.entering(record.attributes.part, for: accessCache.caller)
      accessCache.directoryAccess[record.fileID] = access
      isFrozen = isFrozen || record.links.part.isFrozen
      if isFrozen { accessCache.frozen.insert(record.fileID) }
    }
    return access
  }

  /// The record of a directory; nil if it does not exist, is damaged, or is not a directory.
  private func directoryRecord(_ file: FileID, _ view: ValidationContext?) async throws(SectorError) -> InodeRecord? {
    let record: InodeRecord?
    do throws(SectorError) {
      record =
        if let view { try await self.newestInode(file, view).record } else {
          try await self.log.possiblyStaleRecord(file)
        }
    } catch {
      guard case .dataLoss = error else { throw error }
      return nil
    }
    return record?.attributes.part.type == .directory ? record : nil
  }

  /// A caller's access to the inodes directly in the home of a delegated cluster.
  private func pathAccessInHome(for caller: CallerIdentity) async -> PathAccess {
    await self.ancestorAttributes.withLock({ $0 })?()?.reduce(PathAccess.start) { $0.entering($1, for: caller) }
      ?? .unknown
  }

  /// Whether a principal has the key of the home, by a readcap that a cluster above stores.
  func hasKeyOfDelegatedHome(_ caller: CallerIdentity) async -> Bool {
    let directories = await self.ancestorAttributes.withLock({ $0 })?() ?? []
    for directory in directories.reversed() {
      if PathAccess.open.holdsKey(of: directory, caller) { return true }
      if directory.isCutOff { break }
    }
    return false
  }

  /// Sets the source for the attributes of a delegated cluster's home and all directories above it. Without a source,
  /// no caller may pass them.
  ///
  /// - Parameter directories: returns the attributes of all these directories, from the root directory to the home; nil
  ///   if they are unknown.
  package func provideAncestorAttributes(by directories: @escaping @Sendable () async -> [AttributesPart]?) {
    self.ancestorAttributes.withLock { $0 = directories }
  }
}
