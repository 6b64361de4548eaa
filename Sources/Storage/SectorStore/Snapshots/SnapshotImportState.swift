// SPDX-License-Identifier: Apache-2.0

internal import SnapshotItems

/// The state of an import: the rows and blocks that are not durable yet, and the last item.
struct SnapshotImportState: Sendable {
  /// The progress that is durable.
  private(set) var durableProgress: SnapshotImportProgress
  private let directory: String
  private let configuration: StoreConfiguration
  private let files: any FileLayer
  private let storeIndex: any StoreIndex
  private let sectors: DataFiles
  private let nodes: DataFiles
  private let lock: any FileLock

  /// The progress once `layer` and the pending blocks are durable.
  private var pendingProgress: SnapshotImportProgress
  private var layer = ChangeLayer()
  private var pendingRowBytes = 0
  private var pendingBlockBytes = 0
  private var sectorWriter: SlotWriter
  private var nodeWriter: SlotWriter
  /// The group whose blocks have arrived only in part, with that part.
  private var partial: (blocks: SnapshotBlocks, group: BlockGroup)?
  /// The record that the last blocks belong to.
  private var recordOfLastBlocks: (inode: UInt64, version: UInt64)?
  /// The highest sequence number of each session.
  private var highestSequences: [SessionID: UInt64] = [:]
  /// The items that a resumed restore has repeated so far; nil once new items follow.
  private var repeated: ImportTally?
  /// The error because of which no more items are accepted.
  private var failure: SnapshotImportError?

  /// Memory that a row takes besides its bytes.
  private static let rowOverhead = 128
  /// Far more than a store keeps: a sender whose limit was lowered may still have more sessions.
  private static let sessionCountMax = 1 << 20

  // MARK: Beginning

  static func beginOrResume(
    at directory: String, _ configuration: StoreConfiguration, _ start: SnapshotImportProgress, files: any FileLayer,
    storeIndex: (any StoreIndex)?
  ) throws(StoreError) -> SnapshotImportState {
    guard StoreHeader.isValid(sectorSize: configuration.sectorSize) else { throw .invalidChange(.blockSizeWrong) }
    let folder = ImportDirectory(path: directory, files: files)
    let lock = try folder.lock()
    do throws(StoreError) {
      if let state = try Self.resume(directory, configuration, start, files, storeIndex, lock) { return state }
      guard storeIndex == nil else { throw .alreadyExists }
      try folder.clear()
      guard let state = try Self.resume(directory, configuration, start, files, nil, lock) else {
        throw .failed("an empty index is not empty")
      }
      return state
    } catch {
      lock.release()
      throw error
    }
  }

  /// Nil if the directory contains neither this import nor an empty index.
  private static func resume(
    _ directory: String, _ configuration: StoreConfiguration, _ start: SnapshotImportProgress, _ files: any FileLayer,
    _ given: (any StoreIndex)?, _ lock: any FileLock
  ) throws(StoreError) -> SnapshotImportState? {
    let storeIndex: any StoreIndex
    if let given {
      storeIndex = given
    } else {
      do throws(StoreError) { storeIndex = try SQLiteIndex(path: directory + "/index.sqlite") } catch {
        guard case .damaged = error else { throw error }
        return nil
      }
    }
    var isTaken = false
    defer { if !isTaken, given == nil { storeIndex.close() } }
    do throws(StoreError) {
      var progress = start
      var sessions: [SessionID: UInt64] = [:]
      if let encoded = try storeIndex.importProgress() {
        guard let found = SnapshotImportProgress(encoded: encoded), found.isSameImport(as: start) else { return nil }
        progress = found
        sessions = try storeIndex.sessions().mapValues(\.highestSequence)
        guard sessions.count == Int(clamping: progress.counts.sessions) else { return nil }
      } else {
        // Without stored progress, this is a new import, which needs an empty index.
        guard try storeIndex.lastApplied() == (.zero, 0), try storeIndex.inodeMax() == 0 else { return nil }
      }
      let state: SnapshotImportState
      do throws(FileError) {
        // Data files that are left from an import of differences can be links to those of a store.
        if progress.cursor == nil { try ImportDirectory(path: directory, files: files).empty("data") }
        // Make the names of the index and the directories durable, so that the first progress cannot be lost with them.
        try files.syncDirectory(directory)
        try files.syncDirectory(StoreHeader.parent(of: directory))
        state = try SnapshotImportState(
          mark: progress, sessions: sessions, directory: directory, configuration: configuration, files: files,
          storeIndex: storeIndex, lock: lock)
      } catch {
        throw StoreError(error)
      }
      guard UInt64(state.sectors.totalSlotCount) >= progress.nextSectorSlot,
        UInt64(state.nodes.totalSlotCount) >= progress.nextNodeSlot
      else {
        return nil
      }
      isTaken = true
      return state
    } catch {
      guard case .damaged = error else { throw error }
      return nil
    }
  }

  private init(
    mark: SnapshotImportProgress, sessions: [SessionID: UInt64], directory: String, configuration: StoreConfiguration,
    files: any FileLayer, storeIndex: any StoreIndex, lock: any FileLock
  ) throws(FileError) {
    self.durableProgress = mark
    self.pendingProgress = mark
    self.repeated = mark.source.isEmpty || mark.cursor == nil ? nil : ImportTally()
    self.highestSequences = sessions
    self.directory = directory
    self.configuration = configuration
    self.files = files
    self.storeIndex = storeIndex
    self.lock = lock
    self.sectors = try DataFiles(
      files: files, directory: directory + "/data", prefix: "sectors", slotBytes: configuration.sectorSize,
      fileBytes: configuration.dataFileBytes, growthBytes: configuration.dataFileGrowthBytes)
    self.nodes = try DataFiles(
      files: files, directory: directory + "/data", prefix: "nodes", slotBytes: StoreConfiguration.nodeSize,
      fileBytes: configuration.dataFileBytes, growthBytes: min(configuration.dataFileGrowthBytes, 32 << 20))
    self.sectorWriter = SlotWriter(files: self.sectors)
    self.nodeWriter = SlotWriter(files: self.nodes)
  }

  // MARK: Adding

  mutating func add(_ items: [SnapshotItem], areOriginal: Bool) throws(SnapshotImportError) {
    if let failure = self.failure { throw failure }
    do throws(SnapshotImportError) {
      for item in items where try !self.isRepeated(item) {
        try self.add(item)
        if areOriginal { self.pendingProgress.originalItemCount = self.pendingProgress.tally.itemCount }
        // Write only after a complete group, so that a resumed import need not know the first blocks of a group.
        if self.partial == nil,
          self.pendingRowBytes >= self.configuration.checkpointThresholdBytes
            || self.pendingBlockBytes >= self.configuration.batchBytesMax
        {
          try self.flush()
        }
      }
    } catch {
      self.failure = error
      throw error
    }
  }

  var importedItems: ImportedItems {
    ImportedItems(progress: self.durableProgress, index: self.storeIndex, sectors: self.sectors, nodes: self.nodes)
  }

  /// Whether an interrupted restore has imported this item. A damaged source can give other items each time.
  private mutating func isRepeated(_ item: SnapshotItem) throws(SnapshotImportError) -> Bool {
    guard self.repeated != nil, let last = self.durableProgress.cursor else { return false }
    self.repeated?.add(item)
    if item.cursor < last { return true }
    guard self.repeated.take() == self.durableProgress.tally else { throw .invalid(.sourceDiffers) }
    return true
  }

  private mutating func add(_ item: SnapshotItem) throws(SnapshotImportError) {
    let cursor = item.cursor
    if let last = self.pendingProgress.cursor, last >= cursor { throw .invalid(.orderWrong) }
    guard item.isWithinLimits else { throw .invalid(.itemOutOfRange) }
    if self.partial != nil {
      guard case .blocks = item else { throw .invalid(.groupIncomplete) }
    }
    switch item {
    case .record(let record): self.layer.put(.put(record), inode: record.inode)
    case .blocks(let blocks): try self.add(blocks)
    case .session(let session, let header):
      guard self.highestSequences.count < Self.sessionCountMax else { throw .invalid(.tooManySessions) }
      self.highestSequences[session] = header.highestSequence
      self.layer.sessions[session] = header
    case .result(let session, let sequence, let bytes):
      guard let highest = self.highestSequences[session], sequence <= highest else {
        throw .invalid(.resultWithoutSession)
      }
      self.layer.results[session, default: [:]][sequence] = bytes
    case .certificate(let digest, let bytes): self.layer.certificates[digest] = bytes
    case .fact(let key, let value): self.layer.facts[key] = value
    case .end(let counts):
      guard counts == self.pendingProgress.counts else { throw .invalid(.countsDiffer) }
    }
    self.pendingProgress.counts.count(item)
    self.pendingProgress.cursor = cursor
    if !self.pendingProgress.source.isEmpty { self.pendingProgress.tally.add(item) }
    if case .blocks(let blocks) = item {
      self.pendingRowBytes += blocks.checksums.count * MemoryLayout<BlockPointer>.stride
      self.pendingBlockBytes += blocks.bytes.count
    } else {
      self.pendingRowBytes += item.byteCount
    }
    self.pendingRowBytes += Self.rowOverhead
  }

  private mutating func add(_ blocks: SnapshotBlocks) throws(SnapshotImportError) {
    let blockSize = self.configuration.blockSize(level: blocks.key.level)
    guard blocks.bytes.count == blocks.checksums.count * blockSize else { throw .invalid(.blockSizeWrong) }
    var group = BlockGroup(version: blocks.lastChangeVersion, pointers: [])
    if let partial = self.partial {
      guard partial.blocks.key == blocks.key, partial.blocks.lastChangeVersion == blocks.lastChangeVersion,
        partial.blocks.presentBlockMask == blocks.presentBlockMask,
        partial.blocks.earlierGroupBlockCount + partial.blocks.checksums.count == blocks.earlierGroupBlockCount
      else { throw .invalid(.groupIncomplete) }
      group = partial.group
    } else {
      guard blocks.earlierGroupBlockCount == 0 else { throw .invalid(.groupIncomplete) }
      guard let version = try self.version(blocks.key.inode), blocks.lastChangeVersion <= version else {
        throw .invalid(.blocksWithoutRecord)
      }
    }
    var expectedChecksums = blocks.checksums
    let isRight = blocks.bytes.withUnsafeBytes { raw in
      blocks.checksums.indices.allSatisfy { number in
        let block = UnsafeRawBufferPointer(rebasing: raw[number * blockSize..<(number + 1) * blockSize])
        if let lost = LostBlockPlaceholder.lostChecksum(in: block) { expectedChecksums[number] = lost }
        return Checksum.ofBlock(block) == blocks.checksums[number]
      }
    }
    guard isRight else { throw .invalid(.blockDamaged) }
    var slot = try self.writeReturningFirstSlot(blocks)
    var rest = blocks.presentBlockMask
    for _ in 0..<blocks.earlierGroupBlockCount { rest &= rest - 1 }
    for checksum in expectedChecksums {
      group[rest.trailingZeroBitCount] = BlockPointer(slot: slot, checksum: checksum)
      rest &= rest - 1
      slot += 1
    }
    if blocks.isLast {
      self.partial = nil
      self.layer.put(group, key: blocks.key)
    } else {
      var known = blocks
      known.bytes = []
      self.partial = (known, group)
    }
  }

  /// Queues blocks for the next free slots, and returns the first of these.
  private mutating func writeReturningFirstSlot(_ blocks: SnapshotBlocks) throws(SnapshotImportError) -> UInt64 {
    let isSector = blocks.key.level == 0
    let files = isSector ? self.sectors : self.nodes
    let slot = isSector ? self.pendingProgress.nextSectorSlot : self.pendingProgress.nextNodeSlot
    let end = slot + UInt64(blocks.checksums.count)
    let run = SlotRun(first: slot, count: blocks.checksums.count)
    do throws(FileError) {
      if end > UInt64(files.totalSlotCount) {
        try files.grow(by: Int(end) - files.totalSlotCount, reserved: UInt64(self.configuration.bytesLeftForLog))
      }
      if isSector {
        try self.sectorWriter.add(blocks.bytes[...], runs: [run])
        self.pendingProgress.nextSectorSlot = end
      } else {
        try self.nodeWriter.add(blocks.bytes[...], runs: [run])
        self.pendingProgress.nextNodeSlot = end
      }
    } catch {
      throw .store(StoreError(error))
    }
    return slot
  }

  /// The version of an inode's record; nil if none has arrived.
  private mutating func version(_ inode: UInt64) throws(SnapshotImportError) -> UInt64? {
    if let last = self.recordOfLastBlocks, last.inode == inode { return last.version }
    let record: StoredRecord?
    do throws(StoreError) {
      record = if let state = self.layer.records[inode] { state.record } else { try self.storeIndex.record(inode) }
    } catch {
      throw .store(error)
    }
    self.recordOfLastBlocks = record.map { (inode, $0.version) }
    return record?.version
  }

  /// Makes all added items durable: first the blocks, then the rows that refer to them, together with the progress.
  private mutating func flush() throws(SnapshotImportError) {
    do throws(FileError) {
      try self.sectorWriter.flushAndSync()
      try self.nodeWriter.flushAndSync()
    } catch {
      throw .store(StoreError(error))
    }
    do throws(StoreError) {
      try self.storeIndex.write(self.layer, importMark: self.pendingProgress.encoded())
    } catch {
      throw .store(error)
    }
    self.durableProgress = self.pendingProgress
    self.layer = ChangeLayer()
    self.pendingRowBytes = 0
    self.pendingBlockBytes = 0
  }

  // MARK: Ending

  mutating func finish(_ hardState: LogTermAndVote) throws(SnapshotImportError) {
    if let failure = self.failure { throw failure }
    guard self.pendingProgress.cursor == .end, self.repeated == nil else { throw .invalid(.endMissing) }
    do throws(SnapshotImportError) {
      // The last rows are written together with the snapshot's entry, as the last applied one.
      self.layer.lastIndex = self.pendingProgress.index
      self.layer.lastTerm = self.pendingProgress.term
      try self.flush()
      // Closing moves all rows to SQLite's main file.
      self.storeIndex.close()
      do throws(FileError) {
        if !self.pendingProgress.source.isEmpty { try ImportSavepoint(in: self.directory, files: self.files).create() }
        try ImportDirectory(path: self.directory, files: self.files)
          .makeStore(self.configuration, after: self.pendingProgress.index, hardState: hardState)
      } catch {
        throw .store(StoreError(error))
      }
    } catch {
      self.failure = error
      throw error
    }
    self.close()
  }

  mutating func close() {
    if self.failure == .store(.closed) { return }
    self.failure = .store(.closed)
    self.layer = ChangeLayer()
    self.storeIndex.close()
    self.lock.release()
  }
}
