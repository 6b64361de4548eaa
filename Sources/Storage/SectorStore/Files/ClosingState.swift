// SPDX-License-Identifier: Apache-2.0

internal import Support

/// The file that an orderly close leaves, so that the next opening need not read the block map.
///
/// A store is complete without it. So the file is not synced, and is ignored unless it is intact and has
/// the store's present stamp. Any release that writes to the log or the index changes the stamp.
struct ClosingState: Sendable {
  /// The slots to which the block map refers.
  var sectorPool: SlotPool
  var nodePool: SlotPool
  let marks: DirectoryMarks
  /// The applied entries after this one still have their blocks; nil if none was kept for other members.
  var entriesRetainedAfter: LogIndex?

  static let fileName: String = "closing-state"

  private enum Version: UInt32 {
    case plain = 1
    case withRetainedEntries = 2
  }

  /// Identifies one state of one store.
  struct Stamp: Sendable {
    let appliedIndex: LogIndex
    let appliedTerm: UInt64
    /// The checksum of the log's last frame, which depends on the segment's random nonce.
    let logChecksum: UInt64
    let sectorCapacity: Int
    let nodeCapacity: Int

    fileprivate var bytes: [UInt8] {
      var writer = ByteWriter()
      for number in [self.appliedIndex.rawValue, self.appliedTerm, self.logChecksum] { writer.append(number) }
      for capacity in [self.sectorCapacity, self.nodeCapacity] { writer.append(UInt64(capacity)) }
      return writer.bytes
    }
  }

  func encoded(_ stamp: Stamp) -> [UInt8] {
    var writer = ByteWriter()
    writer.append((self.entriesRetainedAfter == nil ? Version.plain : .withRetainedEntries).rawValue)
    writer.bytes += stamp.bytes
    if let index = self.entriesRetainedAfter { writer.append(index.rawValue) }
    self.sectorPool.encode(to: &writer)
    self.nodePool.encode(to: &writer)
    self.marks.encode(to: &writer)
    writer.append(Checksum.of(writer.bytes))
    return writer.bytes
  }

  /// Throws if the bytes are damaged or have another stamp.
  static func decoded(_ bytes: [UInt8], _ stamp: Stamp) throws(ByteReader.Malformed) -> ClosingState {
    let body: ArraySlice<UInt8> = bytes.dropLast(8)
    var (reader, end) = (ByteReader(body), ByteReader(bytes.suffix(8)))
    guard let version = Version(rawValue: try reader.read(UInt32.self)),
      try reader.readRaw(stamp.bytes.count) == stamp.bytes,
      try end.read(UInt64.self) == body.withUnsafeBytes({ Checksum.of($0) })
    else { throw ByteReader.Malformed() }
    let retainedAfter: LogIndex? = version == .plain ? nil : LogIndex(try reader.read(UInt64.self))
    return ClosingState(
      sectorPool: try SlotPool(capacity: stamp.sectorCapacity, from: &reader),
      nodePool: try SlotPool(capacity: stamp.nodeCapacity, from: &reader), marks: try DirectoryMarks(from: &reader),
      entriesRetainedAfter: retainedAfter)
  }

  /// Whether the store was closed in order, and not opened since.
  static func exists(in directory: String, files: any FileLayer) -> Bool {
    (try? files.list(directory).contains(Self.fileName)) == true
  }

  /// Reads and removes the file. Nil if the block map must be read instead.
  static func take(from directory: String, _ stamp: Stamp, files: any FileLayer) -> ClosingState? {
    let path: String = directory + "/" + Self.fileName
    guard let file = try? files.open(path, create: false) else { return nil }
    defer { try? files.remove(path) }
    let sizeMax: Int = (stamp.sectorCapacity + stamp.nodeCapacity) / 4 + 8 * DirectoryMarks.savedCountMax + 4_096
    guard let size = try? file.size(), size <= sizeMax, let bytes = try? file.readUpTo(count: Int(size), at: 0) else {
      return nil
    }
    return try? Self.decoded(bytes, stamp)
  }

  /// Writes the file if possible. The store's threads must have ended, after a last checkpoint.
  static func save(_ store: SectorStore, _ writer: Writer) {
    // The slots of a damaged row are unknown. Only reading the map frees them.
    if store.knownDamage.hasIncludedIndex { return }
    let (state, unapplied) = store.applier.state.withLock { (store.live.state.withLock { $0 }, $0.unappliedSlots) }
    // Removing truncated groups changes the map, but not the stamp.
    guard state.isCheckpointed, !state.hasTruncations else { return }
    var saved = ClosingState(sectorPool: writer.sectorPool, nodePool: writer.nodePool, marks: state.directoryMarks)
    if state.entriesKeptAtCloseAfter < state.appliedIndex { saved.entriesRetainedAfter = state.entriesKeptAtCloseAfter }
    for slots in state.unmappedSlots + [unapplied] {
      do throws(StoreError) {
        try saved.sectorPool.release(slots.sectors)
        try saved.nodePool.release(slots.nodes)
      } catch {
        // Without the file, the next opening checks the whole block map.
        return
      }
    }
    // Slots that are in use for another purpose, such as an import, would never be freed.
    guard saved.sectorPool.usedCount + saved.nodePool.usedCount == state.mappedSlotCount else { return }
    let stamp = Stamp(
      appliedIndex: state.appliedIndex, appliedTerm: state.appliedTerm, logChecksum: writer.log.previousChecksum,
      sectorCapacity: saved.sectorPool.capacity, nodeCapacity: saved.nodePool.capacity)
    // These files do not use the disk reserve.
    let (files, path) = (store.reserve.files, store.directory + "/" + Self.fileName)
    do throws(FileError) { try files.open(path, create: true).writeAll(saved.encoded(stamp), at: 0) } catch {
      try? files.remove(path)
    }
  }
}
