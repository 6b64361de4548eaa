// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import Synchronization
internal import Trust

/// A path walk on behalf of one caller, which determines whether the directories let the caller pass. Filesystem
/// services apply the same rules.
struct PathAccessCheck: Sendable {
  let caller: CallerIdentity
  /// Whether the caller can reach the inodes directly in the last directory that was checked.
  private(set) var isOpen: Bool

  init(_ caller: CallerIdentity, isOpen: Bool) {
    self.caller = caller
    self.isOpen = isOpen
  }

  /// Checks the next directory on the way down.
  mutating func checkDirectory(_ directory: AttributesPart) {
    // A holder of the directory's key can read everything in it, and need not pass the directories above. In that case
    // only permissions count that name the caller, or one of its groups other than `/`.
    guard self.isOpen || directory.readcaps.contains(where: { $0.principal == self.caller.path }) else { return }
    let rules = self.isOpen ? directory.rules : directory.rules.belowClosedDirectory
    self.isOpen = rules.permits(.execute, caller: self.caller)
  }

  /// Whether a caller can reach an inode.
  enum InodeReachability: Hashable, Sendable {
    /// The caller can pass all directories above the inode, or at least a directory whose key it has and all below that
    /// one.
    case open
    /// The caller cannot reach the inode: a directory above denies passage, or its rules are unknown.
    case closed
    /// The directories above do not lead to the home.
    case notInTree
  }
}

/// Caches which directories one caller can pass, during one call.
struct PathAccessCache {
  let caller: CallerIdentity
  /// With a context, the results include commits in flight; if nil, only the state that this member has applied.
  let validationContext: SectorCluster.ValidationContext?
  /// For each directory, whether the caller can reach the inodes directly in it.
  var directoryAccess: [FileID: PathAccessCheck.InodeReachability] = [:]

  init(_ caller: CallerIdentity, in view: SectorCluster.ValidationContext? = nil) {
    self.caller = caller
    self.validationContext = view
  }
}

extension SectorCluster {
  /// The most directories on a path walk. No path has more.
  private static let pathDepthMax = TreePath.byteCountMax / 2

  /// Whether a caller can reach an inode by at least one of its names.
  func reachability(of record: InodeRecord, _ accessCache: inout PathAccessCache) async throws(SectorError)
    -> PathAccessCheck.InodeReachability
  {
    if record.fileID == .rootDirectory || record.fileID.inode == .superblock { return .open }
    var best = PathAccessCheck.InodeReachability.notInTree
    for directory in CommitPolicy.parentDirectories(of: record) {
      switch try await self.reachabilityOfEntries(in: directory, &accessCache) {
      case .open: return .open
      case .closed: best = .closed
      case .notInTree: break
      }
    }
    return best
  }

  /// Whether a caller can reach the inodes directly in a directory.
  private func reachabilityOfEntries(in directory: FileID, _ accessCache: inout PathAccessCache)
    async throws(SectorError)
    -> PathAccessCheck.InodeReachability
  {
    var walk: [InodeRecord] = []
    var next = directory
    var top: PathAccessCheck.InodeReachability?
    while top == nil {
      if let known = accessCache.directoryAccess[next] {
        top = known
      } else if next.generation != self.generation {
        // Other clusters store the records of the home and of the directories above it.
        top = next == self.home.directory ? await self.pathAccessInHome(for: accessCache.caller) : .notInTree
        accessCache.directoryAccess[next] = top
      } else if walk.count < Self.pathDepthMax,
        let record = try await self.directoryRecord(next, accessCache.validationContext)
      {
        walk.append(record)
        let links = record.links.part
        if next == .rootDirectory {
          top = .open
        } else if let parent = links.parents.first ?? links.pending?.directory {
          next = parent
        } else {
          top = .notInTree
        }
      } else {
        top = .notInTree
      }
    }
    guard let top else { return .notInTree }
    var accessWalk = PathAccessCheck(accessCache.caller, isOpen: top == .open)
    for record in walk.reversed() {
      accessWalk.checkDirectory(record.attributes.part)
      accessCache.directoryAccess[record.fileID] = top == .notInTree ? .notInTree : accessWalk.isOpen ? .open : .closed
    }
    return accessCache.directoryAccess[directory] ?? top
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

  /// Whether a caller can reach the inodes directly in the home of a delegated cluster.
  private func pathAccessInHome(for caller: CallerIdentity) async -> PathAccessCheck.InodeReachability {
    guard let directories = await self.ancestorAttributes.withLock({ $0 })?() else { return .closed }
    var accessWalk = PathAccessCheck(caller, isOpen: true)
    for directory in directories { accessWalk.checkDirectory(directory) }
    return accessWalk.isOpen ? .open : .closed
  }

  /// Whether a principal has the key of the home, by a readcap that a cluster above stores.
  func hasKeyOfDelegatedHome(_ principal: TreePath) async -> Bool {
    let directories = await self.ancestorAttributes.withLock({ $0 })?() ?? []
    for directory in directories.reversed() {
      if directory.readcaps.contains(where: { $0.principal == principal }) { return true }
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
