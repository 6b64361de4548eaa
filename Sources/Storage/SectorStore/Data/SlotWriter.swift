// SPDX-License-Identifier: Apache-2.0

/// Combines blocks for adjacent slots into few writes, and remembers which files to sync.
struct SlotWriter: Sendable {
  private let files: DataFiles
  private var buffer: [UInt8] = []
  /// The slot after the last one in `buffer`.
  private var slotAfterBuffer: UInt64 = 0
  private var filesToSync: [Int: (file: any StoreFile, byteCount: Int)] = [:]

  /// The size of `buffer`. Runs of at least a quarter of this size are written directly; shorter ones are combined
  /// first.
  private static let bufferBytesMax = 1 << 20

  init(files: DataFiles) { self.files = files }

  /// - Parameter bypassesCache: whether long runs go to the disk without a copy in the page cache, where possible.
  mutating func add(_ bytes: ArraySlice<UInt8>, runs: [SlotRun], bypassesCache: Bool = false) throws(FileError) {
    let slotBytes = self.files.slotBytes
    var position = bytes.startIndex
    for run in runs {
      var slot = run.first
      let end = run.first + UInt64(run.count)
      while slot < end {
        // A write must not cross the end of a data file.
        guard let place = self.files.locationWithRemainingSlots(of: slot) else {
          throw .failed(operation: "slot", code: 0)
        }
        let count = min(Int(end - slot), place.slotCount)
        let piece = bytes[position..<position + count * slotBytes]
        if piece.count >= Self.bufferBytesMax / 4 {
          try self.flush()
          if bypassesCache, let uncached = self.files.openUncached(place.number),
            piece.withUnsafeBytes({ uncached.tryToWrite($0, at: place.offset) })
          {
            self.filesToSync[place.number, default: (place.file, 0)].byteCount += piece.count
          } else {
            try self.write(piece, at: slot)
            // Let the disk work while the rest of the batch is written.
            place.file.beginSync()
          }
        } else {
          let isAdjacent = slot == self.slotAfterBuffer && place.offset != 0
          if !isAdjacent || self.buffer.count + piece.count > Self.bufferBytesMax { try self.flush() }
          self.buffer.append(contentsOf: piece)
          self.slotAfterBuffer = slot + UInt64(count)
        }
        slot += UInt64(count)
        position += piece.count
      }
    }
  }

  /// Writes the remaining bytes and waits until all files are durable.
  mutating func flushAndSync() throws(FileError) {
    try self.flush()
    for item in self.filesToSync.values { try item.file.sync() }
    self.filesToSync.removeAll(keepingCapacity: true)
  }

  /// Writes the remaining bytes without a sync. For blocks that are also in the log: the next checkpoint syncs them.
  mutating func flushWithoutSync() throws(FileError) {
    try self.flush()
    for (number, item) in self.filesToSync { self.files.countUnsyncedWrite(number, byteCount: item.byteCount) }
    self.filesToSync.removeAll(keepingCapacity: true)
  }

  /// Drops all bytes that are not written yet, and the list of files to sync.
  mutating func reset() {
    self.buffer.removeAll(keepingCapacity: true)
    self.filesToSync.removeAll(keepingCapacity: true)
  }

  private mutating func flush() throws(FileError) {
    guard !self.buffer.isEmpty else { return }
    let first = self.slotAfterBuffer - UInt64(self.buffer.count / self.files.slotBytes)
    try self.write(self.buffer[...], at: first)
    self.buffer.removeAll(keepingCapacity: true)
  }

  private mutating func write(_ bytes: ArraySlice<UInt8>, at slot: UInt64) throws(FileError) {
    guard let place = self.files.locationWithRemainingSlots(of: slot) else { throw .failed(operation: "slot", code: 0) }
    self.filesToSync[place.number, default: (place.file, 0)].byteCount += bytes.count
    try bytes.withUnsafeBytes { raw in
      Result { () throws(FileError) in try place.file.writeAll(raw, at: place.offset) }
    }.get()
  }
}
