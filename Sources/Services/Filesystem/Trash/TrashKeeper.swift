// SPDX-License-Identifier: Apache-2.0

internal import SectorStore
internal import Sectors
internal import Support

/// Counts the items in the cluster's trash, and deletes expired ones, while this process leads.
///
/// A record among the cluster's tasks says that there is a trash. Without that record, no check runs.
package struct TrashKeeper: Sendable {
  final class State: Sendable {
    fileprivate let changeFlag: TrashChangeFlag = TrashChangeFlag()
    let roomSearches: RoomSearches = RoomSearches()
    let fullDisk: FullDiskMonitor = FullDiskMonitor()
    let earlyDeletions: EarlyDeletionLog = EarlyDeletionLog()
  }

  let filesystem: Filesystem
  let state: State

  private var member: SectorCluster? { self.filesystem.member }
  private var nowSeconds: Int64 { self.filesystem.now() / 1_000_000_000 }

  /// Tells the leader that there is a trash to look after.
  func register() async throws(FilesystemError) {
    _ = try await self.filesystem.requireMember()
    if self.record != nil { return }
    let record = ClusterTrashRecord(clock: TrashClock(now: self.nowSeconds))
    try await self.filesystem.setTask(ClusterTrashRecord.id, record.bytes)
    self.state.changeFlag.noteChange()
  }

  /// Tells the leader that items were added, restored or deleted, so that it counts them again soon.
  func requestScan() async {
    self.state.roomSearches.forgetFailures()
    self.state.changeFlag.noteChange()
    guard let member, !member.isLeading, self.record != nil, !self.hasChangeReport else { return }
    await self.reportChange()
  }

  /// Asks the leader to check the trash. Unlike ``register()``, this works in a gateway.
  func reportChange() async {
    // If this fails, the leader still checks a registered trash once an hour.
    try? await self.filesystem.setTask(ClusterTrashRecord.changeID, [1])
  }

  /// Whether another member has changed the trash since the leader last checked it.
  private var hasChangeReport: Bool { (try? self.member?.tasks.all())?[ClusterTrashRecord.changeID] != nil }

  /// The cluster's trash record; nil if there was never any trash.
  var record: ClusterTrashRecord? {
    guard let bytes = try? self.member?.tasks.all()[ClusterTrashRecord.id] else { return nil }
    // The record of a newer release cannot be read. Count again.
    return ClusterTrashRecord(bytes: bytes) ?? ClusterTrashRecord(clock: TrashClock(now: self.nowSeconds))
  }

  /// The removal time for an item removed now, in milliseconds since 1970 UTC. It is never before the leader's last
  /// check. Otherwise, with a slow clock on this process, the item would appear older than it is.
  var timestamp: Int64 { max(self.filesystem.now() / 1_000_000, (self.record?.clock.lastScanTime ?? 0) * 1_000) }

  /// The number and size of the items in the trash of this process's cluster, at the last count.
  var usage: (itemCount: UInt64, byteCount: UInt64) { self.record.map { ($0.itemCount, $0.byteCount) } ?? (0, 0) }

  /// Counts the items in the trash, and deletes expired ones.
  ///
  /// - Parameter elapsed: seconds since this process's last check; nil if another process did the last one.
  /// - Returns: the findings; nil if nothing was checked, because there is no trash, this process does not lead, or the
  ///   cluster accepts no changes.
  func scan(elapsed elapsedSeconds: Int64?) async throws(FilesystemError) -> TrashScan? {
    guard let member, member.isLeading, member.freeze == .open, var record = self.record else { return nil }
    record.clock.recordCheck(at: self.nowSeconds, elapsed: elapsedSeconds)
    if self.hasChangeReport { try await self.filesystem.setTask(ClusterTrashRecord.changeID, []) }
    self.state.changeFlag.forgetChanges()
    var scan = TrashScan(self.filesystem, record.clock, visiting: try? await MarkedDirectories(member.store))
    try await scan.countAndPurge()
    (record.itemCount, record.byteCount) = (scan.itemCount, scan.byteCount)
    try await self.filesystem.setTask(ClusterTrashRecord.id, record.bytes)
    let isPostponable =
      TrashSchedule.mayPostpone(shortest: scan.shortestRetentionSeconds)
    if isPostponable != self.isPostponable {
      try await self.filesystem.setTask(ClusterTrashRecord.postponableID, isPostponable ? [1] : [])
    }
    return scan
  }

  private var isPostponable: Bool { (try? self.member?.tasks.all())?[ClusterTrashRecord.postponableID] != nil }

  /// Manages the trash until the task is cancelled.
  ///
  /// - Parameters:
  ///   - reportExpired: called with the number of expired items that a check has deleted, if there were any.
  ///   - reportEarly: called when this process has deleted items to make room, also as a follower.
  package func run(reportExpired: (Int) -> Void, reportEarly: @escaping @Sendable (EarlyDeletion) -> Void) async {
    self.state.earlyDeletions.setReporter(reportEarly)
    let endOfStart = ContinuousClock.now + TrashSchedule.startDelay
    var last: PreviousTrashScan?
    var moment: SectorCluster.StateRevision?
    while !Task.isCancelled {
      let (former, seen) = (last, moment)
      try? await ProcessWideTimer.next(every: .seconds(8)) {
        guard let former else { return self.member?.stateRevision != seen }
        guard let member = self.member, member.isLeading else { return true }
        return self.isScanDue(after: former) || self.state.fullDisk.hasUnhandledRefusals(of: member)
      }
      moment = self.member?.stateRevision
      if self.member?.isLeading == true, self.hasChangeReport { try? await self.register() }
      guard let member, member.isLeading, self.record != nil else {
        if let member { self.state.fullDisk.noteRefusalsHandled(of: member) }
        last = nil
        continue
      }
      await RoomMaker(keeper: self, member: member).makeRoomForUnknownWriters()
      if self.hasChangeReport { self.state.changeFlag.noteChange() }
      if let last, !self.isScanDue(after: last) { continue }
      let begin = ContinuousClock.now
      if last == nil, begin < endOfStart, !self.state.changeFlag.isChanged, self.isPostponable,
        member.store.scrubPassByteCount >= TrashSchedule.largeStoreByteCountMin
      {
        continue
      }
      let scan: TrashScan?
      do throws(FilesystemError) {
        scan = try await self.scan(elapsed: last.map { $0.begin.duration(to: begin).components.seconds })
      } catch {
        // The error is temporary, or another process leads now. The check's own changes must not displace any items.
        self.state.fullDisk.noteRefusalsHandled(of: member)
        self.state.changeFlag.noteChange()
        scan = nil
      }
      last = PreviousTrashScan(begin: begin, end: .now, shortestRetentionSeconds: scan?.shortestRetentionSeconds)
      if let scan, scan.removedCount > 0 { reportExpired(scan.removedCount) }
    }
  }

  private func isScanDue(after last: PreviousTrashScan) -> Bool {
    let pause = TrashSchedule.pause(
      shortest: last.shortestRetentionSeconds, duration: last.end - last.begin,
      isChanged: self.state.changeFlag.isChanged)
    return last.end + pause <= .now
  }
}

/// This process's last check of the trash.
private struct PreviousTrashScan: Sendable {
  let begin: ContinuousClock.Instant
  let end: ContinuousClock.Instant
  /// The shortest time that an item is kept, in seconds; nil when there are none.
  let shortestRetentionSeconds: UInt32?
}
