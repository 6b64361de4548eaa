// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// Deletes items in the trash, with the permissions of this process.
struct TrashDeleter: Sendable {
  let filesystem: Filesystem
  /// Whether to stop when this process no longer leads.
  let needsLeadership: Bool

  /// The pause between two commits.
  private static let pause: Duration = .microseconds(500)
  private static let depthMax: Int = TreePath.byteCountMax / 2
  private static let removalsPerCommitMax: Int = 64

  /// Throws `taskStopped` if the work must end.
  func requireRunning() throws(FilesystemError) {
    guard !Task.isCancelled, !self.needsLeadership || self.filesystem.role.isLeading else {
      throw .taskStopped
    }
  }

  /// Deletes an item in small steps. After the first step, it cannot be restored.
  ///
  /// - Returns: false if the item is no longer in the trash, or must stay.
  func delete(_ item: DirectoryEntry, from directory: InodeState) async throws(FilesystemError) -> Bool {
    guard let name = TrashName(item.name) else { return false }
    var entry = item
    if item.type == .directory {
      // A credential was added to the removed directory by hand. It must be removed by hand, too.
      if try await self.filesystem.containsCredential(item) { return false }
      if !name.isCondemned {
        guard let condemned = name.condemned.encodedName, try await self.rename(item, in: directory, to: name.condemned)
        else { return false }
        entry.name = condemned
      }
      try await self.deleteContents(try await self.filesystem.state(of: entry), depth: 0)
    }
    return try await Retry.whileNil { () throws(FilesystemError) -> Bool? in
      guard try await self.filesystem.newestEntry(entry.name, in: directory)?.entry?.fileID == entry.fileID else {
        return false
      }
      return try await self.removeNames([entry], from: directory) ? true : nil
    }
  }

  /// Deletes the files among some items, many in each commit. Leaves directories, and files that need more care.
  ///
  /// - Returns: the items that are left for ``delete(_:from:)``.
  func deleteFilesTogether(among items: [DirectoryEntry], from directory: InodeState) async throws(FilesystemError)
    -> [DirectoryEntry]
  {
    var (files, rest, seen): ([DirectoryEntry], [DirectoryEntry], Set<FileID>) = ([], [], [])
    for item in items {
      let isSimple: Bool = item.type != .directory && item.fileID.generation == directory.fileID.generation
      if isSimple, item.name.isInTrash, seen.insert(item.fileID).inserted {
        files.append(item)
      } else {
        rest.append(item)
      }
    }
    for start in stride(from: 0, to: files.count, by: Self.removalsPerCommitMax) {
      try self.requireRunning()
      let batch: [DirectoryEntry] = Array(files[start...].prefix(Self.removalsPerCommitMax))
      // One damaged or changing file must not keep the others.
      if (try? await self.removeNames(batch, from: directory)) != true { rest += batch }
      try? await Task.sleep(for: Self.pause)
    }
    return rest
  }

  /// Deletes the contents of a directory.
  private func deleteContents(_ directory: InodeState, depth: Int) async throws(FilesystemError) {
    guard depth < Self.depthMax else { throw .limitReached("depth") }
    var isEmpty = false
    while !isEmpty {
      isEmpty = try await Retry.whileNil { () throws(FilesystemError) -> Bool? in
        try self.requireRunning()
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
    return try await EntryRemoval.removeNames(entries, from: directory, &edit)
  }

  /// Renames a removed directory; false if it no longer has its name.
  private func rename(
    _ entry: DirectoryEntry, in directory: InodeState, to name: TrashName
  ) async throws(FilesystemError) -> Bool {
    try await Retry.onConflict { () throws(FilesystemError) -> Bool? in
      var edit = Edit(self.filesystem, caller: .principal(self.filesystem.identity.path))
      try await edit.openDirectory(directory)
      guard let present = try await edit.entry(entry.name, in: directory), present.fileID == entry.fileID else {
        return false
      }
      try await TrashEntries.renameIntoTrash(present, in: directory, as: name, &edit)
      return try await self.filesystem.commit(&edit) == nil ? nil : true
    }
  }
}
