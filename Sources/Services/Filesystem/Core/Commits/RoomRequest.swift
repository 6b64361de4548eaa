// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// Says which items in the trash a change may displace if it does not fit.
struct RoomRequest: Sendable {
  enum Reach: Hashable, Sendable {
    case nothing
    /// For an upload of unknown length, which may be refused in the end.
    case ownItems
    /// For a write to an open file or in place. Its length is unknown, too, but a mount has no other way to write.
    case expendableItems
    case allItems
  }

  /// The upload that a change is part of.
  struct UploadPart: Sendable {
    let file: FileID
    let directory: InodeState
    let name: PathComponent
    /// Whether the upload gets the owner of a file that it replaces.
    let inheritsOwner: Bool
    /// Bytes that later commits will add, as far as they are known.
    let remainingByteCount: UInt64
    /// Whether the upload fails if the replaced file cannot be kept.
    let mustKeepReplacedFile: Bool

    func replacedFile(in core: Filesystem) async throws(FilesystemError) -> InodeRecord? {
      guard let entry = try await core.newestEntry(self.name, in: self.directory)?.entry, entry.type == .file else {
        return nil
      }
      return try await core.newestRecord(entry.fileID)
    }
  }

  /// The principal whose items go first.
  let writer: TreePath?
  var reach: Reach
  /// Whether the change is retried in a smaller form if it does not fit, so that no write fails.
  var isOptional: Bool = false
  /// Inodes that must stay, together with removed directories that contain them.
  var protectedFiles: Set<FileID> = []
  var upload: UploadPart?

  /// The request for a commit that contains two changes. If it does not fit, they are retried one by one.
  func shared(with other: RoomRequest) -> RoomRequest {
    RoomRequest(
      writer: self.writer, reach: self.writer == other.writer && self.reach == other.reach ? self.reach : .nothing,
      isOptional: true, protectedFiles: self.protectedFiles.union(other.protectedFiles))
  }
}
