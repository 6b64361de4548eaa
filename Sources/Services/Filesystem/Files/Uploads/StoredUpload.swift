// SPDX-License-Identifier: Apache-2.0

internal import Inodes

/// The inode of a resumable upload, which passes from one call to the next.
///
/// A call takes it over by changing its mark. Each commit of an upload requires the record before it, so earlier calls
/// can commit nothing after that, at any process. The version of the mark identifies the call that has the inode.
struct StoredUpload: Sendable {
  let core: Filesystem
  let claim: ResumeToken.Claim
  let uploader: ResumeToken.Uploader

  /// Returns the new record; nil if the upload is complete or gone, or does not contain the token's position.
  func takeOver(with token: ResumeToken, in directory: FileID) async throws(FilesystemError) -> InodeRecord? {
    try await Retry.onConflict { () async throws(FilesystemError) -> InodeRecord?? in
      guard let record = try await self.record(), record.resumableUploadMark?.directory == directory,
        case let content = record.content.part, content.keyEpoch == token.key.epoch, content.size >= token.byteCount,
        content.size.isMultiple(of: UInt64(content.sectorSize))
      else { return .some(nil) }
      guard let taken = try await self.mark(record, isWaiting: false) else { return nil }
      return taken
    }
  }

  /// Whether this operation has given the file its name.
  func wasCompleted(by request: OperationContext) async throws(FilesystemError) -> Bool {
    guard
      try await self.core.results.find(request.identifiedOperation, in: self.core.sectors.generation) == self.claim.file
    else { return false }
    guard let record = try await self.core.newestRecord(self.claim.file) else { return true }
    return self.claim == ResumeToken.Claim(record.content.part, by: self.uploader)
  }

  /// Marks the upload as idle, unless another call has taken it over.
  func leaveWaiting(markVersion: Version) async throws(FilesystemError) {
    try await self.change(markVersion: markVersion) { record async throws(FilesystemError) in
      try await self.mark(record, isWaiting: true) != nil
    }
  }

  /// - Parameter markVersion: nil to delete the upload whichever call has it.
  func delete(markVersion: Version?) async throws(FilesystemError) {
    try await self.change(markVersion: markVersion) { record async throws(FilesystemError) in
      try await PendingCollector(core: self.core).removeNameless(record)
    }
  }

  /// - Parameter commit: returns false after a conflict.
  private func change(
    markVersion: Version?, _ commit: (InodeRecord) async throws(FilesystemError) -> Bool
  ) async throws(FilesystemError) {
    try await Retry.onConflict { () async throws(FilesystemError) -> Void? in
      guard let record = try await self.record(), markVersion == nil || markVersion == record.links.part.version else {
        return ()
      }
      return try await commit(record) ? () : nil
    }
  }

  private func record() async throws(FilesystemError) -> InodeRecord? {
    guard let record = try await self.core.newestRecord(self.claim.file),
      self.claim.isForUpload(record, by: self.uploader)
    else { return nil }
    try await self.core.verify(record)
    return record
  }

  private func mark(_ record: InodeRecord, isWaiting: Bool) async throws(FilesystemError) -> InodeRecord? {
    var edit: Edit = Edit(self.core, caller: self.uploader.caller)
    var links: LinksPart = record.links.part
    links.pending?.since = edit.time
    links.pending?.isWaiting = isWaiting
    edit.put(Edit.RecordDraft(record).changing(links, actingFor: edit.actingFor))
    edit.roomRequest = RoomRequest(writer: nil, reach: .nothing)
    return try await self.core.commit(&edit)?[record.fileID]
  }
}
