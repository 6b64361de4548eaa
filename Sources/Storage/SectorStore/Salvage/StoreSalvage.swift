// SPDX-License-Identifier: Apache-2.0

/// Reads whatever is current and intact in a store that may be too damaged to open. Never writes to that store.
///
/// The rows are collected in a scratch index, so memory does not grow with their number. All calls block.
package struct StoreSalvage: ~Copyable {
  /// The losses that the items do not show.
  package struct Losses: Sendable {
    package var mayLackRecords: Bool = false
    package var mayLackCertificates: Bool = false
    package var mayLackFacts: Bool = false
    /// The number of log entries that are known to be lost.
    package var entryCount: UInt64 = 0
    /// The time of the last change before the first lost entry.
    package var completeUntil: Int64?
    /// The inodes with changes that build on lost ones, and are lost with them.
    package var outdatedInodes: Set<UInt64> = []
  }

  package private(set) var configuration: StoreConfiguration = StoreConfiguration(generation: 0)
  package private(set) var lastIndex: LogIndex = .zero
  package private(set) var lastTerm: UInt64 = 0
  /// The highest time of any record.
  package private(set) var lastChangeTime: Int64 = 0
  package private(set) var losses: Losses = Losses()
  /// The size of the blocks in the index and the log. Some of them may be superseded.
  package private(set) var blockByteCount: UInt64 = 0
  private let directory: String
  private let lock: UnreliableFile?
  private let scratch: SQLiteIndex
  private let timeOfRecord: (StoredRecord) -> Int64?
  private var blocks: SalvagedBlocks?

  private static let scratchBatchBytes: Int = 1 << 20

  /// - Parameters:
  ///   - scratch: an empty directory with room for the store's index. The caller removes it.
  ///   - time: when a record was written.
  package init(of directory: String, scratch: String, time: @escaping (StoredRecord) -> Int64?) throws(StoreError) {
    let lock: UnreliableFile? = try UnreliableFile(directory + "/lock")
    guard lock?.lockIfFree() ?? true else { throw .locked }
    let index: SQLiteIndex = try SQLiteIndex(path: scratch + "/index.sqlite")
    self.directory = directory
    self.lock = lock
    self.timeOfRecord = time
    self.scratch = index
  }

  deinit { self.scratch.close() }

  /// Reads the index and the log.
  ///
  /// - Parameters:
  ///   - begin: gets the size of the index.
  ///   - progress: gets the size of each part of the index that was read.
  /// - Throws: `damaged` with the reason, if it cannot be proved that the rows are current.
  package mutating func readRows(
    begin: (UInt64) -> Void = { _ in }, progress: (UInt64) -> Void = { _ in }
  ) throws(StoreError) {
    let header: StoreHeader? = try Self.readHeader(in: self.directory)
    let marks: DurabilityMarks = DurabilityMarks(
      try UnreliableFile(self.directory + "/" + DurabilityMarks.path)?.read(DurabilityMarks.byteCountMax, at: 0) ?? [])
    let (pages, skipsLog): (IndexPages, Bool) = try self.newestPages()
    let stated: (index: LogIndex, term: UInt64)? = IndexRemains.lastApplied(in: pages)
    var remains: IndexRemains = IndexRemains(pages)
    begin(UInt64(pages.count * IndexPages.pageBytes))
    if let header { self.configuration.sectorSize = header.sectorSize }
    try self.copyRows(of: &remains, progress)
    // A store has no such row before its first checkpoint.
    guard let applied = stated ?? (remains.mayLackRows(of: .applied) ? marks.checkpoint : (.zero, 0)) else {
      throw .damaged(.index("it is unknown which log entries the index has"))
    }
    let checkpoint: LogIndex = marks.checkpoint?.index ?? .zero
    let log: LogRemains = try LogRemains(in: self.directory + "/log", after: applied.index, mark: marks.logEnd)
    let isBehind: Bool = applied.index < checkpoint
    let isBridged: Bool =
      isBehind
      ? log.entries.count(where: { $0.index <= checkpoint }) == checkpoint.rawValue - applied.index.rawValue
      : marks.checkpoint != nil || log.firstIndex ?? .zero <= applied.index.next
    guard isBridged, remains.isIntact || !(isBehind || skipsLog) else {
      throw .damaged(.index("the index has lost a checkpoint, so its rows may be outdated"))
    }
    guard let generation = header?.generation ?? log.generation else { throw .damaged(.header) }
    let sectorSize: Int = if let header { header.sectorSize } else { try self.probeSectorSize() }
    self.configuration = StoreConfiguration(generation: generation, sectorSize: sectorSize)
    if let header { self.configuration.dataFileBytes = header.dataFileBytes }
    (self.lastIndex, self.lastTerm) = applied
    self.losses.mayLackRecords = remains.mayLackRows(of: .records)
    self.losses.mayLackCertificates = remains.mayLackRows(of: .certificates)
    self.losses.mayLackFacts = remains.mayLackRows(of: .facts)
    let isExact: Bool = !isBehind && (stated != nil || !remains.mayLackRows(of: .applied))
    try self.replay(
      log, try SalvageReplay(self.scratch, applied: applied, from: remains, isExact: isExact, self.configuration))
  }

  /// The generation of a store that may be damaged; nil if its header is lost.
  package static func generation(ofStoreAt directory: String) throws(StoreError) -> UInt64? {
    try self.readHeader(in: directory)?.generation
  }

  /// Nil if the header is lost.
  private static func readHeader(in directory: String) throws(StoreError) -> StoreHeader? {
    guard let file = try UnreliableFile(directory + "/" + StoreHeader.fileName) else { return nil }
    let bytes: [UInt8] = file.read(min(file.byteCount, 4_096), at: 0)
    do { return try StoreHeader(encoded: bytes) } catch {
      let corrected: StoreHeader? = BitErrorCorrector.corrected(bytes, inFirst: 512) { try? StoreHeader(encoded: $0) }
      if corrected == nil, case .newerFormat = error { throw error }
      return corrected
    }
  }

  /// After damage to SQLite's log, the main file can be newer than the transactions that remain in that log.
  private func newestPages() throws(StoreError) -> (IndexPages, skipsLog: Bool) {
    let all: IndexPages = try IndexPages(in: self.directory)
    let main: IndexPages = try IndexPages(in: self.directory, readsLog: false)
    guard let logged = IndexRemains.lastApplied(in: all), let copied = IndexRemains.lastApplied(in: main),
      copied.index > logged.index
    else { return (all, false) }
    return (main, true)
  }

  private mutating func copyRows(of remains: inout IndexRemains, _ progress: (UInt64) -> Void) throws(StoreError) {
    var (layer, byteCount): (ChangeLayer, Int) = (ChangeLayer(), 0)
    try remains.forEachRow(progress: progress) { found throws(StoreError) in
      if case .truncations(let inode, let items) = found { layer.truncations[inode] = items }
      guard case .content(let row) = found else { return }
      switch row {
      case .record(let record):
        layer.put(.put(record), inode: record.inode)
        self.noteTime(of: record)
      case .group(let key, let group): layer.put(group, key: key)
      case .session(let session, let header): layer.sessions[session] = header
      case .result(let session, let sequence, let bytes): layer.results[session, default: [:]][sequence] = bytes
      case .certificate(let digest, let bytes): layer.certificates[digest] = bytes
      case .fact(let key, let value): layer.facts[key] = value
      }
      self.blockByteCount += UInt64(row.blockByteCount(self.configuration))
      byteCount += row.byteCount
      guard byteCount >= Self.scratchBatchBytes else { return }
      try self.scratch.write(exchange(&layer, with: ChangeLayer()))
      byteCount = 0
    }
    try self.scratch.write(layer)
  }

  private mutating func noteTime(of record: StoredRecord) {
    self.lastChangeTime = max(self.lastChangeTime, self.timeOfRecord(record) ?? 0)
  }

  /// The size with which one of the first sectors has its checksum.
  private func probeSectorSize() throws(StoreError) -> Int {
    var pointers: [BlockPointer] = []
    try self.scratch.forEachBlockGroup { key, group in
      if key.level == 0, pointers.count < 64 { pointers += group.pointers.filter { $0.slot != nil } }
    }
    for size in (12...20).map({ 1 << $0 }) {
      var blocks: SalvagedBlocks = SalvagedBlocks(
        in: self.directory, StoreConfiguration(generation: 0, sectorSize: size))
      for pointer in pointers where try blocks.isInSlot(pointer, level: 0) { return size }
    }
    throw .damaged(.header)
  }

  private mutating func replay(_ log: LogRemains, _ replay: SalvageReplay) throws(StoreError) {
    var replay: SalvageReplay = replay
    var blocks: SalvagedBlocks = SalvagedBlocks(in: self.directory, self.configuration)
    for entry in log.entries {
      guard let content = LogContent(encoded: entry.payload) else { throw .damaged(.logEntry(entry.index)) }
      self.noteLostEntries(before: entry.index, in: &replay)
      (self.lastIndex, self.lastTerm) = (entry.index, max(self.lastTerm, entry.term))
      guard case .change(let change) = content else { continue }
      try blocks.add(change)
      for placed in change.blocks {
        self.blockByteCount += UInt64(placed.checksums.count * self.configuration.blockSize(level: placed.level))
      }
      for record in try replay.apply(change, term: entry.term) { self.noteTime(of: record) }
    }
    self.noteLostEntries(before: log.lastIndex.next, in: &replay)
    self.lastIndex = max(self.lastIndex, log.lastIndex)
    if log.mayLackEnd { self.losses.completeUntil = self.losses.completeUntil ?? self.lastChangeTime }
    self.losses.outdatedInodes = replay.outdatedInodes
    self.blocks = blocks
    try replay.finish()
  }

  private mutating func noteLostEntries(before index: LogIndex, in replay: inout SalvageReplay) {
    guard index > self.lastIndex.next else { return }
    self.losses.entryCount += index.rawValue - self.lastIndex.next.rawValue
    self.losses.completeUntil = self.losses.completeUntil ?? self.lastChangeTime
    replay.skipLostEntries()
  }

  /// Passes the records, blocks, certificates and facts to `body`, in the order of a snapshot. Blocks may be damaged,
  /// or have no record. Sessions are left out: without all of its results, a session would repeat operations.
  package mutating func forEachItem(_ body: (SnapshotItem) throws -> Void) throws {
    guard var blocks = self.blocks.take() else { throw StoreError.closed }
    let sectorSize: Int = self.configuration.sectorSize
    func pass(_ row: IndexRow) throws {
      switch row {
      case .session, .result: break
      case .group(let key, let group):
        var pointers: ArraySlice<BlockPointer> = group.pointers.filter { $0.slot != nil }[...]
        for case .blocks(var part) in try SnapshotOutline.outlines(of: row, after: nil, sectorSize: sectorSize).map(
          \.item)
        {
          for pointer in pointers.prefix(part.checksums.count) {
            part.bytes += try blocks.read(pointer, level: key.level)
          }
          pointers = pointers.dropFirst(part.checksums.count)
          try body(.blocks(part))
        }
      case .record, .certificate, .fact: try body(row.comparedItem)
      }
    }
    var failure: (any Error)?
    let rows: any StoreIndexSnapshot = try self.scratch.snapshot()
    defer { rows.close() }
    try rows.forEachRow(after: nil) { row in
      do { try pass(row) } catch { failure = error }
      return failure == nil
    }
    if let failure { throw failure }
  }
}
