// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// A copy for the trash, written as an upload without a name.
struct UploadedCopy: TrashCopy {
  let original: FileID
  let contentVersion: Version
  private let author: TreePath?
  private let upload: Upload
  private let content: FileContentIO.ChangedContent

  static func make(
    of entry: DirectoryEntry, in directory: InodeState, room: RoomRequest, replacesContent: Bool, _ trash: Trash,
    _ request: OperationContext
  ) async throws(FilesystemError) -> UploadedCopy {
    let (filesystem, uploads) = (trash.filesystem, Uploads(core: trash.filesystem, trash: trash))
    let state = try await filesystem.state(of: entry)
    guard let known = try await filesystem.newestVersion(state),
      var reader = try await FileReader.pinning(known, state, in: filesystem),
      var upload = try await uploads.beginNamelessUpload(like: entry.name, in: directory, request)
    else { throw .keyOutdated(entry.fileID) }
    upload.modificationTime = reader.info.modified
    upload.announcedByteCount = reader.info.size - min(reader.info.holeBytes, reader.info.size)
    upload.pieceOwner = known.record.attributes.part.rules.owner
    upload.roomRequest = room
    if replacesContent { upload.pieceOwner = filesystem.identity.path }
    do throws(FilesystemError) {
      var offset: UInt64 = 0
      while offset < reader.info.size {
        let extent: FileContentIO.DataOrHoleExtent = try await reader.dataOrHoleExtent(at: offset)
        if extent.isHole {
          try await upload.append(zeros: extent.end - offset)
          offset = extent.end
          continue
        }
        let bytes: [UInt8] = try await reader.read(offset: offset, count: Int(clamping: extent.end - offset))
        guard !bytes.isEmpty else { throw .contended }
        try await upload.append(bytes)
        offset += UInt64(bytes.count)
      }
      // In a directory's quota, the copy must fit beside the file. Otherwise it would take the new content's space.
      let content = try await upload.completeContentForSharedCommit(storesAll: replacesContent)
      return UploadedCopy(
        original: entry.fileID, contentVersion: known.record.content.part.plainVersion,
        author: known.record.content.part.actingFor, upload: upload, content: content)
    } catch {
      await upload.abandon()
      throw error.isConflict ? .keyOutdated(entry.fileID) : error
    }
  }

  func insert(
    as name: TrashName, copying entry: DirectoryEntry, _ edit: inout Edit
  ) async throws(FilesystemError) -> DirectoryEntry {
    let component = try await TrashEntries.requireFree(name, in: self.upload.parent, &edit)
    let rules = try await edit.attributes(of: entry.fileID).rules
    let values = try await UploadNaming.preservedExtendedAttributes(of: entry, &edit)
    let copy: DirectoryEntry = try await UploadNaming.insertUploadedFile(
      self.upload, as: component, nameEnd: name.nameEnd, change: self.content, rules, values, &edit)
    // Thinning depends on who wrote the content, not on who caused the copy.
    var draft: Edit.RecordDraft = try await edit.draft(copy.fileID)
    draft.content?.actingFor = self.author
    edit.put(draft)
    return copy
  }

  func deleteUnlessNamed() async { await self.upload.abandon() }
}
