// SPDX-License-Identifier: Apache-2.0

internal import Support

internal import struct Synchronization.Atomic

/// The free space of the disk, and the state of the reserve. The reserve is for the log and the index, without which
/// the store cannot work.
package struct DiskSpaceStatus: Hashable, Sendable {
  /// Free bytes on the disk.
  package var freeBytes: UInt64
  /// The present size of the reserve in bytes.
  package var reserveBytes: Int
  /// The size of a full reserve in bytes.
  package var reserveBytesMax: Int
  /// Whether a necessary write waits for space, because not even the reserve was enough.
  package var isWriteWaitingForSpace: Bool
  /// Whether only changes are accepted that need no additional disk space.
  package var refusesGrowingChanges: Bool
}

/// Handling of a full disk; see SectorStore.md.
extension SectorStore {
  /// How many changes were refused since the start because the disk had no space for them.
  package var spaceRefusalCount: Int { self.spaceRefusals.load(ordering: .relaxed) }

  /// Whether a snapshot is open. Removing data that it contains frees no space until it is closed.
  package var hasOpenSnapshot: Bool { self.live.state.withLock { $0.hasOpenSnapshot } }

  package var diskSpaceStatus: DiskSpaceStatus {
    DiskSpaceStatus(
      freeBytes: (try? self.files.freeBytes(self.directory)) ?? 0, reserveBytes: self.reserve.byteCount,
      reserveBytesMax: self.reserve.byteCountMax,
      isWriteWaitingForSpace: self.isWaitingForSpace.load(ordering: .relaxed),
      refusesGrowingChanges: self.lacksQuarterOfReserve || !self.hasDiskSpace(for: Self.fullDiskThresholdBytes))
  }

  /// If the disk has no space for this much block data, it counts as full.
  private static let fullDiskThresholdBytes = BlockByteCounts(sectors: 64 << 10)

  /// Whether the disk has space for a change together with others that are in progress. This estimate keeps a leader
  /// from logging changes that the disk cannot hold.
  ///
  /// - Parameter waiting: blocks of the other changes.
  package func hasDiskSpace(for change: Change, besides waiting: BlockByteCounts) -> Bool {
    // Changes that are allowed on a full disk are needed to free space.
    if change.isAllowedOnFullDisk { return true }
    if !self.lacksQuarterOfReserve, self.hasDiskSpace(for: change.blockByteCounts + waiting) { return true }
    self.hasRefusedForSpace.store(true, ordering: .relaxed)
    self.spaceRefusals.wrappingAdd(1, ordering: .relaxed)
    Self.requestCheckpoint(self.checkpoints, waits: false)
    return false
  }

  private func hasDiskSpace(for needed: BlockByteCounts) -> Bool {
    // Usually the free slots are sufficient, and the system need not be asked.
    if needed.bytesNotFitting(inHalfOf: self.freeSlotBytes(includesReclaimable: false)) == 0 { return true }
    // The writing thread can wait for a checkpoint that frees the slots of removed files.
    let missing = needed.bytesNotFitting(inHalfOf: self.freeSlotBytes(includesReclaimable: true))
    if missing == 0 { return true }
    let disk = (try? self.files.freeBytes(self.directory)) ?? 0
    return missing + self.configuration.bytesLeftForLog + (1 << 20) <= Int(clamping: disk)
  }

  /// Bytes of free slots.
  ///
  /// - Parameter includesReclaimable: whether to include slots that the next checkpoint frees.
  private func freeSlotBytes(includesReclaimable: Bool) -> BlockByteCounts {
    let usage = self.checkpoints.withLock { $0.storeDiskUsage }
    var dead = (sectors: 0, nodes: 0)
    if includesReclaimable {
      let (slots, isRemoving) = self.live.state.withLock { ($0.reclaimableSlots, $0.isRemovingTruncatedGroups) }
      dead = slots
      // The blocks of a very large file that was just removed are not counted yet, but are at least that many.
      if isRemoving { dead.sectors += self.configuration.removedBlockGroupsPerStepMax / 2 }
    }
    return BlockByteCounts(
      sectors: (usage.sectorSlotsFree + dead.sectors) * self.configuration.sectorSize,
      nodes: (usage.nodeSlotsFree + dead.nodes) * StoreConfiguration.nodeSize)
  }

  /// Whether a follower should refuse a change for lack of disk space. A follower refuses later than the leader. So if
  /// the disks are alike, the followers have space for every change that the leader has accepted.
  package func mustRefuseAsFollower(_ change: Change) -> Bool { !change.isAllowedOnFullDisk && self.isAlmostOutOfSpace }

  /// Whether more than a quarter of the reserve is gone, and neither the disk nor free slots can replace it. Changes
  /// that need space are refused then.
  var lacksQuarterOfReserve: Bool { self.isReserveLow(quarters: 3) && !self.canRefillReserveFromSlots }

  /// Whether more than half of the reserve is gone, and neither the disk nor free slots can replace it.
  package var isAlmostOutOfSpace: Bool { self.isReserveLow(quarters: 2) && !self.canRefillReserveFromSlots }

  /// Whether the reserve has less than this many quarters of its full size, and the disk has no space for the rest.
  /// Free space inside the index's file counts as reserve, because new rows can use it.
  func isReserveLow(quarters: Int = 3) -> Bool {
    let missing = self.missingReserveBytes(quarters: quarters)
    return missing > 0 && missing > Int(clamping: (try? self.files.freeBytes(self.directory)) ?? 0)
  }

  /// The number of bytes that the reserve lacks to have this many quarters of its full size, regardless of the free
  /// space on the disk.
  private func missingReserveBytes(quarters: Int = 3) -> Int {
    guard !self.reserve.isFull else { return 0 }
    let held = self.reserve.byteCount + self.reusableIndexBytes.load(ordering: .relaxed)
    return max(self.reserve.byteCountMax / 4 * quarters - held, 0)
  }

  /// Whether the disk space of free slots is enough to refill the reserve. False if the reserve is empty, because the
  /// store needs some of it until the refill.
  private var canRefillReserveFromSlots: Bool {
    guard self.hasReleasableSlotSpace.load(ordering: .relaxed), self.reserve.byteCount > 0 else { return false }
    return self.freeSlotBytes(includesReclaimable: true).total >= self.reserve.byteCountMax
      + Int(Self.unreservedBytesMin)
  }

  /// Starts to refill the reserve if it is incomplete. Call this periodically.
  package func requestReserveRefill() {
    if !self.reserve.isFull { Self.requestCheckpoint(self.checkpoints, waits: false) }
    // A version that needed the groups of a very large file may have been unpinned since.
    self.requestRemovalOfTruncatedGroups()
  }

  /// Refills the reserve from free disk space. If that is not enough, drops log entries that are kept for other
  /// members, and releases the disk space of free slots. Runs on the checkpointing thread.
  func refillReserve() {
    let isLow = self.isReserveLow()
    if self.hasRefusedForSpace.exchange(false, ordering: .relaxed) || isLow {
      // Stop keeping log entries for other members. Members that lack these entries get a snapshot.
      let retainedAfter = self.live.state.withLock { state in
        if isLow { state.releaseSlotsForFullDisk() } else { state.releaseSlotsRetainedForMembers() }
        return state.entriesReadableAfter
      }
      self.queue.withLock { $0.recycleThrough = retainedAfter }
      self.queue.wakeAll()
    }
    guard !self.reserve.isFull else { return }
    if isLow { self.reusableIndexBytes.store(self.live.index.trimFilesReturningReusableBytes(), ordering: .relaxed) }
    self.reserve.refill(leaving: Self.unreservedBytesMin)
    guard self.missingReserveBytes() > 0 else { return }
    // Take the rest from free slots, after the log has released its unused segments.
    let job = BetweenBatchesJob(body: { self.refillReserve(from: &$0) }, refuse: {})
    if (try? self.queue.withLock { queue throws(StoreError) in try queue.append(job) }) == true { self.queue.wakeAll() }
  }

  /// Disk space that the reserve leaves free.
  private static let unreservedBytesMin: UInt64 = 1 << 20

  /// Refills the reserve with the disk space of free slots. Data files do not shrink when files are removed, so this
  /// helps if other programs have filled the disk.
  private func refillReserve(from writer: inout Writer) {
    self.reserve.refill(leaving: Self.unreservedBytesMin)
    guard self.missingReserveBytes() > 0 else { return }
    let parts = self.reserve.partBytesNeeded(toAdd: self.missingReserveBytes())
    let free = Int(clamping: (try? self.files.freeBytes(self.directory)) ?? 0)
    let wanted = parts + Int(Self.unreservedBytesMin)
    // If the reserve did not get the free disk space, a quota is exceeded. Then do not count that space.
    let missing = free < wanted ? wanted - free : wanted
    do throws(StoreError) { try writer.reclaimFreedSlots() } catch { return self.fail(error) }
    // If the slots are not enough to refill the reserve, leave them to files, unless the reserve is empty.
    if writer.freeSlotBytes >= missing || self.reserve.byteCount == 0 {
      self.hasReleasableSlotSpace.store(writer.releaseFreeSlotSpace(missing), ordering: .relaxed)
      self.reserve.refill(leaving: Self.unreservedBytesMin)
    }
    // This thread then continues with the writes that wait for space.
    _ = self.queue.withLock { $0.allowWritesAgain() }
  }
}
