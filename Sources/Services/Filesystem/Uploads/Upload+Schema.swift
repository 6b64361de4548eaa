// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Inodes

extension Uploads {
  /// Begins the upload of a stream.
  ///
  /// - Parameter isForLeader: whether the caller follows `NOT_LEADER`.
  func beginUpload(
    _ header: Blocktree_V1_WriteHeader, _ request: OperationContext, isForLeader: Bool
  ) async throws(FilesystemError) -> Upload {
    let modified: Int128? = try header.requestedModificationTime
    var upload: Upload = try await self.beginUpload(
      WriteTarget(header).fileReference, mode: header.requestedMode, unix: header.requestedUnix,
      mustBeNew: header.writeMode == .create, takesName: header.replacesSymbolicLink, replaced: header.expectedFile,
      request)
    upload.modificationTime = modified
    if header.hasAnnouncedByteCount { upload.announcedByteCount = header.announcedByteCount }
    // A client that sent an operation id can resend the stream, so redirect it to the leader to save a hop.
    if isForLeader, header.hasOperation { try await self.core.requireLeading() }
    return upload
  }
}

extension Upload {
  /// Finishes the upload of a stream.
  mutating func finish(
    _ header: Blocktree_V1_WriteHeader, _ checksum: ContentChecksum, isForLeader: Bool
  ) async throws -> FileInfo {
    self.request = try OperationContext(self.request.caller, header, content: checksum)
    // After an election, the client sends a short file to the new leader. Commits from here would keep losing against
    // the writes that the leader performs in the same directory.
    let isSentAgain: Bool = isForLeader && header.hasOperation && !self.hasSealedPiece
    return try await WriteForwardingVolume.$forwardsToLeader.withValue(
      WriteForwardingVolume.forwardsToLeader && !isSentAgain
    ) {
      try await RetryBudget.begin { () async throws(FilesystemError) in
        try await self.finish(modified: self.modificationTime)
      }
    }
  }
}
