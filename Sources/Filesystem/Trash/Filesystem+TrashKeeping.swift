// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Transport
internal import Trust

// The leader counts the items in its cluster's trash, and deletes expired ones. A record among the cluster's tasks says
// that there is a trash. Without that record, nothing of this runs.
extension Filesystem {
  /// Tells the leader that there is a trash to look after.
  func registerTrash() async throws(FilesystemError) {
    _ = try await self.requireMember()
    if self.trashRecord != nil { return }
    try await self.setTask(
      ClusterTrashRecord.id, ClusterTrashRecord(clock: TrashClock(now: self.now() / 1_000_000_000)).bytes)
    self.trashChangeFlag.noteChange()
  }

  /// Tells the leader that items were added, restored or deleted, so that it counts them again soon.
  func requestTrashScan() async {
    self.trashSearches.forgetEmptyResults()
    self.trashChangeFlag.noteChange()
    guard let member, !member.isLeading, self.trashRecord != nil, !self.hasTrashChangeReport else { return }
    // If this fails, the leader still checks the trash once an hour.
    try? await self.setTask(ClusterTrashRecord.changeID, [1])
  }

  /// Whether another member has changed the trash since the leader last checked it.
  private var hasTrashChangeReport: Bool { (try? self.member?.tasks())?[ClusterTrashRecord.changeID] != nil }

  /// The cluster's trash record; nil if there was never any trash.
  var trashRecord: ClusterTrashRecord? {
    guard let bytes = try? self.member?.tasks()[ClusterTrashRecord.id] else { return nil }
    // The record of a newer release cannot be read. Count again.
    return ClusterTrashRecord(bytes: bytes) ?? ClusterTrashRecord(clock: TrashClock(now: self.now() / 1_000_000_000))
  }

  /// The removal time for an item removed now, in milliseconds since 1970 UTC. It is never before the leader's last
  /// check. Otherwise, with a slow clock on this process, the item would appear older than it is.
  var trashTimestamp: Int64 { max(self.now() / 1_000_000, (self.trashRecord?.clock.lastScanTime ?? 0) * 1_000) }

  /// The number and size of the items in the trash of this process's cluster, at the last count.
  package var trashUsage: (itemCount: UInt64, byteCount: UInt64) {
    self.trashRecord.map { ($0.itemCount, $0.byteCount) } ?? (0, 0)
  }

  /// Counts the items in the trash, and deletes expired ones. If the disk is full, also deletes the oldest ones.
  ///
  /// - Parameters:
  ///   - elapsed: seconds since this process's last check; nil if another process did the last one.
  ///   - makesRoom: whether to delete the oldest items, because the disk is full.
  /// - Returns: the findings; nil if nothing was checked, because there is no trash, this process does not lead, or the
  ///   cluster accepts no changes.
  func scanTrash(elapsed elapsedSeconds: Int64?, makesRoom: Bool = false) async throws(FilesystemError) -> TrashScan? {
    guard let member, member.isLeading, member.freeze == .open, var record = self.trashRecord else { return nil }
    record.clock.recordCheck(at: self.now() / 1_000_000_000, elapsed: elapsedSeconds)
    if self.hasTrashChangeReport { try await self.setTask(ClusterTrashRecord.changeID, []) }
    self.trashChangeFlag.forgetChanges()
    var scan = TrashScan(self, record.clock, makesRoom: makesRoom)
    try await scan.countAndPurge()
    (record.itemCount, record.byteCount) = (scan.itemCount, scan.byteCount)
    // Count again soon, because the counts include the items that were deleted to make room.
    if makesRoom, scan.removedCount > 0 { self.trashChangeFlag.noteChange() }
    try await self.setTask(ClusterTrashRecord.id, record.bytes)
    return scan
  }

  /// Manages the trash of this process's cluster while this process leads it, until the task is cancelled.
  ///
  /// - Parameter report: called with the number of deleted items, if there were any.
  package func runTrashCleanup(_ report: (Int) -> Void) async {
    var last: PreviousTrashScan?
    var moment: SectorCluster.StateRevision?
    var refusalCount = self.member?.spaceRefusalCount ?? 0
    while !Task.isCancelled {
      let (former, seen, seenRefusalCount) = (last, moment, refusalCount)
      try? await ProcessWideTimer.next(every: .seconds(8)) {
        guard let former else { return self.member?.stateRevision != seen }
        return self.isScanDue(after: former, refusalCount: seenRefusalCount) || !(self.member?.isLeading ?? false)
      }
      moment = self.member?.stateRevision
      guard self.member?.isLeading ?? false, self.trashRecord != nil else {
        last = nil
        continue
      }
      if self.hasTrashChangeReport { self.trashChangeFlag.noteChange() }
      if let last, !self.isScanDue(after: last, refusalCount: refusalCount) { continue }
      let begin = ContinuousClock.now
      let elapsed = last.map { $0.begin.duration(to: begin).components.seconds }
      let makesRoom = self.isShortOfSpace(since: refusalCount)
      let scan: TrashScan?
      do throws(FilesystemError) { scan = try await self.scanTrash(elapsed: elapsed, makesRoom: makesRoom) } catch {
        // The error is temporary, or another process leads now.
        self.trashChangeFlag.noteChange()
        scan = nil
      }
      // Ignore changes that were refused during the check.
      refusalCount = self.member?.spaceRefusalCount ?? 0
      last = PreviousTrashScan(
        begin: begin, end: .now, shortestRetentionSeconds: scan?.shortestRetentionSeconds,
        madeRoom: scan != nil && makesRoom)
      if let scan, scan.removedCount > 0 { report(scan.removedCount) }
    }
  }

  private func isScanDue(after last: PreviousTrashScan, refusalCount: Int) -> Bool {
    // On a full disk, check again soon. But if the last check has already tried to make room, and the trash is empty,
    // another check cannot help.
    let isDiskFull =
      (!last.madeRoom || self.trashUsage.itemCount > 0) && self.isShortOfSpace(since: refusalCount)
    return last.nextScanTime(isChanged: self.trashChangeFlag.isChanged, isDiskFull: isDiskFull) <= .now
  }

  /// Whether this member's disk is full, or has refused further changes since `refusalCount` was read.
  private func isShortOfSpace(since refusalCount: Int) -> Bool {
    guard let member else { return false }
    return member.spaceRefusalCount != refusalCount || member.isDiskFull
  }
}

/// This process's last check of the trash.
private struct PreviousTrashScan: Sendable {
  let begin: ContinuousClock.Instant
  let end: ContinuousClock.Instant
  /// The shortest time that an item is kept, in seconds; nil when there are none.
  let shortestRetentionSeconds: UInt32?
  /// Whether the check also deleted the oldest items, because the disk was full.
  let madeRoom: Bool

  func nextScanTime(isChanged: Bool, isDiskFull: Bool) -> ContinuousClock.Instant {
    self.end
      + TrashSchedule.pause(
        shortest: self.shortestRetentionSeconds, duration: self.end - self.begin, isChanged: isChanged,
        isDiskFull: isDiskFull)
  }
}
