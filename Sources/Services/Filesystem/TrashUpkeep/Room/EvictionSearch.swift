// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Sectors
internal import Trust

/// Finds the items in the trash that may reduce a shortage. A removed directory is one item, with all of its contents.
struct EvictionSearch: Sendable {
  /// A directory that is being searched.
  private struct Visit: Sendable {
    /// Its path below the home.
    let names: [PathComponent]
    /// The writer's access in the parent directory.
    let access: PathAccess
    let attributes: AttributesPart
    /// For each file name, the newest version so far that another user owns.
    var newestVersions: [PathComponent: TrashItemLocation] = [:]
  }

  private let filesystem: Filesystem
  private let shortage: Shortage
  private let writer: TreePath?
  private let deadline: ContinuousClock.Instant
  /// The directories at which the search begins. One can be below another.
  private var roots: Set<FileID> = []
  private var hasTimedOut: Bool = false
  private var candidates: EvictionCandidates = EvictionCandidates()

  static let depthMax: Int = TreePath.byteCountMax / 2

  private var caller: CallerIdentity { self.writer.map { .principal($0) } ?? .anonymous }

  init(_ filesystem: Filesystem, for shortage: Shortage, writer: TreePath?, timeout: Duration) {
    (self.filesystem, self.shortage, self.writer, self.deadline) = (filesystem, shortage, writer, .now + timeout)
  }

  mutating func run() async throws(FilesystemError) -> EvictionCandidates {
    for space in self.shortage.missing.keys {
      if case .quota(.directory(let inode)) = space {
        self.roots.insert(FileID(generation: self.filesystem.sectors.generation, inode: InodeNumber(inode)))
      } else {
        self.roots.insert(self.filesystem.home.fileID)
      }
    }
    // Here, the writer's access matters only for the quota of an owner, and follows from the directories above.
    var access: PathAccess = .unknown
    if self.shortage.missing.keys.contains(where: \.isOwnerQuota) {
      self.roots = [self.filesystem.home.fileID]
      access = try await self.filesystem.accessAboveHome(for: self.caller)
    }
    for root in self.roots.sorted() {
      guard let (state, parent, _) = try await self.filesystem.locateInode(root) else { continue }
      var path: TreePath? = self.filesystem.home.path
      if let parent { path = try await self.filesystem.currentPathBelowHome(of: root, in: parent.fileID) }
      guard let names = path?.components.dropFirst(self.filesystem.home.path.components.count) else { continue }
      try await self.search(state, at: Array(names), access)
    }
    // Later writes use the result, so a cancelled search must not return one.
    try await WalkStep.begin()
    self.candidates.finishSearch()
    self.candidates.mayLackOwnItems = self.hasTimedOut && self.writer != nil
    return self.candidates
  }

  /// - Parameter access: the writer's access in the parent directory.
  private mutating func search(
    _ directory: InodeState, at names: [PathComponent], _ access: PathAccess
  ) async throws(FilesystemError) {
    guard names.count < Self.depthMax, directory.key != nil,
      let known = try await self.filesystem.newestVersion(directory),
      known.record.attributes.part.servedByGeneration == nil || directory.fileID == self.filesystem.home.fileID
    else { return }
    var visit: Visit = Visit(names: names, access: access, attributes: known.record.attributes.part)
    defer { for item in visit.newestVersions.values { self.candidates.collect(item, as: .other) } }
    var scan = DirectoryScan(directory)
    while let page = try await self.filesystem.nextPage(of: &scan) {
      for entry in page.entries where entry.type != .credential {
        try await WalkStep.begin()
        self.hasTimedOut = .now >= self.deadline
        if self.hasTimedOut { return }
        // Skip entries that are damaged or unreachable: they cannot be deleted.
        try? await self.search(entry, &visit)
      }
    }
  }

  private mutating func search(_ entry: DirectoryEntry, _ visit: inout Visit) async throws(FilesystemError) {
    if let name = TrashName(entry.name) { return try await self.collect(entry, named: name, &visit) }
    guard entry.type == .directory, !self.roots.contains(entry.fileID),
      try await !StagingMark.isStagingDirectory(entry, in: self.filesystem)
    else { return }
    try await self.search(
      try await self.filesystem.state(of: entry), at: visit.names + [entry.name],
      visit.access.entering(visit.attributes, for: self.caller))
  }

  private mutating func collect(
    _ entry: DirectoryEntry, named name: TrashName, _ visit: inout Visit
  ) async throws(FilesystemError) {
    guard var item = TrashItemLocation(entry, in: visit.names),
      let record = try await self.filesystem.newestRecord(entry.fileID),
      case let owner = record.attributes.part.rules.owner, self.shortage.concerns(owner: owner.bytes)
    else { return }
    if self.shortage.missing.keys.allSatisfy(\.isOwnerQuota) {
      guard visit.access.permitsEntering(visit.attributes, with: .write, for: self.caller),
        owner == self.writer || !visit.access.isSticky(visit.attributes, for: self.caller)
      else { return }
    }
    let rank: EvictionRank = EvictionRank(name, record, for: self.writer)
    // Most versions are their file's newest. Setting them aside here saves reading each file's history later. A search
    // for an owner's quota cannot tell, because it skips the versions of other owners.
    if rank == .olderVersion, visit.newestVersions.count < EvictionCandidates.countMax,
      !self.shortage.missing.keys.contains(where: \.isOwnerQuota)
    {
      guard let other = visit.newestVersions.updateValue(item, forKey: name.original) else { return }
      if other.removalTime > item.removalTime { visit.newestVersions[name.original] = other } else { item = other }
    }
    self.candidates.collect(item, as: rank)
  }
}
