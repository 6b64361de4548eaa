// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Sectors
internal import Transport
internal import Trust

/// Reads the present state of a candidate for eviction: whether it is still there, what it contains, and whether the
/// writer could delete it by hand. Use one examiner for one plan, because it caches the last directory.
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
    case present(Item, EvictionRank, contents: [FileID: Names], isRemovableByWriter: Bool)
    /// It was restored, or is now in another place. The record is the item's.
    case moved(InodeRecord)
    /// It contains a file that the write needs.
    case protected
    /// It was deleted, or cannot be deleted early.
    case unusable
  }

  private struct Directory: Sendable {
    let state: InodeState
    let attributes: AttributesPart
    /// The writer's access in the parent directory.
    let accessAbove: PathAccess
  }

  /// The contents of an item, as far as they were read.
  private struct Contents: Sendable {
    var files: [FileID: Names] = [:]
    /// False also if the writer's rights are not checked.
    var isRemovableByWriter: Bool
    var isProtected: Bool = false
  }

  /// A removed directory with more inodes is not deleted early. Limits the memory of a plan.
  private static let inodesPerItemMax: Int = 250_000

  private let filesystem: Filesystem
  private let request: RoomRequest
  private let deadline: ContinuousClock.Instant
  private var lastDirectory: (names: [PathComponent], found: Directory?)?

  private var caller: CallerIdentity { self.request.writer.map { .principal($0) } ?? .anonymous }

  init(_ filesystem: Filesystem, for request: RoomRequest, until deadline: ContinuousClock.Instant) {
    (self.filesystem, self.request, self.deadline) = (filesystem, request, deadline)
  }

  /// - Parameters:
  ///   - checksRights: if false, the rank assumes that the writer could delete the item.
  ///   - doomed: the files that the plan deletes already. Nil if it does not matter whether a version is the newest.
  /// - Throws: also after the deadline.
  mutating func examine(
    _ location: TrashItemLocation, checksRights: Bool, doomed: Set<FileID>?
  ) async throws(FilesystemError) -> Outcome {
    guard let name = TrashName(location.name), let record = try await self.filesystem.newestRecord(location.file) else {
      return .unusable
    }
    guard let directory = try await self.directory(at: location.directory),
      let entry = try await self.filesystem.newestEntry(location.name, in: directory.state)?.entry,
      entry.fileID == location.file
    else { return .moved(record) }
    var contents: Contents = Contents(isRemovableByWriter: checksRights && self.request.writer != nil)
    guard try await self.collect(entry, record, in: directory, into: &contents, depth: 0) else {
      return contents.isProtected ? .protected : .unusable
    }
    var findings: EvictionRank.Findings = EvictionRank.Findings()
    findings.containsFilesOfOtherUsers = contents.files.values.contains { $0.inode.owner != self.request.writer?.bytes }
    findings.isRemovableByWriter = contents.isRemovableByWriter || !checksRights
    if let doomed, name.kind == .version {
      findings.hasNewerVersion = try await self.hasNewerVersion(than: entry, name, in: directory.state, besides: doomed)
    }
    return .present(
      Item(location: location, entry: entry, directory: directory.state),
      EvictionRank(name, record, findings, for: self.request.writer), contents: contents.files,
      isRemovableByWriter: contents.isRemovableByWriter)
  }

  /// Nil if the names no longer lead to a directory that this cluster serves.
  private mutating func directory(at names: [PathComponent]) async throws(FilesystemError) -> Directory? {
    if let last = self.lastDirectory, last.names == names { return last.found }
    let access: PathAccess = try await self.filesystem.accessAboveHome(for: self.caller)
    var found: Directory? = try await self.filesystem.newestVersion(self.filesystem.homeDirectory).map {
      Directory(state: self.filesystem.homeDirectory, attributes: $0.record.attributes.part, accessAbove: access)
    }
    for name in names {
      guard let parent = found.take(), let entry = try await self.filesystem.newestEntry(name, in: parent.state)?.entry,
        entry.type == .directory, let record = try await self.filesystem.newestRecord(entry.fileID),
        record.attributes.part.servedByGeneration == nil
      else { break }
      found = try await self.enter(entry, record, from: parent)
    }
    self.lastDirectory = (names, found)
    return found
  }

  /// Nil if this node lacks the directory's key.
  private func enter(
    _ entry: DirectoryEntry, _ record: InodeRecord, from parent: Directory
  ) async throws(FilesystemError) -> Directory? {
    let state: InodeState = try await self.filesystem.state(of: entry)
    guard state.key != nil else { return nil }
    return Directory(
      state: state, attributes: record.attributes.part,
      accessAbove: parent.accessAbove.entering(parent.attributes, for: self.caller))
  }

  /// Adds an entry with everything below it. Returns whether all of that may be deleted.
  private func collect(
    _ entry: DirectoryEntry, _ record: InodeRecord, in directory: Directory, into contents: inout Contents, depth: Int
  ) async throws(FilesystemError) -> Bool {
    await LongWork.pauseIfNeeded()
    guard .now < self.deadline else { throw .sector(.busy) }
    contents.isProtected = self.request.protectedFiles.contains(entry.fileID)
    guard !contents.isProtected, depth < EvictionSearch.depthMax, contents.files.count < Self.inodesPerItemMax,
      entry.type != .credential
    else { return false }
    contents.files[entry.fileID, default: Names(inode: DeletableInode(record))].directories.append(
      directory.state.fileID)
    if contents.isRemovableByWriter {
      contents.isRemovableByWriter = try await self.writerMayRemove(entry, record, from: directory)
    }
    guard entry.type == .directory else { return true }
    guard let inner = try await self.enter(entry, record, from: directory) else { return false }
    // The refused commit may be a batch for other callers.
    var scan: DirectoryScan = DirectoryScan(inner.state, ignoresCancellation: true)
    while let page = try await self.filesystem.nextPage(of: &scan) {
      for child in page.entries {
        guard let record = try await self.filesystem.newestRecord(child.fileID),
          try await self.collect(child, record, in: inner, into: &contents, depth: depth + 1)
        else { return false }
      }
    }
    return true
  }

  private func writerMayRemove(
    _ entry: DirectoryEntry, _ record: InodeRecord, from directory: Directory
  ) async throws(FilesystemError) -> Bool {
    let inside: PathAccess = directory.accessAbove.entering(directory.attributes, for: self.caller)
    guard directory.accessAbove.permitsEntering(directory.attributes, with: .write, for: self.caller),
      inside.permitsRemoving(record.attributes.part, from: directory.attributes, for: self.caller)
    else { return false }
    guard entry.name.isInTrash else { return true }
    return try await self.filesystem.reading(directory.state, as: self.caller) { edit throws(FilesystemError) in
      try await KeptAccess(self.filesystem, for: self.caller).isOpen(entry, in: directory.state, inside, &edit)
    }
  }

  /// Whether a version's file has a newer one that stays. False if that is unknown.
  private func hasNewerVersion(
    than entry: DirectoryEntry, _ name: TrashName, in directory: InodeState, besides doomed: Set<FileID>
  ) async throws(FilesystemError) -> Bool {
    try await self.filesystem.reading(directory, as: self.caller) { edit throws(FilesystemError) in
      var standings: TrashStandings = TrashStandings(in: directory)
      let standing: TrashStanding = try await standings.standing(of: entry, &edit)
      var names: [TrashName] = TrashEntries.trashNames(of: name.original, in: directory, edit) ?? []
      if case .version(let file) = standing {
        names = try await FileHistory(of: file, in: directory, &edit).versions.map(\.name)
      }
      for newer in names where newer.kind == .version && newer.removalTimeMilliseconds > name.removalTimeMilliseconds {
        guard let component = newer.encodedName, let other = try await edit.entry(component, in: directory),
          !doomed.contains(other.fileID)
        else { continue }
        if try await standings.standing(of: other, &edit) == standing { return true }
      }
      return false
    }
  }
}
