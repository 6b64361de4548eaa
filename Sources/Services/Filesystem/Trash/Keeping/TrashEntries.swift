// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Transport
internal import Trust

/// Finds, checks and adds the entries of a directory's trash.
enum TrashEntries {
  /// The names of the items in the trash with a former name, the oldest first. Nil in a large directory, whose names
  /// are not all in memory.
  static func trashNames(of original: PathComponent, in directory: InodeState, _ edit: Edit) -> [TrashName]? {
    guard case .list(let list)? = edit.directories[directory.fileID]?.entries else { return nil }
    return list.trashNames(of: original).sorted { $0.removalTimeMilliseconds < $1.removalTimeMilliseconds }
  }

  /// The encoded form of a name in the trash that is not in use.
  static func requireFree(_ name: TrashName, in directory: InodeState, _ edit: inout Edit) async throws(FilesystemError)
    -> PathComponent
  {
    guard let component = name.encodedName, try await edit.entry(component, in: directory) == nil else {
      throw .contended
    }
    return component
  }

  /// Renames an entry to its name in the trash, and returns the new entry.
  @discardableResult
  static func renameIntoTrash(
    _ entry: DirectoryEntry, in directory: InodeState, as name: TrashName, _ edit: inout Edit
  ) async throws(FilesystemError) -> DirectoryEntry {
    let component = try await Self.requireFree(name, in: directory, &edit)
    try await edit.removeEntry(entry.name, in: directory)
    return try await Rename(entry.name, to: component, in: directory)
      .insertMoved(entry.renamed(to: name), as: component, &edit)
  }

  /// Requires that a removed directory can still be restored, both now and at the commit. Otherwise the trash is
  /// deleting its contents, and would continue in a subdirectory that is moved out.
  static func requireNotCondemned(_ directory: InodeState, in parent: InodeState, _ edit: inout Edit)
    async throws(FilesystemError)
  {
    // The trash renames the directory first, which also changes its record. So read the record before the name.
    guard try await edit.requireUnchanged(directory.fileID) != nil,
      let entry = try await edit.filesystem.newestEntries(in: parent, where: { $0.fileID == directory.fileID })?.first
    else { throw .keyOutdated(directory.fileID) }
    if TrashName(entry.name)?.isCondemned == true { throw .notFound }
  }

  /// Requires that a directory contains only items in the trash, both now and at the commit.
  ///
  /// - Returns: the longest time that one of them is kept, in seconds; nil when the directory is empty.
  static func requireEmptyButForTrash(_ entry: DirectoryEntry, _ edit: inout Edit) async throws(FilesystemError)
    -> UInt32?
  {
    do throws(FilesystemError) {
      try await edit.requireEmpty(entry)
      return nil
    } catch {
      guard error == .notEmpty, let open = edit.directories[entry.fileID] else { throw error }
      var known = open.known
      // A small directory is in memory with the changes of the edit.
      if case .list = open.entries { known.directory = open.entries }
      var keptSeconds: UInt32 = 0
      var cursor: DirectoryCursor?
      repeat {
        await LongWork.pauseIfNeeded()
        let page = try await edit.filesystem.page(of: open.state, known, from: cursor, count: 1_000)
        for entry in page.entries {
          guard let name = TrashName(entry.name) else { throw error }
          keptSeconds = max(keptSeconds, name.keptSeconds)
        }
        cursor = page.next
      } while cursor != nil
      return keptSeconds
    }
  }
}
