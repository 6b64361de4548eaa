// SPDX-License-Identifier: Apache-2.0

internal import Support

/// The files that hold the slots of one size. Shared by the writing thread and all readers.
final class DataFiles: Sendable {
  let slotBytes: Int
  private let files: any FileLayer
  private let directory: String
  private let prefix: String
  private let slotsPerFile: Int
  private let growthSlots: Int
  private let opened: Mutex<OpenFiles>
  /// Files with unsynced writes whose bytes are in the log, too. The value is the number of bytes since the disk was
  /// last asked to start writing them.
  private let unflushedBytesByUnsyncedFile = Mutex<[Int: Int]>([:])

  private struct OpenFiles {
    var files: [any StoreFile] = []
    /// Number of slots in the last file.
    var lastFileSlotCount = 0
  }

  init(
    files: any FileLayer, directory: String, prefix: String, slotBytes: Int, fileBytes: Int, growthBytes: Int
  ) throws(FileError) {
    self.files = files
    self.directory = directory
    self.prefix = prefix
    self.slotBytes = slotBytes
    self.slotsPerFile = Self.slotsPerFile(fileBytes: fileBytes, slotBytes: slotBytes)
    self.growthSlots = max(growthBytes / slotBytes, 64)
    var opened = OpenFiles()
    for name in try files.list(directory) where name.hasPrefix(prefix + "-") {
      guard name == Self.name(prefix, opened.files.count) else { break }
      let file = try files.open(directory + "/" + name, create: false)
      opened.lastFileSlotCount = min(Int(try file.size()) / slotBytes, self.slotsPerFile)
      opened.files.append(file)
    }
    self.opened = Mutex(opened)
  }

  /// The number of slots that the files have now.
  var totalSlotCount: Int {
    self.opened.withLock { $0.files.isEmpty ? 0 : ($0.files.count - 1) * self.slotsPerFile + $0.lastFileSlotCount }
  }

  /// Asks only the oldest and the newest file, because a store can have thousands.
  var disablesMirrorRepair: Bool {
    self.opened.withLock { [$0.files.first, $0.files.last] }.contains { $0?.disablesMirrorRepair == true }
  }

  /// Adds at least `count` slots, durably. Throws if that would leave less than `reserved` bytes free on the disk.
  ///
  /// - Parameter isMinimal: whether to add no more than `count` slots.
  func grow(by count: Int, reserved: UInt64, isMinimal: Bool = false) throws(FileError) {
    var missing = count
    while missing > 0 {
      let (fileCount, lastFileSlotCount) = self.opened.withLock { ($0.files.count, $0.lastFileSlotCount) }
      let isNew = fileCount == 0 || lastFileSlotCount == self.slotsPerFile
      let before = isNew ? 0 : lastFileSlotCount
      let (wanted, fitting) = try self.slotCountsForGrowth(for: missing, reserved: reserved)
      let step = min(isMinimal ? missing : wanted, self.slotsPerFile - before)
      guard step <= fitting else { throw .noSpace }
      let number = isNew ? fileCount : fileCount - 1
      let file =
        try isNew
        ? self.files.open(self.directory + "/" + Self.name(self.prefix, number), create: true)
        : self.opened.withLock { $0.files[number] }
      try file.allocate(UInt64(before * self.slotBytes)..<UInt64((before + step) * self.slotBytes))
      try file.sync()
      if isNew { try self.files.syncDirectory(self.directory) }
      self.opened.withLock {
        if isNew { $0.files.append(file) }
        $0.lastFileSlotCount = before + step
      }
      missing -= step
    }
  }

  /// The number of slots to add if `missing` are needed, and the number that fits on the disk. A full growth step is
  /// used if the disk has space for it.
  private func slotCountsForGrowth(for missing: Int, reserved: UInt64) throws(FileError) -> (wanted: Int, fitting: Int)
  {
    let available = Int(try self.files.freeBytes(self.directory)) - Int(reserved)
    let fitting = max(available / self.slotBytes, 0)
    return (fitting >= self.growthSlots ? max(missing, self.growthSlots) : missing, fitting)
  }

  // MARK: Disk space of free slots

  /// The number of slots whose disk space is released together.
  var slotsPerDeallocation: Int { max(Self.deallocationBytes / self.slotBytes, 1) }
  /// The least disk space to release at a time. Small, because removed files leave free slots in many places.
  private static let deallocationBytes = 64 << 10

  /// The slots of files that have no disk space for a part of their length.
  var slotsOfSparseFiles: [Range<Int>] {
    let files = self.opened.withLock { $0.files }
    return files.indices.filter { files[$0].isSparse }
      .map { $0 * self.slotsPerFile..<($0 + 1) * self.slotsPerFile }
  }

  func isAllocatedElseDeallocate(_ run: SlotRun) -> Bool {
    guard let (file, bytes) = self.byteRangeInOneFile(of: run) else { return true }
    return file.isAllocatedElseDeallocate(bytes)
  }

  /// Releases the disk space of free slots. Returns false if the filesystem does not support this.
  func releaseDiskSpace(_ run: SlotRun) -> Bool {
    guard let (file, bytes) = self.byteRangeInOneFile(of: run) else { return false }
    return (try? file.deallocate(bytes)) != nil
  }

  /// Allocates disk space for the last runs of a list, durably, until `missing` slots have it. Stops before less than
  /// `reserved` bytes would be free. If it throws `noSpace`, no run has got disk space.
  ///
  /// - Parameter isMinimal: whether to allocate no more runs than needed.
  /// - Returns: the number of runs that have disk space again.
  func allocateSparseRuns(
    lastOf runs: [SlotRun], missing: Int, reserved: UInt64, isMinimal: Bool = false
  ) throws(FileError) -> Int {
    let (wanted, fitting) = try self.slotCountsForGrowth(for: missing, reserved: reserved)
    let needed = isMinimal ? missing : wanted
    var slotCount = 0
    var allocated: [(file: any StoreFile, bytes: Range<UInt64>)] = []
    for run in runs.reversed() {
      guard slotCount < needed, slotCount + run.count <= fitting, let (file, bytes) = self.byteRangeInOneFile(of: run)
      else { break }
      do throws(FileError) { try file.allocate(bytes) } catch {
        // A quota can allow less than the disk has free. The log and the index may need the space.
        for place in allocated { try? place.file.deallocate(place.bytes) }
        throw error
      }
      allocated.append((file, bytes))
      slotCount += run.count
    }
    var files: [any StoreFile] = []
    for place in allocated where !files.contains(where: { $0 === place.file }) { files.append(place.file) }
    for file in files { try file.sync() }
    return allocated.count
  }

  /// The file and the bytes of a run of slots; nil if the run crosses the end of a file.
  private func byteRangeInOneFile(of run: SlotRun) -> (file: any StoreFile, Range<UInt64>)? {
    guard let place = self.locationWithRemainingSlots(of: run.first), place.slotCount >= run.count else { return nil }
    return (place.file, place.offset..<place.offset + UInt64(run.count * self.slotBytes))
  }

  /// The file that contains a slot, the slot's offset in bytes, and the number of slots from there to its end.
  func locationWithRemainingSlots(of slot: UInt64) -> (
    file: any StoreFile, number: Int, offset: UInt64, slotCount: Int
  )? {
    let number = Int(slot) / self.slotsPerFile
    let position = Int(slot) % self.slotsPerFile
    guard let file = self.file(number) else { return nil }
    return (file, number, UInt64(position * self.slotBytes), self.slotsPerFile - position)
  }

  /// Notes unsynced writes, which only ``syncWritten()`` makes durable. Call this after the write: otherwise, a
  /// checkpoint could sync too early.
  func countUnsyncedWrite(_ fileNumber: Int, byteCount: Int) {
    self.unflushedBytesByUnsyncedFile.withLock { $0[fileNumber, default: 0] += byteCount }
  }

  /// Whether a file has at least this many bytes that the disk has not started to write.
  func hasUnflushedFile(byteCount: Int) -> Bool {
    self.unflushedBytesByUnsyncedFile.withLock { $0.values.contains { $0 >= byteCount } }
  }

  /// Asks the disk to start writing the files with at least this many new bytes, ahead of ``syncWritten()``.
  func beginSyncAbove(byteCount: Int) {
    let numbers = self.unflushedBytesByUnsyncedFile.withLock { unsynced in
      let numbers = unsynced.filter { $0.value >= byteCount }.keys
      for number in numbers { unsynced[number] = 0 }
      return numbers
    }
    for number in numbers { self.file(number)?.beginSync() }
  }

  /// Waits until all writes noted by ``countUnsyncedWrite(_:byteCount:)`` are durable. After a failure, the state of
  /// the files is unknown.
  func syncWritten() throws(FileError) {
    let numbers = self.unflushedBytesByUnsyncedFile.withLock { unsynced in
      defer { unsynced = [:] }
      return unsynced.keys
    }
    for number in numbers { try self.file(number)?.sync() }
  }

  func openUncached(_ number: Int) -> UncachedFile? {
    self.files.openUncached(self.directory + "/" + Self.name(self.prefix, number))
  }

  private func file(_ number: Int) -> (any StoreFile)? {
    self.opened.withLock { number < $0.files.count ? $0.files[number] : nil }
  }

  /// Reads blocks one after the other, adjacent ones together, and verifies each. None of them may be a hole. Returns
  /// the position of the first missing or damaged block, or nil.
  ///
  /// - Parameter bypassesCache: whether to read from the disk. The buffer must then be aligned for ``UncachedFile``.
  func readUntilDamage(
    _ pointers: ArraySlice<BlockPointer>, into buffer: UnsafeMutableRawBufferPointer, bypassesCache: Bool = false
  ) -> Int? {
    var next = pointers.startIndex
    while next < pointers.endIndex {
      let start = next
      guard let slot = pointers[start].slot, let place = self.locationWithRemainingSlots(of: slot) else { return start }
      next += 1
      while next < pointers.endIndex, next - start < place.slotCount,
        pointers[next].slot == slot + UInt64(next - start)
      {
        next += 1
      }
      let first = (start - pointers.startIndex) * self.slotBytes
      let piece = UnsafeMutableRawBufferPointer(rebasing: buffer[first..<first + (next - start) * self.slotBytes])
      var uncachedCount: Int?
      if bypassesCache {
        uncachedCount = self.openUncached(place.number)?.read(into: piece, at: place.offset)
        if uncachedCount == nil {
          place.file.dropPageCache(byteCount: 0, at: 0)
          // Otherwise, Linux would read ahead, and the next call would drop those bytes and read them again.
          place.file.prefetch(byteCount: piece.count, at: place.offset)
        } else {
          // A cached copy may be the damaged one.
          place.file.dropPageCache(byteCount: piece.count, at: place.offset)
        }
      }
      guard let count = try? uncachedCount ?? place.file.readAll(into: piece, at: place.offset) else { return start }
      for position in start..<next {
        let offset = (position - start) * self.slotBytes
        guard offset + self.slotBytes <= count,
          pointers[position].matches(UnsafeRawBufferPointer(rebasing: piece[offset..<offset + self.slotBytes]))
        else { return position }
      }
    }
    return nil
  }

  /// The checksum of the intact bytes of a damaged block.
  func intactChecksum(of pointer: BlockPointer) -> UInt32 {
    guard let slot = pointer.slot, let place = self.locationWithRemainingSlots(of: slot),
      let bytes = try? place.file.readUpTo(count: self.slotBytes, at: place.offset)
    else { return pointer.checksum }
    return pointer.intactChecksum(damaged: bytes)
  }

  static func slotsPerFile(fileBytes: Int, slotBytes: Int) -> Int { max(fileBytes / slotBytes, 64) }

  static func name(_ prefix: String, _ number: Int) -> String {
    let digits = String(number)
    return prefix + "-" + String(repeating: "0", count: max(6 - digits.count, 0)) + digits
  }
}
