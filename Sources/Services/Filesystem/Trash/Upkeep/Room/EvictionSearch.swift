// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Trust

/// Finds the items in the trash that may reduce a shortage. A removed directory is one item, with all of its contents.
///
/// It visits only the directories that this node serves, and judges an item by its record and its directory.
/// ``EvictionExaminer`` reads the rest, and decides.
struct EvictionSearch: Sendable {
  private let filesystem: Filesystem
  private let generation: Generation
  private let shortage: Shortage
  private let writer: TreePath?
  private let deadline: ContinuousClock.Instant
  private var candidates: [RoomRequest.Reach: EvictionCandidates] = [:]
  /// The first failure that has hidden items which a later search may find.
  private(set) var failure: FilesystemError?

  var isLate: Bool { .now >= self.deadline }

  static let depthMax: Int = TreePath.byteCountMax / 2

  init(_ maker: RoomMaker, for shortage: Shortage, writer: TreePath?) {
    (self.filesystem, self.generation, self.deadline) = (maker.filesystem, maker.generation, .now + maker.timeout)
    (self.shortage, self.writer) = (shortage, writer)
  }

  /// The items that were found in time. One search serves all reaches, because a mount alternates between them.
  mutating func run() async throws(FilesystemError) -> [RoomRequest.Reach: EvictionCandidates] {
    var roots: Set<[PathComponent]> = []
    for space in self.shortage.missing.keys { roots.insert(await self.root(of: space)) }
    for root in roots where !roots.contains(where: { $0 != root && root.starts(with: $0) }) {
      guard let directory = try await VisitedDirectory.at(root, for: self.writer, in: self.filesystem) else { continue }
      try await self.search(directory)
    }
    // Later writes use the result, so a cancelled search must not return one.
    try await WalkStep.begin()
    for reach in RoomRequest.Reach.allCases { self.candidates[reach]?.finishSearch() }
    return self.candidates
  }

  /// The path below the home of a directory that contains this node's items in a space. A quota can be above the home.
  private func root(of space: Shortage.Space) async -> [PathComponent] {
    let core: Filesystem = self.filesystem
    var path: TreePath = core.topDirectory(of: self.generation)?.path ?? core.home.path
    if case .quota(.directory(let inode)) = space,
      case let directory = FileID(generation: self.generation, inode: InodeNumber(inode)),
      let parent = try? await core.newestRecord(directory)?.links.part.parents.first,
      let limited = try? await core.currentPathBelowHome(of: directory, in: parent)
    {
      path = limited
    }
    return Array(path.components.dropFirst(core.home.path.components.count))
  }

  private mutating func search(_ directory: VisitedDirectory) async throws(FilesystemError) {
    guard directory.names.count < Self.depthMax else { return }
    if directory.isStale { return try await self.searchBelow(staleHome: directory) }
    var scan: DirectoryScan = DirectoryScan(directory.state)
    while let page = try await self.filesystem.nextPage(of: &scan) {
      let entries: [DirectoryEntry] = page.entries.filter { $0.fileID.generation == self.generation }
      let items: [DirectoryEntry] = entries.filter { $0.name.isInTrash && $0.type != .credential }
      for start in stride(from: 0, to: items.count, by: EntryBatch.entryCountMax) where .now < self.deadline {
        try await WalkStep.begin()
        let batch: EntryBatch = await EntryBatch(
          reading: Array(items[start...].prefix(EntryBatch.entryCountMax)), of: page.known.record, verifies: false,
          in: self.filesystem)
        for item in batch.items {
          do { try await self.collect(item.entry, item.record, in: directory) } catch { self.skip(after: error) }
        }
      }
      try await self.searchSubdirectories(among: entries, of: directory)
      if self.isLate { return }
    }
  }

  /// Lets a site make room without its uplink. Skips the items in the home itself, whose names the parent stores.
  private mutating func searchBelow(staleHome home: VisitedDirectory) async throws(FilesystemError) {
    guard let known = try await self.filesystem.newestDirectoryOrStaleHome(home.state)?.known else { return }
    let entries: [DirectoryEntry] = known.directory?.loadedEntries ?? []
    try await self.searchSubdirectories(among: entries.filter { $0.fileID.generation == self.generation }, of: home)
  }

  private mutating func searchSubdirectories(among entries: [DirectoryEntry], of directory: VisitedDirectory)
    async throws(FilesystemError)
  {
    for entry in entries where entry.type == .directory && !entry.name.isInTrash && .now < self.deadline {
      try await WalkStep.begin()
      do { try await self.enter(entry, from: directory) } catch { self.skip(after: error) }
    }
  }

  /// The other entries may still be enough.
  private mutating func skip(after error: FilesystemError) {
    if !error.rulesOutDeleting { self.failure = self.failure ?? error }
  }

  private mutating func enter(_ entry: DirectoryEntry, from parent: VisitedDirectory) async throws(FilesystemError) {
    guard try await !StagingMark.isStagingDirectory(entry, in: self.filesystem),
      let directory = try await parent.enter(entry, in: self.filesystem)
    else { return }
    if directory.attributes.servedByGeneration != nil {
      guard let path = try? TreePath(self.filesystem.home.path.components + directory.names) else { return }
      let nodes: [KnownProcess] = await self.filesystem.processes(in: path, entry.fileID)
      if nodes.contains(where: { $0.services.contains(.filesystem) }) {
        guard await self.filesystem.gatewayFallback.isNeeded(at: entry.fileID, nodes: nodes) else { return }
      }
    }
    try await self.search(directory)
  }

  private mutating func collect(_ entry: DirectoryEntry, _ known: InodeRecord?, in directory: VisitedDirectory)
    async throws(FilesystemError)
  {
    let record: InodeRecord? = if let known { known } else { try await self.filesystem.newestRecord(entry.fileID) }
    guard let record, let item = TrashItemLocation(entry, in: directory.names),
      case let owner = record.attributes.part.rules.owner, self.shortage.concerns(owner: owner)
    else { return }
    let facts: RoomRequest.ItemFacts = .init(
      isOwn: owner == self.writer, isDeletable: directory.permitsRemoving(record))
    guard facts.isDeletable || !self.shortage.missing.keys.allSatisfy(\.isOwnerQuota) else { return }
    for reach in RoomRequest.Reach.allCases where reach.includes(facts) {
      self.candidates[reach, default: EvictionCandidates()].collect(item)
    }
  }
}
