// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import SwiftProtobuf

/// Takes the bytes of a file that is being written, in order.
public struct FileWriter: Sendable {
  /// Bytes in a message. This size gives the best throughput.
  static let messageByteCount = 128 << 10

  /// Takes the content of one message.
  let sink: @Sendable (DataWithTrailingHole) async throws -> Void

  /// Sends bytes, and returns when the connection has room for more. They are part of the file only when the whole
  /// write has returned. Pieces of 64 to 128 KiB are best; larger ones are split.
  public func write(_ bytes: [UInt8]) async throws { try await self.write(slice: bytes[...]) }

  fileprivate func write(slice: ArraySlice<UInt8>) async throws {
    var rest = slice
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
    try await self.sink(DataWithTrailingHole(data: data, trailingZeros: zeros))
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
  /// throws. Such a write resumes after an interruption, and keeps up to 24 MiB in memory for that. `body` runs once.
  /// With other modes, an interruption is thrown.
  ///
  /// - Parameters:
  ///   - mode: the mode of a new file.
  ///   - modified: the modification time to set; nil for now.
  ///   - expectedByteCount: the size of the file; nil if it is unknown. If this many bytes cannot fit, even by
  ///     displacing the trash, a long write fails early. Without a size, or beyond it, the write displaces only the
  ///     caller's own items in the trash. A wrong size that fits is not an error.
  @discardableResult
  public func write(
    to path: String, _ writeMode: WriteMode = .replace, mode: FileMode = 0o644, modified: Timestamp? = nil,
    expectedByteCount: UInt64? = nil, _ body: @Sendable @escaping (FileWriter) async throws -> Void
  ) async throws -> FileInfo {
    try await self.writeParts(
      to: path, writeMode, mode: mode, modified: modified, byteCount: expectedByteCount, UploadSource(once: body))
  }

  /// Replaces a file only if it has not changed since it was read: neither its content, nor the file that the path
  /// leads to. So if several clients have read the same version and write at the same time, one succeeds.
  ///
  /// The new version keeps the owner, mode and access list.
  ///
  /// - Parameter expectedByteCount: as for ``write(to:_:mode:modified:expectedByteCount:_:)``.
  /// - Throws: with the reason ``BlocktreeError/Reason/fileChanged``.
  @discardableResult
  public func write(
    to path: String, replacing former: ReplacedFile, modified: Timestamp? = nil, expectedByteCount: UInt64? = nil,
    _ body: @Sendable @escaping (FileWriter) async throws -> Void
  ) async throws -> FileInfo {
    guard former.contentToken != "" else { throw BlocktreeError.invalid("The token is empty.", field: "content_token") }
    return try await self.writeParts(
      to: path, .replace, mode: 0o644, modified: modified, byteCount: expectedByteCount, apply: former.apply,
      UploadSource(once: body))
  }

  /// Replaces an unchanged file by at most 1 MiB, with one message.
  package func writeBytes(
    _ bytes: [UInt8], to path: String, replacing former: ReplacedFile, modified: Timestamp?
  ) async throws -> FileInfo {
    var request: Blocktree_V1_WriteRequest = .init()
    request.header = .init(try self.treePath(path), .replace, mode: 0o644, modified: modified)
    former.apply(to: &request.header)
    request.data = Data(bytes)
    return try await self.info(request)
  }

  /// Writes a whole file that can have holes, and replaces an existing file of that name.
  ///
  /// - Parameter expectedByteCount: the size without holes, if it is known.
  package func writeCopy(
    to path: String, mode: FileMode, modified: Timestamp?, expectedByteCount: UInt64? = nil,
    _ body: @Sendable @escaping (FileWriter) async throws -> Void
  ) async throws -> FileInfo {
    try await self.writeParts(
      to: path, .replace, mode: mode, modified: modified, byteCount: expectedByteCount,
      apply: CopyWriteMode(takesName: true).apply, UploadSource(once: body))
  }

  /// Replaces a file by an empty one. Without a trash rule, the former file is kept for `keptSeconds`.
  package func replaceByEmpty(_ path: String, keptSeconds: UInt32) async throws {
    _ = try await self.writeParts(
      to: path, .replace, mode: 0o644, modified: nil, byteCount: 0, apply: { $0.keptSeconds = keptSeconds },
      UploadSource(access: .fromAnyOffset, write: { _, _ in }))
  }

  /// Writes all bytes of a pipe that has ended within one message. Like a longer pipe, it displaces only the caller's
  /// own items in the trash.
  func writeShortPipe(_ bytes: [UInt8], to path: String, _ writeMode: WriteMode, mode: FileMode) async throws
    -> FileInfo
  {
    if bytes.isEmpty {
      let source: UploadSource = UploadSource(access: .fromAnyOffset, write: { _, _ in })
      return try await self.writeParts(to: path, writeMode, mode: mode, modified: nil, byteCount: nil, source)
    }
    var request: Blocktree_V1_WriteRequest = .init()
    (request.header, request.data) = (.init(try self.treePath(path), writeMode, mode: mode, modified: nil), Data(bytes))
    // The size of a single message counts as announced, unless the header announces less.
    request.header.announcedByteCount = 0
    return try await self.info(request)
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
      to: path, writeMode, mode: mode, modified: modified, byteCount: UInt64(bytes.count),
      UploadSource(access: .fromAnyOffset, write: { try await $0.write(slice: bytes.dropFirst(Int(clamping: $1))) }))
  }

  /// - Parameters:
  ///   - byteCount: the size to announce, without holes; nil if it is unknown.
  ///   - apply: sets further fields of the request.
  func writeParts(
    to path: String, _ writeMode: WriteMode, mode: FileMode, modified: Timestamp?, byteCount: UInt64?,
    apply: (inout Blocktree_V1_WriteHeader) -> Void = { _ in }, _ source: UploadSource
  ) async throws -> FileInfo {
    let path = try self.treePath(path)
    var header = Blocktree_V1_WriteHeader(path, writeMode, mode: mode, modified: modified)
    apply(&header)
    if let byteCount { header.announcedByteCount = byteCount }
    self.applyTrashOptions(to: &header)
    do {
      return try await FileInfo(StreamedWrite(header, from: source, isWholeFile: writeMode.isRepeatable, self).run())
    } catch let error as BlocktreeError {
      // A write in place may overwrite bytes that take their space already.
      throw error.needing(writeMode.isRepeatable ? byteCount : nil)
    }
  }

  func applyTrashOptions(to header: inout Blocktree_V1_WriteHeader) {
    if self.skipsTrash || !self.core.configuration.keepsReplacedFiles { header.skipTrash() }
    let keptSeconds: UInt32 = self.core.trashRetentionSeconds
    if keptSeconds > 0 { header.requestTrashingWithoutRule(for: keptSeconds) }
  }
}
