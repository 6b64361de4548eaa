// SPDX-License-Identifier: Apache-2.0

internal import GRPCProtobuf
internal import SectorStore
internal import Sectors
package import Support
internal import Trust

private import struct Synchronization.Atomic

/// Counts the items in the cluster's trash, and deletes expired ones, while this process leads.
///
/// A record among the cluster's tasks says that there is a trash. Without that record, no check runs.
package struct TrashKeeper: Sendable {
  final class State: TrashObserver {
    fileprivate let changeFlag: TrashChangeFlag = TrashChangeFlag()
    let roomSearches: RoomSearches = RoomSearches()
    let fullDisk: FullDiskMonitor = FullDiskMonitor()
    let earlyDeletions: EarlyDeletionLog = EarlyDeletionLog()

    func didRegisterTrash() { self.changeFlag.noteChange() }

    func didAdd(_ item: TrashItemLocation) { self.roomSearches.noteNewItem(item) }

    func couldNotKeepFile(_ error: FilesystemError, writer: TreePath?, in filesystem: Filesystem) async {
      let deletion: EarlyDeletion = EarlyDeletion(
        itemCount: 1, limit: nil, writer: writer, refusal: error.status.message)
      await Call.worker {
        await self.earlyDeletions.add(deletion, in: filesystem)
      }
    }

    func didChangeItems() {
      self.roomSearches.forgetFailuresAndCounts()
      self.changeFlag.noteChange()
    }
  }

  let filesystem: Filesystem
  let state: State

  var ledger: TrashLedger { TrashLedger(filesystem: self.filesystem, observer: self.state) }
  /// How often this node has searched the trash for items that can make room.
  package var searchCount: UInt64 { self.state.roomSearches.count }
  private var role: Role { self.filesystem.role }

  /// Counts the items in the trash, and deletes expired ones.
  ///
  /// - Parameters:
  ///   - elapsedSeconds: seconds since this process's last check; nil if another process did the last one.
  ///   - entersSites: whether to check the delegated directories whose members only store, too.
  /// - Returns: the findings; nil if nothing was checked, because there is no trash, this process does not lead, or the
  ///   cluster accepts no changes.
  func scan(elapsed elapsedSeconds: Int64?, entersSites: Bool = true) async throws(FilesystemError) -> TrashScan? {
    guard let leader = self.role.leader, leader.freeze == .open, var record = try self.ledger.record else { return nil }
    record.clock.recordCheck(at: self.ledger.nowSeconds, elapsed: elapsedSeconds)
    if try self.ledger.hasChangeReport { try await self.filesystem.setTask(ClusterTrashRecord.changeID, []) }
    self.state.changeFlag.forgetChanges()
    var scan = TrashScan(
      self.filesystem, record.clock, visiting: try? await MarkedDirectories(leader.store), entersSites: entersSites)
    try await scan.countAndPurge()
    (record.itemCount, record.byteCount) = (scan.itemCount, scan.byteCount)
    try await self.filesystem.setTask(ClusterTrashRecord.id, record.bytes)
    let isPostponable =
      TrashSchedule.mayPostpone(shortest: scan.shortestRetentionSeconds)
    if try isPostponable != self.isPostponable {
      try await self.filesystem.setTask(ClusterTrashRecord.postponableID, isPostponable ? [1] : [])
    }
    return scan
  }

  /// Gateways add items without registering the trash.
  private var hasGateways: Bool { !self.filesystem.role.gatewayDirectories.isEmpty }

  private var isPostponable: Bool {
    get throws(FilesystemError) { try self.role.storedTasks()[ClusterTrashRecord.postponableID] != nil }
  }

  /// Manages the trash until the task is cancelled.
  ///
  /// - Parameters:
  ///   - reportExpired: called with the number of expired items that a check has deleted, if there were any.
  ///   - reportEarly: called when this process has deleted items to make room, also as a follower or gateway.
  package func run(
    _ jobs: JobMonitor, reportExpired: (Int) -> Void, reportEarly: @escaping @Sendable (EarlyDeletion) -> Void
  ) async {
    self.state.earlyDeletions.setReporter(reportEarly)
    let job: String = "deleting expired files from the trash"
    let endOfStart = ContinuousClock.now + TrashSchedule.startDelay
    var last: PreviousTrashScan?
    // Sites are read over the network, so changes in this cluster do not bring their check forward.
    var nextSiteCheck: ContinuousClock.Instant = .now
    await Worker("keeping the trash", every: .seconds(8), startsAtOnce: true).run(reportingTo: jobs) { round in
      let seen: SectorCluster.StateRevision? = self.role.stateRevision
      defer {
        round.wakesEarly = { [last, nextSiteCheck] in
          guard let last else { return self.role.stateRevision != seen }
          guard let leader = self.role.leader else { return true }
          return nextSiteCheck <= .now || self.isScanDue(after: last)
            || self.state.fullDisk.hasUnhandledRefusals(of: leader)
        }
      }
      await jobs.attempt("registering the trash") {
        if self.role.isLeading, try self.ledger.hasChangeReport || self.hasGateways {
          try await self.ledger.register()
        }
      }
      guard let leader = self.role.leader, try self.ledger.record != nil else {
        if let member = self.role.replica(of: self.filesystem.sectors.generation) {
          self.state.fullDisk.noteRefusalsHandled(of: member)
        }
        jobs.clear(job)
        last = nil
        return
      }
      await jobs.attempt("making room on a full disk") {
        try await RoomMaker(keeper: self, generation: leader.generation).makeRoomForUnknownWriters()
      }
      if try self.ledger.hasChangeReport { self.state.changeFlag.noteChange() }
      let entersSites: Bool = nextSiteCheck <= .now
      if let last, !entersSites, !self.isScanDue(after: last) { return }
      let begin = ContinuousClock.now
      if last == nil, begin < endOfStart, !self.state.changeFlag.isChanged, try self.isPostponable,
        leader.store.scrubPassByteCount >= TrashSchedule.largeStoreByteCountMin
      {
        return
      }
      var scan: TrashScan?
      let hasSucceeded: Bool = await jobs.attempt(job) {
        scan = try await self.scan(
          elapsed: last.map { $0.begin.duration(to: begin).components.seconds }, entersSites: entersSites)
      }
      if !hasSucceeded {
        // The check's own changes must not displace any items.
        self.state.fullDisk.noteRefusalsHandled(of: leader)
        self.state.changeFlag.noteChange()
      }
      last = PreviousTrashScan(
        begin: begin, end: .now, shortestRetentionSeconds: scan?.shortestRetentionSeconds)
      if entersSites, let last {
        let pause: Duration = TrashSchedule.pause(
          shortest: last.shortestRetentionSeconds, duration: last.end - last.begin, isChanged: false)
        nextSiteCheck = last.end + pause
      }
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

/// Remembers whether the cluster's trash has changed since the last check.
final class TrashChangeFlag: Sendable {
  private let changed = Atomic<Bool>(false)

  /// Records that items were added, restored or deleted.
  func noteChange() { self.changed.store(true, ordering: .relaxed) }

  var isChanged: Bool { self.changed.load(ordering: .relaxed) }

  /// Forgets the changes so far. Call this before counting the items.
  func forgetChanges() { self.changed.store(false, ordering: .relaxed) }
}

/// Decides when to check the trash again.
struct TrashSchedule: Sendable {
  /// The largest delay in deleting an item is the shortest time that any item is kept, divided by this.
  private static let expiryDelayDivisor: UInt32 = 10
  private static let pause = Duration.seconds(1)...Duration.seconds(3_600)
  /// The pause between checks is at least this many times as long as a check.
  private static let pauseToScanRatio = 20
  /// How long a process postpones its first check, so that the check does not slow down the start.
  static let startDelay = Duration.seconds(120)
  /// A check is not postponed in a store with fewer bytes.
  static let largeStoreByteCountMin = 128 << 20

  /// Whether all items are kept so long that ``startDelay`` does not matter.
  static func mayPostpone(shortest: UInt32?) -> Bool {
    Self.pause(shortest: shortest, duration: .zero, isChanged: false) >= Self.startDelay
  }

  /// - Parameters:
  ///   - shortest: the shortest time that an item is kept, in seconds; nil when there are none.
  ///   - duration: how long the last check took.
  ///   - isChanged: whether the trash has changed since the last check.
  /// - Returns: the time from the end of the last check to the next one.
  static func pause(shortest: UInt32?, duration: Duration, isChanged: Bool) -> Duration {
    var pause = Self.pause.upperBound
    if let shortest { pause = min(pause, max(.seconds(shortest / Self.expiryDelayDivisor), Self.pause.lowerBound)) }
    return max(isChanged ? Self.pause.lowerBound : pause, duration * Self.pauseToScanRatio)
  }
}
