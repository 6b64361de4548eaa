// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import Foundation
package import GRPCCore
internal import Inodes
internal import Sectors
internal import SwiftProtobuf
internal import Transport
internal import Trust

extension FilesystemServiceHandler {
  package func upload(
    request: RPCAsyncSequence<Blocktree_V1_UploadRequest, any Error>, response: RPCWriter<Blocktree_V1_UploadResponse>,
    context: ServerContext
  ) async throws {
    let paced: PacedUpload<Blocktree_V1_UploadRequest> = PacedUpload(request, context, self.parts.uploadStarts)
    defer { paced.end() }
    try await self.performStreamedWrite(context) { caller in
      try await self.upload(
        paced.messages, by: .init(caller, context), isForLeader: self.isStreamForLeader,
        droppable: self.droppableChange(context)
      ) {
        // An error here would cancel the receiving task, which may be committing a batch for other callers. That task
        // notices a broken stream itself.
        try? await response.write($0)
      }
    }
  }

  func upload(
    _ request: RPCAsyncSequence<Blocktree_V1_UploadRequest, any Error>, by uploader: ResumeToken.Uploader,
    isForLeader: Bool, droppable: DroppableChange? = nil,
    respond: @escaping @Sendable (Blocktree_V1_UploadResponse) async throws -> Void
  ) async throws {
    let (calls, begun) = AsyncStream.makeStream(of: (UploadProgress, ResumeToken.Cipher).self)
    // A failed piece must end the call even while the client sends nothing, because it may wait for a confirmation.
    let info: FileInfo? = try await withThrowingTaskGroup(of: FileInfo?.self) { group in
      group.addTask {
        defer { begun.finish() }
        return try await self.receiveUpload(request, by: uploader, isForLeader: isForLeader, droppable) {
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
    isForLeader: Bool, _ droppable: DroppableChange?,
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
      var upload: Upload = try await self.parts.uploads.beginUpload(header, asked, isForLeader: isForLeader)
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
      return try await call.finish(isForLeader: isForLeader)
    } catch {
      // A broken stream cancels this task. That causes errors, which say nothing about the upload.
      let failure: FilesystemError? = Task.isCancelled ? nil : error as? FilesystemError
      await Task { [call] in await call.end(after: failure) }.value
      throw error
    }
  }

  package func copy(
    request: Blocktree_V1_CopyRequest, response: RPCWriter<Blocktree_V1_CopyResponse>, context: ServerContext
  ) async throws {
    let info: FileInfo = try await self.performStreamedWrite(context) { caller in
      let call: CopyCall = try CopyCall(self, request, by: caller, droppable: self.droppableChange(context))
      return try await call.run(isForLeader: self.isStreamForLeader) { position in
        // The deadline has passed, or this node is stopping.
        if context.cancellation.isCancelled { throw FilesystemError.sector(.notServing) }
        try await response.write(.with { $0.copiedByteCount = position })
      }
    }
    try await response.write(.with { $0.info = info.message })
  }

  package func cancelUpload(
    request: Blocktree_V1_CancelUploadRequest, context: ServerContext
  ) async throws -> Blocktree_V1_CancelUploadResponse {
    try await self.performStreamedWrite(context) { try await self.cancelUpload(request, by: .init($0, context)) }
    return .init()
  }

  func cancelUpload(_ request: Blocktree_V1_CancelUploadRequest, by uploader: ResumeToken.Uploader)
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
  fileprivate init(_ caller: CallerIdentity, _ context: ServerContext) throws(FilesystemError) {
    guard let credential = context.caller.credential else { throw .permissionDenied }
    self.init(caller: caller, keyID: credential.keyID)
  }
}
