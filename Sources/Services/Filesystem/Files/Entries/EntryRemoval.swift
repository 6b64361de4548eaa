// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// Removes entries together with the links of their inodes.
enum EntryRemoval {
  /// In a sticky directory, only the owner of the file or of the directory may remove or rename a file.
  static func checkSticky(_ file: FileID, in parent: InodeState, _ access: PathAccess, _ edit: inout Edit)
    async throws(FilesystemError)
  {
    let directory = try edit.originalRecord(of: parent).attributes.part
    guard access.isSticky(directory, for: edit.caller), let path = edit.caller.path else { return }
    let owner = try await edit.draft(file).currentAttributes?.ownerInStickyDirectory
    guard owner == path else { throw .permissionDenied }
  }

  /// Removes an entry whose inode does not exist, as confirmed by the cluster that would store it. Throws if the inode
  /// is damaged or cannot be reached.
  ///
  /// No commit of a filesystem service leaves such an entry, so removing one is harmless. If the inode was removed
  /// after the directory was read, its entry was removed, too, and the commit fails.
  ///
  /// - Returns: false when the inode exists; then nothing was done.
  static func removeDanglingEntry(_ entry: DirectoryEntry, from parent: InodeState, _ edit: inout Edit)
    async throws(FilesystemError)
    -> Bool
  {
    // Inodes that the edit creates are not stored yet.
    guard edit.drafts[entry.fileID] == nil, try await edit.originalRecord(entry.fileID) == nil else { return false }
    // The owner of the missing file is unknown, so only the owner of a sticky directory or of the root may remove it.
    let rules = try edit.originalRecord(of: parent).attributes.part.rules
    if rules.mode.isSticky, let path = edit.caller.path, rules.owner != path {
      guard try await edit.filesystem.ownsRootDirectory(edit.caller) else { throw .permissionDenied }
    }
    try await edit.removeEntry(entry.name, in: parent)
    return true
  }

  /// Removes entries, and deletes each inode that loses its last name.
  static func deleteEntries(_ entries: [DirectoryEntry], from parent: InodeState, _ edit: inout Edit)
    async throws(FilesystemError)
  {
    for (file, names) in Dictionary(grouping: entries, by: \.fileID) {
      for entry in names { try await edit.removeEntry(entry.name, in: parent) }
      if try await Self.handleMissingLink(file, from: parent.fileID, &edit) { continue }
      for entry in names {
        try await RemainingNames(lost: entry, directory: parent, core: edit.filesystem).markIfCompromised(&edit)
      }
      try await edit.removeInodeLink(file, from: parent.fileID, count: names.count)
      edit.updateChangeTime(of: file, in: parent.fileID)
    }
  }

  /// Call this after removing an entry, and before removing the link from its inode. If the inode does not name this
  /// directory as a parent, there is no link to remove. If it has no parents at all, this deletes the inode. No commit
  /// of a filesystem service leaves such an inode.
  ///
  /// - Returns: whether there is no link to remove. If false, nothing was done.
  private static func handleMissingLink(_ file: FileID, from directory: FileID, _ edit: inout Edit)
    async throws(FilesystemError) -> Bool
  {
    guard edit.drafts[file] == nil, let record = try await edit.originalRecord(file) else { return false }
    let links = record.links.part
    guard links.pending == nil, !links.parents.contains(directory) else { return false }
    if links.parents.isEmpty {
      var draft = Edit.RecordDraft(record)
      draft.isRemoved = true
      edit.put(draft)
    }
    return true
  }

  /// Removes names on behalf of this process, and each file that has no other name. Removes only one name of each file.
  ///
  /// - Parameter areCopies: whether the entries are a drain's copies, whose keys and marks follow their originals.
  /// - Returns: false after a conflict, or if a directory is not empty; nothing was done then.
  static func removeNames(
    _ entries: [DirectoryEntry], from directory: InodeState, areCopies: Bool = false, _ edit: inout Edit
  ) async throws(FilesystemError) -> Bool {
    do throws(FilesystemError) {
      try await edit.openDirectory(directory)
      var files: Set<FileID> = []
      // A file with two names needs two commits.
      for entry in entries where files.insert(entry.fileID).inserted {
        guard let present = try await edit.entry(entry.name, in: directory), present.fileID == entry.fileID else {
          continue
        }
        if entry.type == .directory { try await edit.requireEmpty(entry) }
        try await edit.removeEntry(entry.name, in: directory)
        if !areCopies {
          try await RemainingNames(lost: present, directory: directory, core: edit.filesystem).markIfCompromised(&edit)
        }
        try await edit.removeInodeLink(entry.fileID, from: directory.fileID)
      }
      return try await edit.filesystem.commit(&edit) != nil
    } catch {
      guard error.isConflict || error == .notEmpty else { throw error }
      return false
    }
  }
}
