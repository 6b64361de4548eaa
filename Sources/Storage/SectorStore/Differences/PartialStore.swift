// SPDX-License-Identifier: Apache-2.0

/// The directory of a store that is being built from differences: an index, and the blocks that it refers to.
///
/// Its rows may come from several snapshots. The only rule is that a row is written after its blocks are durable.
struct PartialStore: Sendable {
  let configuration: StoreConfiguration
  let base: DifferenceBase?
  let index: any StoreIndex
  var slots: any ImportSlots
  /// The rows of the base through this position were copied.
  var copiedThrough: SnapshotCursor?
  private let directory: String
  private let files: any FileLayer
  private let lock: any FileLock
  /// The start of the stored progress. An import is continued only if it is equal.
  private let identity: [UInt8]

  private var layer: ChangeLayer = ChangeLayer()
  /// Slots that are free once `layer` is durable.
  private var superseded: SlotNumbers = SlotNumbers()
  private var pendingRowBytes: Int = 0
  private var pendingBlockBytes: Int = 0
  private var writtenBlockBytes: Int = 0

  /// Memory that a row takes besides its bytes.
  private static let rowOverhead: Int = 128

  // MARK: Beginning

  init(
    at directory: String, _ configuration: StoreConfiguration, incarnation: [UInt8], base: DifferenceBase?,
    files: any FileLayer, index given: (any StoreIndex)?
  ) throws(StoreError) {
    guard StoreHeader.isValid(sectorSize: configuration.sectorSize) else { throw .invalidChange(.blockSizeWrong) }
    let folder = ImportDirectory(path: directory, files: files)
    let lock = try folder.lock()
    var index = given
    do throws(StoreError) {
      var (base, configuration) = (base, configuration)
      if let offered = base {
        let fixed = offered.store.configuration
        if fixed.generation == configuration.generation, fixed.sectorSize == configuration.sectorSize,
          try mappingFileErrors({ () throws(FileError) in try offered.canLink(into: directory, files: files) })
        {
          configuration.dataFileBytes = fixed.dataFileBytes
        } else {
          offered.release()
          base = nil
        }
      }
      let identity = Self.identity(configuration, incarnation: incarnation, base: base)
      var mark: [UInt8] = []
      do throws(StoreError) {
        if index == nil { index = try SQLiteIndex(path: folder.indexPath) }
        mark = try index?.importProgress() ?? []
      } catch {
        guard case .damaged = error else { throw error }
      }
      if mark.starts(with: identity) {
        self.copiedThrough = SnapshotCursor(encoded: Array(mark.dropFirst(identity.count)))
      } else {
        guard given == nil || mark.isEmpty else { throw .alreadyExists }
        if given == nil { index.take()?.close() }
        try folder.clear()
      }
      let opened: any StoreIndex = if let index { index } else { try SQLiteIndex(path: folder.indexPath) }
      index = opened
      self.slots = try mappingFileErrors { () throws(FileError) -> any ImportSlots in
        try files.syncDirectory(directory)
        try files.syncDirectory(StoreHeader.parent(of: directory))
        try folder.empty("log")
        guard let base else { return try OwnedSlots(directory: directory + "/data", configuration, files: files) }
        try folder.empty("data")
        return BorrowedSlots(base)
      }
      (self.configuration, self.base, self.index, self.identity) = (configuration, base, opened, identity)
      (self.directory, self.files, self.lock) = (directory, files, lock)
    } catch {
      index?.close()
      lock.release()
      throw error
    }
  }

  private static func identity(
    _ configuration: StoreConfiguration, incarnation: [UInt8], base: DifferenceBase?
  ) -> [UInt8] {
    var writer = ByteWriter(bytes: [2])
    writer.append(configuration.generation)
    writer.append(UInt64(configuration.sectorSize))
    writer.append(UInt64(configuration.dataFileBytes))
    writer.append(counted: incarnation)
    writer.append(UInt8(base == nil ? 0 : 1))
    writer.append(base?.store.configuration.presetMemberID ?? 0)
    writer.append(base?.snapshot.index.rawValue ?? 0)
    return writer.bytes
  }

  // MARK: Rows and blocks

  /// Reads durable rows.
  func window(after position: SnapshotCursor?) throws(StoreError) -> RowWindow {
    let rows = try self.index.snapshot()
    defer { rows.close() }
    return try RowWindow(rows, after: position)
  }

  /// Adds or replaces a row that is not a group.
  mutating func put(_ item: SnapshotItem) {
    switch item {
    case .record(let record): self.layer.put(.put(record), inode: record.inode)
    case .session(let session, let header): self.layer.sessions[session] = header
    case .result(let session, let sequence, let bytes): self.layer.results[session, default: [:]][sequence] = bytes
    case .certificate(let digest, let bytes): self.layer.certificates[digest] = bytes
    case .fact(let key, let value): self.layer.facts[key] = value
    case .blocks, .end: return
    }
    self.pendingRowBytes += item.byteCount + Self.rowOverhead
  }

  /// Adds or replaces a group, and frees the slots that only `old` has.
  mutating func put(_ group: BlockGroup, key: BlockGroupKey, replacing old: BlockGroup = .empty) {
    var group = group
    group.truncate(to: BlockGroup.blockCountMax)
    self.layer.put(group, key: key)
    for (position, pointer) in old.pointers.enumerated() {
      if let slot = pointer.slot, slot != group[position].slot { self.superseded.append(slot, level: key.level) }
    }
    self.pendingRowBytes += group.pointers.count * MemoryLayout<BlockPointer>.stride + Self.rowOverhead
  }

  mutating func remove(_ row: IndexRow) {
    switch row {
    case .record(let record): self.layer.put(.removed, inode: record.inode)
    case .group(let key, let group): self.put(.empty, key: key, replacing: group)
    case .session(let session, _): self.layer.evicted.insert(session)
    case .result(let session, let sequence, _): self.layer.removedResults.append((session, sequence))
    case .certificate(let digest, _): self.layer.removedCertificates.append(digest)
    case .fact(let key, _): self.layer.facts[key] = []
    }
    self.pendingRowBytes += row.byteCount + Self.rowOverhead
  }

  mutating func removeGroups(inode: UInt64) throws(StoreError) {
    var last: BlockGroupKey?
    repeat {
      let rows = try self.index.blockGroups(inode: inode, after: last, countMax: 1_024)
      for (key, group) in rows { self.remove(.group(key, group ?? .empty)) }
      try self.flushIfDue()
      last = rows.last?.key
    } while last != nil
  }

  /// Writes blocks, and returns the slot of each.
  mutating func write(_ bytes: [UInt8], level: UInt8) throws(StoreError) -> [UInt64] {
    if bytes.isEmpty { return [] }
    self.pendingBlockBytes += bytes.count
    self.writtenBlockBytes += bytes.count
    return try self.slots.write(bytes, level: level).flatMap { $0.first..<$0.first + UInt64($0.count) }
  }

  /// Flushes often enough to limit memory, and to lose only a small share of the work in a crash.
  mutating func flushIfDue() throws(StoreError) {
    let blockBytesMax = min(max(self.writtenBlockBytes / 32, 1 << 20), self.configuration.batchBytesMax)
    if self.pendingRowBytes >= RowWindow.costMax || self.pendingBlockBytes >= blockBytesMax { try self.flush() }
  }

  /// Makes the blocks durable, and then the rows. If it throws, these rows are dropped.
  mutating func flush() throws(StoreError) {
    guard self.pendingRowBytes > 0 else { return }
    let (layer, superseded) = (exchange(&self.layer, with: ChangeLayer()), exchange(&self.superseded, with: .init()))
    let rowBytes = exchange(&self.pendingRowBytes, with: 0)
    if superseded.hasDuplicate { throw .slotFreedTwice }
    if exchange(&self.pendingBlockBytes, with: 0) > 0 { try self.slots.sync() }
    // SQLite writes each page twice.
    try self.makeRoom(byteCount: 2 * rowBytes)
    try self.index.write(layer, importMark: self.mark)
    if !superseded.isEmpty { try self.slots.release(superseded) }
  }

  private var mark: [UInt8] { self.identity + (self.copiedThrough?.encoded() ?? []) }

  /// Takes disk space from the base's free slots if necessary. Never fills the disk under a running store.
  private func makeRoom(byteCount: Int) throws(StoreError) {
    guard let base = self.base, let free = try? self.files.freeBytes(self.directory) else { return }
    let missing = byteCount + self.configuration.logSegmentBytes / 4 - Int(clamping: free)
    if missing > 0, try !base.withWriter({ $0.releaseFreeSlotSpace(missing) }) { throw .noSpace }
  }

  // MARK: Ending

  /// Turns the flushed rows into a store, and releases the directory.
  func finish(index: LogIndex, term: UInt64, hardState: LogTermAndVote) throws(StoreError) {
    var layer = ChangeLayer()
    (layer.lastIndex, layer.lastTerm) = (index, term)
    try self.index.write(layer, importMark: self.mark)
    self.index.close()
    try self.makeRoom(byteCount: self.configuration.logSegmentBytes)
    try self.base?.linkDataFiles(into: self.directory + "/data", files: self.files)
    let folder = ImportDirectory(path: self.directory, files: self.files)
    do throws(FileError) {
      try folder.makeStore(self.configuration, after: index, hardState: hardState)
    } catch {
      // The base must not reuse slots while a store may exist that refers to them.
      if (try? folder.removeHeader()) == nil { self.base?.store.fail(StoreError(error)) }
      throw StoreError(error)
    }
    self.lock.release()
  }

  /// Releases the directory and the base, without making a store.
  func abandon(keepsProgress: Bool) {
    self.index.close()
    if !keepsProgress { try? ImportDirectory(path: self.directory, files: self.files).clear() }
    self.base?.release()
    self.lock.release()
  }
}
