// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import Inodes
internal import Transport
internal import Trust

extension Uploads {
  /// Stores the whole file of a `Write` call.
  ///
  /// - Parameter checkCaller: runs first. A short file shares the confirmation of its reads.
  func write(
    _ messages: inout WriteMessages, _ request: OperationContext,
    checkCaller: () async throws -> Void
  ) async throws -> FileInfo {
    guard messages.hasEndMessage, self.core.role.stores(self.core.sectors.generation) else {
      try await checkCaller()
      return try await self.receive(&messages, request)
    }
    _ = try await messages.next()
    // A single message can be handled again. So its commit can confirm its reads, which saves a round trip for each.
    return try await self.core.role.confirmingReads {
      try await checkCaller()
      return try await self.receive(&messages, request)
    }
  }

  private func receive(_ messages: inout WriteMessages, _ request: OperationContext) async throws
    -> FileInfo
  {
    let first: Blocktree_V1_WriteRequest = messages.first
    var upload: Upload
    do throws(FilesystemError) {
      upload = try await self.beginStream(first.header, request)
    } catch {
      return try await self.answer(to: first.header, request, insteadOf: error) {
        while try await messages.next() != nil {}
        return messages.validator
      }
    }
    if messages.hasEndMessage { upload.announceSize(ofOnly: first) }
    do {
      try await upload.receive(first.data, zeros: first.zeros)
      while let message = try await messages.next() { try await upload.receive(message.data, zeros: message.zeros) }
      return try await upload.finish(first.header, messages.checksum)
    } catch {
      await upload.abandon()
      throw error
    }
  }

  /// Throws `refusal`, unless the stream is the retry of a write that was applied.
  ///
  /// - Parameter readToEnd: receives the data, which tells a retry from another request with the same id.
  func answer(
    to header: Blocktree_V1_WriteHeader, _ request: OperationContext, insteadOf refusal: FilesystemError,
    readToEnd: () async throws -> WriteValidator
  ) async throws -> FileInfo {
    guard refusal.dependsOnPath,
      try await self.core.results.find(request.identifiedOperation, at: FileReference(header)) != nil
    else { throw refusal }
    let content: WriteValidator = try await readToEnd()
    let complete: OperationContext = try OperationContext(request.caller, header, content: content.checksum)
    return try await RepeatedOperation(complete, at: FileReference(header), size: content.byteCount, in: self.core)
      .answer(insteadOf: refusal)
  }

  /// Begins the upload of a stream.
  func beginStream(
    _ header: Blocktree_V1_WriteHeader, _ request: OperationContext
  ) async throws(FilesystemError) -> Upload {
    let upload: Upload = try await self.core.confirmingStep { () async throws(FilesystemError) in
      try await self.beginUpload(header: header, request)
    }
    // A client that sent an operation id can resend the stream, so redirect it to the leader to save a hop.
    if !Call.current.waitsForLeader, header.hasOperation { try await self.core.role.refuseIfFollowing() }
    return upload
  }

  /// Begins the upload that a header describes. All modes for whole files differ only in these conditions.
  func beginUpload(header: Blocktree_V1_WriteHeader, _ request: OperationContext) async throws(FilesystemError)
    -> Upload
  {
    let modified: FileTime? = try header.requestedModificationTime
    var upload: Upload = try await self.beginUpload(
      WriteTarget(header).fileReference, mode: header.requestedMode, unix: header.requestedUnix,
      mustBeNew: header.mustBeNew, takesName: header.replacesSymbolicLink, replaced: header.expectedFile, request)
    upload.modificationTime = modified
    if header.hasAnnouncedByteCount { upload.announcedByteCount = header.announcedByteCount }
    return upload
  }
}

extension ContentMessage {
  /// Whether this first message begins a new upload of a whole file, and further messages may follow.
  var beginsLongUpload: Bool {
    !self.hasTotalByteCount && !self.isWholeWrite && !self.resumesUpload && self.header.writesWholeFile
  }
}

extension Blocktree_V1_WriteHeader {
  func requireWholeFile() throws(FilesystemError) {
    guard self.writesWholeFile else { throw .invalid(field: "write_mode") }
    guard !self.hasAttributes else { throw .invalid(field: "attributes") }
    do throws(WriteFault) { try self.requireFieldsOfMode() } catch { throw FilesystemError(error) }
  }
}

extension Upload {
  /// Announces the size of a message that is the whole file, unless its header has announced less.
  mutating func announceSize(ofOnly message: some ContentMessage) {
    // The zeros can end within a sector, which is stored then.
    let size: UInt64 = UInt64(message.data.count) + min(message.zeros, UInt64(self.change.content.sectorSize))
    self.announcedByteCount = min(self.announcedByteCount ?? size, size)
  }

  /// Finishes the upload of a stream.
  mutating func finish(
    _ header: Blocktree_V1_WriteHeader, _ checksum: ContentChecksum
  ) async throws -> FileInfo {
    let protectedFile: FileID? = self.request.protectedFile
    self.request = try OperationContext(
      self.request.caller, header, content: checksum, droppable: self.request.droppable)
    self.request.protectedFile = protectedFile
    // After an election, the client sends a short file to the new leader. Commits from here would keep losing against
    // the writes that the leader performs in the same directory.
    let isSentAgain: Bool = !Call.current.waitsForLeader && header.hasOperation && !self.hasSealedPiece
    return try await Call.step(forwarding: isSentAgain ? .never : nil) { () async throws(FilesystemError) in
      try await self.finish(modified: self.modificationTime)
    }
  }
}

/// The messages of a `Write` or `Upload` call. A new upload of a whole file may wait for its turn.
///
/// The handler must call ``end()``.
struct PacedUpload<Message: ContentMessage & Sendable>: AsyncSequence, Sendable {
  struct AsyncIterator: AsyncIteratorProtocol {
    fileprivate var turn: UploadTurn
    fileprivate var messages: RPCAsyncSequence<Message, any Error>.AsyncIterator

    mutating func next() async throws -> Message? { try await self.next(isolation: nil) }

    mutating func next(isolation actor: isolated (any Actor)?) async throws(any Error) -> Message? {
      var turn: UploadTurn = self.turn
      defer { self.turn = turn }
      return try await turn.next(mayWait: { $0.beginsLongUpload }) { try await self.messages.next(isolation: actor) }
    }
  }

  private let request: RPCAsyncSequence<Message, any Error>
  private let turn: UploadTurn

  init(_ request: RPCAsyncSequence<Message, any Error>, _ context: ServerContext, _ starts: UploadStarts) {
    // The upload of an anonymous caller is refused at once.
    (self.request, self.turn) = (request, UploadTurn(context, of: context.caller.credential?.path, in: starts))
  }

  var messages: RPCAsyncSequence<Message, any Error> { RPCAsyncSequence(wrapping: self) }

  func makeAsyncIterator() -> AsyncIterator {
    AsyncIterator(turn: self.turn, messages: self.request.makeAsyncIterator())
  }

  func end() { self.turn.end() }
}
