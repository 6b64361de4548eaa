// SPDX-License-Identifier: Apache-2.0

internal import SnapshotItems
internal import Support

/// Creates a store from the items of a snapshot, in their order.
///
/// The directory becomes a store only with the last step of ``finish(hardState:)``. So an import that is interrupted,
/// even by a power failure, leaves no store. It can be continued later: from time to time, the received items are made
/// durable, together with the progress, which ``cursor`` returns.
///
/// All items are validated. Each must follow the previous one in the order of cursors, which excludes duplicate keys.
/// It must respect the limits of a store and match the items before it. Blocks must match their checksums. At the end,
/// the number of rows must be the one that the sender counted. After an error, the import accepts no more items;
/// ``beginOrResume(at:_:index:term:source:files:storeIndex:)`` continues from the last durable progress.
///
/// All calls block, and run one at a time. Memory use is limited by the configuration's `checkpointThresholdBytes` and
/// `batchBytesMax`, plus a few dozen bytes for each session.
package final class StoreFromSnapshotBuilder: Sendable {
  /// The last entry that the snapshot contains, and its term.
  package let index: LogIndex
  package let term: UInt64
  private let state: Mutex<SnapshotImportState>

  private init(_ state: SnapshotImportState) {
    self.index = state.durableProgress.index
    self.term = state.durableProgress.term
    self.state = Mutex(state)
  }

  deinit { self.releaseDirectory() }

  /// Begins to import a snapshot of this index and term into a directory, which is created if it does not exist. If an
  /// import of the same snapshot was interrupted there, it continues that import. It removes the files of other
  /// imports, but never a store.
  ///
  /// - Parameters:
  ///   - configuration: generation and sector size must be those of the sender's store.
  ///   - source: identifies the backup of a restore. An import continues only with the same source. Its items must
  ///     then be added from the start again, and the builder only compares those that it has. The finished store
  ///     has an ``ImportSavepoint``.
  ///   - storeIndex: nil for SQLite in the directory. Any other must be empty, or belong to this import.
  package static func beginOrResume(
    at directory: String, _ configuration: StoreConfiguration, index: LogIndex, term: UInt64, source: [UInt8] = [],
    files: any FileLayer = HostFiles(), storeIndex: (any StoreIndex)? = nil
  ) throws(SnapshotImportError) -> StoreFromSnapshotBuilder {
    do throws(StoreError) {
      var start = SnapshotImportProgress(configuration, index: index, term: term)
      start.source = source
      return StoreFromSnapshotBuilder(
        try SnapshotImportState.beginOrResume(at: directory, configuration, start, files: files, storeIndex: storeIndex)
      )
    } catch {
      throw .store(error)
    }
  }

  /// The approximate size of the rows and blocks that were imported into a directory that is not in use.
  package static func importedByteCount(at directory: String) throws(StoreError) -> UInt64 {
    let index: SQLiteIndex = try SQLiteIndex(path: directory + "/index.sqlite")
    defer { index.close() }
    guard let progress = try index.importProgress().flatMap(SnapshotImportProgress.init(encoded:)) else { return 0 }
    return progress.blockByteCount &+ UInt64(index.byteCount())
  }

  /// The position behind the last durable item. Continue with the next item after it, even if later items were added
  /// before an interruption. Nil at the start.
  package var cursor: SnapshotCursor? { self.state.withLock { $0.durableProgress.cursor } }

  /// The durable items of a restore.
  package var importedItems: ImportedItems { self.state.withLock { $0.importedItems } }

  /// Adds the next items. Until ``finish(hardState:)``, an interruption can lose some of the added items.
  ///
  /// - Parameter areOriginal: whether these items, and all before them, are exactly those of a restore's backup.
  package func add(_ items: [SnapshotItem], areOriginal: Bool = false) throws(SnapshotImportError) {
    try self.state.withLock { state throws(SnapshotImportError) in try state.add(items, areOriginal: areOriginal) }
  }

  /// Completes the store, after ``SnapshotItem/end(_:)`` was added. On return it is durable and can be opened; its log
  /// begins after the snapshot's index. If this throws `store`, it may be called again after another `beginOrResume`.
  ///
  /// - Parameter hardState: the member's present hard state, which must survive the replacement of its old store.
  package func finish(hardState: LogTermAndVote = LogTermAndVote()) throws(SnapshotImportError) {
    try self.state.withLock { state throws(SnapshotImportError) in try state.finish(hardState) }
  }

  /// Releases the directory. Items that are not durable yet are lost. May be called more than once.
  package func releaseDirectory() { self.state.withLock { $0.close() } }
}

package enum SnapshotImportError: Error, Hashable, Sendable {
  /// A local failure: `noSpace`, `alreadyExists`, `locked`, `closed`, or an error of the disk.
  case store(StoreError)
  /// The items are not a snapshot, or were changed in transit.
  case invalid(SnapshotFault)
}

/// The rule that the items of a snapshot break.
package enum SnapshotFault: String, Hashable, Sendable {
  /// An item exceeds the limits of ``Change``.
  case itemOutOfRange
  /// An item does not come after the previous one.
  case orderWrong
  case blockSizeWrong
  /// A block does not match the sender's checksum.
  case blockDamaged
  /// Blocks of a group are missing, or its parts do not match.
  case groupIncomplete
  /// Blocks have no record of their inode, or are newer than it.
  case blocksWithoutRecord
  /// A result has no session, or is beyond the session's highest sequence number.
  case resultWithoutSession
  case tooManySessions
  /// The number of rows differs from the sender's count.
  case countsDiffer
  /// An answer of a ``DifferenceSource`` cannot be decoded, or does not match its request.
  case messageMalformed
  /// `finish` was called before the last item was added.
  case endMissing
  /// The items differ from those that an interrupted restore has imported.
  case sourceDiffers
}

/// The progress of an import, stored together with its rows.
struct SnapshotImportProgress: Hashable, Sendable {
  var generation: UInt64
  var sectorSize: UInt64
  var bytesPerDataFile: UInt64
  var index: LogIndex
  var term: UInt64
  /// The first unused slots.
  var nextSectorSlot: UInt64 = 0
  var nextNodeSlot: UInt64 = 0
  var counts = SnapshotCounts()
  var cursor: SnapshotCursor?
  /// Identifies the backup of a restore; empty for a snapshot from another member.
  var source: [UInt8] = []
  /// With a source: all items so far, and how many of the first ones were not changed by a salvage.
  var tally: ImportTally = ImportTally()
  var originalItemCount: UInt64 = 0

  var blockByteCount: UInt64 {
    self.nextSectorSlot &* self.sectorSize &+ self.nextNodeSlot &* UInt64(StoreConfiguration.nodeSize)
  }

  private enum Version: UInt8 {
    case plain = 1
    case withSource = 2
  }

  init(_ configuration: StoreConfiguration, index: LogIndex, term: UInt64) {
    self.generation = configuration.generation
    self.sectorSize = UInt64(configuration.sectorSize)
    self.bytesPerDataFile = UInt64(configuration.dataFileBytes)
    self.index = index
    self.term = term
  }

  func isSameImport(as other: SnapshotImportProgress) -> Bool {
    self.generation == other.generation && self.sectorSize == other.sectorSize
      && self.bytesPerDataFile == other.bytesPerDataFile && self.index == other.index && self.term == other.term
      && self.source == other.source
  }

  func encoded() -> [UInt8] {
    var writer = ByteWriter()
    writer.append((self.source.isEmpty ? Version.plain : .withSource).rawValue)
    for number in [
      self.generation, self.sectorSize, self.bytesPerDataFile, self.index.rawValue, self.term, self.nextSectorSlot,
      self.nextNodeSlot,
    ] {
      writer.append(number)
    }
    writer.append(self.counts)
    if !self.source.isEmpty {
      writer.append(counted: self.source)
      for number in [self.tally.itemCount, self.tally.checksum, self.originalItemCount] { writer.append(number) }
    }
    writer.append(raw: self.cursor?.encoded() ?? [])
    return writer.bytes
  }

  init?(encoded: [UInt8]) {
    var reader = ByteReader(encoded)
    do throws(ByteReader.Malformed) {
      guard let version = Version(rawValue: try reader.read(UInt8.self)) else { return nil }
      self.generation = try reader.read()
      self.sectorSize = try reader.read()
      self.bytesPerDataFile = try reader.read()
      self.index = LogIndex(try reader.read())
      self.term = try reader.read()
      self.nextSectorSlot = try reader.read()
      self.nextNodeSlot = try reader.read()
      self.counts = try reader.readCounts()
      if version == .withSource {
        self.source = try reader.readCounted()
        self.tally = ImportTally(itemCount: try reader.read(), checksum: try reader.read())
        self.originalItemCount = try reader.read()
      }
      if !reader.isAtEnd {
        guard let cursor = SnapshotCursor(encoded: try reader.readRaw(reader.remaining)) else { return nil }
        self.cursor = cursor
      }
    } catch {
      return nil
    }
  }
}
