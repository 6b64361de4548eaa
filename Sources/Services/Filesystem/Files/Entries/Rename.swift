// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// The two ends of a rename, as the lookup found them, and its options.
struct Rename: Sendable {
  let from: InodeState
  let fromName: PathComponent
  let to: InodeState
  let toName: PathComponent
  let noReplace: Bool
  var exchanges = false
  /// The directories from the home to the old parent, and in `targetAncestors` to the new one.
  let sourceAncestors: [FileID]
  let targetAncestors: [FileID]
  /// Whether to allow a directory whose key gives more principals access to the file.
  var acceptsReaders = false
  /// The access rules that a file takes over from the file that it replaces.
  var inheritance: ReplacedFileInheritance?
  /// Whether the caller may pass all directories on the way to the old parent, and in `targetAccess` to the new
  /// one.
  let sourceAccess: PathAccess
  let targetAccess: PathAccess
  /// The new parent's own name when the path was looked up.
  var targetParentName: FoundDirectoryName?
  /// The directories in the trash that contain the old name, each with its parent.
  var trashedDirectories: [(parent: InodeState, directory: InodeState)] = []
  /// Whether the lookup found no file with the new name. If a file has taken it since then, the path must be resolved
  /// again, because that file may belong in the trash.
  var expectsFreeName = false
  /// The old path, if it names an item in the trash.
  var placeInTrash: ResolvedPath?
  /// The file that the lookup found with the new name. Only its contents were checked for a move to the trash.
  var checkedTarget: FileID?

  /// For an exchange: the rename of the other file, in the opposite direction.
  var reversed: Rename {
    Rename(
      from: self.to, fromName: self.toName, to: self.from, toName: self.fromName, noReplace: self.noReplace,
      exchanges: self.exchanges, sourceAncestors: self.targetAncestors, targetAncestors: self.sourceAncestors,
      acceptsReaders: self.acceptsReaders, inheritance: self.inheritance, sourceAccess: self.targetAccess,
      targetAccess: self.sourceAccess)
  }

  /// Adds and returns an entry in the new directory. The caller must remove the old entry.
  func insertMoved(
    _ entry: DirectoryEntry, as name: PathComponent, _ edit: inout Edit
  ) async throws(FilesystemError) -> DirectoryEntry {
    guard try await !edit.attributes(of: entry.fileID).isHeld else { throw .isHeld }
    var entry = entry
    entry.name = name
    if self.from.fileID != self.to.fileID {
      // Principals with a readcap for a former directory of the inode may also have the inode's key.
      let wasExposed = entry.isCompromised(in: try edit.originalRecord(of: self.from).content.part.keyEpoch)
      if try await KeyReaders.losesKeyHolders(from: self.sourceAncestors, to: self.targetAncestors, &edit) || wasExposed
      {
        try await RemainingNames(lost: entry, directory: self.from, core: edit.filesystem).markIfCompromised(&edit)
        entry.isMarkedCompromised = true
      }
      entry.safeInDirectoryEpoch = try edit.originalRecord(of: self.to).content.part.keyEpoch
    }
    try await edit.insertUnchecked(entry, in: self.to)
    try await edit.changeParent(entry.fileID, from: self.from.fileID, to: self.to.fileID)
    return entry
  }
}

extension Rename {
  /// A rename within one directory, to a free name.
  init(_ name: PathComponent, to newName: PathComponent, in directory: InodeState) {
    self.init(
      from: directory, fromName: name, to: directory, toName: newName, noReplace: true, sourceAncestors: [],
      targetAncestors: [], sourceAccess: .belowClosedDirectory, targetAccess: .belowClosedDirectory)
  }
}
