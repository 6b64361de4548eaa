// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
package import Trust

/// Reports changes of files and directories to callers.
package struct Watches: Sendable {
  let core: Filesystem
  let table: WatchTable

  /// Reports the changes of a file, or of a directory and the files in it.
  ///
  /// The watch follows its path to other files and directories. It returns at the end of `wait`, and when a watched
  /// directory is gone without a replacement, unless the request accepts absence.
  ///
  /// - Parameters:
  ///   - confirm: throws if the caller's credential is no longer valid. Called before each report.
  ///   - report: gets the changes. The first report says that the watch has begun. While `report` runs, further changes
  ///     are collected.
  /// - Throws: `permissionDenied` when the caller loses the permission for the path; errors of `report`.
  package func watch(
    _ request: WatchRequest, for caller: CallerIdentity, confirm: @Sendable () throws -> Void,
    report: (WatchReport) async throws -> Void
  ) async throws {
    guard caller != .anonymous else { throw FilesystemError.permissionDenied }
    let position = request.position.isEmpty ? nil : try WatchPosition(bytes: request.position)
    let member = try await self.core.requireMember()
    let (wakeUps, wakeUp) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
    let deadline = request.wait.map { ContinuousClock.now + $0 }
    let listener = ChangeListener(wakeUp)
    defer { member.changeFeed.remove(listener) }
    try await self.table.withWatch(of: caller) { id in
      member.addWatcher()
      defer { member.removeWatcher() }
      try await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask { while true { try await Task.sleep(for: WatchLimits.checkInterval); wakeUp.yield() } }
        if let wait = request.wait {
          group.addTask {
            try await Task.sleep(for: wait)
            wakeUp.yield()
          }
        }
        defer { group.cancelAll() }
        var watch = Watch(self, member, request, caller, id)
        var next = try await watch.begin(after: position)
        var wakeUps = wakeUps.makeAsyncIterator()
        var pause = Duration.zero
        while !Task.isCancelled {
          try confirm()
          try await watch.redirectIfRetired()
          if let next {
            for part in next.splitAtEventLimit(previousPosition: watch.reportedPosition) { try await report(part) }
            watch.reportedPosition = next.position
          }
          // Each watch above a delegated directory begins with `unwatched`, which is not a change.
          let hasChanges = next?.events.contains { $0.kind != .unwatched } ?? false
          if watch.hasEnded || hasChanges && deadline != nil { return }
          if let deadline, deadline <= .now { return }
          // Leave time for other calls. Changes during the pause are reported together.
          if pause >= WatchLimits.pauseMin { try await Task.sleep(for: min(pause, WatchLimits.pauseMax)) }
          // Register the listener before reading the index, so that no change is missed.
          member.changeFeed.wakeOnNextChange(listener)
          if member.changeFeed.lastIndex == watch.logIndex, await wakeUps.next(isolation: #isolation) == nil { break }
          let start = ContinuousClock.now
          next = try await watch.next()
          pause = max((.now - start) * 2, WatchLimits.pausePerWatch * self.table.count)
        }
        try Task.checkCancellation()
      }
    }
  }

  /// A directory with its newest version, the filter for its names if the caller needs one, and the symbolic links on
  /// its path.
  typealias ListableDirectory = (
    state: InodeState, known: InodeState.VerifiedVersion, filter: ListingFilter?, links: [FileID]
  )

  /// Finds a directory that a caller may list.
  ///
  /// - Throws: `permissionDenied`, `notFound`, `notDirectory`; a redirect if other processes serve the directory.
  func listableDirectory(
    _ path: FileReference, for caller: CallerIdentity
  ) async throws(FilesystemError) -> ListableDirectory {
    try await self.core.retryingPathLookup { () throws(FilesystemError) -> ListableDirectory? in
      guard
        let (place, state, known, _) = try await self.core.attemptFileLookup(
          path, for: caller, follow: true, needsMember: true)
      else { return nil }
      // Check permission before revealing whether this is a directory.
      _ = try ListingFilter.required(toList: known.record, at: place, for: caller, in: self.core)
      try await self.core.redirectIfServedElsewhere(
        known.record, at: place.path, then: place.path == path.path ? nil : place.path, needsMember: true)
      guard let newest = try await self.core.newestDirectoryOrStaleHome(state)?.known else { return nil }
      let filter: ListingFilter? = try ListingFilter.required(
        toList: newest.record, at: place, for: caller, in: self.core)
      return (state, newest, filter, place.links)
    }
  }
}

extension WatchReport {
  /// Splits a report with many events. Only the last part has the new position. So a caller that continues after an
  /// earlier part gets all events again, and misses none. Without a previous position, it gets `changesLost`.
  func splitAtEventLimit(previousPosition former: [UInt8]) -> [WatchReport] {
    let count = WatchLimits.eventsPerReportMax
    guard self.events.count > count else { return [self] }
    let earlier = former.isEmpty ? WatchPosition.unknown.bytes : former
    return stride(from: 0, to: self.events.count, by: count).map { start in
      let end = min(start + count, self.events.count)
      return WatchReport(
        events: Array(self.events[start..<end]),
        position: end == self.events.count ? self.position : earlier)
    }
  }
}

/// The state of one call of `Watch`, with its position in the cluster's log.
private struct Watch {
  private let watches: Watches
  private var filesystem: Filesystem { self.watches.core }
  private let member: SectorCluster
  private let request: WatchRequest
  private let caller: CallerIdentity
  private let id: UInt64
  /// Nil if the path does not lead to a directory.
  private var directory: DirectoryWatch?
  /// Nil if the path leads to a directory.
  private var file: FileWatch? {
    didSet { if self.file?.isAbsent != true { self.endTime = nil } }
  }
  private var watchedDirectory: FileID = .rootDirectory
  private var watchedFile: FileID { self.file?.fileID ?? self.watchedDirectory }
  /// The symbolic links on the path of the watched directory.
  private var directoryLinks: [FileID] = []
  /// The last log entry whose changes were processed.
  private(set) var logIndex: UInt64 = 0
  /// After the watched directory is gone: when the watch ends, unless the path leads somewhere again.
  private var endTime: ContinuousClock.Instant?
  /// Whether the path was still missing at `endTime`.
  private(set) var hasEnded = false
  /// The position of the last report.
  var reportedPosition: [UInt8]
  /// Nanoseconds since 1970 UTC.
  private var lastReportTime: Int64 = 0
  /// When the watch last looked for changes that the log does not show.
  private var lastCheckTime = ContinuousClock.now
  /// When the watch last checked where the path leads.
  private var lastPathCheckTime = ContinuousClock.now
  /// `logIndex` at the last check.
  private var lastCheckedIndex: UInt64 = 0
  private var otherClusterChanges: OtherClusterChanges

  init(
    _ watches: Watches, _ member: SectorCluster, _ request: WatchRequest, _ caller: CallerIdentity,
    _ id: UInt64
  ) {
    self.watches = watches
    self.member = member
    self.request = request
    self.caller = caller
    self.id = id
    self.reportedPosition = request.position
    self.otherClusterChanges = OtherClusterChanges(since: watches.core.now())
  }

  private var target: WatchTarget {
    if self.endTime != nil { return .removedDirectory }
    if let file { return file.target }
    return .directory(self.watchedDirectory, showing: self.directory?.filteredNames ?? [])
  }

  private var position: WatchPosition {
    WatchPosition(
      generation: self.member.generation, target: self.target, incarnation: self.member.changeFeed.incarnation,
      logIndex: self.logIndex, time: self.filesystem.now())
  }

  private mutating func report(_ events: [WatchEvent]) -> WatchReport {
    self.lastReportTime = self.filesystem.now()
    return WatchReport(events: events, position: self.position.bytes)
  }

  // MARK: Beginning

  /// Reads the present state. With a position, also returns the changes since then.
  mutating func begin(after position: WatchPosition?) async throws -> WatchReport? {
    var events: [WatchEvent] = try await self.load(
      allowsAbsence: self.request.acceptsAbsence || position?.target.isOfFileWatch == true,
      reportsNames: position?.target == .absent)
    guard let position else {
      let changes = try await self.changesInOtherClusters(
        countMax: WatchLimits.otherClusterInodesPerCheckMax, isFirst: true)
      return self.report(try await events + self.events(for: changes))
    }
    guard position.isInSameLog(as: self.position), let batch = self.member.changeFeed.changes(after: position.logIndex)
    else {
      events.append(self.lossEvent)
      return self.report(events)
    }
    // If the path leads elsewhere now, the changes of the present file say nothing about what the caller knows.
    if position.target != self.target, position.target != .unrecorded || self.target == .absent {
      return self.report(self.events(replacing: position.target, self.watchedFile) + events)
    }
    self.logIndex = batch.lastIndex
    self.otherClusterChanges = OtherClusterChanges(since: Int64(clamping: position.time))
    var changes = self.changedInodes(batch)
    // Read all inodes of other clusters now. Later checks read only some at a time.
    changes += try await self.changesInOtherClusters(countMax: .max)
    let resumption = DirectoryWatch.Resumption(mayHaveRemovedNames: try await self.mayHaveRemovedNames(batch))
    events += try await self.events(for: changes, resuming: resumption)
    return self.report(events)
  }

  /// Whether any names in the cluster may have been removed or renamed by these changes.
  private func mayHaveRemovedNames(_ batch: ChangeFeed.Batch) async throws(FilesystemError) -> Bool {
    // This process does not know the log of other clusters.
    if self.directory?.otherClusterDirectories.isEmpty == false { return true }
    var firstVersions: [InodeNumber: Version] = [:]
    for change in batch.changes {
      if change.version == .absent { return true }
      // The first version creates an inode, and removes no name. But its name counts from then on, because a report
      // can show names that are newer than its position.
      if change.version > 1, firstVersions[change.inode] == nil { firstVersions[change.inode] = change.version }
    }
    guard firstVersions.count <= Self.resumedInodesMax else { return true }
    return try await self.withConfirmedReads { () async throws(FilesystemError) -> Bool in
      for (inode, firstVersion) in firstVersions {
        let file = FileID(generation: self.member.generation, inode: inode)
        guard let record = try await self.filesystem.newestRecord(file) else { return true }
        if record.links.part.version >= firstVersion { return true }
      }
      return false
    }
  }

  /// The most inodes to read in order to find out whether names were removed.
  private static let resumedInodesMax = 1_000

  private var lossEvent: WatchEvent {
    WatchEvent(.changesLost, self.request.path, self.watchedFile, self.file?.type ?? .directory)
  }

  /// Reads the watched file, or all watched names.
  ///
  /// - Parameters:
  ///   - allowsAbsence: whether to wait if the path leads nowhere.
  ///   - reportsNames: whether to report the names in a directory as created.
  private mutating func load(
    allowsAbsence: Bool, reportsNames: Bool = false
  ) async throws(FilesystemError) -> [WatchEvent] {
    try await self.withConfirmedReads { () async throws(FilesystemError) -> [WatchEvent] in
      // Wait until this member has applied all changes that were acknowledged before this call.
      try await self.filesystem.role.waitUntilCurrent()
      self.logIndex = self.member.changeFeed.lastIndex
      return try await Retry.whileNil { () async throws(FilesystemError) -> [WatchEvent]? in
        do throws(FilesystemError) {
          return try await self.loadDirectory(reportsNames: reportsNames)
        } catch {
          // The path may lead to a file. To watch a file, a caller needs no permission to read it.
          guard error == .permissionDenied || FileWatch.meansAbsence(error) else { throw error }
          var watch: FileWatch = FileWatch(self.request.path, for: self.caller, in: self.filesystem)
          try await watch.load(allowsAbsence: allowsAbsence)
          guard watch.type == .directory else {
            try self.watches.table.setNameCount(0, of: self.id)
            (self.directory, self.file) = (nil, watch)
            return []
          }
          if error == .permissionDenied { throw error }
          // A directory has taken the path since the first lookup.
          return nil
        }
      }
    }
  }

  private mutating func loadDirectory(reportsNames: Bool) async throws(FilesystemError) -> [WatchEvent] {
    let found: Watches.ListableDirectory = try await self.listableDirectory()
    let root: FileID = found.known.record.fileID
    var watch: DirectoryWatch = DirectoryWatch(
      root, at: self.request.path, recursive: self.request.isRecursive, for: self.caller, self.id, in: self.watches)
    let events: [WatchEvent] = try await watch.load(reportsNames: reportsNames)
    (self.watchedDirectory, self.directoryLinks) = (root, found.links)
    (self.directory, self.file) = (watch, nil)
    return events
  }

  private func listableDirectory() async throws(FilesystemError) -> Watches.ListableDirectory {
    try await self.watches.listableDirectory(FileReference(self.request.path), for: self.caller)
  }

  // MARK: Continuing

  /// Sends the caller to the parent cluster after a drain, because this cluster's log shows no more changes.
  func redirectIfRetired() async throws(FilesystemError) {
    guard self.member.isRetired else { return }
    try await self.filesystem.requireNoPendingSwitchOver()
    throw self.filesystem.parentRedirection(upTo: nil)
  }

  /// The changes since the last report; nil if there is nothing to report.
  mutating func next() async throws -> WatchReport? {
    guard let batch = self.member.changeFeed.changes(after: self.logIndex) else {
      // The caller was too slow to receive the changes, and they are no longer known.
      let allowsAbsence: Bool = self.file != nil || self.request.acceptsAbsence
      return self.report(try await self.load(allowsAbsence: allowsAbsence) + [self.lossEvent])
    }
    self.logIndex = batch.lastIndex
    var changes = self.changedInodes(batch)
    let isEndDue: Bool = self.endTime.map { $0 <= .now } ?? false
    // The log shows when the target is removed, or a link replaced. For changes of the directories on the way, the path
    // is checked at intervals.
    var mustCheck: Bool = isEndDue || self.changesPath(batch)
    var refilters: Bool = false
    if self.lastCheckTime + WatchLimits.checkInterval <= .now {
      self.lastCheckTime = .now
      changes += try await self.changesInOtherClusters(countMax: WatchLimits.otherClusterInodesPerCheckMax)
      // Read the path from time to time even if nothing has changed. If this member has lost contact with the others,
      // the read fails, and the caller continues at another member.
      let isDue = self.lastPathCheckTime + WatchLimits.pathCheckInterval <= .now
      mustCheck = mustCheck || isDue || self.lastCheckedIndex != self.logIndex
      if mustCheck { self.lastPathCheckTime = .now }
      // A grant, share or credential can reveal a name without any change of a watched inode.
      refilters = mustCheck && self.directory?.hasFilters == true
      self.lastCheckedIndex = self.logIndex
    }
    if mustCheck {
      let events: [WatchEvent] = try await self.checkPath()
      if !events.isEmpty { return self.report(events) }
      self.hasEnded = isEndDue
    }
    let events = try await self.events(for: changes, refilters: refilters)
    let isDue =
      self.filesystem.now() - self.lastReportTime >= WatchLimits.idlePositionReportInterval && !batch.changes.isEmpty
    return events.isEmpty && !isDue ? nil : self.report(events)
  }

  /// The changes that concern this watch, one for each inode, in the order of the log.
  private func changedInodes(_ batch: ChangeFeed.Batch) -> [ChangedInode] {
    var changes: [ChangedInode] = []
    var indexes: [FileID: Int] = [:]
    for change in batch.changes where change.version != .absent {
      let file = FileID(generation: self.member.generation, inode: change.inode)
      if let index = indexes[file] {
        changes[index].lastVersion = change.version
      } else if self.covers(file) {
        indexes[file] = changes.count
        changes.append(ChangedInode(fileID: file, firstVersion: change.version, lastVersion: change.version))
      }
    }
    return changes
  }

  /// Whether these changes remove the watched file or directory, or affect a symbolic link on its path.
  private func changesPath(_ batch: ChangeFeed.Batch) -> Bool {
    let links: [FileID] = self.file?.links ?? self.directoryLinks
    return batch.changes.contains { change in
      let file: FileID = FileID(generation: self.member.generation, inode: change.inode)
      return change.version == .absent && file == self.watchedFile || links.contains(file)
    }
  }

  private func covers(_ file: FileID) -> Bool {
    self.directory?.covers(file) ?? self.file?.covers(file) ?? false
  }

  /// Finds changes of inodes that other clusters store. In a delegated directory, these are the directory itself, and
  /// files that are older than its cluster.
  private mutating func changesInOtherClusters(
    countMax: Int, isFirst: Bool = false
  ) async throws(FilesystemError) -> [ChangedInode] {
    guard let watch = self.directory else { return [] }
    return try await self.otherClusterChanges.find(in: watch, countMax: countMax, isFirst: isFirst, self.filesystem)
  }

  /// Turns changes of inodes into events.
  private mutating func events(
    for changes: [ChangedInode], resuming resumption: DirectoryWatch.Resumption? = nil, refilters: Bool = false
  ) async throws(FilesystemError) -> [WatchEvent] {
    if changes.isEmpty, !refilters { return [] }
    if let file { return try await self.events(of: file, resuming: resumption == nil ? [] : changes) }
    var events: [WatchEvent] = []
    do throws(FilesystemError) {
      // Take the watch out of this value, so that changing it copies nothing.
      guard var watch = self.directory.take() else { return [] }
      defer { self.directory = watch }
      // If the leader changes, this runs twice. Events from the first time remain valid, because they are about
      // committed data.
      try await self.withConfirmedReads { () async throws(FilesystemError) in
        events += try await watch.events(for: changes, resuming: resumption, refilters: refilters)
      }
    } catch {
      guard FileWatch.meansAbsence(error) else { throw error }
      events += try await self.followPath()
    }
    return events
  }

  /// Reads the watched file again.
  private mutating func events(
    of file: FileWatch, resuming changes: [ChangedInode] = []
  ) async throws(FilesystemError) -> [WatchEvent] {
    var watch: FileWatch = file
    var events: [WatchEvent] = []
    try await self.withConfirmedReads { () async throws(FilesystemError) in
      events += try await watch.events(resuming: changes)
    }
    if watch.type == .directory { return try await self.followPath() }
    self.file = watch
    return events
  }

  /// Runs `body`, and confirms once for all of its reads that they were not stale. During an election, waits for the
  /// next leader.
  private func withConfirmedReads<Value>(
    _ body: () async throws(FilesystemError) -> Value
  ) async throws(FilesystemError) -> Value {
    try await Call.worker(forwarding: .commitsAndWaitsForLeader) { () async throws(FilesystemError) in
      try await self.filesystem.role.confirmingReads(body)
    }
  }

  // MARK: Following the path

  /// Checks whether the path still leads to the same file, and whether the caller may watch it.
  private mutating func checkPath() async throws(FilesystemError) -> [WatchEvent] {
    if let file { return try await self.events(of: file) }
    do throws(FilesystemError) {
      let found: Watches.ListableDirectory = try await self.withConfirmedReads {
        () async throws(FilesystemError) -> Watches.ListableDirectory in try await self.listableDirectory()
      }
      self.directoryLinks = found.links
      if found.known.record.fileID == self.watchedDirectory { return [] }
    } catch {
      guard FileWatch.meansAbsence(error) else { throw error }
    }
    return try await self.followPath()
  }

  /// Continues with the present target of the path.
  private mutating func followPath() async throws(FilesystemError) -> [WatchEvent] {
    let (former, formerFile): (WatchTarget, FileID) = (self.target, self.watchedFile)
    let mayEnd: Bool = self.directory != nil && !self.request.acceptsAbsence
    let loaded: [WatchEvent] = try await self.load(allowsAbsence: true, reportsNames: former == .absent)
    if mayEnd, self.file?.isAbsent == true { self.endTime = .now + WatchLimits.replacementWait }
    return self.events(replacing: former, formerFile) + loaded
  }

  /// The events for a caller that knows another target of the path.
  private func events(replacing former: WatchTarget, _ formerFile: FileID) -> [WatchEvent] {
    let path: TreePath = self.request.path
    guard let file else {
      return [former == .absent ? WatchEvent(.created, path, self.watchedDirectory, .directory) : self.lossEvent]
    }
    if file.isAbsent, former == .absent || former == .removedDirectory { return [] }
    if former.isOfFileWatch { return [file.event(replacing: former)] }
    return [file.isAbsent ? WatchEvent(.removed, path, formerFile, .directory) : self.lossEvent]
  }
}

/// A request to watch a file or directory.
package struct WatchRequest: Sendable {
  package let path: TreePath
  /// Whether to watch everything below a directory, not only the names in it.
  package var isRecursive: Bool
  /// The position to continue after; empty to begin with the present state.
  package var position: [UInt8]
  /// The watch ends after the first report of a change, or after this time. Nil to watch until the task is cancelled.
  package var wait: Duration?
  /// Whether the watch waits while the path leads nowhere, instead of failing or ending.
  package var acceptsAbsence: Bool

  package init(
    _ path: TreePath, isRecursive: Bool = false, after position: [UInt8] = [], wait: Duration? = nil,
    acceptsAbsence: Bool = false
  ) {
    self.path = path
    self.isRecursive = isRecursive
    self.position = position
    self.wait = wait
    self.acceptsAbsence = acceptsAbsence
  }
}
