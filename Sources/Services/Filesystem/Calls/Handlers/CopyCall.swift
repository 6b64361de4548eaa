// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Inodes
internal import SwiftProtobuf
internal import Transport
internal import Trust

/// One `Copy` call: reads as `Read` does, and writes as `Write` does. The copy has its own key, so each byte is opened
/// and sealed again.
struct CopyCall: Sendable {
  private let handler: FilesystemServiceHandler
  private let request: Blocktree_V1_CopyRequest
  private let source: Blocktree_V1_ReadRequest
  /// Covers the source's name instead of its content, so that a retry is recognized without reading.
  private let checksum: ContentChecksum
  private let operation: OperationContext

  private var core: Filesystem { self.handler.filesystem }

  init(
    _ handler: FilesystemServiceHandler, _ request: Blocktree_V1_CopyRequest, by caller: CallerIdentity,
    droppable: DroppableChange? = nil
  ) throws(FilesystemError) {
    guard request.hasHeader else { throw .invalid(field: "header") }
    try request.header.requireWholeFile()
    guard request.sourceToken.utf8.count <= ContentToken.textByteCountMax else { throw .invalid(field: "source_token") }
    var checksum: ContentChecksum = ContentChecksum()
    for part in [try TreePath(request: request.source).bytes, Array(request.sourceToken.utf8)] {
      // No write can have so many zeros.
      part.withUnsafeBytes { checksum.append($0, zeros: .max) }
    }
    (self.handler, self.request, self.checksum) = (handler, request, checksum)
    self.source = .with { $0.path = request.source }
    self.operation = try OperationContext(caller, request.header, content: checksum, droppable: droppable)
  }

  /// - Parameter report: gets the position in the source, and ends the copy by throwing.
  func run(report: (UInt64) async throws -> Void) async throws -> FileInfo {
    let header: Blocktree_V1_WriteHeader = self.request.header
    var upload: Upload
    do throws(FilesystemError) {
      upload = try await self.handler.parts.uploads.beginStream(header, self.operation)
    } catch {
      return try await RepeatedOperation(self.operation, at: FileReference(header), in: self.core).answer(
        insteadOf: error)
    }
    if let earlier = try await upload.resultOfEarlierAttempt(size: 0) { return earlier }
    let reader: FileReader = try await self.openSource()
    guard reader.info.fileID.generation == upload.fileID.generation else { throw FilesystemError.crossGeneration }
    upload.announcedByteCount = reader.info.size - min(reader.info.holeBytes, reader.info.size)
    if header.mode == 0, !header.hasExactMode, !header.hasPrepared { upload.copiedAccess = CopiedAccess(reader.info) }
    // The source can be an item in the trash.
    upload.request.protectedFile = reader.info.fileID
    // A retry begins anew. The pieces of a failed node would fill its quota, or make it displace the trash.
    if reader.info.size > UInt64(BulkPlan.pieceByteCountMax) {
      await PendingCollector(core: self.core).removeEarlierAttempts(of: self.operation)
    }
    do {
      try await self.transfer(reader, to: &upload, report)
      let info: FileInfo = try await upload.finish(header, self.checksum)
      // Another attempt has completed the operation meanwhile.
      if info.fileID != upload.fileID { await upload.abandon() }
      return info
    } catch {
      await upload.abandon()
      throw error
    }
  }

  private func openSource() async throws(FilesystemError) -> FileReader {
    let reader: FileReader
    do throws(FilesystemError) {
      reader = try await self.core.role.confirmingReads { () async throws(FilesystemError) in
        try await self.handler.reader(self.source, self.operation.caller)
      }
    } catch {
      // The client would take a redirect as one for the copy's path.
      if case .redirected = error { throw .crossGeneration }
      throw error
    }
    guard ["", reader.info.contentToken.description].contains(self.request.sourceToken) else { throw .fileChanged }
    return reader
  }

  private func transfer(_ reader: FileReader, to upload: inout Upload, _ report: (UInt64) async throws -> Void)
    async throws
  {
    var (reader, offset): (FileReader, UInt64) = (reader, 0)
    var permission: LongReadPermission = LongReadPermission(
      self.handler, self.source, self.operation.caller, checkedAt: self.core.now())
    while offset < reader.info.size {
      let extent: FileContentIO.DataOrHoleExtent = try await reader.dataOrHoleExtent(at: offset)
      repeat {
        if extent.isHole {
          try await upload.append(zeros: extent.end - offset)
          offset = extent.end
        } else {
          let bytes: [UInt8] = try await reader.read(offset: offset, count: Int(clamping: extent.end - offset))
          try await upload.receive(bytes)
          offset += UInt64(bytes.count)
        }
        try await permission.checkIfDue(reader)
        try await report(offset)
        // Small extents never leave the event loop.
        await LongWork.pauseIfNeeded()
      } while offset < extent.end
    }
  }
}
