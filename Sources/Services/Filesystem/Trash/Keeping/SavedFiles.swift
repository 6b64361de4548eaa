// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// Finds the other file of one of the caller's ``SavesInProgress``, so that its versions continue.
enum SavedFiles {
  /// The file that the caller has saved in place of a file that it now removes; nil if this is no save. Gives it the
  /// removed file's links, if they continue.
  static func successor(
    ofRemoved entry: DirectoryEntry, in directory: InodeState, isFromMount: Bool, _ edit: inout Edit
  ) async throws(FilesystemError) -> DirectoryEntry? {
    guard let step = edit.saveStep,
      let save = edit.filesystem.savesInProgress.save(renamingTo: .init(directory: directory.fileID, name: entry.name)),
      save.vacated.file == entry.fileID,
      let successor = try await edit.entry(save.vacated.location.name, in: directory), successor.type == .file,
      successor.fileID != entry.fileID, let draft = try await edit.intactDraft(successor.fileID),
      let attributes = draft.currentAttributes, !attributes.isHeld
    else { return nil }
    let next: Continuation.NextFile = .init(owner: attributes.rules.owner, created: attributes.created)
    let continuation: Continuation = Continuation(of: save, by: next, at: .cleanup(isFromMount: isFromMount), step)
    if continuation == .versionsAndLinks, let links = draft.currentLinks, links.count == 1,
      links.lineage != save.vacated.lineage.rawValue
    {
      edit.setLineage(save.vacated.lineage, of: draft)
    }
    return continuation == .unrelated ? nil : successor
  }

  /// The file that the caller has renamed aside or moved to the trash, to make way for a file that takes its name now.
  static func predecessor(
    of file: DirectoryEntry, in directory: InodeState, _ edit: inout Edit
  ) async throws(FilesystemError) -> (entry: DirectoryEntry, isWorthAVersion: Bool)? {
    guard let draft = edit.knownDraft(file.fileID),
      let (save, continuation) = try await edit.save(completedBy: draft, named: file.name, in: directory),
      continuation != .unrelated, let name = save.temporaryName ?? save.nameInTrash,
      let entry = try await edit.entry(name, in: directory), entry.fileID == save.vacated.file,
      let links = try await edit.intactDraft(entry.fileID)?.currentLinks
    else { return nil }
    guard let item = TrashName(name) else { return (entry, true) }
    guard item.kind == .removed, entry.fileID.generation == directory.fileID.generation, links.count == 1 else {
      return nil
    }
    return (entry, save.isWorthAVersion)
  }
}
