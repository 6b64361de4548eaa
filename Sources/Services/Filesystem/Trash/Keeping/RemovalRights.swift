// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// Checks whether a caller may remove entries that the trash will delete on the caller's behalf.
struct RemovalRights: Sendable {
  let filesystem: Filesystem

  /// A directory goes to the trash with its contents only if the caller may remove all of them. If more directories
  /// than this must be checked for that, the removal is refused.
  private static let directoriesPerTrashedTreeMax: Int = 4_096

  /// Requires that the caller may remove the file at a place, and all of its contents if it is a directory.
  func requireContentsRemovable(at place: ResolvedPath, for caller: CallerIdentity) async throws(FilesystemError) {
    guard let parent = place.parentWithinHome, let found = place.found, found.state.type == .directory else { return }
    // Check permission before revealing anything about the directory's contents.
    guard let record = try await self.filesystem.newestVersion(parent)?.record else {
      throw .keyOutdated(parent.fileID)
    }
    guard place.access.permits([.write, .execute], by: record.attributes.part, for: caller),
      let entry = found.entry, try await self.mayRemove(entry, in: record, place.access, caller)
    else { throw .permissionDenied }
    var directories = [(found.state, place.access)]
    var count = 0
    while let (state, above) = directories.popLast() {
      var (scan, isMissing) = (DirectoryScan(state), true)
      var isCounted = false
      while let page = try await self.filesystem.nextPage(of: &scan) {
        isMissing = false
        // Items in the directory's own trash expire by themselves.
        let entries = page.entries.filter { !$0.name.isInTrash }
        if entries.isEmpty { continue }
        let record = page.known.record
        let access: PathAccess = await StandIn(self.filesystem, for: caller).applied(
          to: above, meeting: record.attributes.part.share)
        if record.attributes.part.servedByGeneration != nil { throw .notEmptyForTrash("DELEGATED") }
        if !isCounted { count += 1 }
        isCounted = true
        guard count <= Self.directoriesPerTrashedTreeMax else { throw .notEmptyForTrash("SIZE") }
        guard try await self.mayRemove(entries, in: record, caller, access: access) else {
          throw .notEmptyForTrash("PERMISSION")
        }
        for child in entries where child.type == .directory {
          try await WalkStep.begin()
          let below = try await self.filesystem.state(of: child)
          guard below.key != nil else { throw .notEmptyForTrash("PERMISSION") }
          directories.append((below, access.entering(record.attributes.part, for: caller)))
        }
      }
      // The directory was removed meanwhile.
      if isMissing { throw .keyOutdated(state.fileID) }
    }
  }

  /// Whether a caller may list a directory and remove all of its entries.
  private func mayRemove(
    _ entries: [DirectoryEntry], in directory: InodeRecord, _ caller: CallerIdentity, access: PathAccess
  ) async throws(FilesystemError) -> Bool {
    guard access.permits([.read, .write, .execute], by: directory.attributes.part, for: caller) else {
      return false
    }
    for entry in entries {
      try await WalkStep.begin()
      guard try await self.mayRemove(entry, in: directory, access, caller) else { return false }
    }
    return true
  }

  /// Whether a caller with write permission for a directory may remove this entry. Matters for sticky directories.
  ///
  /// - Parameter record: the entry's newest record, if it was read already.
  func mayRemove(
    _ entry: DirectoryEntry, with record: InodeRecord? = nil, in directory: InodeRecord, _ access: PathAccess,
    _ caller: CallerIdentity
  ) async throws(FilesystemError) -> Bool {
    guard access.isSticky(directory.attributes.part, for: caller) else { return true }
    let record: InodeRecord? = if let record { record } else { try await self.filesystem.newestRecord(entry.fileID) }
    return record?.attributes.part.ownerInStickyDirectory == caller.path
  }
}
