// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Foundation
internal import Inodes
internal import Sectors
internal import SwiftProtobuf
internal import Transport
internal import Trust

extension FilesystemServiceHandler {
  func read(
    _ request: Blocktree_V1_ReadRequest, _ call: Invocation, write: @Sendable (FastReadResponse) async throws -> Void
  ) async throws {
    if request.findsHoles {
      let response: Blocktree_V1_ReadResponse = try await self.runner.run(.read, call) {
        call async throws(FilesystemError) in try await self.readInOneMessage(request, call)
      }
      return try await write(.other(response))
    }
    var turns: ReadTurns?
    var (reader, bytes) = try await self.runner.run(.read, call) { call async throws(FilesystemError) in
      try await self.beginReading(request, call.caller) { (reader) async throws(FilesystemError) in
        let count = min(request.byteCount(in: reader.info), UInt64(Self.readByteCount))
        turns = self.turns(toRead: request, of: reader.info, for: call)
        return try await Self.readChunk(of: reader, offset: request.offset, count: Int(count), turns)
      }
    }
    let start: Int64 = self.filesystem.now()
    try await write(.info(reader.info.message))
    let end = request.offset + request.byteCount(in: reader.info)
    func count(from offset: UInt64) -> Int { Int(min(end - offset, UInt64(Self.readByteCount))) }
    // Most files are small, and starting a task would take longer than sending their only piece.
    guard request.offset + UInt64(bytes.count) < end else { return try await self.send(bytes, write) }
    var permission: LongReadPermission = LongReadPermission(self, request, call.caller, checkedAt: start)
    var offset = request.offset
    while !bytes.isEmpty {
      offset += UInt64(bytes.count)
      guard offset < end else { return try await self.send(bytes, write) }
      // Read and decrypt the next piece while this one is being sent.
      let (present, start, wanted, turns) = (reader, offset, count(from: offset), turns)
      async let next = Self.readChunk(of: present, offset: start, count: wanted, turns)
      try await self.send(bytes, write)
      try await permission.checkIfDue(present)
      (reader, bytes) = try await next
    }
  }

  private func send(
    _ bytes: [UInt8], _ write: (FastReadResponse) async throws -> Void
  ) async throws {
    // The transport is fastest with messages of this size.
    for start in stride(from: 0, to: bytes.count, by: SectorLimits.messageByteCount) {
      let part = bytes[start..<min(start + SectorLimits.messageByteCount, bytes.count)]
      self.parts.noteSent(plain: part.count)
      try await write(.data(part))
    }
  }

  /// The most bytes to read from the store at once.
  private static let readByteCount = FileReads.readByteCountMax

  /// Reads a range in one message, for session streams.
  func readInOneMessage(
    _ request: Blocktree_V1_ReadRequest, _ call: Invocation
  ) async throws(FilesystemError) -> Blocktree_V1_ReadResponse {
    try await self.beginReading(request, call.caller) { (reader) async throws(FilesystemError) in
      if request.findsHoles { return try await self.findDataOrHole(request, reader) }
      let (count, limit) = (request.byteCount(in: reader.info), FileReads.readByteCountMax)
      guard count <= limit else { throw .tooLarge("length", limit: limit, found: Int(clamping: count)) }
      let turns: ReadTurns? = self.turns(toRead: request, of: reader.info, for: call)
      let bytes: [UInt8]
      (reader, bytes) = try await Self.readChunk(of: reader, offset: request.offset, count: Int(count), turns)
      self.parts.noteSent(plain: bytes.count)
      return .with {
        $0.info = reader.info.message
        $0.data = Data(bytes)
      }
    }
  }

  /// Nil for a small read, and for an open file.
  private func turns(
    toRead request: Blocktree_V1_ReadRequest, of file: FileInfo, for call: Invocation
  ) -> ReadTurns? {
    guard request.openFile.isEmpty, request.byteCount(in: file) > ReadTurns.smallReadByteCountMax else { return nil }
    return ReadTurns(in: self.filesystem, for: call.caller, call.abandonment)
  }

  /// Reads a range in its turn, and returns the advanced reader.
  private static func readChunk(
    of reader: consuming FileReader, offset: UInt64, count: Int, _ turns: ReadTurns?
  ) async throws(FilesystemError) -> (reader: FileReader, bytes: [UInt8]) {
    let turn: ReadStep.Turn? = try await turns?.next(
      reading: CollectionOfOne(reader.info.fileID), computesOnEventLoop: false)
    defer { turn?.end() }
    return try await reader.reading(offset: offset, count: count)
  }

  /// Runs `body`, which reads the first piece of the file that a request names. Begins again with the newest version if
  /// the file changes meanwhile: a process can keep a version only if it stores the file.
  private func beginReading<Result>(
    _ request: Blocktree_V1_ReadRequest, _ caller: CallerIdentity,
    _ body: (inout FileReader) async throws(FilesystemError) -> Result
  ) async throws(FilesystemError) -> Result {
    try await Retry.whileNil { () async throws(FilesystemError) -> Result? in
      var reader = try await self.reader(request, caller)
      do throws(FilesystemError) { return try await body(&reader) } catch {
        guard error.isConflict else { throw error }
        return nil
      }
    }
  }

  /// Finds out whether there is data or a hole at the offset of a request, and where it ends.
  private func findDataOrHole(
    _ request: Blocktree_V1_ReadRequest, _ reader: FileReader
  ) async throws(FilesystemError) -> Blocktree_V1_ReadResponse {
    var (reader, response) = (reader, Blocktree_V1_ReadResponse())
    response.info = reader.info.message
    guard request.offset < reader.info.size else { return response }
    let stretch = try await reader.dataOrHoleExtent(at: request.offset)
    response.stretch = .with {
      $0.isHole = stretch.isHole
      $0.end = stretch.end
      $0.mayGoOn = stretch.mayGoOn
    }
    return response
  }

  /// Begins to read the file that a request names.
  func reader(
    _ request: Blocktree_V1_ReadRequest, _ caller: CallerIdentity
  ) async throws(FilesystemError) -> FileReader {
    if let file = try Self.openFileAddress(request.openFile, insteadOf: request.path) {
      let version = request.knownVersion == 0 ? nil : Version(request.knownVersion)
      return try await self.openFiles.reader(file, since: version, for: caller)
    }
    return try await self.parts.leases.readingLeasedContent(after: request.leasedLogIndex) {
      () async throws(FilesystemError) -> FileReader in
      try await self.parts.reads.openForReading(FileReference(request), for: caller)
    }
  }
}

extension Blocktree_V1_ReadRequest {
  /// How many of the requested bytes the file has.
  func byteCount(in file: FileInfo) -> UInt64 {
    let available = file.size - min(self.offset, file.size)
    return self.length == 0 ? available : min(self.length, available)
  }
}

/// Checks regularly that the caller of a long read may still read the file.
struct LongReadPermission: Sendable {
  /// Nanoseconds between checks.
  private static let interval: Int64 = 2_000_000_000

  private let handler: FilesystemServiceHandler
  private let request: Blocktree_V1_ReadRequest
  private let caller: CallerIdentity
  private var lastCheck: Int64

  init(
    _ handler: FilesystemServiceHandler, _ request: Blocktree_V1_ReadRequest, _ caller: CallerIdentity, checkedAt: Int64
  ) {
    (self.handler, self.request, self.caller, self.lastCheck) = (handler, request, caller, checkedAt)
  }

  mutating func checkIfDue(_ reader: FileReader) async throws(FilesystemError) {
    let core: Filesystem = self.handler.filesystem
    guard core.now() - self.lastCheck >= Self.interval else { return }
    try await core.role.confirmingReads { () async throws(FilesystemError) in
      try await self.requireReadable(reader.info.fileID)
      try await reader.requireSharePermission(in: core)
    }
    self.lastCheck = core.now()
  }

  /// Other errors do not stop the transfer: the version stays available even if the file was removed or cannot be
  /// looked up now.
  private func requireReadable(_ file: FileID) async throws(FilesystemError) {
    do throws(FilesystemError) {
      if self.request.openFile.isEmpty {
        let found = try await self.handler.parts.handles.file(FileReference(self.request), for: self.caller)
        guard found.inode.fileID != file || found.permitted.contains(.read) else { throw .permissionDenied }
      } else {
        _ = try await self.handler.reader(self.request, self.caller)
      }
    } catch {
      if case .permissionDenied = error { throw error }
    }
  }
}
