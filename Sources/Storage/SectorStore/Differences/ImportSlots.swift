// SPDX-License-Identifier: Apache-2.0

/// The slots for the blocks that a ``StoreFromDifferencesBuilder`` receives. All calls block.
protocol ImportSlots: Sendable {
  func files(level: UInt8) -> DataFiles
  /// Takes the slots that an interrupted import has filled. Returns for each one whether it was free.
  mutating func claim(_ slots: [(slot: UInt64, level: UInt8)]) throws(StoreError) -> [Bool]
  /// Writes blocks to free slots. They are durable after ``sync()``.
  mutating func write(_ bytes: [UInt8], level: UInt8) throws(StoreError) -> [SlotRun]
  mutating func sync() throws(StoreError)
  /// Frees those of the slots that were claimed or written.
  mutating func release(_ slots: SlotNumbers) throws(StoreError)
}

/// The slots of a first copy, in data files of its own.
struct OwnedSlots: ImportSlots {
  /// For sectors, and for tree nodes.
  private var parts: [(files: DataFiles, pool: SlotPool, writer: SlotWriter)]
  private let reservedBytes: UInt64

  init(directory: String, _ configuration: StoreConfiguration, files: any FileLayer) throws(FileError) {
    let sectors = try DataFiles(
      files: files, directory: directory, prefix: "sectors", slotBytes: configuration.sectorSize,
      fileBytes: configuration.dataFileBytes, growthBytes: configuration.dataFileGrowthBytes)
    let nodes = try DataFiles(
      files: files, directory: directory, prefix: "nodes", slotBytes: StoreConfiguration.nodeSize,
      fileBytes: configuration.dataFileBytes, growthBytes: min(configuration.dataFileGrowthBytes, 32 << 20))
    // A process that was killed may have created a file without syncing its name.
    try files.syncDirectory(directory)
    self.reservedBytes = UInt64(configuration.bytesLeftForLog)
    self.parts = [sectors, nodes].map { files in
      var pool = SlotPool()
      pool.grow(to: files.totalSlotCount)
      return (files, pool, SlotWriter(files: files))
    }
  }

  func files(level: UInt8) -> DataFiles { self.parts[level == 0 ? 0 : 1].files }

  mutating func claim(_ slots: [(slot: UInt64, level: UInt8)]) -> [Bool] {
    slots.map { self.parts[$0.level == 0 ? 0 : 1].pool.markUsed($0.slot) }
  }

  mutating func write(_ bytes: [UInt8], level: UInt8) throws(StoreError) -> [SlotRun] {
    let (part, files) = (level == 0 ? 0 : 1, self.files(level: level))
    let count = bytes.count / files.slotBytes
    var runs: [SlotRun] = []
    do throws(FileError) {
      try files.grow(by: count - self.parts[part].pool.freeCount, reserved: self.reservedBytes)
      self.parts[part].pool.grow(to: files.totalSlotCount)
      guard self.parts[part].pool.allocate(count, into: &runs) else { throw .noSpace }
      try self.parts[part].writer.add(bytes[...], runs: runs)
    } catch {
      throw StoreError(error)
    }
    return runs
  }

  mutating func sync() throws(StoreError) {
    do throws(FileError) {
      for part in self.parts.indices { try self.parts[part].writer.flushAndSync() }
    } catch {
      throw StoreError(error)
    }
  }

  mutating func release(_ slots: SlotNumbers) throws(StoreError) {
    try self.parts[0].pool.release(slots.sectors)
    try self.parts[1].pool.release(slots.nodes)
  }
}

/// Free slots of a running store. Only its writing thread writes to them.
struct BorrowedSlots: ImportSlots {
  private let base: DifferenceBase
  /// For sectors, and for tree nodes.
  private let writers: ConditionLock<[SlotWriter]>

  init(_ base: DifferenceBase) {
    self.base = base
    self.writers = ConditionLock([SlotWriter(files: base.store.sectors), SlotWriter(files: base.store.nodes)])
  }

  func files(level: UInt8) -> DataFiles { level == 0 ? self.base.store.sectors : self.base.store.nodes }

  func claim(_ slots: [(slot: UInt64, level: UInt8)]) throws(StoreError) -> [Bool] {
    try self.base.withWriter { writer in slots.map { writer.lendIfFree($0.slot, level: $0.level) } }
  }

  func write(_ bytes: [UInt8], level: UInt8) throws(StoreError) -> [SlotRun] {
    try self.base.withWriter { writer throws(StoreError) in
      let runs = try writer.lend(bytes.count / self.files(level: level).slotBytes, level: level)
      try self.withSlotWriters { writers throws(FileError) in
        try writers[level == 0 ? 0 : 1].add(bytes[...], runs: runs)
      }
      return runs
    }
  }

  func sync() throws(StoreError) {
    try self.base.withWriter { _ throws(StoreError) in
      try self.withSlotWriters { writers throws(FileError) in
        for part in writers.indices { try writers[part].flushAndSync() }
      }
    }
  }

  func release(_ slots: SlotNumbers) throws(StoreError) {
    try self.base.withWriter { writer throws(StoreError) in try writer.takeBack(slots) }
  }

  private func withSlotWriters(_ body: (inout [SlotWriter]) throws(FileError) -> Void) throws(StoreError) {
    do throws(FileError) { try self.writers.withLock(body) } catch {
      throw error == .noSpace ? .noSpace : .failed("\(error)")
    }
  }
}
