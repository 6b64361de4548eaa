// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Sectors
internal import Transport
internal import Trust

/// Reads the present state of a candidate for eviction: whether it is still there, what it contains, and whether the
/// write may displace it. Use one examiner for one plan, because it caches the last directory.
struct EvictionExaminer: Sendable {
  struct Item: Sendable {
    let location: TrashItemLocation
    let entry: DirectoryEntry
    let directory: InodeState
  }

  /// An inode in an item, and the directory of each name that it has there.
  struct Names: Sendable {
    let inode: DeletableInode
    var directories: [FileID] = []
  }

  enum Outcome: Sendable {
    case present(Item, Contents)
    /// It was renamed or moved, or its directory was renamed or removed.
    case moved
    /// This write must spare it, but the writer's next one may take it.
    case protected
    /// The deadline has passed before all its contents were read.
    case late
    /// It was restored or deleted, is out of the write's reach, or cannot be deleted early.
    case unusable
  }

  /// The contents of an item, as far as they were read.
  struct Contents: Sendable {
    var files: [FileID: Names] = [:]
    /// Whether the writer could delete the item by hand. False also if that was not checked.
    var isDeletable: Bool
    var isProtected: Bool = false
  }

  /// A removed directory with more inodes is not deleted early. Limits the memory of a plan.
  private static let inodesPerItemMax: Int = 250_000

  private let filesystem: Filesystem
  private let request: RoomRequest
  private let deadline: ContinuousClock.Instant
  private var lastDirectory: VisitedDirectory?

  init(_ filesystem: Filesystem, for request: RoomRequest, until deadline: ContinuousClock.Instant) {
    (self.filesystem, self.request, self.deadline) = (filesystem, request, deadline)
  }

  /// - Parameter checksRights: whether to find out if the writer could delete the item, even if the reach ignores that.
  mutating func examine(_ location: TrashItemLocation, checksRights: Bool) async throws(FilesystemError) -> Outcome {
    let (writer, dependsOnRights): (TreePath?, Bool) = (self.request.writer, self.request.reach == .deletableItems)
    if self.lastDirectory?.names != location.directory {
      self.lastDirectory = try await VisitedDirectory.at(location.directory, for: writer, in: self.filesystem)
    }
    guard let directory = self.lastDirectory else { return .moved }
    guard let entry = try await self.filesystem.newestEntry(location.name, in: directory.state)?.entry,
      entry.fileID == location.file
    else {
      let links: LinksPart? = try await self.filesystem.newestRecord(location.file)?.links.part
      return links?.isFrozen == true && links?.count == 1 ? .moved : .unusable
    }
    var contents: Contents = Contents(isDeletable: writer != nil && (checksRights || dependsOnRights))
    guard try await self.collect(entry, in: directory, into: &contents) else {
      return contents.isProtected ? .protected : .now < self.deadline ? .unusable : .late
    }
    var facts: RoomRequest.ItemFacts = .init(
      isOwn: contents.files.values.allSatisfy { $0.inode.owner == writer }, isDeletable: contents.isDeletable)
    if dependsOnRights, !facts.isOwn {
      facts.isLastVersionOfWrittenFile = try await self.isLastVersionOfWrittenFile(entry, in: directory)
    }
    guard self.request.reach.includes(facts) else { return facts.isLastVersionOfWrittenFile ? .protected : .unusable }
    return .present(Item(location: location, entry: entry, directory: directory.state), contents)
  }

  /// Adds an entry with everything below it. Returns whether all of that was read in time, and may be deleted.
  private func collect(_ entry: DirectoryEntry, in directory: VisitedDirectory, into contents: inout Contents)
    async throws(FilesystemError) -> Bool
  {
    await LongWork.pauseIfNeeded()
    guard .now < self.deadline else { return false }
    contents.isProtected = self.request.protectedFiles.contains(entry.fileID)
    guard !contents.isProtected, directory.names.count < EvictionSearch.depthMax, entry.type != .credential,
      contents.files.count < Self.inodesPerItemMax, let record = try await self.filesystem.newestRecord(entry.fileID)
    else { return false }
    contents.files[entry.fileID, default: Names(inode: DeletableInode(record))].directories.append(
      directory.state.fileID)
    if contents.isDeletable { contents.isDeletable = try await self.writerMayRemove(entry, record, from: directory) }
    guard entry.type == .directory else { return true }
    guard let inner = try await directory.enter(entry, in: self.filesystem) else { return false }
    // The refused commit may be a batch for other callers.
    var scan: DirectoryScan = DirectoryScan(inner.state, ignoresCancellation: true)
    while let page = try await self.filesystem.nextPage(of: &scan) {
      for child in page.entries where try await !self.collect(child, in: inner, into: &contents) { return false }
    }
    return true
  }

  private func writerMayRemove(_ entry: DirectoryEntry, _ record: InodeRecord, from directory: VisitedDirectory)
    async throws(FilesystemError) -> Bool
  {
    guard directory.permitsRemoving(record) else { return false }
    guard entry.name.isInTrash else { return true }
    let access: KeptAccess = KeptAccess(self.filesystem, for: directory.caller)
    return try await self.filesystem.reading(directory.state, as: directory.caller) { edit throws(FilesystemError) in
      try await access.isOpen(entry, in: directory.state, directory.access, &edit)
    }
  }

  /// The written file is among the protected ones.
  private func isLastVersionOfWrittenFile(_ entry: DirectoryEntry, in directory: VisitedDirectory)
    async throws(FilesystemError) -> Bool
  {
    if TrashName(entry.name)?.kind == .removed { return false }
    return try await self.filesystem.reading(directory.state, as: directory.caller) { edit throws(FilesystemError) in
      var standings: TrashStandings = TrashStandings(in: directory.state)
      guard case .version(let file) = try await standings.standing(of: entry, &edit),
        self.request.protectedFiles.contains(file.fileID)
      else { return false }
      let owner: TreePath = try await edit.attributes(of: entry.fileID).rules.owner
      for version in try await FileHistory(of: file, in: directory.state, &edit).versions.reversed()
      where try await edit.intactDraft(version.entry.fileID)?.currentAttributes?.rules.owner == owner {
        return version.entry.fileID == entry.fileID
      }
      return true
    }
  }
}
