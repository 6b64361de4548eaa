// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import SectorStore
internal import Sectors
package import Trust

extension Filesystem {
  // MARK: Reading

  /// Reads one version of a file. If this process stores the file, that version stays available as long as the reader
  /// exists. Otherwise, a read may throw `versionGone` after the file has changed.
  package struct FileReader: Sendable {
    package let info: FileInfo
    private let content: FileContentIO
    private let part: ContentPart
    private let version: Version
    private let key: FileKey?
    private let credential: [UInt8]?
    private var tree: IntegrityTree
    private let versionPin: any BestEffortPin

    fileprivate init(
      _ known: InodeState.VerifiedVersion, _ info: FileInfo, key: FileKey?, content: FileContentIO,
      versionPin: any BestEffortPin
    ) {
      self.info = info
      self.content = content
      self.part = known.record.content.part
      self.version = known.record.version
      self.key = key
      self.credential = known.record.attributes.part.type == .credential ? known.record.credential : nil
      self.tree = known.tree
      self.versionPin = versionPin
    }

    /// Reads at most `Filesystem.readByteCountMax` bytes. Returns fewer at the end of the file.
    package mutating func read(offset: UInt64, count: Int) async throws(FilesystemError) -> [UInt8] {
      guard offset < self.info.size, count > 0 else { return [] }
      let end = offset + min(UInt64(min(count, Filesystem.readByteCountMax)), self.info.size - offset)
      if let credential = self.credential { return Array(credential[Int(offset)..<Int(end)]) }
      // Otherwise a long read would keep the whole tree in memory.
      if self.tree.loadedNodeCount > 64 { self.tree.forgetUnchangedNodes() }
      return try await self.content.read(
        offset..<end, of: self.part, tree: &self.tree, key: self.key, version: self.version)
    }

    /// Reads a range and returns the advanced reader, so that one range can be read while another is being sent.
    package consuming func reading(
      offset: UInt64, count: Int
    ) async throws(FilesystemError) -> (reader: FileReader, bytes: [UInt8]) {
      var reader = self
      let bytes = try await reader.read(offset: offset, count: count)
      return (reader, bytes)
    }

    /// Finds the data or hole at an offset, and where it ends.
    ///
    /// - Parameter offset: below the size.
    mutating func dataOrHoleExtent(at offset: UInt64) async throws(FilesystemError) -> FileContentIO.DataOrHoleExtent {
      // Skip the search if the file has no holes. Holes that an earlier release did not count are reported as data.
      guard self.info.holeBytes > 0 else { return .init(isHole: false, end: self.info.size, mayGoOn: false) }
      return try await self.content.dataOrHoleExtent(at: offset, of: self.part, tree: &self.tree, version: self.version)
    }
  }

  /// The most bytes that one call of `FileReader.read` returns.
  package static let readByteCountMax = FileContentIO.chunkByteCount

  /// Begins to read a file.
  package func openForReading(_ path: some FileReferenceConvertible, for caller: CallerIdentity)
    async throws(FilesystemError)
    -> FileReader
  {
    try await self.retryingPathLookup { () throws(FilesystemError) -> FileReader? in
      guard let (place, state, known, _) = try await self.attemptFileLookup(path, for: caller, follow: true) else {
        return nil
      }
      try self.requirePermission(.read, of: known.record, at: place, for: caller)
      guard state.type != .directory else { throw .isDirectory }
      guard state.type == .file || state.type == .credential else { throw .wrongType }
      return try await self.reader(of: known, state)
    }
  }

  /// Begins to read an open file.
  ///
  /// - Parameter version: the oldest acceptable version. If this process has it, no other process is asked for a newer
  ///   one. Nil for the newest.
  func openForReading(_ file: OpenFile, since oldestVersion: Version? = nil) async throws(FilesystemError) -> FileReader
  {
    if let oldestVersion, let reader = try await self.localReader(of: file, since: oldestVersion) { return reader }
    return try await self.retryingPathLookup { () throws(FilesystemError) -> FileReader? in
      let (state, known) = try await self.newestVersion(file)
      return try await self.reader(of: known, state)
    }
  }

  /// A reader of this member's own copy of an open file; nil when the copy is too old or not cached.
  private func localReader(
    of file: OpenFile, since version: Version
  ) async throws(FilesystemError) -> FileReader? {
    let state = self.inodes.cachedState(file.inode)
    guard let member = self.member, member.generation == file.fileID.generation else { return nil }
    try self.requireNotRetired()
    guard let record = try? await member.possiblyStaleRecord(file.fileID), record.version >= version,
      let known = state.cachedVersion(at: record.version), known.record.content.part.keyEpoch == state.key?.epoch
    else { return nil }
    return try await self.reader(of: known, state)
  }

  /// A reader of this version; nil when the file was changed before the version could be pinned.
  func reader(of known: InodeState.VerifiedVersion, _ state: InodeState) async throws(FilesystemError)
    -> FileReader?
  {
    do throws(FilesystemError) {
      let versionPin = try await self.pinFileIfSupported(state.fileID, version: known.record.version)
      let info = self.info(of: known.record, key: state.key)
      return FileReader(known, info, key: state.key, content: self.content, versionPin: versionPin)
    } catch {
      guard error.isConflict else { throw error }
      return nil
    }
  }

  // MARK: Writing in place

  /// Writes bytes into an existing file in one atomic step. The data is durable when this returns.
  ///
  /// - Parameters:
  ///   - data: at most `writeByteCountMax` bytes.
  ///   - offset: nil to append.
  ///   - file: the file that the path must lead to; nil for any.
  /// - Throws: `fileChanged` when the path leads to another file.
  package func write(
    _ data: ArraySlice<UInt8>, to path: some FileReferenceConvertible, at offset: UInt64?, in file: FileID? = nil,
    _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    try await self.changeContentAtPath(path, .write(data, at: offset), in: file, request)
  }

  /// The most bytes in one message, and in one atomic write to a path.
  package static let writeByteCountMax = FileContentIO.chunkByteCount

  /// The most bytes in one atomic write to an open file, which can arrive in several messages. Disks store a large
  /// write in little more time than a small one.
  package static let openFileWriteByteCountMax = 2 << 20

  /// Sets the size of a file in one atomic step. Added bytes read as zeros.
  ///
  /// If the new size is 0, the request can ask for a copy of the former content in the trash.
  package func truncate(
    _ path: some FileReferenceConvertible, to size: UInt64, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    if size == 0, request.replacementTrashPolicy != .nothing {
      let (place, _, known, _) = try await self.resolveExistingFile(path, for: request.caller, follow: true)
      try self.requirePermission(.write, of: known.record, at: place, for: request.caller)
      try await self.keepVersionBeforeTruncating(place, request)
    }
    return try await self.changeContentAtPath(path, .truncate(to: size), request)
  }

  /// An atomic change to the content of a file.
  enum ContentChange: Sendable {
    /// Writes at most `openFileWriteByteCountMax` bytes, at the end if `at` is nil.
    case write(
      ArraySlice<UInt8>, at: UInt64?, setting: AttributeChange? = nil, sealed: FileContentIO.PresealedSectors? = nil)
    case truncate(to: UInt64)
    /// Appends zeros up to this size. Does not shorten the file.
    case enlarge(to: UInt64)

    /// Whether the file already has the size that `enlarge` requests. Other changes are always committed.
    fileprivate func isNeedlessEnlargement(in content: ContentPart) -> Bool {
      if case .enlarge(let size) = self { size <= content.size } else { false }
    }

    fileprivate func checkDataSize() throws(FilesystemError) {
      guard case .write(let data, _, _, _) = self, data.count > Filesystem.openFileWriteByteCountMax else { return }
      throw .tooLarge("data", limit: Filesystem.openFileWriteByteCountMax, found: data.count)
    }

    fileprivate func apply(
      to change: inout FileContentIO.ChangedContent, _ content: FileContentIO, key: FileKey, version: Version
    ) async throws(FilesystemError) {
      switch self {
      case .write(let data, let offset, _, let sealed):
        try await content.write(
          data, at: offset ?? change.content.size, to: &change, key: key, version: version, sealed: sealed)
      case .truncate(let size), .enlarge(let size):
        try await content.resize(to: size, &change, key: key, version: version)
      }
    }
  }

  private func changeContentAtPath(
    _ path: some FileReferenceConvertible, _ change: ContentChange, in file: FileID? = nil, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    _ = try request.writingPrincipal()
    try change.checkDataSize()
    return try await self.retryingPathLookup { () throws(FilesystemError) -> FileInfo? in
      guard
        let (place, state, known, _) = try await self.attemptFileLookup(
          path, for: request.caller, follow: true, rotating: .ofDirectoriesAndFile)
      else { return nil }
      try self.requirePermission(.write, of: known.record, at: place, for: request.caller)
      guard state.type != .directory else { throw .isDirectory }
      guard state.type == .file else { throw .wrongType }
      guard file == nil || file == state.fileID || InjectedServiceFault.continueWritesInOtherFiles.isEnabled else {
        throw .fileChanged
      }
      return try await self.changeContent(state, change, request) { record throws(FilesystemError) in
        try self.requirePermission(.write, of: record, at: place, for: request.caller)
      }
    }
  }

  /// Changes the content of an open file in one atomic step. The change is durable when this returns.
  ///
  /// - Parameter lock: must still be held when the change is committed.
  func changeContent(
    _ file: OpenFile, _ change: ContentChange, under lock: RequiredLock?, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    _ = try request.writingPrincipal()
    try change.checkDataSize()
    let info = try await self.retryingPathLookup { () throws(FilesystemError) -> FileInfo?? in
      let state = try await self.state(toWrite: file)
      return .some(try await self.changeContent(state, change, under: lock, request) { _ in })
    }
    guard let info else { throw .notFound }
    return info
  }

  /// - Parameter judge: checks permissions with the record that is about to change.
  /// - Returns: nil when the file was removed.
  private func changeContent(
    _ state: InodeState, _ change: ContentChange, under lock: RequiredLock? = nil, _ request: OperationContext,
    _ judge: (InodeRecord) throws(FilesystemError) -> Void
  ) async throws(FilesystemError) -> FileInfo? {
    guard let key = state.key else { throw .noKey(state.fileID) }
    let outcome = await state.changes.runExclusively { () async -> Result<FileInfo?, FilesystemError> in
      do throws(FilesystemError) {
        return .success(
          try await self.retryingWhileNil { () throws(FilesystemError) -> FileInfo?? in
            try await self.attemptContentChange(change, of: state, key: key, under: lock, request, judge)
          })
      } catch {
        return .failure(error)
      }
    }
    return try outcome.get()
  }

  /// Nil if another change interfered, and nothing was done. Contains nil if the file was removed.
  private func attemptContentChange(
    _ wanted: ContentChange, of state: InodeState, key: FileKey, under lock: RequiredLock?, _ request: OperationContext,
    _ judge: (InodeRecord) throws(FilesystemError) -> Void
  ) async throws(FilesystemError) -> FileInfo?? {
    if let identified = request.identifiedOperation,
      try await self.operationResult(of: identified.id, by: identified.principal, in: state.fileID.generation) != nil
    {
      return .some(try await self.newestRecord(state.fileID).map { self.info(of: $0, key: key) })
    }
    guard let known = try await self.newestVersion(state) else { return .some(nil) }
    try judge(known.record)
    if wanted.isNeedlessEnlargement(in: known.record.content.part) { return self.info(of: known.record, key: key) }
    let attributes = try await wanted.permittedAttributes(of: known.record, self, request)
    var change = FileContentIO.ChangedContent(content: known.record.content.part, tree: known.tree)
    do throws(FilesystemError) {
      try await wanted.apply(to: &change, self.content, key: key, version: known.record.version)
    } catch {
      if error.isConflict { return nil }
      throw error
    }
    change.finishTree()
    var edit = Edit(self, caller: request.caller)
    if let lock { edit.requiredLocks = [lock] }
    if let identified = request.identifiedOperation {
      edit.complete(identified.id, of: identified.principal, about: state.fileID)
    }
    var draft = Edit.RecordDraft(known.record)
    edit.setContent(of: &draft, to: change)
    if let attributes {
      edit.setAttributes(
        of: &draft, attributes,
        extendedAttributes: try self.updatedExtendedAttributes(of: known.record, state, after: attributes))
    }
    edit.put(draft)
    guard let record = try await self.commit(&edit)?[state.fileID] else { return nil }
    if change.tree.loadedNodeCount > 64 { change.tree.forgetUnchangedNodes() }
    self.inodes.remember(InodeState.VerifiedVersion(record: record, tree: change.tree, directory: nil), of: state)
    return self.info(of: record, key: key)
  }

  // MARK: Writing whole files

  /// A new file that gets its name when all of its content is stored. The caller must end it with `finish` or
  /// `abandon`.
  ///
  /// Up to `bufferByteCount` stay in memory, and a file of at most that size takes one commit. A longer file goes to an
  /// inode without a name, marked as pending, with one commit for each piece; the next piece is sealed at the same
  /// time. Only the owner can reach that inode, and only by its id.
  package struct Upload: Sendable {
    fileprivate let filesystem: Filesystem
    fileprivate let fileID: FileID
    fileprivate var key: FileKey
    /// Estimated number of sectors sealed with the present key.
    fileprivate var keySectorCount: UInt64 = 0
    fileprivate let path: FileReference
    fileprivate var parent: InodeState
    fileprivate var name: PathComponent
    /// False if a symbolic link has led to another name. A lease holder does not expect that name, and needs a recall.
    fileprivate var hasRequestedName = true
    /// The directory's own name at the last path lookup.
    fileprivate var parentName: FoundDirectoryName?
    /// Whether the caller may pass all directories on the way.
    fileprivate var isReached: Bool
    fileprivate let mustBeNew: Bool
    fileprivate let takesName: Bool
    fileprivate let replaced: ExpectedFile?
    fileprivate let mode: Mode
    fileprivate let unix: UnixAttributes?
    fileprivate var request: OperationContext
    /// How long a replaced file stays in the trash, in seconds; nil to delete it.
    fileprivate var keptSeconds: UInt32?
    /// The replaced file, if a copy of it is in the trash already.
    fileprivate var copiedFile: FileID?
    /// Whether to delete the replaced file, because keeping it has failed.
    fileprivate var lacksSpaceForVersion = false
    /// The stored content or, with `isSealed`, the stored content and one more piece.
    fileprivate var change: FileContentIO.ChangedContent
    /// Whether `change` contains a sealed piece that must be committed.
    fileprivate var isSealed = false
    fileprivate var stored: InodeRecord?
    fileprivate var buffer: [UInt8] = []
    fileprivate let startTime: Int64
    /// The modification time that the file gets when it gets its name; nil for the time of that commit.
    ///
    /// Do not pass this as a parameter to the functions that name the file: with one more `Int128`, `finish` returned
    /// to a wrong address after it was suspended (Swift 6.3 on x86-64).
    var modificationTime: Int128?
    /// How long the first path lookup stays usable, in nanoseconds.
    private static let pathLookupLifetime: Int64 = 500_000_000
    /// When the last piece was sealed, in nanoseconds since 1970 UTC.
    fileprivate var lastSealTime: Int64 = 0

    /// Size of a piece, in bytes.
    package static let bufferByteCount = 2 << 20
    /// Nanoseconds after which an incomplete piece is sealed. Cleanup treats an upload as abandoned after a minute
    /// without a stored piece, and a piece is stored when the next one is sealed.
    package static let incompletePieceAgeMax: Int64 = 15_000_000_000
    /// Nanoseconds after which an upload continues in a new session if its own one was dropped. A client can repeat
    /// shorter uploads, and then knows that its other uploads need a new session, too.
    package static let uploadAgeMinForNewSession: Int64 = 10_000_000_000

    /// Appends bytes. When this returns, at most `bufferByteCount` bytes are not sealed yet, and all sealed pieces but
    /// the last are durable.
    package mutating func append(_ data: [UInt8]) async throws(FilesystemError) {
      if self.buffer.isEmpty {
        self.buffer = data
      } else {
        self.buffer.append(contentsOf: data)
      }
      // Keep the last piece in memory, so that it can be committed together with the name.
      while self.buffer.count > Self.bufferByteCount {
        try await self.sealAndCommitPrevious(self.buffer.prefix(Self.bufferByteCount))
        self.buffer.removeFirst(Self.bufferByteCount)
      }
      // Seal whole sectors only. The last sector may still grow.
      let whole = (self.buffer.count - 1) / self.change.content.sectorSize * self.change.content.sectorSize
      if self.isSealed, whole > 0, self.filesystem.now() - self.lastSealTime >= Self.incompletePieceAgeMax {
        try await self.sealAndCommitPrevious(self.buffer.prefix(whole))
        self.buffer.removeFirst(whole)
      }
    }

    /// Appends zeros. Whole sectors of zeros become holes, which are not stored.
    package mutating func append(zeros count: UInt64) async throws(FilesystemError) {
      let start = self.change.content.size + UInt64(self.buffer.count)
      guard start <= TreeShape.fileByteCountMax, count <= TreeShape.fileByteCountMax - start else { throw .outOfRange }
      let size = UInt64(self.change.content.sectorSize)
      let head = min(count, (size - start % size) % size)
      let holes = (count - head) / size * size
      try await self.append([UInt8](repeating: 0, count: Int(head)))
      if holes > 0 {
        try await self.sealBuffer()
        do { try self.change.tree.resize(to: self.change.tree.sectorCount + holes / size) } catch {
          throw FilesystemError(error, file: self.fileID, sectorSize: Int(size))
        }
        self.change.content.size += holes
        self.change.finishTree()
      }
      try await self.append([UInt8](repeating: 0, count: Int(count - head - holes)))
    }

    /// Seals the buffer, which must end at a sector boundary. Adds it to the sealed piece if that has room.
    private mutating func sealBuffer() async throws(FilesystemError) {
      if self.buffer.isEmpty { return }
      let buffer = self.buffer
      self.buffer = []
      let sectors = self.sectorCount(of: buffer.count)
      guard self.hasCommitRoom(for: buffer.count), !self.exceedsKeyLimit(by: sectors) else {
        return try await self.sealAndCommitPrevious(buffer[...])
      }
      self.keySectorCount += sectors
      try await self.filesystem.content.write(
        buffer[...], at: self.change.content.size, to: &self.change, key: self.key, version: self.stored?.version)
      self.change.finishTree()
      if !self.isSealed { self.lastSealTime = self.filesystem.now() }
      self.isSealed = true
    }

    /// Whether the commit of the sealed piece has room for `byteCount` more bytes. Between holes, each sector may need
    /// a tree node of its own.
    private func hasCommitRoom(for byteCount: Int) -> Bool {
      let blocks = self.change.blocks
      let taken = blocks.runs.reduce(blocks.nodes.count * TreeShape.nodeByteCount) { $0 + $1.ciphertext.count }
      return taken + 2 * byteCount <= Self.bufferByteCount
    }

    /// Appends data and returns the advanced upload, so that one piece can be stored while the next one is received.
    ///
    /// - Parameter zeros: number of zeros to append after the data.
    package consuming func appending(
      _ data: [UInt8], zeros: UInt64 = 0
    ) async throws(FilesystemError) -> Upload {
      var upload = self
      try await upload.append(data)
      if zeros > 0 { try await upload.append(zeros: zeros) }
      return upload
    }

    /// Seals a piece while the previous one is being committed.
    private mutating func sealAndCommitPrevious(_ piece: ArraySlice<UInt8>) async throws(FilesystemError) {
      let present = self
      async let storing = present.commitPiece()
      var next = FileContentIO.ChangedContent(content: self.change.content, tree: self.change.tree)
      // Appending does not need the tree nodes that are being committed.
      next.tree.forgetUnchangedNodes()
      var failure: FilesystemError?
      do throws(FilesystemError) {
        try self.ensureKeyCapacity(of: piece.count, in: &next.content)
        try await self.filesystem.content.write(
          piece, at: next.content.size, to: &next, key: self.key, version: self.stored?.version)
        next.finishTree()
      } catch {
        failure = error
      }
      // Wait for the previous piece first: `abandon()` needs to know what was stored.
      self.stored = try await storing.get()
      if let failure { throw failure }
      self.change = next
      self.isSealed = true
      self.lastSealTime = self.filesystem.now()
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

    /// Commits the sealed piece, if there is one.
    private mutating func storePiece() async throws(FilesystemError) {
      self.stored = try await self.commitPiece().get()
      self.change.blocks = Commit.Blocks()
      self.isSealed = false
    }

    /// Commits the sealed piece, and returns the inode's record.
    private func commitPiece() async -> Result<InodeRecord?, FilesystemError> {
      guard self.isSealed else { return .success(self.stored) }
      do throws(FilesystemError) {
        return .success(
          try await self.filesystem.retryingWhileUnreachable { () async throws(FilesystemError) in
            try await self.attemptPieceCommit()
          })
      } catch {
        return .failure(error)
      }
    }

    private func attemptPieceCommit() async throws(FilesystemError) -> InodeRecord {
      var edit = Edit(self.filesystem, caller: self.request.caller)
      if let stored = self.stored {
        var draft = Edit.RecordDraft(stored)
        edit.setContent(of: &draft, to: self.change)
        edit.put(draft)
      } else {
        try edit.createNamelessInode(
          self.fileID, in: self.parent.fileID,
          owner: try self.request.writingPrincipal(), change: self.change, operation: self.request.operation)
      }
      guard let record = try await self.filesystem.commit(&edit)?[self.fileID] else { throw .contended }
      return record
    }

    /// Stores all pieces but the last, and returns the complete content.
    private mutating func completeContent() async throws(FilesystemError) -> FileContentIO.ChangedContent {
      // A small file takes one commit, even if it has holes.
      if self.stored != nil || !self.hasCommitRoom(for: self.buffer.count) { try await self.storePiece() }
      var change = self.change
      if !self.buffer.isEmpty {
        try await self.filesystem.content.write(
          self.buffer[...], at: change.content.size, to: &change, key: self.key, version: self.stored?.version)
      }
      change.finishTree()
      self.buffer = []
      return change
    }

    /// Gives the content its name, and replaces a former file, in one commit. The file is durable when this returns.
    ///
    /// - Parameter modified: a modification time to set; nil for the present time.
    package mutating func finish(modified: Int128?) async throws(FilesystemError) -> FileInfo {
      self.modificationTime = modified
      let change = try await self.completeContent()
      let filesystem = self.filesystem
      let caller = self.request.caller
      // A long upload must resolve the path again: a directory on the way may have a new key.
      var isLookedUp = self.stored == nil && filesystem.now() - self.startTime <= Self.pathLookupLifetime
      return try await filesystem.retryingPathLookup { () throws(FilesystemError) -> FileInfo? in
        do throws(FilesystemError) {
          if !isLookedUp {
            let (parent, name, place) = try await filesystem.resolveParentAndName(
              self.path, for: caller, follow: !self.takesName)
            guard
              try await filesystem.requireUploadPermission(
                to: place, parent, mustBeNew: self.mustBeNew, takesName: self.takesName, replaced: self.replaced,
                self.request)
            else { return nil }
            (self.parent, self.name, self.isReached) = (parent, name, place.mayPassAllParents)
            (self.parentName, self.hasRequestedName) = (place.parentName, place.isNamedDirectly(by: self.path))
            self.keptSeconds =
              self.lacksSpaceForVersion
              ? nil : try await filesystem.trashRetentionSeconds(replacing: place, self.request)
            if let keptSeconds, place.found?.state.fileID != self.copiedFile,
              try await filesystem.copyToTrashIfLinked(place, for: keptSeconds)
            {
              self.copiedFile = place.found?.state.fileID
            }
          }
          isLookedUp = false
          return try await self.commitWithName(change)
        } catch {
          if self.keptSeconds != nil, self.request.defaultSecondsInTrash == 0, error.mayBeCausedByKeepingVersion {
            // At a limit, users must still be able to save files.
            self.lacksSpaceForVersion = true
            return nil
          }
          guard case .sector(.sessionUnknown) = error, try await self.replaceLostSession() else { throw error }
          return nil
        }
      }
    }

    /// Adds the content to the trash, as a copy of a file.
    ///
    /// - Parameter entry: the present name of the original.
    mutating func finish(
      as name: TrashName, copying original: InodeRecord, _ entry: DirectoryEntry
    ) async throws(FilesystemError) {
      guard let component = name.encodedName else { throw .limitReached("name in the trash") }
      let change = try await self.completeContent()
      let upload = self
      let request = DirectoryChangeRequest(operation: nil, estimatedByteCount: self.estimatedByteCount(of: change)) {
        edit throws(FilesystemError) in
        edit.caller = upload.request.caller
        guard try await edit.entry(component, in: upload.parent) == nil else { throw .contended }
        let extendedAttributes = edit.preservedExtendedAttributes(
          of: original.content.part, original.attributes.part, entry)
        try await edit.insertUploadedFile(
          upload, as: component, change: change, original.attributes.part.rules, extendedAttributes)
        return upload.fileID
      }
      guard try await self.filesystem.commitDirectoryChange(self.parent, request) != nil else { throw .contended }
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
        leaseHolder: self.hasRequestedName ? self.request.leaseHolder : nil, onlyCreates: true
      ) {
        edit throws(FilesystemError) in
        edit.caller = self.request.caller
        try await edit.nameUpload(self, change: change)
        return self.fileID
      }
      return try await self.filesystem.nilIfRemoved([self.parent]) { () throws(FilesystemError) in
        if let record = try await self.filesystem.commitDirectoryChange(self.parent, request) {
          return self.filesystem.info(of: record, key: self.key)
        }
        guard let info = try await self.resultOfEarlierAttempt(change.content) else { throw .notFound }
        return info
      }
    }

    /// The result for a retried upload that succeeded before, and whose file was replaced or removed since.
    private func resultOfEarlierAttempt(_ content: ContentPart) async throws(FilesystemError) -> FileInfo? {
      guard let identified = self.request.identifiedOperation,
        let file = try await self.filesystem.operationResult(
          of: identified.id, by: identified.principal, in: self.parent.fileID.generation) ?? nil
      else { return nil }
      let rules = AccessRules(owner: try self.request.writingPrincipal(), group: .root, mode: self.mode)
      return FileInfo(nameless: file, content: content, rules: rules)
    }

    /// Removes the stored pieces, including those stored by an advanced copy of this value.
    package func abandon() async {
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

  /// Begins to write a whole file.
  ///
  /// - Parameters:
  ///   - unix: owner, group and mode that only Unix machines use. Ignored when a file is replaced.
  ///   - mustBeNew: whether an existing file is an error.
  ///   - takesName: whether to replace the name itself, as a rename does. This replaces a symbolic link instead of
  ///     following it, and replaces the caller's own file even if its mode forbids writing.
  ///   - replaced: the file that must be there; nil to accept any file or none.
  package func beginUpload(
    _ path: some FileReferenceConvertible, mode: Mode, unix: UnixAttributes? = nil, mustBeNew: Bool,
    takesName: Bool = false,
    replaced: ExpectedFile? = nil, _ request: OperationContext
  ) async throws(FilesystemError) -> Upload {
    _ = try request.writingPrincipal()
    return try await self.retryingPathLookup { () throws(FilesystemError) -> Upload? in
      let (parent, name, place) = try await self.resolveParentAndName(path, for: request.caller, follow: !takesName)
      guard
        try await self.requireUploadPermission(
          to: place, parent, mustBeNew: mustBeNew, takesName: takesName, replaced: replaced, request),
        let volume = try await self.volumeForChildrenIfPresent(of: parent)
      else { return nil }
      let fileID = try await self.numbers.next(in: volume)
      let content = ContentPart(
        fileID: fileID, version: 1, sectorSize: volume.sectorSize, contentID: Self.randomContentID(),
        modified: self.now())
      return Upload(
        filesystem: self, fileID: fileID, key: FileKey.random(), path: path.fileReference, parent: parent, name: name,
        hasRequestedName: place.isNamedDirectly(by: path.fileReference), parentName: place.parentName,
        isReached: place.mayPassAllParents, mustBeNew: mustBeNew,
        takesName: takesName, replaced: replaced, mode: mode, unix: unix, request: request,
        keptSeconds: mustBeNew ? nil : try await self.trashRetentionSeconds(replacing: place, request),
        change: FileContentIO.ChangedContent(content: content, tree: IntegrityTree()), startTime: self.now())
    }
  }

  /// Begins to copy a file to the trash of its directory; nil when the directory was removed.
  ///
  /// This process writes the copy with its own permissions, because the caller may not be permitted to add files there.
  func beginTrashCopy(
    of name: PathComponent, at path: TreePath, in parent: InodeState
  ) async throws(FilesystemError) -> Upload? {
    guard let volume = try await self.volumeForChildrenIfPresent(of: parent) else { return nil }
    let fileID = try await self.numbers.next(in: volume)
    let content = ContentPart(
      fileID: fileID, version: 1, sectorSize: volume.sectorSize, contentID: Self.randomContentID(),
      modified: self.now())
    return Upload(
      filesystem: self, fileID: fileID, key: FileKey.random(), path: path.fileReference, parent: parent, name: name,
      isReached: true, mustBeNew: true, takesName: true, replaced: nil, mode: Mode(truncating: 0o600), unix: nil,
      request: OperationContext(caller: .principal(self.identity.path)),
      change: FileContentIO.ChangedContent(content: content, tree: IntegrityTree()), startTime: self.now())
  }

  /// Checks permissions early, so that a client does not send a long file in vain. They are checked again when the file
  /// gets its name.
  ///
  /// - Returns: false when the found file was removed meanwhile.
  fileprivate func requireUploadPermission(
    to place: ResolvedPath, _ parent: InodeState, mustBeNew: Bool, takesName: Bool, replaced: ExpectedFile?,
    _ request: OperationContext
  ) async throws(FilesystemError) -> Bool {
    guard let found = place.found else {
      guard try await self.requireNameChangePermission(in: parent, request.caller) else { return false }
      if replaced != nil, try await !self.wasAlreadyPerformed(request, in: parent) { throw .fileChanged }
      return true
    }
    guard found.state.type != .directory else { throw .isDirectory }
    guard !mustBeNew else {
      if try await self.wasAlreadyPerformed(request, in: parent) { return true }
      throw .alreadyExists
    }
    if takesName, found.state.type == .symbolicLink {
      guard place.mayPassAllParents else { throw .permissionDenied }
      return try await self.requireNameChangePermission(in: parent, request.caller)
    }
    guard found.state.type == .file else { throw .wrongType }
    guard let known = try await self.newestVersion(found.state) else {
      if let entry = found.entry { try await self.requireEntryRemoved(entry, from: parent) }
      return false
    }
    let rules = known.record.attributes.part.rules
    if takesName, place.mayPassAllParents, rules.owner == request.caller.path,
      !self.permits(.write, known.record, request.caller)
    {
      return try await self.requireNameChangePermission(in: parent, request.caller)
    }
    do throws(FilesystemError) {
      try self.requirePermission(.write, of: known.record, at: place, for: request.caller)
    } catch {
      // An earlier attempt of the request may have created this file, with a mode that forbids writing.
      let isChecked = !InjectedServiceFault.refuseRepeatedReadOnlyUploads.isEnabled
      if isChecked, try await self.wasAlreadyPerformed(request, in: parent) { return true }
      throw error
    }
    if let replaced, try await !self.wasAlreadyPerformed(request, in: parent) {
      try replaced.requireUnchanged(
        found.state.fileID, at: known.record.version, lastChange: known.record.content.part.plainVersion)
    }
    return true
  }

  /// Whether the request was performed before. The file at the path may then be the one that it created.
  private func wasAlreadyPerformed(_ request: OperationContext, in directory: InodeState) async throws(FilesystemError)
    -> Bool
  {
    guard let identified = request.identifiedOperation else { return false }
    return try await self.operationResult(
      of: identified.id, by: identified.principal, in: directory.fileID.generation) != nil
  }

  /// Requires that a caller may add and remove names in a directory; false when the directory was removed.
  private func requireNameChangePermission(
    in directory: InodeState, _ caller: CallerIdentity
  ) async throws(FilesystemError) -> Bool {
    guard let known = try await self.newestDirectory(directory) else { return false }
    guard self.permits([.write, .execute], known.record, caller) else { throw .permissionDenied }
    return true
  }

  /// Creates an empty file. Throws if the name exists.
  package func makeFile(
    _ path: some FileReferenceConvertible, mode: Mode, unix: UnixAttributes? = nil, _ request: OperationContext
  ) async throws(FilesystemError) {
    _ = try await self.makeFileAfterPreparing(path, mode: mode, unix: unix, takesName: false, request) { _ in }
  }

  /// Creates an empty file. Throws if the name exists.
  ///
  /// - Parameters:
  ///   - takesName: whether a symbolic link of that name is an error, instead of being followed.
  ///   - prepare: called before the file gets its name.
  func makeFileAfterPreparing(
    _ path: some FileReferenceConvertible, mode: Mode, unix: UnixAttributes? = nil, takesName: Bool,
    _ request: OperationContext,
    _ prepare: (FileID) async throws(FilesystemError) -> Void
  ) async throws(FilesystemError) -> (info: FileInfo, state: InodeState) {
    var upload = try await self.beginUpload(
      path, mode: mode, unix: unix, mustBeNew: true, takesName: takesName, request)
    do throws(FilesystemError) {
      try await prepare(upload.fileID)
      let info = try await upload.finish(modified: nil)
      return (info, self.inodes.state(upload.fileID, type: .file, key: upload.key))
    } catch {
      await upload.abandon()
      throw error
    }
  }
}

extension Edit {
  mutating func setContent(of draft: inout RecordDraft, to change: FileContentIO.ChangedContent) {
    var content = change.content
    content.version = draft.version
    content.modified = Int128(self.time)
    content.actingFor = Self.actingFor(self.caller, self.filesystem.identity.path)
    draft.content = content
    draft.blocks = change.blocks
  }

  /// Creates an inode without a name, marked as pending.
  mutating func createNamelessInode(
    _ file: FileID, in directory: FileID, owner: TreePath, change: FileContentIO.ChangedContent,
    operation: OperationID?
  ) throws(FilesystemError) {
    let acting = Self.actingFor(self.caller, self.filesystem.identity.path)
    var content = change.content
    content.actingFor = acting
    // Only the owner has access until the file gets its name.
    var attributes = AttributesPart(
      fileID: file, version: 1, type: .file,
      rules: AccessRules(owner: owner, group: .root, mode: Mode(truncating: 0o600)),
      changed: self.time, created: self.time)
    attributes.actingFor = acting
    var links = LinksPart(fileID: file, version: 1, count: 0, parents: [])
    links.pending = PendingMark(directory: directory, operation: operation, since: self.time, isUploading: true)
    links.actingFor = acting
    var draft = RecordDraft(new: file, content: content, attributes: attributes, links: links)
    draft.blocks = change.blocks
    self.put(draft)
  }

  /// Gives an uploaded file its name.
  fileprivate mutating func nameUpload(
    _ upload: Filesystem.Upload, change: FileContentIO.ChangedContent
  ) async throws(FilesystemError) {
    try await self.requireSameName(upload.parent, upload.parentName)
    let owner = try upload.request.writingPrincipal()
    let parentRules = try self.originalRecord(of: upload.parent).attributes.part.rules
    var rules = AccessRules(owner: owner, group: parentRules.group, mode: upload.mode)
    var extendedAttributes = ExtendedAttributes()
    extendedAttributes.unix = try self.newFileUnixAttributes(upload.unix, .file, in: upload.parent)
    if let present = try await self.entry(upload.name, in: upload.parent) {
      guard !upload.mustBeNew || InjectedServiceFault.replaceNewFiles.isEnabled else { throw .alreadyExists }
      let isLink = upload.takesName && present.type == .symbolicLink
      guard present.type == .file || isLink else { throw present.type == .directory ? .isDirectory : .wrongType }
      let old = try await self.draft(present.fileID)
      guard let oldAttributes = old.currentAttributes, let oldContent = old.currentContent else {
        throw .dataLoss(present.fileID, .record)
      }
      let oldRules = oldAttributes.rules
      // A file that this edit has just changed has a newer version than the caller can have read.
      try upload.replaced?.requireUnchanged(
        present.fileID, at: old.old?.version ?? .absent, lastChange: oldContent.plainVersion)
      // Another file may have taken the name since the path was resolved.
      let countingRules = upload.isReached ? oldRules : oldRules.belowClosedDirectory
      if isLink || !countingRules.permits(.write, caller: self.caller) {
        guard isLink || upload.takesName && oldRules.owner == owner else { throw .permissionDenied }
        // Replacing the name needs the same permissions as a rename.
        try self.requirePermission([.write, .execute], in: upload.parent, isReached: upload.isReached)
        try await self.checkSticky(present.fileID, in: upload.parent)
      }
      // The new file keeps the permissions and extended attributes of the replaced one.
      if !isLink {
        rules = oldRules
        extendedAttributes = self.preservedExtendedAttributes(of: oldContent, oldAttributes, present)
      }
      if let keptSeconds = upload.keptSeconds, oldContent.size > 0, present.fileID != upload.copiedFile,
        self.keepsVersion(old, named: upload.name, in: upload.parent)
      {
        // The file must be copied, because it has other names. This error makes the caller resolve the path again, and
        // then copy the file.
        if !isLink, let links = old.currentLinks, Filesystem.mustCopyToTrash(oldContent, links) {
          throw .keyOutdated(present.fileID)
        }
        try await self.renameIntoTrash(present, in: upload.parent, for: keptSeconds)
      } else {
        try await self.removeEntry(upload.name, in: upload.parent)
        try await self.removeInodeLink(present.fileID, from: upload.parent.fileID)
      }
    } else {
      guard upload.replaced == nil else { throw .fileChanged }
      try self.requirePermission([.write, .execute], in: upload.parent, isReached: upload.isReached)
    }
    try await self.insertUploadedFile(
      upload, as: upload.name, change: change, rules, extendedAttributes)
  }

  /// Adds the entry and the record of an uploaded file. The name must be free.
  fileprivate mutating func insertUploadedFile(
    _ upload: Filesystem.Upload, as name: PathComponent, change: FileContentIO.ChangedContent, _ rules: AccessRules,
    _ extendedAttributes: ExtendedAttributes
  ) async throws(FilesystemError) {
    let acting = Self.actingFor(self.caller, self.filesystem.identity.path)
    var draft: RecordDraft
    if let stored = upload.stored {
      draft = RecordDraft(stored)
    } else {
      draft = RecordDraft(
        new: upload.fileID, content: change.content,
        attributes: AttributesPart(
          fileID: upload.fileID, version: 1, type: .file, rules: rules, changed: self.time, created: self.time),
        links: LinksPart(fileID: upload.fileID, version: 1, count: 1, parents: [upload.parent.fileID]))
    }
    let version = draft.version
    self.setContent(of: &draft, to: change)
    if var attributes = draft.currentAttributes {
      attributes.version = version
      attributes.rules = rules
      attributes.changed = self.time
      attributes.actingFor = acting
      attributes.extendedAttributes = try extendedAttributes.sealed(
        with: SectorCipher(key: upload.key, contentID: change.content.stableContentID))
      if let modified = upload.modificationTime {
        attributes.explicitModificationTime = modified
        attributes.explicitTimeContentVersion = version
      }
      draft.attributes = attributes
    }
    var links = LinksPart(fileID: upload.fileID, version: version, count: 1, parents: [upload.parent.fileID])
    links.actingFor = acting
    draft.links = links
    self.put(draft)
    var entry = DirectoryEntry(name: name, fileID: upload.fileID, type: .file, key: upload.key)
    entry.safeInDirectoryEpoch = try self.originalRecord(of: upload.parent).content.part.keyEpoch
    try await self.insertUnchecked(entry, in: upload.parent)
  }
}
