// SPDX-License-Identifier: Apache-2.0

/// The settings with which a store is created, and its limits while it runs.
package struct StoreConfiguration: Hashable, Sendable {
  /// The sector cluster that this store belongs to. Fixed when the store is created.
  package var generation: UInt64
  /// Size of a block of level 0 in bytes: a power of two from 4 KiB to 1 MiB. Fixed when the store is created.
  package var sectorSize: Int

  /// The store's id among the members of a cluster. Fixed when the store is created; random if not given.
  package var presetMemberID: UInt64?

  /// Size of a segment of the log in bytes.
  package var logSegmentBytes = InjectedLimit.logSegmentBytes.value ?? 8 << 20
  /// A checkpoint begins when the log has grown by this many bytes since the last one.
  package var checkpointThresholdBytes = 64 << 20
  /// A checkpoint also begins after this many entries.
  package var checkpointThresholdEntries = InjectedLimit.checkpointEntries.value ?? 15_000
  /// A checkpoint also begins when superseded blocks take this many bytes.
  package var checkpointThresholdSupersededBytes = 256 << 20
  /// Minimum number of entries to keep for other members, unless fewer take `retainedLogBytesMin` in the log, or
  /// superseded blocks take `checkpointThresholdSupersededBytes`.
  package var retainedEntriesMin = UInt64(InjectedLimit.retainedEntries.value ?? 4_096)
  /// Size of the entries in the log, in bytes, that is enough for other members regardless of their number.
  package var retainedLogBytesMin = 64 << 20
  /// Maximum number of block groups that removing and truncating files reads at a time. If a change affects more, it
  /// only notes the truncation, and the checkpointing thread removes the groups in steps of this size.
  package var removedBlockGroupsPerStepMax = 4_096
  /// Unsynced bytes in a data file after which the disk is asked to start writing them, ahead of the next checkpoint.
  package var flushThresholdBytes = 1 << 20
  /// Data files grow in steps of this many bytes.
  package var dataFileGrowthBytes = 64 << 20
  /// Maximum size of a data file in bytes.
  package var dataFileBytes = 1 << 30
  /// Disk space in bytes that data files leave to the log and the index.
  package var bytesLeftForLog = 64 << 20
  /// Bytes allocated in advance for removing files, and opening and closing the store, on a full disk; 0 for none.
  package var diskReserveBytes = 32 << 20
  /// Maximum number of changes that wait for the writing thread.
  package var queueCountMax = 4_096
  /// Maximum number of bytes that wait for the writing thread; a single change may be larger.
  static let queueBytesMax = 64 << 20
  /// Maximum number of block bytes that are written with one sync.
  package var batchBytesMax = 16 << 20
  /// Maximum number of sessions; the least recently used are dropped first.
  package var sessionCountMax = 65_536
  /// Maximum number of sessions of one owner. The owner's least recently used sessions are dropped first.
  package var sessionsPerOwnerMax = 1_024
  /// Bytes of records, and as many of block groups, that are cached although the index has them.
  package var bytesPerCacheMax = 16 << 20
  /// Number of threads for ``SectorStore/readBlocks(inode:level:indexes:version:)``.
  package var readerThreadCount = 2

  package init(generation: UInt64, sectorSize: Int = 4_096) {
    self.generation = generation
    self.sectorSize = sectorSize
  }

  /// Size of a tree node in bytes. Tree nodes are the blocks of level 1 and above.
  package static let nodeSize = 4_096
  package static let formatVersion: UInt32 = 1

  static let recordBytesMax = 65_536
  static let operationResultBytesMax = 1_024
  static let sessionOwnerBytesMax = 4_096
  static let factKeyBytesMax = 255
  static let parentCountMax = 1_024
  /// Number of results that a session remembers, by sequence number down from the highest.
  static let resultsPerSessionMax: UInt64 = 1_024
  static let blockIndexMax: UInt64 = 1 << 52

  /// Number of unused segments that the log keeps: as many as a checkpoint frees, within limits. Creating a segment
  /// takes as long as filling it with data.
  var spareSegmentsMax: Int {
    min(max(self.checkpointThresholdBytes / max(self.logSegmentBytes, 1) + 2, SegmentedLog.sparesMax), 16)
  }

  func blockSize(level: UInt8) -> Int { level == 0 ? self.sectorSize : Self.nodeSize }
}
