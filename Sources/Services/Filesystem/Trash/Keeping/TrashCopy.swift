// SPDX-License-Identifier: Apache-2.0

internal import Inodes

/// A copy of a file's content that has no name yet. It goes to the trash in the commit that replaces the file, so a
/// refused operation leaves no version.
protocol TrashCopy: Sendable {
  var original: FileID { get }
  /// The version of the content that was copied.
  var contentVersion: Version { get }

  /// Copies a file. The caller must call ``deleteUnlessNamed()`` in the end.
  ///
  /// - Parameter replacesContent: whether the file is about to be emptied. Then the copy belongs to this node until
  ///   it has a name, so that the file's owner never pays twice.
  /// - Throws: `keyOutdated` if the file was removed meanwhile.
  static func make(
    of entry: DirectoryEntry, in directory: InodeState, room: RoomRequest, replacesContent: Bool, _ trash: Trash,
    _ request: OperationContext
  ) async throws(FilesystemError) -> Self

  /// Adds the copy to the directory, with the rules and extended attributes of the original.
  func insert(
    as name: TrashName, copying entry: DirectoryEntry, _ edit: inout Edit
  ) async throws(FilesystemError) -> DirectoryEntry

  func deleteUnlessNamed() async
}
