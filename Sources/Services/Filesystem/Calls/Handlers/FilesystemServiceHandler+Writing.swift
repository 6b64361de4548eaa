// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import Inodes
internal import SwiftProtobuf
internal import Trust

extension FilesystemServiceHandler {
  func write(_ request: RPCAsyncSequence<Blocktree_V1_WriteRequest, any Error>, _ call: Invocation) async throws
    -> Blocktree_V1_WriteResponse
  {
    let caller: CallerIdentity = call.caller
    var iterator = request.makeAsyncIterator()
    var messages = try await WriteMessages(first: iterator.next(), rest: iterator)
    let first = messages.first
    let header = first.header
    let path = try WriteTarget(header)
    let attributes = try AttributeChange(header, of: path)
    let mode = try header.requestedMode
    _ = try header.expectedFile
    let asked = try OperationContext(caller, header, content: nil, droppable: call.droppable)
    if header.writesWholeFile {
      let info: FileInfo = try await self.parts.uploads.write(&messages, asked) {
        try await self.runner.confirmWriter(call)
      }
      return .with { $0.info = info.message }
    }
    try await self.runner.confirmWriter(call)
    let former: OperationID? = try header.precedingOperation
    let info: FileInfo
    if header.writeMode == .enlarge {
      while let message = try await messages.next() {
        guard message.data.isEmpty else { throw FilesystemError.invalid(field: "data") }
      }
      info = try await self.enlarge(path, first, OperationContext(caller, header, content: messages.checksum))
    } else if case .openFile(let file) = path, let operation = asked.operation {
      info = try await self.openFiles.delayingDependentWrites(operation, to: file, for: caller) {
        // Renew the lease with each message: a slow write can outlast the lease, and the client's other messages wait
        // behind it.
        let data = try await Self.collectWriteData(&messages) { self.openFiles.renewLease(file, for: caller) }
        return try await self.writeAtomically(
          data[...], to: path, at: header.writeMode == .append ? nil : header.offset, setting: attributes,
          after: former, OperationContext(caller, header, content: messages.checksum))
      }
    } else if header.hasOperation {
      // An operation id stands for one atomic step.
      guard messages.hasEndMessage else { throw FilesystemError.invalidWrite(.operationOfSeveralSteps) }
      _ = try await messages.next()
      info = try await self.runner.step { () async throws(FilesystemError) in
        try await self.writeInOneMessage(first, call)
      }
    } else {
      info = try await self.writeInPlace(
        first, &messages, header: header, mode: mode, path: path, setting: attributes, caller, asked.droppable)
    }
    return .with { $0.info = info.message }
  }

  /// Receives the data for one atomic write.
  ///
  /// - Parameter heard: called after each message.
  private static func collectWriteData(_ messages: inout WriteMessages, heard: () -> Void) async throws -> [UInt8] {
    let limit: Int = FileWrites.openFileWriteByteCountMax
    let expected: Int = Int(messages.first.header.stepByteCount)
    guard expected <= limit else { throw FilesystemError.tooLarge("data", limit: limit, found: expected) }
    var data: [UInt8] = []
    data.reserveCapacity(expected)
    data += messages.first.data
    while let message = try await messages.next() {
      data += message.data
      guard data.count <= limit else { throw FilesystemError.tooLarge("data", limit: limit, found: data.count) }
      heard()
    }
    return data
  }

  /// Writes in atomic steps. Combines small messages, so that each does not need its own commit. An append
  /// to a path creates a missing file.
  ///
  /// - Parameter attributes: attributes to set in the last step.
  private func writeInPlace(
    _ first: Blocktree_V1_WriteRequest,
    _ messages: inout WriteMessages,
    header: Blocktree_V1_WriteHeader, mode: Mode, path: WriteTarget, setting attributes: AttributeChange?,
    _ caller: CallerIdentity, _ droppable: DroppableChange?
  ) async throws -> FileInfo {
    /// Nil for the end of the file.
    var offset = header.writeMode == .append ? nil : header.offset
    var buffer = Array(first.data)
    var info: FileInfo?
    var attributes = attributes
    while true {
      let message = try await messages.next()
      if let message { buffer += message.data }
      while buffer.count >= FileWrites.writeByteCountMax
        || message == nil && (!buffer.isEmpty || info == nil || attributes != nil)
      {
        try Task.checkCancellation()
        let step = buffer.prefix(FileWrites.writeByteCountMax)
        // The last step is known only when the stream has ended, so it may have no data.
        let isLast = message == nil && step.count == buffer.count
        var request = OperationContext(caller: caller)
        request.droppable = droppable
        let (setting, file) = (isLast ? attributes : nil, offset == nil ? nil : info?.fileID)
        info = try await self.runner.step { () async throws(FilesystemError) -> FileInfo in
          if offset == nil, info == nil, case .path(let path) = path {
            return try await self.append(step, to: path, mode: mode, unix: header.requestedUnix, request)
          }
          // Another file may have taken the name since the first step. The rest would damage it.
          return try await self.writeAtomically(step, to: path, at: offset, setting: setting, in: file, request)
        }
        if isLast { attributes = nil }
        offset? += UInt64(step.count)
        buffer.removeFirst(step.count)
      }
      if message == nil, let info { return info }
    }
  }

  /// Performs a write of one message, in one atomic step.
  func writeInOneMessage(
    _ request: Blocktree_V1_WriteRequest, _ call: Invocation
  ) async throws(FilesystemError) -> FileInfo {
    let content = try WriteMessages(first: request, rest: nil).checksum
    let target: WriteTarget = try WriteTarget(request.header)
    let asked: OperationContext = try OperationContext(
      call.caller, request.header, content: content, droppable: call.droppable)
    do throws(FilesystemError) { return try await self.writeMessage(request, to: target, asked) } catch {
      guard case .path(let path) = target else { throw error }
      return try await RepeatedOperation(
        asked, at: path, size: UInt64(request.data.count) &+ request.zeros, in: self.filesystem
      )
      .answer(insteadOf: error)
    }
  }

  private func writeMessage(
    _ request: Blocktree_V1_WriteRequest, to path: WriteTarget, _ asked: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    let header = request.header
    let attributes = try AttributeChange(header, of: path)
    let mode = try header.requestedMode
    if header.writesWholeFile {
      var upload: Upload = try await self.parts.uploads.beginUpload(header: header, asked)
      upload.announceSize(ofOnly: request)
      do throws(FilesystemError) {
        try await upload.append(Array(request.data))
        try await upload.append(zeros: request.zeros)
        return try await upload.finish(modified: upload.modificationTime)
      } catch {
        await upload.abandon()
        throw error
      }
    }
    // This refuses a condition, which only a whole file can have.
    _ = try header.expectedFile
    if header.writeMode == .enlarge { return try await self.enlarge(path, request, asked) }
    let offset: UInt64? = header.writeMode == .append ? nil : header.offset
    if offset == nil, case .path(let path) = path {
      return try await self.append(Array(request.data)[...], to: path, mode: mode, unix: header.requestedUnix, asked)
    }
    return try await self.writeAtomically(
      Array(request.data)[...], to: path, at: offset, setting: attributes, after: header.precedingOperation, asked)
  }

  /// Extends an open file to the size in the request. Does nothing if the file is longer.
  private func enlarge(
    _ place: WriteTarget, _ message: Blocktree_V1_WriteRequest, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    guard case .openFile(let file) = place else { throw .invalid(field: "open_file") }
    guard message.data.isEmpty else { throw .invalid(field: "data") }
    guard !message.header.hasAttributes else { throw .invalid(field: "attributes") }
    guard !message.header.hasFollows else { throw .invalid(field: "follows") }
    return try await self.openFiles.enlarge(file, to: message.header.offset, request)
  }

  /// Appends to a file in one atomic step. A missing file is created with the data, so no caller finds it empty.
  ///
  /// - Parameter data: at most `writeByteCountMax` bytes.
  private func append(
    _ data: ArraySlice<UInt8>, to path: FileReference, mode: Mode, unix: UnixAttributes?, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    // Other callers may create and remove the file meanwhile.
    try await Retry.whileNil { () throws(FilesystemError) -> FileInfo? in
      do throws(FilesystemError) { return try await self.parts.writes.write(data, to: path, at: nil, request) } catch {
        guard case .notFound = error else { throw error }
      }
      do throws(FilesystemError) {
        return try await self.createFileForAppend(path, with: data, mode: mode, unix: unix, request)
      } catch {
        guard case .alreadyExists = error else { throw error }
        return nil
      }
    }
  }

  private func createFileForAppend(
    _ path: FileReference, with data: ArraySlice<UInt8>, mode: Mode, unix: UnixAttributes?, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    var upload = try await self.parts.uploads.beginUpload(path, mode: mode, unix: unix, mustBeNew: true, request)
    let repeated: RepeatedOperation = RepeatedOperation(request, at: path, in: self.filesystem)
    if let info = try await repeated.answer(orClaim: upload.parent, as: &upload.request.operation) { return info }
    do throws(FilesystemError) {
      try await upload.append(Array(data))
      return try await upload.finish(modified: nil)
    } catch {
      await upload.abandon()
      throw error
    }
  }

  /// Writes bytes in one atomic step.
  ///
  /// - Parameters:
  ///   - offset: nil to append.
  ///   - attributes: attributes of an open file to set in the same step.
  ///   - former: the write to the open file that must precede this one.
  ///   - file: the file that a path must lead to; nil for any.
  private func writeAtomically(
    _ data: ArraySlice<UInt8>, to place: WriteTarget, at offset: UInt64?, setting attributes: AttributeChange?,
    after former: OperationID? = nil, in file: FileID? = nil, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    switch place {
    case .path(let path): try await self.parts.writes.write(data, to: path, at: offset, in: file, request)
    case .openFile(let file):
      try await self.openFiles.write(data, to: file, at: offset, setting: attributes, after: former, request)
    }
  }
}

/// The target of a write.
enum WriteTarget {
  case path(FileReference)
  /// The address of an open file.
  case openFile(String)

  init(_ header: Blocktree_V1_WriteHeader) throws(FilesystemError) {
    if let file = try FilesystemServiceHandler.openFileAddress(header.openFile, insteadOf: header.path) {
      self = .openFile(file)
    } else {
      self = .path(try FileReference(header))
    }
  }

  /// The path of the file. Throws for an open file, because replacing the whole content creates a new file.
  var fileReference: FileReference {
    get throws(FilesystemError) {
      guard case .path(let path) = self else { throw .invalid(field: "open_file") }
      return path
    }
  }
}
