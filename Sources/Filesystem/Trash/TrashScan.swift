// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

/// One check of all trash below a process's home. Counts the items, and deletes expired ones.
///
/// It visits all directories, one at a time with a pause, because each can have its own trash. Files that are changing,
/// damaged or unreachable are left for the next check.
struct TrashScan: Sendable {
  let filesystem: Filesystem
  let clock: TrashClock
  /// Number of items in the trash.
  private(set) var itemCount: UInt64 = 0
  /// Bytes that deleting all items would free. Does not include files with several names.
  private(set) var byteCount: UInt64 = 0
  /// Number of deleted items.
  private(set) var removedCount = 0
  /// The shortest time that an item or a directory's rule keeps files, in seconds; nil if there is none.
  private(set) var shortestRetentionSeconds: UInt32?

  /// Collects the oldest items, if some must be deleted to make room; otherwise nil.
  private var oldestItems: OldestTrashItems?
  /// The time at which ``oldestItems(below:ofOwner:)`` stops searching; nil in a normal check.
  private var searchDeadline: ContinuousClock.Instant?
  /// The path of the owner whose items to search for; nil for all owners.
  private var searchedOwner: String?
  /// For files with several names, how many of them ``canFree(_:for:)`` has found. ``searchTimeout`` limits its size.
  private var foundNameCounts: [FileID: Int] = [:]
  /// The longest search, because a client is waiting for it. The items that were found until then are used.
  private static let searchTimeout = Duration.seconds(10)
  /// The most former versions in one directory that a check compares. Limits the memory that they need.
  private static let comparedVersionsMax = 100_000

  /// The pause between two directories.
  private static let pause = Duration.microseconds(500)
  private static let depthMax = TreePath.byteCountMax / 2
  private static let removalsPerCommitMax = 64

  /// - Parameter makesRoom: whether ``run()`` also deletes the oldest items, because the disk is full.
  init(_ filesystem: Filesystem, _ clock: TrashClock, makesRoom: Bool = false) {
    self.filesystem = filesystem
    self.clock = clock
    self.oldestItems = makesRoom ? OldestTrashItems() : nil
  }

  /// Counts the items in the trash, and deletes expired ones. With `makesRoom`, also deletes the oldest ones.
  ///
  /// - Throws: `taskStopped` when this process no longer leads.
  mutating func countAndPurge() async throws(FilesystemError) {
    try await self.scanDirectory(self.filesystem.homeDirectory, keptSeconds: nil, isInTrash: false, depth: 0)
    for item in self.oldestItems?.toDelete ?? [] { try await self.delete(item) }
  }

  /// Searches the trash of a directory and of those below. Deletes nothing.
  ///
  /// - Parameter owner: the path of the owner whose items to return; nil for all items.
  /// - Returns: the items, the oldest first. Items inside of removed directories are left out.
  mutating func oldestItems(
    below directory: InodeState, ofOwner owner: String? = nil
  ) async throws(FilesystemError) -> [OldestTrashItems.Item] {
    self.oldestItems = OldestTrashItems()
    self.searchedOwner = owner
    self.searchDeadline = .now + Self.searchTimeout
    try await self.scanDirectory(directory, keptSeconds: nil, isInTrash: false, depth: 0)
    return self.oldestItems?.oldest ?? []
  }

  /// Whether deleting the items that were found can free this many bytes below a limit. Also true if the trash is too
  /// large to tell. Call this once.
  mutating func canFree(_ byteCount: UInt64, for refused: ExceededQuota) async throws(FilesystemError) -> Bool {
    guard let items = self.oldestItems, items.retainsAllAddedItems else { return true }
    var missing = byteCount
    for item in items.oldest where missing > 0 {
      try await self.subtractBytes(of: item.entry, from: &missing, for: refused, depth: 0)
    }
    return missing == 0 || self.isSearchOver
  }

  private var isSearchOver: Bool { self.searchDeadline.map { .now >= $0 } ?? false }

  /// Subtracts the bytes that deleting an entry frees, with everything in it. Ends at 0.
  private mutating func subtractBytes(
    of entry: DirectoryEntry, from missing: inout UInt64, for refused: ExceededQuota, depth: Int
  ) async throws(FilesystemError) {
    try self.requireStillLeading()
    guard depth < Self.depthMax, !self.isSearchOver else { return }
    do throws(FilesystemError) {
      guard let record = try await self.filesystem.newestRecord(entry.fileID) else { return }
      if self.searchedOwner.map({ record.attributes.part.rules.owner.description == $0 }) ?? true,
        try await self.countName(of: record, for: refused)
      {
        missing -= min(missing, record.countedByteCount)
      }
      guard entry.type == .directory else { return }
      let state = try await self.filesystem.state(of: entry)
      if state.key == nil { return }
      var scan = DirectoryScan(state)
      while missing > 0, let page = try await self.filesystem.nextPage(of: &scan) {
        for child in page.entries where missing > 0 {
          try await self.subtractBytes(of: child, from: &missing, for: refused, depth: depth + 1)
        }
      }
    } catch {
      // A damaged item cannot be deleted. Continue with the others.
      if case .taskStopped = error { throw error }
    }
  }

  /// Counts a name in the trash. Returns whether deleting it and the names counted before frees the inode's space.
  private mutating func countName(
    of record: InodeRecord, for refused: ExceededQuota
  ) async throws(FilesystemError) -> Bool {
    guard let member = self.filesystem.member else { return false }
    let needed: Int?
    do throws(SectorError) { needed = try await member.nameCountToFree(record, for: refused) } catch {
      throw FilesystemError(error, sectorSize: member.sectorSize)
    }
    guard let needed else { return false }
    if needed == 1 { return true }
    self.foundNameCounts[record.fileID, default: 0] += 1
    return self.foundNameCounts[record.fileID] == needed
  }

  /// Deletes an item, unless it is changing or damaged.
  mutating func delete(_ item: OldestTrashItems.Item) async throws(FilesystemError) {
    do throws(FilesystemError) { try await self.remove(item.entry, from: item.directory) } catch {
      if case .taskStopped = error { throw error }
    }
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
    let names = (entries ?? []).compactMap { entry in TrashName(entry.name).map { (name: $0, component: entry.name) } }
    var superfluous: Set<PathComponent> = []
    for files in Dictionary(grouping: names, by: { $0.name.original }).values where files.count > 2 {
      let versions = files.map { file in
        let removed = file.name.removalTimeSeconds
        let kept = TrashItem.keptSeconds(of: file.name, under: keptSeconds)
        return (replaced: removed, age: self.clock.age(removed: removed, keptSeconds: kept))
      }
      for index in VersionThinning.indexesToDelete(versions) { superfluous.insert(files[index].component) }
    }
    return superfluous
  }

  private func requireStillLeading() throws(FilesystemError) {
    // Followers also search, to make room for changes of their clients.
    let mayRun = self.searchDeadline != nil || self.filesystem.member?.isLeading ?? false
    guard !Task.isCancelled, mayRun else { throw .taskStopped }
  }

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
    try self.requireStillLeading()
    guard depth < Self.depthMax, self.searchDeadline.map({ .now < $0 }) ?? true else { return }
    try? await Task.sleep(for: Self.pause)
    do throws(FilesystemError) {
      guard let known = try await self.filesystem.newestVersion(directory) else { return }
      // Skip a directory that another cluster serves: that cluster checks its trash.
      let served = known.record.attributes.part.servedByGeneration
      guard served == nil || directory.fileID == self.filesystem.home.fileID else { return }
      if isInTrash { self.addBytes(of: known.record) }
      let kept = self.filesystem.info(of: known.record, key: directory.key).trash?.keptSeconds ?? keptSeconds
      self.updateShortest(kept)
      let superfluous =
        try await self.searchDeadline == nil ? self.superfluousVersions(in: directory, keptSeconds: kept) : []
      var scan = DirectoryScan(directory)
      while let page = try await self.filesystem.nextPage(of: &scan) {
        var expired: [DirectoryEntry] = []
        for entry in page.entries where entry.type != .credential {
          do throws(FilesystemError) {
            if self.searchDeadline != nil, let name = TrashName(entry.name) {
              if let owner = self.searchedOwner {
                let record = try await self.filesystem.newestRecord(entry.fileID)
                guard record?.attributes.part.rules.owner.description == owner else { continue }
              }
              self.oldestItems?.add(
                .init(entry: entry, directory: directory, removalTime: name.removalTimeMilliseconds, byteCount: nil))
              continue
            }
            if superfluous.contains(entry.name) {
              expired.append(entry)
            } else if try await self.isExpired(entry, in: directory, keptSeconds: kept),
              try await !self.containsUnexpired(entry, keptSeconds: kept, depth: depth)
            {
              expired.append(entry)
            } else {
              try await self.countEntry(entry, in: directory, keptSeconds: kept, isInTrash: isInTrash, depth: depth)
            }
          } catch {
            // Continue with the other entries.
            if case .taskStopped = error { throw error }
          }
        }
        for entry in expired {
          do throws(FilesystemError) { try await self.remove(entry, from: directory) } catch {
            if case .taskStopped = error { throw error }
          }
        }
      }
    } catch {
      if case .taskStopped = error { throw error }
    }
  }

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
    guard let name = TrashName(entry.name) else { return false }
    if name.isCondemned { return true }
    let seconds = TrashItem.keptSeconds(
      of: name, under: try await self.trashRetentionSeconds(of: entry, else: keptSeconds))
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
    _ entry: DirectoryEntry, in directory: InodeState, keptSeconds: UInt32?, isInTrash: Bool, depth: Int
  ) async throws(FilesystemError) {
    let name = TrashName(entry.name)
    if let name {
      self.itemCount += 1
      self.updateShortest(name.keptSeconds)
    }
    let byteCountBefore = self.byteCount
    defer {
      // An item in a removed directory is deleted together with that directory.
      if let name, !isInTrash {
        self.oldestItems?.add(
          .init(
            entry: entry, directory: directory, removalTime: name.removalTimeMilliseconds,
            byteCount: self.byteCount - byteCountBefore))
      }
    }
    if entry.type == .directory {
      if try await DrainStaging.isStagingDirectory(entry, in: self.filesystem) { return }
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
    // The holes of files from earlier releases are unknown, so the sum can reach the largest number.
    self.byteCount += min(stored, .max - self.byteCount)
  }

  // MARK: Deleting

  /// Deletes an item in small steps. After the first step, it cannot be restored.
  private mutating func remove(_ entry: DirectoryEntry, from directory: InodeState) async throws(FilesystemError) {
    guard let name = TrashName(entry.name) else { return }
    var entry = entry
    if entry.type == .directory {
      // A credential was added to the removed directory by hand. It must be removed by hand, too.
      if try await self.filesystem.containsCredential(entry) { return }
      if !name.isCondemned {
        guard let condemned = try await self.rename(entry, in: directory, to: name.condemned) else { return }
        entry = condemned
      }
      try await self.deleteContents(try await self.filesystem.state(of: entry), depth: 0)
    }
    if try await self.removeNames([entry], from: directory) { self.removedCount += 1 }
  }

  /// Deletes the contents of a directory.
  private func deleteContents(_ directory: InodeState, depth: Int) async throws(FilesystemError) {
    guard depth < Self.depthMax else { throw .limitReached("depth") }
    var isEmpty = false
    while !isEmpty {
      isEmpty = try await self.filesystem.retryingWhileNil { () throws(FilesystemError) -> Bool? in
        try self.requireStillLeading()
        guard let entries = try await self.filesystem.firstEntries(in: directory, count: Self.removalsPerCommitMax),
          !entries.isEmpty
        else { return true }
        for entry in entries where entry.type == .directory {
          let state = try await self.filesystem.state(of: entry)
          guard state.key != nil else { throw .noKey(state.fileID) }
          try await self.deleteContents(state, depth: depth + 1)
        }
        let areRemoved = try await self.removeNames(entries, from: directory)
        try? await Task.sleep(for: Self.pause)
        return areRemoved ? false : nil
      }
    }
  }

  private func removeNames(
    _ entries: [DirectoryEntry], from directory: InodeState
  ) async throws(FilesystemError) -> Bool {
    var edit = Edit(self.filesystem, caller: .principal(self.filesystem.identity.path))
    return try await self.filesystem.removeNames(entries, from: directory, by: &edit)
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
      try await edit.renameIntoTrash(present, in: directory, as: name)
      guard try await self.filesystem.commit(&edit) != nil else { return nil }
      return try await edit.entry(component, in: directory)
    } catch {
      guard error.isConflict else { throw error }
      return nil
    }
  }
}
