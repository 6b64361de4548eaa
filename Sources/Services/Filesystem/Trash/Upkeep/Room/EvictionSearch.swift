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
    for root in await self.roots() {
      guard let directory = try await VisitedDirectory.at(root, for: self.writer, in: self.filesystem) else { continue }
      try await self.search(directory)
    }
    return try await self.finish()
  }

  /// Adds the items that have changed to the result of an earlier search. Nil if some of them may be missing.
  mutating func update(_ earlier: [RoomRequest.Reach: EvictionCandidates], after changes: TrashChanges)
    async throws(FilesystemError) -> [RoomRequest.Reach: EvictionCandidates]?
  {
    if changes.files.isEmpty { return earlier }
    self.candidates = earlier
    let roots: [[PathComponent]] = await self.roots()
    for (parent, files) in changes.files where !self.isLate {
      try await WalkStep.begin()
      do {
        if let directory = try await self.directory(parent, below: roots) {
          try await self.search(directory, only: files)
        }
      } catch {
        self.skip(after: error)
      }
    }
    return self.isLate || self.failure != nil ? nil : try await self.finish()
  }

  private mutating func finish() async throws(FilesystemError) -> [RoomRequest.Reach: EvictionCandidates] {
    // Later writes use the result, so a cancelled search must not return one.
    try await WalkStep.begin()
    for reach in RoomRequest.Reach.allCases { self.candidates[reach]?.finishSearch() }
    return self.candidates
  }

  /// The directories in which the search begins. None contains another.
  private func roots() async -> [[PathComponent]] {
    var roots: Set<[PathComponent]> = []
    for space in self.shortage.missing.keys { roots.insert(await self.root(of: space)) }
    return roots.filter { root in !roots.contains { $0 != root && root.starts(with: $0) } }
  }

  /// Nil if a search from these roots would not visit the directory.
  private func directory(_ file: FileID, below roots: [[PathComponent]]) async throws(FilesystemError)
    -> VisitedDirectory?
  {
    guard let names = try await self.names(of: file), let root = roots.first(where: { names.starts(with: $0) })
    else { return nil }
    var found: VisitedDirectory? = try await VisitedDirectory.at(root, for: self.writer, in: self.filesystem)
    for name in names.dropFirst(root.count) {
      guard !name.isInTrash, let parent = found,
        let entry = try await self.filesystem.recordAndEntry(for: name, in: parent.state)?.entry,
        entry.fileID.generation == self.generation
      else { return nil }
      found = try await self.subdirectory(entry, of: parent)
    }
    return found
  }

  /// The path of a directory below the home; nil if it is elsewhere, or was deleted.
  private func names(of directory: FileID) async throws(FilesystemError) -> [PathComponent]? {
    let core: Filesystem = self.filesystem
    if directory == core.home.fileID { return [] }
    guard let parent = try await core.newestRecord(directory)?.links.part.parents.first,
      let path = try await core.currentPathBelowHome(of: directory, in: parent)
    else { return nil }
    return Array(path.components.dropFirst(core.home.path.components.count))
  }

  /// The path below the home of a directory that contains this node's items in a space. A quota can be above the home.
  private func root(of space: Shortage.Space) async -> [PathComponent] {
    let core: Filesystem = self.filesystem
    if case .quota(.directory(let inode)) = space,
      let names = try? await self.names(of: FileID(generation: self.generation, inode: InodeNumber(inode)))
    {
      return names
    }
    let path: TreePath = core.topDirectory(of: self.generation)?.path ?? core.home.path
    return Array(path.components.dropFirst(core.home.path.components.count))
  }

  /// - Parameter files: the entries to consider in this directory itself; nil for all.
  private mutating func search(_ directory: VisitedDirectory, only files: Set<FileID>? = nil)
    async throws(FilesystemError)
  {
    guard directory.names.count < Self.depthMax else { return }
    if directory.isStale { return try await self.searchBelow(staleHome: directory) }
    var scan: DirectoryScan = DirectoryScan(directory.state)
    while let page = try await self.filesystem.nextPage(of: &scan) {
      let entries: [DirectoryEntry] = page.entries.filter {
        $0.fileID.generation == self.generation && files?.contains($0.fileID) != false
      }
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
      do {
        if let inner = try await self.subdirectory(entry, of: directory) { try await self.search(inner) }
      } catch {
        self.skip(after: error)
      }
    }
  }

  /// The other entries may still be enough.
  private mutating func skip(after error: FilesystemError) {
    if !error.rulesOutDeleting { self.failure = self.failure ?? error }
  }

  /// Nil if the search must not enter the directory.
  private func subdirectory(_ entry: DirectoryEntry, of parent: VisitedDirectory) async throws(FilesystemError)
    -> VisitedDirectory?
  {
    guard try await !StagingMark.isStagingDirectory(entry, in: self.filesystem),
      let directory = try await parent.enter(entry, in: self.filesystem)
    else { return nil }
    if directory.attributes.servedByGeneration != nil {
      guard let path = try? TreePath(self.filesystem.home.path.components + directory.names) else { return nil }
      let nodes: [KnownProcess] = await self.filesystem.processes(in: path, entry.fileID)
      if nodes.contains(where: { $0.services.contains(.filesystem) }) {
        guard await self.filesystem.gatewayFallback.isNeeded(at: entry.fileID, nodes: nodes) else { return nil }
      }
    }
    return directory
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
