// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import Inodes
internal import Sectors
internal import SwiftProtobuf
internal import Trust

extension FilesystemServiceHandler {
  func upload(
    _ request: RPCAsyncSequence<Blocktree_V1_UploadRequest, any Error>,
    _ response: RPCWriter<Blocktree_V1_UploadResponse>, _ invocation: Invocation
  ) async throws {
    try await self.upload(request, by: ResumeToken.Uploader(invocation), droppable: invocation.droppable) {
      // An error here would cancel the receiving task, which may be committing a batch for other callers. That task
      // notices a broken stream itself.
      try? await response.write($0)
    }
  }

  func upload(
    _ request: RPCAsyncSequence<Blocktree_V1_UploadRequest, any Error>, by uploader: ResumeToken.Uploader,
    droppable: DroppableChange? = nil, respond: @escaping @Sendable (Blocktree_V1_UploadResponse) async throws -> Void
  ) async throws {
    let (calls, begun) = AsyncStream.makeStream(of: (UploadProgress, ResumeToken.Cipher).self)
    // A failed piece must end the call even while the client sends nothing, because it may wait for a confirmation.
    let info: FileInfo? = try await withThrowingTaskGroup(of: FileInfo?.self) { group in
      group.addTask {
        defer { begun.finish() }
        return try await self.receiveUpload(request, by: uploader, droppable) {
          begun.yield(($0.progress, $0.cipher))
        }
      }
      group.addTask {
        for await (progress, cipher) in calls {
          for try await report in progress.reports {
            try await respond(
              .with {
                $0.resumeToken = try cipher.seal(report.token)
                ($0.storedByteCount, $0.receivedByteCount) = (report.token.byteCount, report.receivedByteCount)
              })
          }
        }
        return nil
      }
      do { return try await group.reduce(nil) { $0 ?? $1 } } catch let error as FilesystemError where error.isConflict {
        // Another call has taken over the inode, or it was deleted. The client's next call finds out which.
        throw FilesystemError.contended
      }
    }
    if let info { try await respond(.with { $0.info = info.message }) }
  }

  private func receiveUpload(
    _ request: RPCAsyncSequence<Blocktree_V1_UploadRequest, any Error>, by uploader: ResumeToken.Uploader,
    _ droppable: DroppableChange?,
    didBegin: (UploadCall) -> Void
  ) async throws -> FileInfo {
    var messages: RPCAsyncSequence<Blocktree_V1_UploadRequest, any Error>.AsyncIterator = request.makeAsyncIterator()
    guard let first = try await messages.next(isolation: #isolation), first.hasHeader else {
      throw FilesystemError.invalid(field: "header")
    }
    let header: Blocktree_V1_WriteHeader = first.header
    try header.requireWholeFile()
    guard header.hasOperation else { throw FilesystemError.invalid(field: "operation") }
    let asked: OperationContext = try OperationContext(uploader.caller, header, content: nil, droppable: droppable)
    var call: UploadCall
    do throws(FilesystemError) {
      var upload: Upload = try await self.parts.uploads.beginStream(header, asked)
      if first.hasTotalByteCount, !first.resumesUpload { upload.announceSize(ofOnly: first) }
      call = try await UploadCall(upload, first, by: uploader)
    } catch {
      // The final answer may have been lost before the directory was renamed, or got another key.
      guard !first.resumeToken.isEmpty else {
        return try await self.parts.uploads.answer(to: header, asked, insteadOf: error) {
          var validator: WriteValidator = WriteValidator(header)
          try validator.accept(first)
          while let message = try await messages.next(isolation: #isolation) { try validator.accept(message) }
          guard validator.hasEndMessage else { throw FilesystemError.uploadIncomplete }
          return validator
        }
      }
      guard error.dependsOnPath || error == .uploadGone, let claim = try? ResumeToken.Claim(token: first.resumeToken),
        try await StoredUpload(core: self.filesystem, claim: claim, uploader: uploader).wasCompleted(by: asked)
      else { throw error }
      return try await RepeatedOperation(asked, at: FileReference(header), in: self.filesystem).describe(claim.file)
    }
    didBegin(call)
    defer { call.progress.end() }
    do {
      try await call.receive(first)
      while let message = try await messages.next(isolation: #isolation) { try await call.receive(message) }
      try Task.checkCancellation()
      return try await call.finish()
    } catch {
      // A broken stream cancels this task. That causes errors, which say nothing about the upload.
      let failure: FilesystemError? = Task.isCancelled ? nil : error as? FilesystemError
      await Task { [call] in await call.end(after: failure) }.value
      throw error
    }
  }

  func copy(
    _ request: Blocktree_V1_CopyRequest, _ response: RPCWriter<Blocktree_V1_CopyResponse>, _ invocation: Invocation,
    _ context: ServerContext
  ) async throws {
    let call: CopyCall = try CopyCall(self, request, by: invocation.caller, droppable: invocation.droppable)
    let info: FileInfo = try await call.run { position in
      // The deadline has passed, or this node is stopping.
      if context.cancellation.isCancelled { throw FilesystemError.sector(.notServing) }
      try await response.write(.with { $0.copiedByteCount = position })
    }
    try await response.write(.with { $0.info = info.message })
  }

  func cancelUpload(_ request: Blocktree_V1_CancelUploadRequest, _ invocation: Invocation)
    async throws(FilesystemError) -> Blocktree_V1_CancelUploadResponse
  {
    try await self.deleteUpload(request, by: ResumeToken.Uploader(invocation))
    return Blocktree_V1_CancelUploadResponse()
  }

  func deleteUpload(_ request: Blocktree_V1_CancelUploadRequest, by uploader: ResumeToken.Uploader)
    async throws(FilesystemError)
  {
    let claim: ResumeToken.Claim = try ResumeToken.Claim(token: request.resumeToken)
    if claim.file.generation != self.filesystem.sectors.generation {
      // This redirects the client, or finds the cluster that stores the pieces.
      let parent: InodeState = try await self.filesystem.retryingOutdatedKeys { () async throws(FilesystemError) in
        try await self.filesystem.resolveParentAndName(
          TreePath(request: request.path), for: uploader.caller, follow: true
        ).parent
      }
      guard try await self.filesystem.volumeForChildrenIfPresent(of: parent)?.generation == claim.file.generation else {
        return
      }
    }
    try await StoredUpload(core: self.filesystem, claim: claim, uploader: uploader).delete(markVersion: nil)
  }
}

extension ResumeToken.Uploader {
  fileprivate init(_ invocation: Invocation) throws(FilesystemError) {
    guard let credential = invocation.credential else { throw .permissionDenied }
    self.init(caller: invocation.caller, keyID: credential.keyID)
  }
}
