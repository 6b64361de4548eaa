// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// Maintains the versions of a file during operations that leave its name alone.
struct Versions: Sendable {
  let filesystem: Filesystem
  let keys: KeyRotation

  /// Gives an item another time. A version stays one of its file.
  static func renameWithinTrash(
    _ item: DirectoryEntry, in directory: InodeState, to name: TrashName, _ edit: inout Edit
  ) async throws(FilesystemError) {
    var standings = TrashStandings(in: directory)
    let standing = try await standings.standing(of: item, &edit)
    let renamed = try await TrashEntries.renameIntoTrash(item, in: directory, as: name, &edit)
    guard case .version(let file) = standing else { return }
    var history = try await FileHistory(of: file, in: directory, &edit)
    history.add([FileHistory.Item(entry: renamed, name: name)])
    try await history.store(in: file, &edit)
  }

  /// Removes a principal's readcaps for the versions under all names of a file, and replaces their keys.
  ///
  /// Call this before revoking access to the file itself. If this fails, the client can retry the whole request.
  func revokeKeys(
    of file: InodeRecord, at place: ResolvedPath, from principal: TreePath, _ writer: TreePath
  ) async throws(FilesystemError) {
    for parent in Set(file.links.part.parents).sorted() {
      let isAtPlace = parent == place.parentWithinHome?.fileID
      guard let directory = isAtPlace ? place.parentWithinHome : try await self.filesystem.directory(at: parent),
        directory.key != nil
      else { continue }
      for version in try await self.possibleVersions(of: file, in: directory) {
        guard let record = try await self.filesystem.newestRecord(version.fileID), version.fileID != file.fileID,
          !record.attributes.part.readcaps.isEmpty,
          let path = try await self.filesystem.currentPathBelowHome(of: version.fileID, in: parent)
        else { continue }
        for name in await DeviceCredentials(keys: self.keys).keyHolders(of: record, for: .principal(principal)).sorted()
        {
          let holder = TaskRecord.RevokedPrincipal(principal: name, keyID: nil, successor: nil)
          _ = try await self.keys.withRekeyTask(for: version.fileID, at: path, .revocationBy(writer)) {
            () throws(FilesystemError) in
            try await self.filesystem.retryingOutdatedKeys { () throws(FilesystemError) in
              try await self.keys.revokeReadcaps(holder, from: version.fileID)
            }
          }
        }
      }
    }
  }

  /// The versions of a file in one directory, and the items without a kind that have one of its names.
  private func possibleVersions(
    of file: InodeRecord, in directory: InodeState
  ) async throws(FilesystemError) -> [DirectoryEntry] {
    try await self.filesystem.reading(directory, as: .anonymous) { edit throws(FilesystemError) in
      var versions: [DirectoryEntry] = []
      for entry in try await edit.entries(of: file.fileID, in: directory) {
        versions += try await FileHistory(of: entry, in: directory, &edit).versions.map(\.entry)
        let earlier = try await self.filesystem.newestEntries(in: directory) { item in
          item.type == .file && TrashName(item.name).map { $0.kind == nil && $0.original == entry.name } ?? false
        }
        versions += earlier ?? []
      }
      return versions
    }
  }
}
