// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// The relation of an item in the trash to the files around it, which decides the access to the item.
enum TrashStanding: Hashable, Sendable {
  /// A removed file or directory, to which only its own rules apply.
  case removed
  /// A former version of a present or removed file. The rules of both apply.
  case version(of: DirectoryEntry)
  /// A version whose file is gone or elsewhere. The file may be closed, so only the version's owner has access.
  /// In a share, the members have it instead.
  case stayedBehind

  /// Requires the access that an item needs in addition to its own rules, and returns the item's standing. The
  /// directory must be open in the edit.
  static func requireAccess(
    to item: DirectoryEntry, at place: ResolvedPath, in directory: InodeState, _ edit: inout Edit
  ) async throws(FilesystemError) -> TrashStanding {
    var standings = TrashStandings(in: directory)
    let standing = try await standings.standing(of: item, &edit)
    guard let name = TrashName(item.name), name.kind != .removed, item.type == .file, !place.callerHoldsKey
    else { return standing }
    if case .version(let file) = standing { try await edit.requireReadable(file.fileID, at: place) }
    if place.access.share?.role(of: edit.caller) != nil { return standing }
    if try await place.access.hasOwnerRights(for: edit.attributes(of: item.fileID), edit.caller) { return standing }
    // An item without a kind may be a version. In a large directory, its file cannot find it to close it.
    if standing == .stayedBehind
      || name.kind == nil && TrashEntries.trashNames(of: name.original, in: directory, edit) == nil
    {
      throw try await edit.damageOrConflict(.permissionDenied)
    }
    if name.kind == nil, let present = try await edit.entry(name.original, in: directory), present.type == .file {
      try await edit.requireReadable(present.fileID, at: place)
    }
    return standing
  }
}

/// Finds the standings of the items in one directory, and reads the history of each file only once.
struct TrashStandings: Sendable {
  private let directory: InodeState
  /// For each former name, the removed and present files whose histories were not read yet, the newest last.
  private var unreadFiles: [PathComponent: [PathComponent]] = [:]
  private var filesByVersion: [TrashName: DirectoryEntry] = [:]

  /// - Parameter directory: must be open in the edits.
  init(in directory: InodeState) { self.directory = directory }

  /// - Parameter namesakes: all items with the same former name, the oldest first, if the caller knows them. Without
  ///   them, versions of removed files in a large directory count as having stayed behind.
  mutating func standing(
    of item: DirectoryEntry, among namesakes: [TrashName]? = nil, _ edit: inout Edit
  ) async throws(FilesystemError) -> TrashStanding {
    guard item.type == .file, let name = TrashName(of: item), name.kind != .removed else { return .removed }
    if self.unreadFiles[name.original] == nil {
      let items = namesakes ?? TrashEntries.trashNames(of: name.original, in: self.directory, edit) ?? []
      self.unreadFiles[name.original] = items.filter { $0.kind != .version }.compactMap(\.encodedName) + [name.original]
    }
    while self.filesByVersion[name] == nil, let next = self.unreadFiles[name.original]?.popLast() {
      guard TrashName(next).flatMap({ self.filesByVersion[$0] }) == nil,
        let file = try await edit.entry(next, in: self.directory), file.type == .file,
        try await edit.intactDraft(file.fileID) != nil
      else { continue }
      let versions = try await FileHistory(of: file, in: self.directory, &edit).versions
      self.filesByVersion.merge(versions.map { ($0.name, file) }) { first, _ in first }
    }
    return self.filesByVersion[name].map { .version(of: $0) } ?? (name.kind == nil ? .removed : .stayedBehind)
  }
}
