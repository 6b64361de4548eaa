// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Foundation
internal import GRPCCore
internal import GRPCProtobuf
internal import Inodes
internal import Sectors

/// One call of a resumable upload. The caller must end it with ``finish()`` or ``end(after:)``.
struct UploadCall: Sendable {
  let progress: UploadProgress
  let cipher: ResumeToken.Cipher
  private var upload: Upload
  private let inode: StoredUpload
  private let markVersion: Version
  private var validator: WriteValidator
  private var position: ResumeToken
  private var overlap: StoredOverlap?
  /// Whether an earlier call has given the file its name. This call's data then only shows that it is a retry.
  private var wasCommitted: Bool = false

  /// - Parameter upload: a new upload for the header. With a token, it takes over the stored pieces.
  init(_ upload: Upload, _ first: Blocktree_V1_UploadRequest, by uploader: ResumeToken.Uploader)
    async throws(FilesystemError)
  {
    let core: Filesystem = upload.filesystem
    let volume: any Volume = try await core.volumes.volume(of: upload.fileID)
    let incarnation: UInt64
    do { incarnation = try await volume.incarnationNumber() } catch { throw .sector(error) }
    self.cipher = try ResumeToken.Cipher(upload, by: uploader)
    self.position = ResumeToken(
      claim: .init(upload.change.content, by: uploader), incarnation: incarnation, key: upload.key)
    var record: InodeRecord?
    if !first.resumeToken.isEmpty {
      let token: ResumeToken = try self.cipher.open(first.resumeToken)
      // An unknown incarnation is safe: a restored inode has a prefix of the same content.
      if token.claim.file.generation == volume.generation,
        token.incarnation == incarnation || min(token.incarnation, incarnation) == 0
      {
        record = try await StoredUpload(core: core, claim: token.claim, uploader: uploader)
          .takeOver(with: token, in: upload.parent.fileID)
      }
      if record == nil {
        self.wasCommitted = try await upload.uploads.wasAlreadyPerformed(upload.request, in: upload.parent)
      }
      if record != nil || self.wasCommitted {
        self.position = token
      } else if token.byteCount > 0 {
        throw .uploadGone
      }
    }
    self.inode = StoredUpload(core: core, claim: self.position.claim, uploader: uploader)
    self.markVersion = record?.links.part.version ?? 1
    self.validator = WriteValidator(first.header)
    (self.validator.byteCount, self.validator.checksum) = (self.position.byteCount, self.position.checksum)
    self.progress = UploadProgress(from: self.position)
    self.upload = upload
    self.upload.progress = self.progress
    if self.wasCommitted {
      self.upload.key = self.position.key
      self.progress.noteStored(byteCount: .max)
    } else if let record {
      try await self.upload.resume(record, key: self.position.key)
      self.overlap = StoredOverlap(of: record, after: self.position)
      self.progress.noteStored(byteCount: record.content.part.size)
    }
  }

  mutating func receive(_ message: Blocktree_V1_UploadRequest) async throws(FilesystemError) {
    guard message.hasHeader || message.resumeToken.isEmpty else { throw .invalid(field: "resume_token") }
    try self.validator.accept(message)
    guard max(message.zeros, self.validator.byteCount) <= TreeShape.fileByteCountMax else { throw .outOfRange }
    var (data, zeros): (Data, UInt64) = (message.data, message.zeros)
    let io: FileContentIO = self.inode.core.content
    try await self.overlap?.strip(&data, &zeros, io)
    if !self.wasCommitted { try await self.upload.receive(data, zeros: zeros) }
    self.position.key = self.upload.key
    (self.position.byteCount, self.position.checksum) = (self.validator.byteCount, self.validator.checksum)
    self.progress.noteReceived(dataByteCount: message.data.count, upTo: self.position, at: .now)
  }

  /// Gives the file its name, unless an earlier call has done so.
  mutating func finish() async throws -> FileInfo {
    guard self.validator.hasEndMessage else { throw FilesystemError.uploadIncomplete }
    guard self.overlap?.remainingByteCount ?? 0 == 0 else { throw FilesystemError.uploadGone }
    if self.wasCommitted { return try await self.earlierResult() }
    let info: FileInfo = try await self.upload.finish(
      self.validator.header, self.validator.checksum)
    // An earlier call whose token never reached the client has completed the operation with its own inode.
    if info.fileID != self.upload.fileID { try? await self.inode.delete(markVersion: self.markVersion) }
    return info
  }

  private mutating func earlierResult() async throws(FilesystemError) -> FileInfo {
    self.upload.request = try OperationContext(
      self.inode.uploader.caller, self.validator.header, content: self.validator.checksum)
    guard let info = try await self.upload.resultOfEarlierAttempt(size: self.validator.byteCount) else {
      throw .uploadGone
    }
    return info
  }

  /// Keeps the stored pieces if the client can continue them, and deletes them otherwise. Cleanup covers failures.
  ///
  /// - Parameter error: nil if the stream has broken.
  func end(after error: FilesystemError?) async {
    await self.upload.pipeline?.stop()
    if self.validator.hasEndMessage,
      self.inode.core.pendingCrossClusterInodes.removeInodeAwaitingName(self.upload.fileID) != nil
    {
      // The naming in another cluster has begun, and has replaced the upload's mark.
      await self.upload.abandon()
    } else if self.progress.confirmedByteCount > 0, (self.progress.failure ?? error)?.allowsResuming ?? true {
      try? await self.inode.leaveWaiting(markVersion: self.markVersion)
    } else if self.upload.pipeline != nil {
      try? await self.inode.delete(markVersion: self.markVersion)
    }
  }
}

extension FilesystemError {
  fileprivate var allowsResuming: Bool {
    switch self {
    // A broken stream can look like one that ends early.
    case .uploadIncomplete, .sector(.busy), .sector(.sessionUnknown), .sector(.operationTooOld): true
    default: self.isConflict || [.unavailable, .aborted].contains(self.status.code)
    }
  }
}

/// The bytes that an earlier call has stored beyond the client's token. The client sends them again, and they are
/// compared instead of written. So stored sectors never change, and all tokens of an upload stay valid.
struct StoredOverlap: Sendable {
  private let record: InodeRecord
  private let key: FileKey
  private var tree: IntegrityTree
  private var offset: UInt64

  /// - Parameter token: its position must be within the record's content.
  init(of record: InodeRecord, after token: ResumeToken) {
    (self.record, self.key, self.offset) = (record, token.key, token.byteCount)
    self.tree = IntegrityTree(record.content.part)
  }

  var remainingByteCount: UInt64 { self.record.content.part.size - self.offset }

  /// Removes the stored part from the next data and zeros. Throws `uploadGone` if that part differs.
  mutating func strip(_ data: inout Data, _ zeros: inout UInt64, _ io: FileContentIO) async throws(FilesystemError) {
    guard self.remainingByteCount > 0 else { return }
    let known: Data = data.prefix(Int(clamping: self.remainingByteCount))
    try await self.requireStored(known, io)
    data = data.dropFirst(known.count)
    let end: UInt64 = self.offset + min(zeros, self.remainingByteCount)
    zeros -= end - self.offset
    while self.offset < end {
      let extent: FileContentIO.DataOrHoleExtent = try await io.dataOrHoleExtent(
        at: self.offset, of: self.record.content.part, tree: &self.tree, version: self.record.version)
      let count: UInt64 = min(max(extent.end, self.offset + 1), end) - self.offset
      if extent.isHole {
        self.offset += count
      } else {
        try await self.requireStored(Data(count: min(Int(count), FileContentIO.chunkByteCount)), io)
      }
    }
  }

  private mutating func requireStored(_ data: Data, _ io: FileContentIO) async throws(FilesystemError) {
    if self.tree.loadedNodeCount > 64 { self.tree.forgetUnchangedNodes() }
    let end: UInt64 = self.offset + UInt64(data.count)
    let stored: [UInt8] = try await io.read(
      self.offset..<end, of: self.record.content.part, tree: &self.tree, key: self.key, version: self.record.version)
    guard Data(stored) == data else { throw .uploadGone }
    self.offset = end
  }
}
