// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import Foundation
package import GRPCCore
internal import Inodes
internal import SwiftProtobuf
internal import Sectors
internal import Transport
internal import Trust

/// The operations of a session. Each also exists as a separate gRPC call.
extension FilesystemServiceHandler {
  func stat(_ request: Blocktree_V1_StatRequest, _ caller: CallerIdentity) async throws(FilesystemError) -> FileInfo {
    if let file = try Self.openFileAddress(request.openFile, insteadOf: request.path) {
      return try await self.openFiles.stat(file, for: caller)
    }
    return try await self.filesystem.stat(FileReference(request), follow: request.follow, for: caller)
  }

  package func stat(
    request: Blocktree_V1_StatRequest, context: ServerContext
  ) async throws -> Blocktree_V1_StatResponse {
    if request.hasLease, !request.follow, request.openFile.isEmpty {
      return try await self.performCall(request, context, self.statWithLease(_:_:))
    }
    if request.withAccess, !request.hasKnown, !request.hasLease, request.openFile.isEmpty {
      return try await self.performCall(
        request, context, AccessDescriptions(core: self.filesystem, trash: self.parts.trash).stat(_:_:))
    }
    let info = try await self.performCall(request, context, self.stat(_:_:))
    return .with { $0.info = info.message }
  }

  func list(
    _ request: Blocktree_V1_ListRequest, _ caller: CallerIdentity, _ abandonment: CallAbandonment?,
    deadline: ContinuousClock.Instant? = nil
  ) async throws(FilesystemError) -> Blocktree_V1_ListResponse {
    let count: Int = try request.entryCountMax
    let lease = request.hasLease && !request.trash ? try self.parts.leases.beginLeasedRead(request.lease, caller) : nil
    let page = try await self.parts.listings.list(
      FileReference(request), after: Array(request.cursor), count: count,
      withInfo: request.withInfo, inTrash: request.trash, lease: lease,
      turns: ReadTurns(in: self.filesystem, for: caller, abandonment), filling: PageFilling(deadline: deadline),
      for: caller)
    return .with {
      $0.entries = page.entries.map(\.message)
      $0.nextCursor = Data(page.next)
      $0.isStale = page.isStale
      $0.isFiltered = page.isFiltered
      if let grant = page.grant { $0.lease = grant.message }
    }
  }

  package func list(
    request: Blocktree_V1_ListRequest, context: ServerContext
  ) async throws -> Blocktree_V1_ListResponse {
    try await self.performCall(request, context) { request, caller async throws(FilesystemError) in
      try await self.listAhead(request, caller, context.abandonment, deadline: context.deadline)
    }
  }

  func makeDirectory(
    _ request: Blocktree_V1_MakeDirectoryRequest, _ caller: CallerIdentity, _ droppable: DroppableChange? = nil
  ) async throws(FilesystemError) -> FileInfo {
    try await self.applyOnce(
      OperationContext(caller, request, droppable: droppable), at: FileReference(request), type: .directory
    ) {
      asked, path async throws(FilesystemError) in
      try await self.parts.creations.makeDirectory(
        path, mode: Mode(request: request.mode, exact: request.hasExactMode ? request.exactMode : nil, default: 0o755),
        unix: UnixAttributes.made(by: request.hasUnix ? request.unix : nil), parents: request.parents, asked)
    }
  }

  package func makeDirectory(
    request: Blocktree_V1_MakeDirectoryRequest, context: ServerContext
  ) async throws -> Blocktree_V1_MakeDirectoryResponse {
    let info = try await self.performChangingCall(request, context, self.makeDirectory(_:_:_:))
    return .with { $0.info = info.message }
  }

  func makeSymbolicLink(
    _ request: Blocktree_V1_MakeSymbolicLinkRequest, _ caller: CallerIdentity, _ droppable: DroppableChange? = nil
  ) async throws(FilesystemError) -> FileInfo {
    try await self.applyOnce(
      OperationContext(caller, request, droppable: droppable), at: FileReference(request), type: .symbolicLink
    ) {
      asked, path async throws(FilesystemError) in
      try await self.parts.creations.makeSymbolicLink(
        path, target: Array(request.target.utf8), unix: UnixAttributes.made(by: request.hasUnix ? request.unix : nil),
        asked)
    }
  }

  package func makeSymbolicLink(
    request: Blocktree_V1_MakeSymbolicLinkRequest, context: ServerContext
  ) async throws -> Blocktree_V1_MakeSymbolicLinkResponse {
    let info = try await self.performChangingCall(request, context, self.makeSymbolicLink(_:_:_:))
    return .with { $0.info = info.message }
  }

  func readSymbolicLink(
    _ request: Blocktree_V1_ReadSymbolicLinkRequest, _ caller: CallerIdentity
  ) async throws(FilesystemError) -> Blocktree_V1_ReadSymbolicLinkResponse {
    let target = try await self.parts.listings.readSymbolicLink(FileReference(request), for: caller)
    return .with { $0.target = String(decoding: target, as: UTF8.self) }
  }

  package func readSymbolicLink(
    request: Blocktree_V1_ReadSymbolicLinkRequest, context: ServerContext
  ) async throws -> Blocktree_V1_ReadSymbolicLinkResponse {
    try await self.performCall(request, context, self.readSymbolicLink(_:_:))
  }

  func makeLink(
    _ request: Blocktree_V1_MakeLinkRequest, _ caller: CallerIdentity, _ droppable: DroppableChange? = nil
  ) async throws(FilesystemError) -> FileInfo {
    try await self.applyOnce(OperationContext(caller, request, droppable: droppable), at: FileReference(request)) {
      asked, path async throws(FilesystemError) in
      try await self.parts.creations.makeLink(
        FileReference(request.existing, request.hasKnownExisting ? request.knownExisting : nil), as: path,
        acceptsReaders: request.acceptsMoreReaders, asked)
    }
  }

  package func makeLink(
    request: Blocktree_V1_MakeLinkRequest, context: ServerContext
  ) async throws -> Blocktree_V1_MakeLinkResponse {
    let info = try await self.performChangingCall(request, context, self.makeLink(_:_:_:))
    return .with { $0.info = info.message }
  }

  func truncate(
    _ request: Blocktree_V1_TruncateRequest, _ caller: CallerIdentity, _ droppable: DroppableChange? = nil
  ) async throws(FilesystemError) -> FileInfo {
    var asked = try OperationContext(caller, request)
    asked.chooseTrash(request)
    if request.hasOrigin { asked.origin = try RequestOrigin(request.origin) }
    if let file = try Self.openFileAddress(request.openFile, insteadOf: request.path) {
      return try await self.openFiles.truncate(file, to: request.size, asked)
    }
    (asked.droppable, asked.isFirstAttempt) = (droppable, request.isFirstAttempt)
    return try await self.applyOnce(asked, at: FileReference(request)) { asked, path async throws(FilesystemError) in
      try await self.parts.writes.truncate(path, to: request.size, asked)
    }
  }

  package func truncate(
    request: Blocktree_V1_TruncateRequest, context: ServerContext
  ) async throws -> Blocktree_V1_TruncateResponse {
    let info = try await self.performChangingCall(request, context, self.truncate(_:_:_:))
    return .with { $0.info = info.message }
  }

  func rename(
    _ request: Blocktree_V1_RenameRequest, _ caller: CallerIdentity, _ droppable: DroppableChange? = nil
  ) async throws(FilesystemError) -> FileInfo {
    guard !request.keepsMode || request.inheritsAccess else { throw .invalid(field: "keeps_mode") }
    var asked = try OperationContext(caller, request, droppable: droppable)
    try asked.chooseTrash(request)
    if request.hasOrigin { asked.origin = try RequestOrigin(request.origin) }
    return try await self.parts.renames.rename(
      FileReference(request.from, request.hasKnownFrom ? request.knownFrom : nil),
      to: FileReference(request.to, request.hasKnownTo ? request.knownTo : nil),
      noReplace: request.noReplace || request.exchange,
      exchanges: request.exchange, acceptsReaders: request.acceptsMoreReaders,
      inheriting: request.inheritsAccess ? request.keepsMode ? .groupAndAccessList : .all : nil, asked)
  }

  package func rename(
    request: Blocktree_V1_RenameRequest, context: ServerContext
  ) async throws -> Blocktree_V1_RenameResponse {
    let info = try await self.performChangingCall(request, context, self.rename(_:_:_:))
    return .with { $0.info = info.message }
  }

  func remove(
    _ request: Blocktree_V1_RemoveRequest, _ caller: CallerIdentity, _ droppable: DroppableChange? = nil
  ) async throws(FilesystemError) -> Blocktree_V1_RemoveResponse {
    guard request.kind == .unchanged || request.expected.contentToken.isEmpty else { throw .invalid(field: "expected") }
    let kind: ExpectedFileType
    switch request.kind {
    case .unspecified: kind = request.withContents ? .any : .file
    case .file: kind = .file
    case .directory: kind = .directory
    case .any: kind = .any
    case .credential: kind = .credential
    case .unchanged: kind = .unchanged(try request.expectedFile)
    case .UNRECOGNIZED: throw .invalid(field: "kind")
    }
    guard !request.hasExpected || request.kind == .unchanged else { throw .invalid(field: "expected") }
    guard !request.force || kind == .credential else { throw .invalid(field: "force") }
    var asked = try OperationContext(caller, request, droppable: droppable)
    let keeping: TrashPolicy = try asked.chooseTrash(request)
    if request.hasOrigin { asked.origin = try RequestOrigin(request.origin) }
    let file: FileReference = try FileReference(request)
    var item: TrashItem?
    do throws(FilesystemError) {
      item = try await self.parts.removals.remove(
        file, expecting: kind, keeping: keeping, keysOnly: request.keysOnly, isForced: request.force, asked)
    } catch {
      guard error == .permissionDenied, kind == .credential, !request.keysOnly else { throw error }
      try await self.parts.credentials.own.removeDevice(file.path, asked)
    }
    return .with {
      if let item { $0.trash = item.message }
      $0.keysOnly = request.keysOnly
    }
  }

  package func remove(
    request: Blocktree_V1_RemoveRequest, context: ServerContext
  ) async throws -> Blocktree_V1_RemoveResponse {
    try await self.performChangingCall(request, context, self.remove(_:_:_:))
  }

  func setAttributes(
    _ request: Blocktree_V1_SetAttributesRequest, _ caller: CallerIdentity, _ droppable: DroppableChange? = nil
  ) async throws(FilesystemError) -> FileInfo {
    let change: AttributeChange = try AttributeChange(request)
    var asked: OperationContext = try OperationContext(caller, request)
    if let file = try Self.openFileAddress(request.openFile, insteadOf: request.path) {
      return try await self.openFiles.setAttributes(file, change, asked)
    }
    asked.droppable = droppable
    let info = try await self.applyOnce(asked, at: FileReference(request)) {
      asked, path async throws(FilesystemError) in
      try await self.parts.attributes.setAttributes(path, follow: request.follow, change, asked)
    }
    // Other members may now put files into the trash, so the cluster must know that a trash exists.
    if change.trash?.keptSeconds ?? 0 > 0 { try? await self.parts.trashLedger.register() }
    return info
  }

  package func setAttributes(
    request: Blocktree_V1_SetAttributesRequest, context: ServerContext
  ) async throws -> Blocktree_V1_SetAttributesResponse {
    let info = try await self.performChangingCall(request, context, self.setAttributes(_:_:_:))
    return .with { $0.info = info.message }
  }

  func statFilesystem(
    _ request: Blocktree_V1_StatFilesystemRequest, _ caller: CallerIdentity
  ) async throws(FilesystemError) -> Blocktree_V1_StatFilesystemResponse {
    let path = request.path.isEmpty && !request.hasKnown ? FileReference(.root) : try FileReference(request)
    let info = try await self.parts.attributes.statFilesystem(path, for: caller)
    return .with {
      $0.totalBytes = info.totalBytes
      $0.usedBytes = info.usedBytes
      $0.freeBytes = info.freeBytes
      $0.inodes = info.usedInodes
      $0.totalInodes = info.usedInodes + info.freeInodes
      $0.freeInodes = info.freeInodes
      $0.sectorSize = UInt32(info.sectorSize)
      $0.generation = info.generation.rawValue
      $0.trashBytes = info.trashBytes
      $0.trashItems = info.trashItems
      if info.generation == self.filesystem.sectors.generation,
        let early = EarlyDeletionRecord(recentIn: self.filesystem)
      {
        $0.earlyDeletedItems = early.itemCount
        $0.lastEarlyDeletionNs = early.lastTime
      }
      $0.limits = info.limits?.map(Blocktree_V1_SpaceLimit.init) ?? []
      $0.limitsUnknown = info.limits == nil
    }
  }

  package func statFilesystem(
    request: Blocktree_V1_StatFilesystemRequest, context: ServerContext
  ) async throws -> Blocktree_V1_StatFilesystemResponse {
    try await self.performCall(request, context, self.statFilesystem(_:_:))
  }

  /// Reads a range in one message, for session streams.
  func readInOneMessage(
    _ request: Blocktree_V1_ReadRequest, _ caller: CallerIdentity, _ abandonment: CallAbandonment? = nil
  ) async throws(FilesystemError) -> Blocktree_V1_ReadResponse {
    try await self.beginReading(request, caller) { (reader) async throws(FilesystemError) in
      if request.findsHoles { return try await self.findDataOrHole(request, reader) }
      let (count, limit) = (request.byteCount(in: reader.info), FileReads.readByteCountMax)
      guard count <= limit else { throw .tooLarge("length", limit: limit, found: Int(clamping: count)) }
      let turns: ReadTurns? = self.turns(toRead: request, of: reader.info, for: caller, abandonment)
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
  func turns(
    toRead request: Blocktree_V1_ReadRequest, of file: FileInfo, for caller: CallerIdentity,
    _ abandonment: @autoclosure () -> CallAbandonment?
  ) -> ReadTurns? {
    guard request.openFile.isEmpty, request.byteCount(in: file) > ReadTurns.smallReadByteCountMax else { return nil }
    return ReadTurns(in: self.filesystem, for: caller, abandonment())
  }

  /// Reads a range in its turn, and returns the advanced reader.
  static func readChunk(
    of reader: consuming FileReader, offset: UInt64, count: Int, _ turns: ReadTurns?
  ) async throws(FilesystemError) -> (reader: FileReader, bytes: [UInt8]) {
    let turn: ReadStep.Turn? = try await turns?.next(
      reading: CollectionOfOne(reader.info.fileID), computesOnEventLoop: false)
    defer { turn?.end() }
    return try await reader.reading(offset: offset, count: count)
  }

  /// Runs `body`, which reads the first piece of the file that a request names. Begins again with the newest version if
  /// the file changes meanwhile: a process can keep a version only if it stores the file.
  func beginReading<Result>(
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
  func findDataOrHole(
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

  /// Performs a write of one message, in one atomic step.
  func writeInOneMessage(
    _ request: Blocktree_V1_WriteRequest, _ caller: CallerIdentity, _ droppable: DroppableChange? = nil
  ) async throws(FilesystemError) -> FileInfo {
    let content = try WriteMessages(first: request, rest: nil).checksum
    let target: WriteTarget = try WriteTarget(request.header)
    let asked: OperationContext = try OperationContext(caller, request.header, content: content, droppable: droppable)
    do throws(FilesystemError) { return try await self.writeInOneMessage(request, to: target, asked) } catch {
      guard case .path(let path) = target else { throw error }
      return try await RepeatedOperation(
        asked, at: path, size: UInt64(request.data.count) &+ request.zeros, in: self.filesystem
      )
      .answer(insteadOf: error)
    }
  }

  private func writeInOneMessage(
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
  func enlarge(
    _ place: WriteTarget, _ message: Blocktree_V1_WriteRequest, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    guard case .openFile(let file) = place else { throw .invalid(field: "open_file") }
    guard message.data.isEmpty else { throw .invalid(field: "data") }
    guard !message.header.hasAttributes else { throw .invalid(field: "attributes") }
    guard !message.header.hasFollows else { throw .invalid(field: "follows") }
    return try await self.openFiles.enlarge(file, to: message.header.offset, request)
  }

  // MARK: Open files

  /// The address of an open file; nil if the request names a path instead.
  static func openFileAddress(_ address: String, insteadOf path: String) throws(FilesystemError) -> String? {
    if address.isEmpty { return nil }
    guard path.isEmpty else { throw .invalid(field: "open_file") }
    return address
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

  /// Writes bytes in one atomic step.
  ///
  /// - Parameters:
  ///   - offset: nil to append.
  ///   - attributes: attributes of an open file to set in the same step.
  ///   - former: the write to the open file that must precede this one.
  ///   - file: the file that a path must lead to; nil for any.
  func writeAtomically(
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

extension Blocktree_V1_ListRequest {
  /// The most entries of the requested page.
  var entryCountMax: Int {
    get throws(FilesystemError) {
      let (count, limit): (Int, Int) = (Int(self.pageSize), Listings.pageEntryCountMax)
      guard count <= limit else { throw .tooLarge("page_size", limit: limit, found: count) }
      return count == 0 ? limit : count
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
