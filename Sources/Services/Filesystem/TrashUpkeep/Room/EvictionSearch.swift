// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Sectors
internal import Trust

/// Finds the items in the trash that may reduce a shortage. A removed directory is one item, with all of its contents.
///
/// It judges an item by its own record and its directory. ``EvictionExaminer`` reads the rest, and decides.
struct EvictionSearch: Sendable {
  private let filesystem: Filesystem
  private let shortage: Shortage
  private let writer: TreePath?
  private let deadline: ContinuousClock.Instant
  private var candidates: [RoomRequest.Reach: EvictionCandidates] = [:]

  static let depthMax: Int = TreePath.byteCountMax / 2

  init(_ filesystem: Filesystem, for shortage: Shortage, writer: TreePath?, timeout: Duration) {
    (self.filesystem, self.shortage, self.writer, self.deadline) = (filesystem, shortage, writer, .now + timeout)
  }

  /// The items that were found in time. One search serves all reaches, because a mount alternates between them.
  mutating func run() async throws(FilesystemError) -> [RoomRequest.Reach: EvictionCandidates] {
    var roots: Set<[PathComponent]> = []
    for space in self.shortage.missing.keys { roots.insert(try await self.root(of: space)) }
    for root in roots where !roots.contains(where: { $0 != root && root.starts(with: $0) }) {
      guard let directory = try await VisitedDirectory.at(root, for: self.writer, in: self.filesystem) else { continue }
      try await self.search(directory)
    }
    // Later writes use the result, so a cancelled search must not return one.
    try await WalkStep.begin()
    for reach in RoomRequest.Reach.allCases { self.candidates[reach]?.finishSearch() }
    return self.candidates
  }

  /// The path below the home of the directory that contains all items in a space.
  private func root(of space: Shortage.Space) async throws(FilesystemError) -> [PathComponent] {
    let core: Filesystem = self.filesystem
    guard case .quota(.directory(let inode)) = space,
      case let directory = FileID(generation: core.sectors.generation, inode: InodeNumber(inode)),
      let parent = try await core.newestRecord(directory)?.links.part.parents.first,
      let path = try await core.currentPathBelowHome(of: directory, in: parent)
    else { return [] }
    return Array(path.components.dropFirst(core.home.path.components.count))
  }

  private mutating func search(_ directory: VisitedDirectory) async throws(FilesystemError) {
    guard directory.names.count < Self.depthMax,
      directory.attributes.servedByGeneration == nil || directory.names.isEmpty
    else { return }
    var scan: DirectoryScan = DirectoryScan(directory.state)
    while let page = try await self.filesystem.nextPage(of: &scan) {
      for entry in page.entries where entry.type != .credential {
        try await WalkStep.begin()
        if .now >= self.deadline { return }
        // Skip entries that are damaged or unreachable: they cannot be deleted.
        try? await self.search(entry, in: directory)
      }
    }
  }

  private mutating func search(_ entry: DirectoryEntry, in directory: VisitedDirectory) async throws(FilesystemError) {
    guard let item = TrashItemLocation(entry, in: directory.names) else {
      guard entry.type == .directory, try await !StagingMark.isStagingDirectory(entry, in: self.filesystem),
        let inner = try await directory.enter(entry, in: self.filesystem)
      else { return }
      return try await self.search(inner)
    }
    guard let record = try await self.filesystem.newestRecord(entry.fileID),
      case let owner = record.attributes.part.rules.owner, self.shortage.concerns(owner: owner.bytes)
    else { return }
    let facts: RoomRequest.ItemFacts = .init(
      isOwn: owner == self.writer, isDeletable: directory.permitsRemoving(record))
    guard facts.isDeletable || !self.shortage.missing.keys.allSatisfy(\.isOwnerQuota) else { return }
    for reach in RoomRequest.Reach.allCases where reach.includes(facts) {
      self.candidates[reach, default: EvictionCandidates()].collect(item)
    }
  }
}
