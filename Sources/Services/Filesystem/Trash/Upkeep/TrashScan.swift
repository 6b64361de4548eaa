// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Sectors
internal import Trust

/// One check of all trash below a process's home. Counts the items, and deletes expired ones.
///
/// It visits directories one at a time with a pause, and skips those that had no trash and have not changed since.
/// Files that are changing, damaged or unreachable are left for the next check.
struct TrashScan: Sendable {
  let filesystem: Filesystem
  let clock: TrashClock
  /// The directories to visit; nil for all.
  private let marked: MarkedDirectories?
  /// Whether to enter the delegated directories whose members cannot read them.
  private let entersSites: Bool
  /// The clusters that did not answer. Each further directory there would wait for another timeout.
  private var unreachable: Set<Generation> = []
  /// The records from the home to the directory that is being visited.
  private var way: [InodeRecord] = []
  /// Number of visited directories.
  private(set) var directoryCount = 0
  /// Number of items in the trash.
  private(set) var itemCount: UInt64 = 0
  /// Bytes that deleting all items would free. Does not include files with several names.
  private(set) var byteCount: UInt64 = 0
  /// Number of deleted items.
  private(set) var removedCount = 0
  /// The shortest time that an item or a directory's rule keeps files, in seconds; nil if there is none.
  private(set) var shortestRetentionSeconds: UInt32?

  /// The most former versions in one directory that a check compares. Limits the memory that they need.
  private static let comparedVersionsMax = 100_000

  /// The pause between two directories.
  private static let pause = Duration.microseconds(500)
  private static let depthMax = TreePath.byteCountMax / 2

  init(_ filesystem: Filesystem, _ clock: TrashClock, visiting marked: MarkedDirectories?, entersSites: Bool = false) {
    self.entersSites = entersSites
    self.marked = marked
    self.filesystem = filesystem
    self.clock = clock
  }

  /// Counts the items in the trash, and deletes expired ones.
  ///
  /// - Throws: `taskStopped` when this process no longer leads, or the task is cancelled.
  mutating func countAndPurge() async throws(FilesystemError) {
    try await self.scanDirectory(self.filesystem.homeDirectory, keptSeconds: nil, isInTrash: false, depth: 0)
  }

  /// The names of former versions to delete early, because there are many versions of the same file.
  private func superfluousVersions(
    in directory: InodeState, keptSeconds: UInt32?
  ) async throws(FilesystemError) -> Set<PathComponent> {
    var count = 0
    let entries = try await self.filesystem.newestEntries(in: directory) { entry in
      guard count < Self.comparedVersionsMax, entry.type == .file, entry.name.isInTrash else { return false }
      count += 1
      return true
    }
    var superfluous: Set<PathComponent> = []
    for files in try await self.longHistories(among: entries ?? [], in: directory) {
      let versions = files.map { file in
        let removed = file.name.removalTimeSeconds
        let kept = TrashItem.keptSeconds(of: file.name, under: keptSeconds)
        return (replaced: removed, age: self.clock.age(removed: removed, keptSeconds: kept))
      }
      for index in VersionThinning.indexesToDelete(versions) {
        try await WalkStep.begin()
        let note: KeptNote? = try? await KeptNote(of: files[index].entry, in: self.filesystem)
        if VersionThinning.mayDelete(note, versionCount: files.count) { superfluous.insert(files[index].entry.name) }
      }
    }
    return superfluous
  }

  private var deleter: TrashDeleter { TrashDeleter(filesystem: self.filesystem, needsLeadership: true) }

  private mutating func updateShortest(_ keptSeconds: UInt32?) {
    if let keptSeconds, keptSeconds > 0 {
      self.shortestRetentionSeconds = min(self.shortestRetentionSeconds ?? keptSeconds, keptSeconds)
    }
  }

  /// - Parameters:
  ///   - keptSeconds: the time that applies if the directory has no rule of its own.
  ///   - isInTrash: whether the directory is inside a removed one.
  private mutating func scanDirectory(
    _ directory: InodeState, keptSeconds: UInt32?, isInTrash: Bool, depth: Int
  ) async throws(FilesystemError) {
    try self.deleter.requireRunning()
    guard depth < Self.depthMax else { return }
    try? await Task.sleep(for: Self.pause)
    self.directoryCount += 1
    do throws(FilesystemError) {
      guard let known = try await self.filesystem.newestVersion(directory) else { return }
      let isSite: Bool =
        known.record.attributes.part.servedByGeneration != nil && directory.fileID != self.filesystem.home.fileID
      if isSite, !self.enterSite(known.record) { return }
      // The items of a site take no space in this cluster.
      let counts: (UInt64, UInt64) = (self.itemCount, self.byteCount)
      defer { if isSite { (self.itemCount, self.byteCount) = counts } }
      self.way = self.way.prefix(depth) + [known.record]
      if isInTrash { self.addBytes(of: known.record) }
      let ownSeconds = self.filesystem.info(of: known.record, key: directory.key).trash?.keptSeconds
      let kept = ownSeconds ?? keptSeconds
      var needsVisits = isSite || ownSeconds ?? 0 > 0
      self.updateShortest(kept)
      let superfluous = try await self.superfluousVersions(in: directory, keptSeconds: kept)
      var scan = DirectoryScan(directory)
      while let page = try await self.filesystem.nextPage(of: &scan) {
        // Expiry must go on even if this fails, for example on a full disk.
        try? await LateFreezing.freeze(
          among: page.entries, in: directory, below: Array(self.way.prefix(depth + 1)), self.filesystem)
        var expired: [DirectoryEntry] = []
        for entry in page.entries where entry.type != .credential {
          try await WalkStep.begin()
          if entry.name.isInTrash || !self.isStoredHere(entry.fileID) { needsVisits = true }
          if self.unreachable.contains(entry.fileID.generation) { continue }
          do throws(FilesystemError) {
            if superfluous.contains(entry.name) {
              expired.append(entry)
            } else if try await self.isExpired(entry, in: directory, keptSeconds: kept),
              try await !self.containsUnexpired(entry, keptSeconds: kept, depth: depth)
            {
              expired.append(entry)
            } else {
              try await self.countEntry(entry, keptSeconds: kept, isInTrash: isInTrash, depth: depth)
            }
          } catch {
            // Continue with the other entries.
            try self.noteFailure(error)
          }
        }
        let rest: [DirectoryEntry] = try await self.deleter.deleteFilesTogether(among: expired, from: directory)
        self.removedCount += expired.count - rest.count
        for entry in rest {
          do throws(FilesystemError) {
            if try await self.deleter.delete(entry, from: directory) { self.removedCount += 1 }
          } catch {
            try self.noteFailure(error)
          }
        }
      }
      if !needsVisits, self.isStoredHere(directory.fileID) { self.marked?.unmark(directory.fileID.inode.rawValue) }
    } catch {
      try self.noteFailure(error)
    }
  }

  /// Throws the error if it ends the check.
  private mutating func noteFailure(_ error: FilesystemError) throws(FilesystemError) {
    if error == .taskStopped || Task.isCancelled { throw .taskStopped }
    if case .sector(.unreachable(let generation)) = error { self.unreachable.insert(generation) }
  }

  /// Prepares the visit of a delegated directory. Returns false to skip it, as when its own cluster checks its trash.
  private func enterSite(_ record: InodeRecord) -> Bool {
    guard self.entersSites, let generation = record.attributes.part.servedByGeneration,
      let credentials = self.filesystem.role.replica(of: self.filesystem.sectors.generation)?.credentials
    else { return false }
    for path in credentials.sectorHostDirectories {
      let members = credentials.processes(in: path).filter {
        $0.directory == record.fileID && $0.process.services.contains(.sector)
      }
      if members.isEmpty || members.contains(where: { $0.process.services.contains(.filesystem) }) { continue }
      self.filesystem.volumes.note(generation, serving: path, record.fileID)
      return true
    }
    return false
  }

  /// Whether this cluster stores an inode. Only such directories have marks.
  private func isStoredHere(_ file: FileID) -> Bool { self.filesystem.role.stores(file.generation) }

  /// Whether a directory contains items in the trash, at any depth, that have not expired.
  private func containsUnexpired(
    _ entry: DirectoryEntry, keptSeconds: UInt32?, depth: Int
  ) async throws(FilesystemError) -> Bool {
    guard entry.type == .directory, TrashName(entry.name)?.isCondemned != true, depth < Self.depthMax else {
      return false
    }
    let state = try await self.filesystem.state(of: entry)
    guard let known = try await self.filesystem.newestVersion(state) else { return false }
    let kept = self.filesystem.info(of: known.record, key: state.key).trash?.keptSeconds ?? keptSeconds
    var scan = DirectoryScan(state)
    while let page = try await self.filesystem.nextPage(of: &scan) {
      for child in page.entries {
        try await WalkStep.begin()
        if child.name.isInTrash, try await !self.isExpired(child, in: state, keptSeconds: kept) { return true }
        if try await self.containsUnexpired(child, keptSeconds: kept, depth: depth + 1) { return true }
      }
    }
    return false
  }

  /// The time that applies to an entry: a directory's own rule, or `keptSeconds`.
  private func trashRetentionSeconds(
    of entry: DirectoryEntry, else keptSeconds: UInt32?
  ) async throws(FilesystemError) -> UInt32? {
    guard entry.type == .directory else { return keptSeconds }
    let state = try await self.filesystem.state(of: entry)
    guard let record = try await self.filesystem.newestVersion(state)?.record else { return keptSeconds }
    return self.filesystem.info(of: record, key: state.key).trash?.keptSeconds ?? keptSeconds
  }

  /// Whether an item has expired. Corrects the removal time of an item if it comes from a wrong clock.
  private func isExpired(
    _ entry: DirectoryEntry, in directory: InodeState, keptSeconds: UInt32?
  ) async throws(FilesystemError) -> Bool {
    guard let name = TrashName(of: entry) else { return false }
    if name.isCondemned { return true }
    let rule: UInt32? = try await self.trashRetentionSeconds(of: entry, else: keptSeconds)
    let hold: TrashRule? = try await KeptBatch.Item(entry, in: self.filesystem)?.values?.hold
    let seconds = TrashItem.keptSeconds(of: name, under: rule, hold: hold)
    if self.clock.isRemovalTimeTooFarAhead(removed: name.removalTimeSeconds, keptSeconds: seconds) {
      let present = TrashName(
        name.original, removed: self.clock.lastScanTime * 1_000, keptSeconds: name.keptSeconds, mark: name.uniqueNumber
      )
      _ = try await self.rename(entry, in: directory, to: present)
      return false
    }
    return self.clock.age(removed: name.removalTimeSeconds, keptSeconds: seconds) >= Int64(seconds)
  }

  private mutating func countEntry(
    _ entry: DirectoryEntry, keptSeconds: UInt32?, isInTrash: Bool, depth: Int
  ) async throws(FilesystemError) {
    let name = TrashName(entry.name)
    if let name {
      self.itemCount += 1
      self.updateShortest(name.keptSeconds)
    }
    if entry.type == .directory {
      let mayHaveTrash = !self.isStoredHere(entry.fileID) || self.marked?.mustEnter(entry.fileID.inode.rawValue) ?? true
      guard mayHaveTrash || isInTrash || name != nil else { return }
      if try await StagingMark.isStagingDirectory(entry, in: self.filesystem) { return }
      let state = try await self.filesystem.state(of: entry)
      if state.key == nil { return }
      return try await self.scanDirectory(
        state, keptSeconds: keptSeconds, isInTrash: isInTrash || name != nil, depth: depth + 1)
    }
    guard isInTrash || name != nil, let record = try await self.filesystem.newestRecord(entry.fileID),
      record.nameCount == 1
    else { return }
    self.addBytes(of: record)
  }

  private mutating func addBytes(of record: InodeRecord) {
    let stored = record.sectorsByteCount - record.content.part.holesByteCount
    // Some records do not count their holes, so the sum can reach the largest number.
    self.byteCount += min(stored, .max - self.byteCount)
  }

  /// Renames an item within the trash.
  ///
  /// - Returns: nil after a conflict; nothing was done then.
  private func rename(
    _ entry: DirectoryEntry, in directory: InodeState, to name: TrashName
  ) async throws(FilesystemError) -> DirectoryEntry? {
    guard let component = name.encodedName else { return nil }
    var edit = Edit(self.filesystem, caller: .principal(self.filesystem.identity.path))
    do throws(FilesystemError) {
      try await edit.openDirectory(directory)
      guard let present = try await edit.entry(entry.name, in: directory), present.fileID == entry.fileID else {
        return nil
      }
      try await Versions.renameWithinTrash(present, in: directory, to: name, &edit)
      guard try await self.filesystem.commit(&edit) != nil else { return nil }
      return try await edit.entry(component, in: directory)
    } catch {
      guard error.isConflict else { throw error }
      return nil
    }
  }

  /// Groups the versions in a directory by their file. Leaves out names with too few versions to thin them out.
  private func longHistories(
    among entries: [DirectoryEntry], in directory: InodeState
  ) async throws(FilesystemError) -> [[FileHistory.Item]] {
    let items = entries.compactMap { entry in TrashName(of: entry).map { FileHistory.Item(entry: entry, name: $0) } }
      .sorted { $0.name.removalTimeMilliseconds < $1.name.removalTimeMilliseconds }
    var histories: [[FileHistory.Item]] = []
    for namesakes in Dictionary(grouping: items, by: \.name.original).values where namesakes.count > 2 {
      try await WalkStep.begin()
      let names = namesakes.map(\.name)
      try await self.filesystem.reading(directory, as: .anonymous) { edit throws(FilesystemError) in
        var standings = TrashStandings(in: directory)
        var versionsByFile: [PathComponent: [FileHistory.Item]] = [:]
        for item in namesakes {
          if case .version(let file) = try await standings.standing(of: item.entry, among: names, &edit) {
            versionsByFile[file.name, default: []].append(item)
          }
        }
        histories += versionsByFile.values
      }
    }
    return histories
  }
}

/// Marks the items in the trash that were stored without their marks, or have lost their other names.
enum LateFreezing {
  /// - Parameter way: the records from the home to the directory.
  static func freeze(
    among entries: [DirectoryEntry], in directory: InodeState, below way: [InodeRecord], _ core: Filesystem
  ) async throws(FilesystemError) {
    guard core.role.stores(core.sectors.generation) else { return }
    let groups: [Generation: [DirectoryEntry]] = Dictionary(
      grouping: entries.filter(\.name.isInTrash), by: \.fileID.generation)
    for (_, entries) in groups.sorted(by: { $0.key > $1.key }) {
      let batch: KeptBatch = try await KeptBatch(among: entries, in: directory, below: way, core)
      try await batch.mark(
        batch.items.filter {
          $0.needsNote || !$0.record.links.part.isFrozen && $0.record.links.part.count == 1
        })
    }
  }
}
