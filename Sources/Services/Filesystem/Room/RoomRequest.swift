// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// Says which items in the trash a change may displace if it does not fit.
struct RoomRequest: Sendable {
  enum Reach: Hashable, Sendable {
    case nothing
    /// For a part of a write of unknown length, which may be refused in the end.
    case ownItems
    case allItems
  }

  /// The upload that a change is part of.
  struct UploadPart: Sendable {
    let file: FileID
    let directory: InodeState
    /// The name whose file the upload replaces; nil if it replaces none.
    let replacedName: PathComponent?
    /// Bytes that later commits will add, as far as they are known.
    let remainingByteCount: UInt64
    /// Whether the upload fails if the replaced file cannot be kept.
    let mustKeepReplacedFile: Bool
  }

  /// The principal whose items go first.
  let writer: TreePath?
  var reach: Reach
  /// Inodes that must stay, together with removed directories that contain them.
  var protectedFiles: Set<FileID> = []
  var upload: UploadPart?
}

extension RoomRequest {
  /// The request for a commit of an upload.
  ///
  /// - Parameters:
  ///   - content: the content after the commit.
  ///   - isLast: whether the commit gives the file its name.
  init(_ upload: Filesystem.Upload, storing content: ContentPart, isLast: Bool) {
    let sectorSize = UInt64(content.sectorSize)
    let stored: UInt64 = content.sectorCount - min(content.knownHoleSectorCount, content.sectorCount)
    let announced: UInt64? = upload.announcedByteCount.map { byteCount in
      TreeShape.sectorCount(byteCount: min(byteCount, TreeShape.fileByteCountMax), sectorSize: content.sectorSize)
    }
    // After more data than announced, the length is unknown again.
    let remaining: UInt64? = announced.flatMap { $0 >= stored ? ($0 - stored) * sectorSize : nil }
    self.init(
      writer: upload.request.caller.path, reach: remaining == nil || upload.isOptionalOwnItem ? .ownItems : .allItems)
    self.protectedFiles = [upload.parent.fileID]
    if let file = upload.request.protectedFile { self.protectedFiles.insert(file) }
    let (keepsVersion, isRequired) = (upload.displacement.mayKeepFile, upload.request.defaultSecondsInTrash > 0)
    self.upload = UploadPart(
      file: upload.fileID, directory: upload.parent, replacedName: upload.mustBeNew ? nil : upload.name,
      remainingByteCount: isLast ? 0 : remaining ?? 0, mustKeepReplacedFile: keepsVersion && isRequired)
  }
}
