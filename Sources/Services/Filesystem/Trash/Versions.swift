// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

/// Maintains the versions of a file during operations that leave its name alone.
struct Versions: Sendable {
  let filesystem: Filesystem
  let trash: Trash
  let keys: KeyRotation

  /// Keeps the content of a file before it is truncated. The caller must be permitted to write the file.
  func keepBeforeTruncating(_ place: ResolvedPath, _ request: OperationContext) async throws(FilesystemError) {
    let (trash, retention) = (self.trash, Retention(.truncation, request.replacementTrashPolicy, request))
    // Most truncations end here, and need not wait for the directory.
    guard let found = place.found?.entry, !found.name.isInTrash, let parent = place.parentWithinHome,
      let record = try await self.filesystem.newestRecord(found.fileID),
      retention.fate(of: trash.describe(Edit.RecordDraft(record), newestVersion: nil, for: request.caller)) != .delete,
      case let displacement = await trash.displacement(at: place, retention, request), displacement.mayKeepFile
    else { return }
    let byteCount = 2 * self.filesystem.sectors.sectorSize
    let change = DirectoryChangeRequest(operation: nil, estimatedByteCount: byteCount, droppable: request.droppable) {
      edit throws(FilesystemError) in
      edit.caller = request.caller
      guard let entry = try await edit.entry(found.name, in: parent), entry.fileID == found.fileID else {
        throw .keyOutdated(found.fileID)
      }
      let itself = Displacement.Successor(
        name: entry.name, attributes: try await edit.attributes(of: entry.fileID), author: edit.actingFor)
      var history = FileHistory(in: parent)
      history.add(try await displacement.displace(entry, in: parent, by: itself, &edit))
      if displacement.newItem != nil { try await history.store(in: entry, &edit) }
      return nil
    }
    _ = try await displacement.run { () throws(FilesystemError) in
      try await self.filesystem.commitDirectoryChange(parent, change)
    }
  }

  /// Keeps the content of an open file before it is truncated, unless the file was removed.
  func keepBeforeTruncating(_ file: OpenFile, _ request: OperationContext) async throws(FilesystemError) {
    guard request.replacementTrashPolicy != .nothing, file.permitted.contains(.write) else { return }
    try await WriteForwardingVolume.withLeaderForwarding { () async throws(FilesystemError) in
      try await self.filesystem.retryingOutdatedKeys { () throws(FilesystemError) in
        let place = try? await self.filesystem.resolvedPath(
          of: FileReference(file.path, .init(file.fileID)), for: .principal(self.filesystem.identity.path),
          follow: false, rotating: .ofDirectories)
        if let place { try await self.keepBeforeTruncating(place, request) }
      }
    }
  }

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

  /// The versions of a file in one directory, and the items that an earlier release has kept under its names.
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
