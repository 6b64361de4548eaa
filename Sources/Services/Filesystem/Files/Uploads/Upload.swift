// SPDX-License-Identifier: Apache-2.0

internal import Foundation
package import Inodes
internal import SectorStore
internal import Sectors
internal import Trust

/// A new file that gets its name when all of its content is stored. The caller must end it with `finish` or
/// `abandon`.
///
/// Up to one piece stays in memory, and a file of at most that size takes one commit. A longer file goes to an
/// inode without a name, marked as pending, through a `PiecePipeline`. Only the owner can reach that inode, and only
/// by its id.
package struct Upload: Sendable {
  let uploads: Uploads
  var filesystem: Filesystem { self.uploads.core }
  /// Stores the file.
  let volume: any Volume
  var fileID: FileID
  var key: FileKey
  /// Estimated number of sectors sealed with the present key.
  var keySectorCount: UInt64 = 0
  let path: FileReference
  var parent: InodeState
  var name: PathComponent
  /// False if a symbolic link has led to another name. A lease holder does not expect that name, and needs a recall.
  var hasRequestedName = true
  /// The directory's own name at the last path lookup.
  var parentName: FoundDirectoryName?
  /// Whether the caller may pass all directories on the way.
  var access: PathAccess
  var shareLocation: ShareLocation?
  let mustBeNew: Bool
  let takesName: Bool
  let replaced: ExpectedFile?
  let mode: Mode
  let unix: UnixAttributes?
  var request: OperationContext
  /// Handles the replaced file, by the rule at the last path lookup.
  var displacement: Displacement
  /// The content that the pipeline has got and, with `isSealed`, one more piece.
  var change: FileContentIO.ChangedContent
  /// Whether `change` contains a sealed piece that must be committed.
  var isSealed = false
  /// Nil until the first piece must be stored.
  var pipeline: PiecePipeline?
  /// Nil unless the client can resume the upload.
  var progress: UploadProgress?
  /// The inode's record when the pipeline was last flushed.
  var stored: InodeRecord?
  var buffer: [UInt8] = []
  let startTime: Int64
  /// The modification time that the file gets when it gets its name; nil for the time of that commit.
  var modificationTime: FileTime?
  /// The permissions of a copy's source, which count instead of `mode`.
  var copiedAccess: CopiedAccess?
  /// Must get all bytes that are sealed; nil if the replaced file is known to differ, or is not kept.
  var replacedContent: ContentComparison?
  /// The replaced content, if the complete upload has the same bytes and time.
  var duplicate: ContentComparison.Stamp?
  /// The expected size without holes. If nil, the upload displaces only the writer's own items.
  package var announcedByteCount: UInt64?
  /// The request of the operation that this upload is part of. If set, the size does not decide the reach.
  var roomRequest: RoomRequest?
  var hasCheckedRoom: Bool = false
  /// The owner whose quota covers the stored pieces; nil for the writer.
  var pieceOwner: TreePath?
  /// Whether the first piece has the full size, also on a slow link; nil until that matters.
  var needsFullFirstPiece: Bool?
  /// How long the first path lookup stays usable, in nanoseconds.
  private static let pathLookupLifetime: Int64 = 500_000_000
  /// When the last piece was sealed, in nanoseconds since 1970 UTC.
  var lastSealTime: Int64 = 0

  /// The largest size of a piece, in bytes.
  package static let bufferByteCount = BulkPlan.usualPieceByteCount
  /// Nanoseconds after which an incomplete piece is sealed. Cleanup treats an upload as abandoned after a minute
  /// without a stored piece, and a piece is stored when the next one is sealed.
  package static let incompletePieceAgeMax: Int64 = 15_000_000_000
  /// Nanoseconds after which an upload continues in a new session if its own one was dropped. A client can repeat
  /// shorter uploads, and then knows that its other uploads need a new session, too.
  package static let uploadAgeMinForNewSession: Int64 = 10_000_000_000

  /// Whether the writer owns the file even if it replaces another owner's. A writer who has only a grant must not: a
  /// share ignores grants for a file's owner.
  var takesOwnership: Bool { self.access.share?.role(of: self.request.caller) ?? .reader >= .writer }

  /// Whether any content has left the buffer. If not, nothing is stored yet.
  var hasSealedPiece: Bool { self.isSealed || self.pipeline != nil }

  /// Appends bytes. When this returns, at most `bufferByteCount` bytes are not sealed yet, and all sealed pieces but
  /// the last are durable.
  package mutating func append(_ data: [UInt8]) async throws(FilesystemError) {
    try await self.receive(data)
    self.stored = try await self.pipeline?.flush()
  }

  /// Appends bytes, without waiting until they are durable. A later call reports a failure.
  mutating func receive(_ data: [UInt8]) async throws(FilesystemError) {
    try await self.receive(byteCount: data.count) { range, buffer in
      if buffer.isEmpty, range.count == data.count { buffer = data } else { buffer += data[range] }
    }
  }

  /// Appends bytes and then zeros, without waiting until they are durable. A later call reports a failure.
  mutating func receive(_ data: Data, zeros: UInt64) async throws(FilesystemError) {
    try await self.receive(byteCount: data.count) { range, buffer in
      data.withUnsafeBytes { buffer.append(contentsOf: UnsafeRawBufferPointer(rebasing: $0[range])) }
    }
    if zeros > 0 { try await self.append(zeros: zeros) }
  }

  /// Continues the stored pieces of an earlier call. Call this before any data is appended.
  mutating func resume(_ record: InodeRecord, key: FileKey) async throws(FilesystemError) {
    let content: ContentPart = record.content.part
    (self.fileID, self.key, self.keySectorCount, self.stored) = (record.fileID, key, content.sectorCount, record)
    var tree: IntegrityTree = IntegrityTree(content)
    try await self.filesystem.content.loadTreeNodes(
      &tree, for: content.sectorCount..<content.sectorCount + 1, of: record.fileID, version: record.version)
    self.change = FileContentIO.ChangedContent(content: content, tree: tree)
    self.request.droppable?.noteProposal()
    self.pipeline = PiecePipeline(PieceCommits(self), after: record)
    await self.comparison()?.compare(stored: record, key: key)
  }

  /// The comparison with the replaced file, which ends if their times differ.
  private mutating func comparison() -> ContentComparison? {
    if self.replacedContent?.stamp.modified != self.modificationTime { self.replacedContent = nil }
    return self.replacedContent
  }

  /// The size of the next piece, in whole sectors. It can change at any time.
  private var pieceByteCount: Int {
    let isFull: Bool = self.needsFullFirstPiece == true && self.pipeline == nil
    let sealed: UInt64? = self.hasSealedPiece ? self.change.content.size - self.change.content.holesByteCount : nil
    let wanted: Int =
      isFull ? BulkPlan.pieceByteCountMax : self.filesystem.pacing.plan(for: self.volume).pieceByteCount(after: sealed)
    return Int(self.sectorCount(of: max(wanted, 1))) * self.change.content.sectorSize
  }

  /// - Parameter copy: appends a range of the new bytes to the buffer.
  private mutating func receive(
    byteCount: Int, copy: (Range<Int>, inout [UInt8]) -> Void
  ) async throws(FilesystemError) {
    var offset: Int = 0
    while true {
      let size: Int = self.pieceByteCount
      let end: Int = min(byteCount, offset + max(size - self.buffer.count, 0))
      copy(offset..<end, &self.buffer)
      offset = end
      // Keep the last piece in memory, so that it can be committed together with the name.
      if offset == byteCount, self.buffer.count <= size { break }
      if self.needsFullFirstPiece == nil, size < BulkPlan.pieceByteCountMax {
        self.needsFullFirstPiece = await self.mayFitOnlyInOneCommit()
        continue
      }
      try await self.sealAndCommitPrevious(self.buffer.prefix(size))
      if self.buffer.capacity < 4 * size {
        self.buffer.removeFirst(size)
      } else {
        self.buffer = Array(self.buffer[size...])
      }
    }
    // Seal whole sectors only. The last sector may still grow.
    let whole = (self.buffer.count - 1) / self.change.content.sectorSize * self.change.content.sectorSize
    if self.hasSealedPiece, whole > 0, self.filesystem.now() - self.lastSealTime >= Self.incompletePieceAgeMax {
      try await self.sealAndCommitPrevious(self.buffer.prefix(whole))
      self.buffer.removeFirst(whole)
    }
  }

  /// Whether this may be a short file near a quota. Stored in pieces, it would need room beside the file that it
  /// replaces.
  private func mayFitOnlyInOneCommit() async -> Bool {
    let full: UInt64 = UInt64(BulkPlan.pieceByteCountMax)
    guard !self.mustBeNew, self.announcedByteCount ?? 0 <= full else { return false }
    let quotas: [Quota]? = try? await self.volume.quotas(
      covering: self.parent.fileID, owner: self.request.caller.path, for: self.filesystem.identity)
    return quotas?.contains { $0.limit - min($0.limit, $0.used) < 2 * full } ?? true
  }

  /// Appends zeros. Whole sectors of zeros become holes, which are not stored.
  package mutating func append(zeros count: UInt64) async throws(FilesystemError) {
    let start = self.change.content.size + UInt64(self.buffer.count)
    guard start <= TreeShape.fileByteCountMax, count <= TreeShape.fileByteCountMax - start else { throw .outOfRange }
    let size = UInt64(self.change.content.sectorSize)
    let head = min(count, (size - start % size) % size)
    let holes = (count - head) / size * size
    try await self.receive(Data(count: Int(head)), zeros: 0)
    if holes > 0 {
      try await self.sealBuffer()
      do { try self.change.tree.resize(to: self.change.tree.sectorCount + holes / size) } catch {
        throw FilesystemError(error, file: self.fileID, sectorSize: Int(size))
      }
      self.change.content.size += holes
      self.change.finishTree()
    }
    try await self.receive(Data(count: Int(count - head - holes)), zeros: 0)
  }

  /// Seals the buffer, which must end with a sector or the file. Adds it to the sealed piece if that has room.
  private mutating func sealBuffer() async throws(FilesystemError) {
    if self.buffer.isEmpty { return }
    let buffer = self.buffer
    self.buffer = []
    let sectors = self.sectorCount(of: buffer.count)
    guard self.hasCommitRoom(for: buffer.count), !self.exceedsKeyLimit(by: sectors) else {
      return try await self.sealAndCommitPrevious(buffer[...])
    }
    self.keySectorCount += sectors
    await self.comparison()?.compare(buffer[...], at: self.change.content.size)
    try await self.filesystem.content.write(
      buffer[...], at: self.change.content.size, to: &self.change, key: self.key, version: nil)
    self.change.finishTree()
    if !self.isSealed { self.lastSealTime = self.filesystem.now() }
    self.isSealed = true
  }

  /// Whether the commit of the sealed piece has room for `byteCount` more bytes. Between holes, each sector may need
  /// a tree node of its own.
  private func hasCommitRoom(for byteCount: Int) -> Bool {
    self.change.blocks.byteCount + 2 * byteCount <= self.pieceByteCount
  }

  /// Seals a piece while the previous ones are being committed.
  private mutating func sealAndCommitPrevious(_ piece: ArraySlice<UInt8>) async throws(FilesystemError) {
    try await self.requireRoomForAnnouncedSize()
    try await self.submitPiece()
    var next = self.change
    // Appending does not need the tree nodes that are being committed.
    next.tree.forgetUnchangedNodes()
    try self.ensureKeyCapacity(of: piece.count, in: &next.content)
    await self.comparison()?.compare(piece, at: next.content.size)
    try await self.filesystem.content.write(piece, at: next.content.size, to: &next, key: self.key, version: nil)
    next.finishTree()
    self.change = next
    self.isSealed = true
    self.lastSealTime = self.filesystem.now()
  }

  /// Refuses a hopeless upload before its first piece takes any space. A short file needs no check: it is one commit.
  private mutating func requireRoomForAnnouncedSize() async throws(FilesystemError) {
    guard self.announcedByteCount != nil, !exchange(&self.hasCheckedRoom, with: true) else { return }
    let request: RoomRequest = RoomRequest(self, storing: self.change.content, isLast: false)
    try await self.filesystem.requireRoom(for: request, ownedBy: self.pieceOwner ?? request.writer)
  }

  /// Switches to a new key if the present one would seal too many sectors.
  private mutating func ensureKeyCapacity(
    of byteCount: Int, in content: inout ContentPart
  ) throws(FilesystemError) {
    let count = self.sectorCount(of: byteCount)
    if self.exceedsKeyLimit(by: count) {
      let next = FileKey.random(epoch: self.key.epoch + 1)
      do { try content.beginEpoch(from: self.key, to: next) } catch { throw .limitReached("key epochs") }
      self.key = next
      self.keySectorCount = 0
    }
    self.keySectorCount += count
  }

  /// Whether the present key would seal too many sectors.
  private func exceedsKeyLimit(by count: UInt64) -> Bool {
    self.keySectorCount > 0 && self.keySectorCount + count > self.filesystem.keyUsageLimit.uploadSectorsMax
  }

  private func sectorCount(of byteCount: Int) -> UInt64 {
    TreeShape.sectorCount(byteCount: UInt64(byteCount), sectorSize: self.change.content.sectorSize)
  }

  /// Passes the sealed piece to the pipeline, if there is one.
  private mutating func submitPiece() async throws(FilesystemError) {
    guard self.isSealed else { return }
    try self.request.droppable?.willPropose()
    if self.pipeline == nil { self.pipeline = PiecePipeline(PieceCommits(self)) }
    let room = RoomRequest(self, storing: self.change.content, isLast: false)
    try await self.pipeline?.add(PieceCommits.Piece(change: self.change, room: room))
    self.change.blocks = Commit.Blocks()
    self.isSealed = false
  }

  /// Returns when all sealed pieces are durable.
  private mutating func storePiece() async throws(FilesystemError) {
    try await self.submitPiece()
    self.stored = try await self.pipeline?.flush()
  }

  /// Stores all pieces but the last, and returns the complete content.
  private mutating func completeContent() async throws(FilesystemError) -> FileContentIO.ChangedContent {
    // A small file takes one commit, even if it has holes.
    if self.pipeline != nil || !self.hasCommitRoom(for: self.buffer.count) { try await self.storePiece() }
    var change = self.change
    if !self.buffer.isEmpty {
      await self.comparison()?.compare(self.buffer[...], at: change.content.size)
      try await self.filesystem.content.write(
        self.buffer[...], at: change.content.size, to: &change, key: self.key, version: self.stored?.version)
    }
    change.finishTree()
    self.buffer = []
    self.duplicate = await self.comparison()?.finish(size: change.content.size)
    return change
  }

  /// Gives the content its name, and replaces a former file, in one commit. The file is durable when this returns.
  ///
  /// - Parameter modified: a modification time to set; nil for the present time.
  package mutating func finish(modified: FileTime?) async throws(FilesystemError) -> FileInfo {
    self.modificationTime = modified
    let change = try await self.completeContent()
    let filesystem = self.filesystem
    let caller = self.request.caller
    // A long upload must resolve the path again: a directory on the way may have a new key.
    var isLookedUp = self.stored == nil && filesystem.now() - self.startTime <= Self.pathLookupLifetime
    return try await filesystem.confirmingStep { () async throws(FilesystemError) -> FileInfo in
      try await filesystem.retryingPathLookup { () throws(FilesystemError) -> FileInfo? in
        do throws(FilesystemError) {
          if !isLookedUp {
            // The client cannot resend the stream, so finish here even if a gateway has come back.
            let (parent, name, place) = try await filesystem.resolveParentAndName(
              self.path, for: caller, follow: !self.takesName, needsMember: true)
            guard
              try await self.uploads.requireUploadPermission(
                to: place, parent, mustBeNew: self.mustBeNew, takesName: self.takesName, replaced: self.replaced,
                self.request)
            else { return nil }
            (self.parent, self.name, self.access, self.shareLocation) = (
              parent, name, place.access, place.shareLocation
            )
            (self.parentName, self.hasRequestedName) = (place.parentName, place.isNamedDirectly(by: self.path))
            self.displacement = await self.uploads.displacement(
              byUploadTo: place, mustBeNew: self.mustBeNew, self.request)
          }
          isLookedUp = false
          return try await self.commitWithName(change)
        } catch {
          guard case .sector(.sessionUnknown) = error, try await self.replaceLostSession() else { throw error }
          return nil
        }
      }
    }
  }

  /// Returns the complete content, with so little left to store that a commit has room for another upload.
  mutating func completeContentForSharedCommit(
    storesAll: Bool
  ) async throws(FilesystemError) -> FileContentIO.ChangedContent {
    if storesAll || self.isSealed || self.buffer.count > Self.bufferByteCount / 4 {
      try await self.sealBuffer()
      try await self.storePiece()
    }
    return try await self.completeContent()
  }

  /// Estimated size of the commit that gives the content its name.
  private func estimatedByteCount(of change: FileContentIO.ChangedContent) -> Int {
    change.blocks.runs.reduce(2 * self.filesystem.sectors.sectorSize) { $0 + $1.ciphertext.count }
  }

  /// Gives the operation an id from a new session, if its session was dropped during a long upload. That happens when
  /// programs of the same principal open a thousand sessions meanwhile.
  ///
  /// - Returns: false if the client must handle the loss: an earlier attempt may have been applied, or the upload was
  ///   short.
  private mutating func replaceLostSession() async throws(FilesystemError) -> Bool {
    guard self.request.isFirstAttempt, let principal = self.request.identifiedOperation?.principal,
      self.filesystem.now() - self.startTime >= Self.uploadAgeMinForNewSession
    else { return false }
    self.request.operation = OperationID(
      session: try await self.filesystem.openSession(owner: principal), sequence: 1)
    return true
  }

  /// Gives the content its name; nil when the directory was removed.
  private func commitWithName(
    _ change: FileContentIO.ChangedContent
  ) async throws(FilesystemError) -> FileInfo? {
    let request = DirectoryChangeRequest(
      operation: self.request.identifiedOperation, estimatedByteCount: self.estimatedByteCount(of: change),
      leaseHolder: self.hasRequestedName ? self.request.leaseHolder : nil, onlyCreates: true,
      droppable: self.request.droppable
    ) {
      edit throws(FilesystemError) in
      edit.caller = self.request.caller
      edit.roomRequest = RoomRequest(self, storing: change.content, isLast: true)
      try await UploadNaming.nameUpload(self, change: change, &edit)
      return self.fileID
    }
    return try await self.filesystem.nilIfRemoved([self.parent]) { () throws(FilesystemError) in
      let result: DirectoryChangeResult = try await self.displacement.run { () throws(FilesystemError) in
        try await self.filesystem.commitDirectoryChange(self.parent, request)
      }
      return try await RepeatedOperation(self.request, at: self.path, size: change.content.size, in: self.filesystem)
        .answer(for: result, key: self.key)
    }
  }

  /// The answer if an earlier attempt of this upload has succeeded.
  func resultOfEarlierAttempt(size: UInt64) async throws(FilesystemError) -> FileInfo? {
    guard
      let file = try await self.filesystem.results.find(
        self.request.identifiedOperation, in: self.parent.fileID.generation)
    else { return nil }
    return try await RepeatedOperation(self.request, at: self.path, size: size, in: self.filesystem).describe(file)
  }

  /// Removes the stored pieces.
  package func abandon() async {
    await self.pipeline?.stop()
    self.filesystem.pendingCrossClusterInodes.removeInodeAwaitingName(self.fileID)
    guard let stored = try? await self.filesystem.newestRecord(self.fileID), stored.links.part.count == 0 else {
      return
    }
    // The cluster that stores the directory may have added the name although its answer was lost.
    if let mark = stored.links.part.pending, mark.directory.generation != self.fileID.generation {
      return await self.filesystem.reconcileMarkWithRetries(self.fileID, in: self.parent, mayDeleteNameless: true)
    }
    var edit = Edit(self.filesystem, caller: self.request.caller)
    var draft = Edit.RecordDraft(stored)
    draft.isRemoved = true
    edit.put(draft)
    // If this fails, cleanup removes the pending inode later.
    _ = try? await self.filesystem.commit(&edit)
  }
}

extension RoomRequest {
  /// The request for a commit of an upload.
  ///
  /// - Parameters:
  ///   - content: the content after the commit.
  ///   - isLast: whether the commit gives the file its name.
  init(_ upload: Upload, storing content: ContentPart, isLast: Bool) {
    let sectorSize = UInt64(content.sectorSize)
    let stored: UInt64 = content.sectorCount - min(content.knownHoleSectorCount, content.sectorCount)
    let announced: UInt64? = upload.announcedByteCount.map { byteCount in
      TreeShape.sectorCount(byteCount: min(byteCount, TreeShape.fileByteCountMax), sectorSize: content.sectorSize)
    }
    // After more data than announced, the length is unknown again.
    let remaining: UInt64? = announced.flatMap { $0 >= stored ? ($0 - stored) * sectorSize : nil }
    let reach: Reach = remaining == nil ? .ownItems : .allItems
    self = upload.roomRequest ?? RoomRequest(writer: upload.request.caller.path, reach: reach)
    self.protectedFiles.insert(upload.parent.fileID)
    if let file = upload.request.protectedFile { self.protectedFiles.insert(file) }
    let (keepsVersion, isRequired) = (upload.displacement.mayKeepFile, upload.request.defaultSecondsInTrash > 0)
    self.upload = UploadPart(
      file: upload.fileID, directory: upload.parent,
      name: upload.name, inheritsOwner: !upload.mustBeNew && !upload.takesOwnership,
      remainingByteCount: isLast ? 0 : remaining ?? 0, mustKeepReplacedFile: keepsVersion && isRequired)
  }
}
