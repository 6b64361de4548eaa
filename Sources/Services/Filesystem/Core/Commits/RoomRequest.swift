// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// Says which items in the trash a change may displace if it does not fit.
struct RoomRequest: Sendable {
  enum Reach: CaseIterable, Hashable, Sendable {
    case nothing
    /// For an upload of unknown length, which may be refused in the end.
    case ownItems
    /// For all writes that name no other reach. A write in place may be one of many, of which a later one is refused.
    case deletableItems
    /// For a complete change of known size, which displaces nothing unless it then fits.
    case allItems

    /// The only rule for which items a write may displace. Of those, the oldest goes first.
    func includes(_ item: ItemFacts) -> Bool {
      switch self {
      case .nothing: false
      case .ownItems: item.isOwn
      case .deletableItems: item.isOwn || item.isDeletable && !item.isLastVersionOfWrittenFile
      case .allItems: true
      }
    }
  }

  /// How an item in the trash relates to a write.
  struct ItemFacts: Sendable {
    /// Whether the writer owns the item, and all files in it.
    let isOwn: Bool
    /// Whether the writer could delete the item by hand.
    let isDeletable: Bool
    /// Whether the item is its owner's newest version of the file that is being written.
    var isLastVersionOfWrittenFile: Bool = false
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
