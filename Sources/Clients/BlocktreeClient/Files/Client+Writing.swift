// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
internal import SwiftProtobuf
private import Synchronization
internal import Transport

/// Takes the bytes of a file that is being written, in order.
public struct FileWriter: Sendable {
  /// Bytes in a message. This size gives the best throughput.
  static let messageByteCount = 128 << 10

  private let stream: RPCWriter<Blocktree_V1_WriteRequest>
  private let streamFailureFlag: Flag
  private let sent: SentSize = SentSize()

  private final class SentSize: Sendable {
    let byteCount: Atomic<UInt64> = Atomic(0)
  }

  /// - Parameter hasBroken: set when the stream can send no more.
  init(_ stream: RPCWriter<Blocktree_V1_WriteRequest>, hasBroken: Flag) {
    self.stream = stream
    self.streamFailureFlag = hasBroken
  }

  /// Sends bytes, and returns when the connection has room for more. They are part of the file only when the whole
  /// write has returned. Pieces of 64 to 128 KiB are best; larger ones are split.
  public func write(_ bytes: [UInt8]) async throws {
    var rest = bytes[...]
    while !rest.isEmpty {
      let part = rest.prefix(Self.messageByteCount)
      rest = rest.dropFirst(part.count)
      try await self.send(Data(part))
    }
  }

  /// Adds zeros without sending them. The process stores them as a hole. Only for
  /// ``Client/writeCopy(to:mode:modified:expectedByteCount:_:)``.
  package func writeHole(byteCount: UInt64) async throws { try await self.send(Data(), zeros: byteCount) }

  /// Sends one message.
  ///
  /// - Parameter zeros: number of zero bytes that follow the data; only for copies of files.
  func send(_ data: Data, zeros: UInt64 = 0) async throws {
    self.sent.byteCount.wrappingAdd(UInt64(data.count) &+ zeros, ordering: .relaxed)
    try await self.send(message: .with { ($0.data, $0.zeros) = (data, zeros) })
  }

  /// Tells the process that the data is complete. Without this message, the process keeps the old file.
  fileprivate func end() async throws {
    try await self.send(message: .with { $0.totalByteCount = self.sent.byteCount.load(ordering: .relaxed) })
  }

  private func send(message: Blocktree_V1_WriteRequest) async throws {
    do {
      try await self.stream.write(message)
    } catch {
      self.streamFailureFlag.set()
      // The process may have answered with the reason. Then the whole write throws that answer instead of this error.
      throw try BlocktreeError(thrown: error)
    }
  }
}

extension Client {
  /// Writes a file with the bytes that `body` sends.
  ///
  /// ```swift
  /// try await client.write(to: "/log") { file in
  ///   for line in lines { try await file.write(Array(line.utf8)) }
  /// }
  /// ```
  ///
  /// With ``WriteMode/replace`` and ``WriteMode/create`` the file does not change until this returns, nor if `body`
  /// throws. If a connection fails before `body` has started, another one is used. After that the error is thrown,
  /// because only the caller can start again.
  ///
  /// - Parameters:
  ///   - mode: the mode of a new file.
  ///   - modified: the modification time to set; nil for now.
  @discardableResult
  public func write(
    to path: String, _ writeMode: WriteMode = .replace, mode: FileMode = 0o644, modified: Timestamp? = nil,
    _ body: @Sendable @escaping (FileWriter) async throws -> Void
  ) async throws -> FileInfo {
    try await self.write(to: path, writeMode, mode: mode, modified: modified, expectedByteCount: nil, body)
  }

  /// Writes a file with the bytes that `body` sends, and announces their number.
  ///
  /// - Parameter expectedByteCount: the size of the file; nil if it is unknown. If space is short, the cluster deletes
  ///   items in the trash only if this many bytes fit then. Without a size, or beyond it, the write displaces only the
  ///   caller's own items. A wrong size is not an error.
  @discardableResult
  public func write(
    to path: String, _ writeMode: WriteMode = .replace, mode: FileMode = 0o644, modified: Timestamp? = nil,
    expectedByteCount: UInt64?, _ body: @Sendable @escaping (FileWriter) async throws -> Void
  ) async throws -> FileInfo {
    try await self.writeParts(
      to: path, writeMode, mode: mode, modified: modified, byteCount: expectedByteCount, isRestartable: false, body)
  }

  /// Replaces a file only if it has not changed since it was read: neither its content, nor the file that the path
  /// leads to. So if several clients have read the same version and write at the same time, one succeeds.
  ///
  /// The new version keeps the owner, mode and access list.
  ///
  /// - Throws: with the reason ``BlocktreeError/Reason/fileChanged``; with the code `unimplemented` if the process is
  ///   of an earlier release, which cannot check this.
  @discardableResult
  public func write(
    to path: String, replacing former: ReplacedFile, modified: Timestamp? = nil,
    _ body: @Sendable @escaping (FileWriter) async throws -> Void
  ) async throws -> FileInfo {
    try await self.write(to: path, replacing: former, modified: modified, expectedByteCount: nil, body)
  }

  /// Replaces a file only if it has not changed since it was read, and announces the new size.
  ///
  /// See ``write(to:replacing:modified:_:)`` and ``write(to:_:mode:modified:expectedByteCount:_:)``.
  @discardableResult
  public func write(
    to path: String, replacing former: ReplacedFile, modified: Timestamp? = nil, expectedByteCount: UInt64?,
    _ body: @Sendable @escaping (FileWriter) async throws -> Void
  ) async throws -> FileInfo {
    do {
      return try await self.writeParts(
        to: path, .replace, mode: 0o644, modified: modified, byteCount: expectedByteCount, isRestartable: false,
        apply: former.apply, body)
    } catch let error as BlocktreeError where CopyWriteMode.isUnsupported(error) {
      throw BlocktreeError(
        code: .unimplemented,
        message: "The process is of an earlier release, and cannot tell whether the file has changed.")
    }
  }

  /// Whether the process that performs writes at a path supports ``write(to:replacing:modified:_:)``. Use this before a
  /// write whose data cannot be sent twice. True after errors that the write itself will report.
  ///
  /// - Parameter file: the file at the path.
  package func supportsConditionalWrite(to path: String, over file: FileID) async -> Bool {
    if let capabilities = try? await self.capabilitiesOfWriter(at: path), capabilities.contains(.replaceUnchanged) {
      return true
    }
    // Earlier releases announce nothing, and only some of them have the write mode.
    do {
      // No file has this version, so nothing is written.
      try await self.write(to: path, replacing: ReplacedFile(file, version: 0)) { _ in }
      return true
    } catch {
      return (error as? BlocktreeError)?.code != .unimplemented
    }
  }

  /// The capabilities of the process that gets a streamed write to a path. Members of a cluster can run different
  /// releases, so the process that answered the last read may have other ones.
  private func capabilitiesOfWriter(at path: String) async throws -> Capabilities {
    let path = try await self.core.resolveAndConnectForWriting(self.treePath(path), timeout: self.timeout)
    return try await self.core.performRouted(path, timeout: self.timeout, isMutation: false) { attempt in
      await attempt.cluster.openConnection?.capabilities ?? []
    }
  }

  /// Writes a whole file that can have holes, and replaces an existing file of that name.
  ///
  /// - Parameter expectedByteCount: the size without holes, if it is known.
  /// - Throws: if the process is of an earlier release, an error for which ``CopyWriteMode/isUnsupported(_:)`` is true.
  ///   Other write modes must not have holes, because an early release leaves them out without an error.
  package func writeCopy(
    to path: String, mode: FileMode, modified: Timestamp?, expectedByteCount: UInt64? = nil,
    _ body: @Sendable @escaping (FileWriter) async throws -> Void
  ) async throws -> FileInfo {
    try await self.writeParts(
      to: path, .replace, mode: mode, modified: modified, byteCount: expectedByteCount, isRestartable: false,
      apply: CopyWriteMode(takesName: true).apply, body)
  }

  /// Writes the bytes of a sequence.
  @discardableResult
  public func write<Source: AsyncSequence & Sendable>(
    _ source: Source, to path: String, _ writeMode: WriteMode = .replace, mode: FileMode = 0o644,
    modified: Timestamp? = nil
  ) async throws -> FileInfo where Source.Element == [UInt8] {
    try await self.write(to: path, writeMode, mode: mode, modified: modified) { file in
      for try await bytes in source { try await file.write(bytes) }
    }
  }

  /// Writes any number of bytes.
  @discardableResult
  public func write(
    _ bytes: [UInt8], to path: String, _ writeMode: WriteMode = .replace, mode: FileMode = 0o644,
    modified: Timestamp? = nil
  ) async throws -> FileInfo {
    if bytes.count <= Self.transferByteCountMax {
      return try await self.writeBytes(bytes, to: path, writeMode, mode: mode, modified: modified)
    }
    return try await self.writeParts(
      to: path, writeMode, mode: mode, modified: modified, byteCount: UInt64(bytes.count), isRestartable: true
    ) {
      try await $0.write(bytes)
    }
  }

  /// - Parameters:
  ///   - byteCount: the size to announce, without holes; nil if it is unknown.
  ///   - isRestartable: whether `body` may be called again, and then starts from the first byte.
  ///   - apply: sets further fields of the request.
  func writeParts(
    to path: String, _ writeMode: WriteMode, mode: FileMode, modified: Timestamp?, byteCount: UInt64?,
    isRestartable: Bool,
    apply: (inout Blocktree_V1_WriteHeader) -> Void = { _ in },
    _ body: @Sendable @escaping (FileWriter) async throws -> Void
  ) async throws -> FileInfo {
    let path = try self.treePath(path)
    var header = Blocktree_V1_WriteHeader(path, writeMode, mode: mode, modified: modified)
    apply(&header)
    if let byteCount { header.announcedByteCount = byteCount }
    header.replacedToTrash = self.core.configuration.keepsReplacedFiles
    let keptSeconds = self.core.trashRetentionSeconds
    if keptSeconds > 0, header.writeMode != .append, header.writeMode != .atOffset {
      (header.replacedToTrash, header.keptSeconds) = (true, keptSeconds)
    }
    do {
      return try await self.writeParts(header, isRestartable: isRestartable && writeMode.isRepeatable, body)
    } catch let error as NonRetryableError {
      throw error.error
    }
  }

  private func writeParts(
    _ header: Blocktree_V1_WriteHeader, isRestartable: Bool,
    _ body: @Sendable @escaping (FileWriter) async throws -> Void
  ) async throws -> FileInfo {
    let path = header.path
    // A write that is never sent twice needs no operation id.
    guard isRestartable else {
      // Find the right cluster first, because the data cannot be sent again after a redirect.
      let place = try await self.core.resolveAndConnectForWriting(path, timeout: self.timeout)
      return try await self.core.performRouted(place, timeout: nil, isMutation: true) { attempt in
        var header = header
        header.path = attempt.path
        let writing = WriteAttempts(header: header, hasSentAll: false, body: body)
        do {
          return try await Self.writeWithRetries(
            writing, isRestartable: false, attempt.cluster, &attempt.clusterCallState)
        } catch  where writing.attemptCount > 0 {
          // The data read from the source are lost, so a retry or redirect would write an incomplete file.
          throw (error as? NonRetryableError) ?? NonRetryableError(error: Self.convertRedirect(error, path))
        }
      }
    }
    return try await self.core.performRouted(path, timeout: nil, isMutation: true) { attempt in
      var header = header
      header.path = attempt.path
      let (cluster, message) = (attempt.cluster, header)
      // The closure runs again with the same id if a cancellation finds the operation applied.
      var wasSent = false
      return try await cluster.withOperationID(timeout: self.timeout, &attempt.clusterCallState, for: .transfer) {
        id, clusterCallState, wasRepeated in
        var header = message
        if let id { header.operation = id }
        let writing = WriteAttempts(header: header, hasSentAll: wasSent, body: body)
        defer { (wasRepeated, wasSent) = (writing.attemptCount > 1, true) }
        return try await Self.writeWithRetries(writing, isRestartable: id != nil, cluster, &clusterCallState)
      }
    }
  }

  /// Converts a redirect, which callers do not know, into an error that says that nothing was done and to retry.
  private static func convertRedirect(_ error: any Error, _ path: String) -> any Error {
    guard let error = error as? BlocktreeError, error.reason == .redirected else { return error }
    return BlocktreeError(
      code: .unavailable, reason: .busy, message: "The path was moved to another cluster meanwhile.",
      metadata: ["path": path], retry: .later)
  }

  private static func writeWithRetries(
    _ attempt: WriteAttempts, isRestartable: Bool, _ cluster: ClusterCaller, _ clusterCallState: inout ClusterCallState
  ) async throws -> FileInfo {
    do {
      return try await cluster.call(
        timeout: nil, &clusterCallState,
        isReplayable: { attempt.bodyError == nil && (isRestartable || attempt.attemptCount == 0) }
      ) { connection, options in
        let response = try await connection.filesystem.write(options: options) { try await attempt.run($0) }
        return try FileInfo(response.info)
      }
    } catch {
      if let thrown = attempt.bodyError { throw NonRetryableError(error: thrown) }
      throw error
    }
  }
}

/// An error that ends the write without a retry: the caller's code threw it, or part of a source that cannot be read
/// twice was already sent.
private struct NonRetryableError: Error {
  let error: any Error
}

/// The attempts to write a file.
private final class WriteAttempts: Sendable {
  private let header: Blocktree_V1_WriteHeader
  private let body: @Sendable (FileWriter) async throws -> Void
  private let state: Mutex<(count: Int, hasSentAll: Bool, bodyError: (any Error)?)>

  /// - Parameter hasSentAll: whether an earlier attempt with the same operation id may have sent all data.
  init(
    header: Blocktree_V1_WriteHeader, hasSentAll: Bool, body: @Sendable @escaping (FileWriter) async throws -> Void
  ) {
    self.state = Mutex((0, hasSentAll, nil))
    self.header = header
    self.body = body
  }

  /// How often `body` has started.
  var attemptCount: Int { self.state.withLock { $0.count } }

  /// The error of the caller's code, unless it only passed on an error of the connection.
  var bodyError: (any Error)? { self.state.withLock { $0.bodyError } }

  func run(_ stream: RPCWriter<Blocktree_V1_WriteRequest>) async throws {
    var header = self.header
    header.endsExplicitly = true
    header.isFirstAttempt = header.hasOperation && self.state.withLock { !$0.hasSentAll }
    try await stream.write(.with { $0.header = header })
    self.state.withLock { $0.count += 1 }
    let hasBroken = Flag()
    do {
      let writer = FileWriter(stream, hasBroken: hasBroken)
      try await self.body(writer)
      // When the task is cancelled, an `AsyncStream` ends without an error. Then `body` returns early, and the process
      // must not take the data sent so far for the whole file.
      try Task.checkCancellation()
      self.state.withLock { $0.hasSentAll = true }
      try await writer.end()
    } catch {
      if !hasBroken.isSet, !(error is CancellationError) { self.state.withLock { $0.bodyError = error } }
      throw error
    }
  }
}
