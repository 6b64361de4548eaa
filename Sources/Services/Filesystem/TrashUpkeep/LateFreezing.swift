// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

/// Marks the items that were kept at a lower format level or by an earlier release, or have lost their other names.
enum LateFreezing {
  /// Keeps a commit below its size limit, even if all records have the largest size.
  private static let itemsPerCommitMax: Int = 32

  /// - Parameter way: the records from the home to the directory.
  static func freeze(
    among entries: [DirectoryEntry], in directory: InodeState, below way: [InodeRecord], _ core: Filesystem
  ) async throws(FilesystemError) {
    for items in Dictionary(grouping: entries.filter(\.name.isInTrash), by: \.fileID.generation).values {
      guard let first = items.first, try await KeptMarks.canFreeze(first.fileID, in: core) else { continue }
      for start in stride(from: 0, to: items.count, by: Self.itemsPerCommitMax) {
        _ = try await Retry.onConflict { () throws(FilesystemError) -> Bool? in
          var edit: Edit = Edit(core, caller: .principal(core.identity.path))
          for item in items[start...].prefix(Self.itemsPerCommitMax) {
            // Restoring changes the record, so the commit fails unless the name that is read after it still exists.
            guard let links = try await edit.intactDraft(item.fileID)?.currentLinks, !links.isFrozen, links.count == 1,
              links.pending == nil, let entry = try await core.newestEntry(item.name, in: directory)?.entry,
              entry.fileID == item.fileID
            else { continue }
            try await KeptMarks.set(on: entry, formerly: entry.name, below: way, &edit)
          }
          if edit.drafts.isEmpty { return true }
          return try await core.commit(&edit) == nil ? nil : true
        }
      }
    }
  }
}
