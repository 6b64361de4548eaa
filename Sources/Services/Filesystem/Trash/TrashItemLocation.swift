// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// Where an item in the trash was seen. It holds no keys or records, so it is small and cannot pin cached data.
struct TrashItemLocation: Hashable, Sendable {
  let file: FileID
  /// The names of the directories from below the home to the item's own.
  let directory: [PathComponent]
  let name: PathComponent
  /// In milliseconds since 1970 UTC.
  let removalTime: Int64

  /// Nil unless the entry is in the trash.
  init?(_ entry: DirectoryEntry, in directory: [PathComponent]) {
    guard let name = TrashName(entry.name) else { return nil }
    (self.file, self.directory, self.name) = (entry.fileID, directory, entry.name)
    self.removalTime = name.removalTimeMilliseconds
  }
}
