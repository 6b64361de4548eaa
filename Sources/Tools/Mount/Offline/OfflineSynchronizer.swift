// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
private import Glibc
internal import Support
package import Trust

private import struct Synchronization.Atomic

/// Keeps an ``OfflineCopy`` up to date: copies everything once, and then each change that a watch reports.
///
/// Changed files are copied before those that were never copied. If a process refuses to let the user read a file, the
/// file is removed from the copy. This is checked for all files when the connection returns, and every hour. After a
/// recovery, all copies are set aside, and those that the domain still has are taken back.
package final class OfflineSynchronizer<Live: DomainTree>: Sendable {
  /// Reports changes of a directory and everything below it, beginning with an empty report, until the directory is
  /// removed or renamed.
  package typealias Watch =
    @Sendable (_ path: TreePath, _ report: @escaping @Sendable ([WatchEvent]) async throws -> Void) async throws -> Void

  private struct State {
    var work = OfflineWork()
    var fileCounts = OfflineCopy.FileCounts()
    /// Files that do not fit.
    var tooLarge: Set<FileID> = []
    /// Files that the user may not read, since the last cleanup.
    var refused: Set<FileID> = []
    /// Files and directories that could not be read, or have such entries. The copy is not up to date meanwhile.
    var unread: Set<TreePath> = []
    /// Whether the log already says why files do not fit.
    var hasLoggedLackOfSpace = false
    var upToDateAt: Timestamp?
    /// Whether a recovery was detected, and the copies are not set aside yet. No work begins meanwhile.
    var mustSetAside = false
    var loggedSetAsideAdvice: String?
    /// Directories to watch, apart from the mounted one.
    var newWatches: [TreePath] = []
    var watches: Set<TreePath> = []
  }

  /// The file changed while it was being copied.
  private struct FileChanged: Error {}

  /// A program may still be writing this version.
  private struct NotWhole: Error { let info: FileInfo }

  /// The mounted path leads to another directory now.
  private struct RootReplaced: Error {}

  private static var scanInterval: Duration { .seconds(3_600) }
  /// How often to read everything if the domain cannot report changes.
  private static var unwatchedScanInterval: Duration { .seconds(60) }
  private static var retryPause: Duration { .seconds(2) }
  /// Maximum number of watched directories that other clusters serve. Further ones are read once an hour.
  private static var watchesMax: Int { 64 }
  private static var interruptionsMax: Int { 3 }

  private let live: Live
  private let copy: OfflineCopy
  private let reachability: DomainReachability
  private let recoveryCheck: OfflineRecoveryCheck
  private let setAsideReview: SetAsideReview
  private let rootCheckInterval: Duration
  private let watch: Watch
  private let note: @Sendable (String) -> Void
  private let state = Mutex(State())
  private let wakeups: AsyncStream<Void>
  private let wakeupsContinuation: AsyncStream<Void>.Continuation

  /// - Parameters:
  ///   - live: the domain. Its calls must fail quickly if no process can be reached.
  ///   - note: called with messages for the log.
  package init(
    _ live: Live, _ copy: OfflineCopy, _ reachability: DomainReachability, _ recoveryCheck: OfflineRecoveryCheck,
    rootCheckInterval: Duration = .seconds(15), note: @escaping @Sendable (String) -> Void,
    watch: @escaping Watch
  ) {
    (self.recoveryCheck, self.setAsideReview) = (recoveryCheck, SetAsideReview(copy))
    self.rootCheckInterval = rootCheckInterval
    self.live = live
    self.copy = copy
    self.reachability = reachability
    self.note = note
    self.watch = watch
    (self.wakeups, self.wakeupsContinuation) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
  }

  package var status: OfflineStatus {
    let (isReachable, since) = (self.reachability.isReachable, self.reachability.since)
    var status = self.state.withLock { state in
      OfflineStatus(
        isReachable: isReachable, since: since.description, upToDateAt: state.upToDateAt?.description,
        fileCount: state.fileCounts.fileCount,
        keptFileCount: state.fileCounts.fileCount - state.fileCounts.missingCount,
        waitingFileCount: state.work.waitingCount, tooLargeFileCount: state.tooLarge.count,
        byteCount: self.copy.store.byteCount, byteCountMax: self.copy.store.space.byteCountMax)
    }
    let count = self.setAsideReview.fileCount
    if count > 0 { (status.setAsideFileCount, status.rescueCommand) = (count, self.copy.rescueCommand) }
    return status
  }

  /// Synchronizes until the task is cancelled.
  package func run() async {
    await self.cleanUp()
    await withDiscardingTaskGroup { group in
      group.addTask { await self.watchDirectory(self.copy.root) }
      group.addTask { await self.observeReachability() }
      group.addTask { await self.scanRegularly() }
      for await _ in self.wakeups {
        while !Task.isCancelled, await self.setAsideIfNeeded(), self.reachability.isReachable {
          for path in self.state.withLock({ $0.newWatches.take() }) {
            group.addTask { await self.watchDirectory(path) }
          }
          while let transfer = self.state.withLock({ $0.work.nextTransfer() }) {
            group.addTask { await self.run(transfer) }
          }
          guard let (place, listing) = self.state.withLock({ $0.work.nextListing() }) else { break }
          await self.list(place, listing)
        }
        if self.state.withLock({ $0.work.isIdle && !$0.mustSetAside }), self.reachability.isReachable {
          await self.finishRound()
        }
      }
    }
  }

  private func wake() { self.wakeupsContinuation.yield() }

  private func addScan(of path: TreePath, checksPermissions: Bool = true) {
    self.state.withLock { state in
      // The scan tries to copy these files again.
      if path == self.copy.root { (state.tooLarge, state.unread) = ([], []) }
      state.work.add(PathAndFileID(path), .init(isRecursive: true, checksPermissions: checksPermissions))
      state.work.needsCleanup = true
    }
    self.wake()
  }

  private func scanRegularly() async {
    while (try? await Task.sleep(for: Self.scanInterval)) != nil { self.addScan(of: self.copy.root) }
  }

  private func observeReachability() async {
    for await isReachable in self.reachability.changes {
      if isReachable {
        self.note("\(self.copy.root): a node can be reached again; the folder shows the domain")
        self.addScan(of: self.copy.root)
      } else {
        self.note("\(self.copy.root): no node can be reached; the folder shows the kept files, read-only")
      }
    }
  }

  // MARK: Changes

  /// Watches a directory until the task is cancelled, or until a directory below the mounted one is removed or renamed.
  private func watchDirectory(_ path: TreePath) async {
    let isRoot = path == self.copy.root
    var pause = Self.retryPause
    var isFirstScan = true
    repeat {
      let hasBegun = Atomic(false)
      do {
        try await (isRoot ? self.watchRoot : self.watch)(path) { events in
          if !hasBegun.exchange(true, ordering: .relaxed) {
            self.state.withLock { $0.work.beginWatch() }
            self.addScan(of: path)
          }
          self.record(events)
        }
        if !isRoot { break }
        // Watch again, because another directory can get the name.
        pause = Self.unwatchedScanInterval
      } catch {
        if Task.isCancelled { break }
        let failure = error as? BlocktreeError
        if Self.isRefusal(error) {
          // The scan is refused, too, and removes the copies.
          if isRoot { self.addScan(of: path) } else { break }
          pause = Self.unwatchedScanInterval
        } else if let failure, failure.code != .unavailable, failure.code != .deadlineExceeded {
          // The watch is not possible, for example because the directory has too many names. A check of
          // permissions needs further calls, so do not repeat it every minute.
          self.addScan(of: path, checksPermissions: isFirstScan)
          isFirstScan = false
          pause = Self.unwatchedScanInterval
        } else {
          pause = Self.retryPause
        }
      }
    } while (try? await Task.sleep(for: pause)) != nil
    self.state.withLock { _ = $0.watches.remove(path) }
  }

  /// Watches the mounted directory, and checks its path regularly: a watch does not report changes above it.
  private func watchRoot(
    _ path: TreePath, _ report: @escaping @Sendable ([WatchEvent]) async throws -> Void
  ) async throws {
    let id = try await self.live.describe(PathAndFileID(path)).id
    try await race {
      try await self.watch(path, report)
    } against: {
      var permissions = PermissionsAbove()
      _ = await permissions.update(above: path, in: self.live)
      while true {
        try await Task.sleep(for: self.rootCheckInterval)
        guard self.reachability.isReachable else { continue }
        if await permissions.update(above: path, in: self.live) { self.addScan(of: path) }
        do {
          guard try await self.live.describe(PathAndFileID(path)).id == id else { throw RootReplaced() }
        } catch let error as BlocktreeError where !Self.isRefusal(error) {
          // The watch handles lost connections itself.
        }
      }
    }
  }

  private func record(_ events: [WatchEvent]) {
    guard !events.isEmpty else { return }
    self.state.withLock { state in
      for path in state.work.add(events, below: self.copy.root)
      where path != self.copy.root && state.watches.count < Self.watchesMax {
        if state.watches.insert(path).inserted { state.newWatches.append(path) }
      }
    }
    self.wake()
  }

  // MARK: Directories

  private func list(_ place: PathAndFileID, _ listing: OfflineWork.Listing) async {
    let isRoot = place.path == self.copy.root
    do {
      if isRoot, listing.isRecursive { try await self.recoveryCheck.checkClusters() }
      var described: FileInfo?
      do {
        let info = try await self.live.describe(place)
        guard info.type == .directory else { return }
        described = info
        if isRoot, try await LocalFile.onThread({ try self.copy.rootID() }) != info.id {
          try await self.recoveryCheck.checkClusters()
        }
        try await self.list(PathAndFileID(place.path, .init(info.id)), info, listing)
      } catch  where Self.isRefusal(error) {
        // The permission may have been lost in a recovery.
        try await self.recoveryCheck.checkClusters()
        if isRoot { return await self.removeAll(because: error) }
        guard let id = described?.id else { throw error }
        // The user may see the directory, but not list it.
        _ = try await LocalFile.onThread { self.copy.removeDirectory(id) }
        self.state.withLock { $0.work.needsCleanup = true }
      }
    } catch is OfflineRecoveryCheck.Recovered {
      self.state.withLock { $0.mustSetAside = true }
    } catch {
      guard await self.isTemporary(error) else { return self.noteFailure(error, place.path) }
      self.state.withLock { $0.work.add(place, listing) }
    }
  }

  private func list(_ place: PathAndFileID, _ info: FileInfo, _ listing: OfflineWork.Listing) async throws {
    var directory = OfflineDirectory(info)
    let former = try await LocalFile.onThread { try self.copy.directory(info.id) }
    var cursor: [UInt8]?
    var unread: Set<PathComponent> = []
    repeat {
      let page = try await self.live.list(place, after: cursor, includesInfo: true)
      for item in page.entries {
        let name = try PathComponent(item.name)
        var entry = OfflineDirectory.Entry(id: item.id, type: item.type, info: item.info)
        switch item.listedInfo {
        case .known, .withheld: break
        case .damaged, .unavailable: unread.insert(name)
        }
        if item.type == .symbolicLink {
          let known = former?.entries[name]
          entry.linkTarget = known?.id == item.id ? known?.linkTarget : nil
          if entry.linkTarget == nil, let path = try? place.path.appending(name) {
            entry.linkTarget = try await self.linkTarget(PathAndFileID(path, .init(item.id)))
          }
        }
        directory.entries[name] = entry
      }
      guard directory.entries.count <= MountLimits.namesPerListingMax else { throw OfflineStoreError.limitReached }
      cursor = page.nextCursor
    } while cursor != nil
    try await self.recoveryCheck.check(directory, former: former, at: place.path)
    if self.state.withLock({ $0.mustSetAside }) { return }
    // The copy may be the last one. Keep it readable, even if another file has taken its name.
    for name in unread {
      guard let kept = former?.entries[name], kept.type == directory.entries[name]?.type else { continue }
      if kept.id == directory.entries[name]?.id {
        directory.entries[name] = kept
      } else {
        directory.entries[name]?.replacedID = try await LocalFile.onThread { self.copiedFile(of: kept) }
      }
    }
    try await self.store(directory, former: former, at: place.path, unread: unread, listing)
  }

  private func linkTarget(_ place: PathAndFileID) async throws -> String? {
    do { return try await self.live.readSymbolicLink(place) } catch let error as BlocktreeError
      where error.reason == .notFound || Self.isRefusal(error)
    {
      return nil
    }
  }

  /// Stores the names of a directory, and adds the files and directories that must be copied.
  private func store(
    _ listed: OfflineDirectory, former: OfflineDirectory?, at path: TreePath, unread: Set<PathComponent>,
    _ listing: OfflineWork.Listing
  ) async throws {
    try await LocalFile.onThread {
      var (directory, upToDate) = (listed, [FileID]())
      var (transfers, listings) = ([OfflineWork.Transfer](), [PathAndFileID]())
      var checks: [PermissionRules: OfflineWork.Transfer] = [:]
      for (name, entry) in listed.entries {
        guard let entryPath = try? path.appending(name) else { continue }
        let place = PathAndFileID(entryPath, .init(entry.id))
        if entry.type == .directory {
          if listing.isRecursive || !self.copy.store.contains(.directory(entry.id)) { listings.append(place) }
          continue
        }
        guard entry.hasContent, !unread.contains(name), let info = entry.info else { continue }
        self.copy.store.takeBack(info)
        let copied = try self.copy.wholeVersion(of: info)
        // The transfer finds out whether a contradiction comes from a recovery, or from an outdated listing.
        let version = info.contradicts(earlier: copied) ? nil : copied?.version
        if copied == nil, let replaced = self.copiedFile(of: former?.entries[name]) {
          directory.entries[name]?.replacedID = replaced
          // If only one of the two files fits, the cleanup makes room for the new one.
          self.state.withLock { $0.work.needsCleanup = true }
        }
        let same = version.flatMap { version in
          self.state.withLock { state in
            state.work.sameContentVersion(
              version, token: copied?.contentToken, info, former: former?.entries[name], in: listed.info.id)
          }
        }
        if let same {
          directory.entries[name]?.sameContentVersion = same
          upToDate.append(entry.id)
        }
        let replacesCopy = (copied?.size ?? 0) > 0 || directory.entries[name]?.replacedID != nil
        let transfer: OfflineWork.Transfer = .init(
          place: place, id: entry.id, needsContent: same == nil, replacesCopy: replacesCopy)
        // Another name can give a file other readers.
        if same == nil || former?.entries[name]?.info != info || listing.checksPermissions && info.linkCount > 1 {
          transfers.append(transfer)
        } else if listing.checksPermissions, checks[PermissionRules(info)]?.peers.append(transfer) == nil {
          checks[PermissionRules(info)] = transfer
        }
      }
      transfers += checks.values
      try self.copy.setDirectory(directory)
      if path == self.copy.root { try self.copy.setRootID(directory.info.id) }
      self.state.withLock { state in
        if unread.isEmpty { state.unread.remove(path) } else { state.unread.insert(path) }
        state.work.noteListed(directory.info.id, upToDate: upToDate)
        for place in listings { state.work.add(place, listing) }
        for transfer in transfers { state.work.add(transfer, isUrgent: !listing.isRecursive) }
      }
    }
  }

  /// The file whose content the copy shows for an entry; nil for none. Blocks.
  private func copiedFile(of entry: OfflineDirectory.Entry?) -> FileID? {
    guard let entry else { return nil }
    return [entry.id, entry.replacedID].compactMap { $0 }.first { self.copy.store.contains(.content($0)) }
  }

  // MARK: Files

  private func run(_ transfer: OfflineWork.Transfer) async {
    var copied: UInt64?
    var retry: OfflineWork.Transfer?
    var unfinished: FileInfo?
    var unchecked: [OfflineWork.Transfer] = transfer.peers
    do {
      copied = try await self.copyOrCheck(transfer)
      // The permissions of a changed file say nothing about its former peers.
      if !transfer.needsContent { unchecked = [] }
    } catch let error as NotWhole {
      unfinished = error.info
    } catch is OfflineRecoveryCheck.Recovered {
      self.state.withLock { $0.mustSetAside = true }
    } catch is FileChanged {
      // The watch reports the change, too. Without a watch, try again at once.
      if transfer.interruptionCount < Self.interruptionsMax {
        retry = transfer
        retry?.interruptionCount += 1
      }
    } catch let error as OfflineStoreError where error == .limitReached || error == .diskFull {
      self.recordLackOfSpace(error, transfer.id)
    } catch {
      if Self.isRefusal(error) {
        _ = try? await LocalFile.onThread { self.copy.store.remove(.content(transfer.id)) }
        self.state.withLock { state in
          state.refused.insert(transfer.id)
          state.work.needsCleanup = true
        }
      } else if await self.isTemporary(error) {
        retry = transfer
      } else {
        self.noteFailure(error, transfer.place.path)
      }
    }
    if unfinished == nil { self.copy.completion.forget(transfer.id) }
    let wasPostponed = self.state.withLock { state in
      state.work.end(transfer, copied: copied)
      for next in retry.map({ [$0] }) ?? unchecked { state.work.add(next, isUrgent: false) }
      if copied != nil {
        state.work.postponed[transfer.id] = nil
        state.unread.remove(transfer.place.path)
      }
      return unfinished != nil && state.work.postponed.updateValue(transfer, forKey: transfer.id) != nil
    }
    self.wake()
    guard let unfinished, !wasPostponed else { return }
    await self.copy.completion.wait(for: unfinished)
    self.state.withLock { state in
      if let transfer = state.work.postponed.removeValue(forKey: transfer.id) {
        state.work.add(transfer, isUrgent: true)
      }
    }
    self.wake()
  }

  /// - Returns: the copied version; nil if no content was copied.
  private func copyOrCheck(_ transfer: OfflineWork.Transfer) async throws -> UInt64? {
    do {
      guard transfer.needsContent else {
        _ = try await self.live.read(transfer.place, count: 1)
        return nil
      }
      let version = try await self.copyContent(transfer)
      self.state.withLock { _ = $0.tooLarge.remove(transfer.id) }
      return version
    } catch  where Self.isRefusal(error) && (transfer.replacesCopy || !transfer.needsContent) {
      // The permission may have been lost in a recovery.
      try await self.recoveryCheck.checkClusters()
      throw error
    }
  }

  /// Copies the newest version of a file.
  ///
  /// - Returns: the version; nil if the path leads to another file now.
  private func copyContent(_ transfer: OfflineWork.Transfer) async throws -> UInt64? {
    let file = try await self.live.open(transfer.place, writes: false, creation: nil)
    do {
      let info = file.infoAtOpening
      if info.id == transfer.id {
        guard self.copy.completion.isWhole(info, replacesCopy: transfer.replacesCopy) else {
          throw NotWhole(info: info)
        }
        try await self.recoveryCheck.check(info)
        try await self.copyContent(of: file, info)
      }
      await file.close()
      return info.id == transfer.id ? info.version : nil
    } catch {
      await file.close()
      throw error
    }
  }

  private func copyContent(of file: Live.File, _ info: FileInfo) async throws {
    let store = self.copy.store
    let writer = try await LocalFile.onThread {
      do { return try store.writer(for: info) } catch let error as OfflineStoreError
        where error == .limitReached || error == .diskFull
      {
        // There may be enough space for one version, but not for two.
        guard store.contains(.content(info.id)) else { throw error }
        store.remove(.content(info.id))
        return try store.writer(for: info)
      }
    }
    do {
      while writer.byteCount < info.size {
        let count = Int(min(info.size - writer.byteCount, UInt64(MountLimits.transferByteCountMax)))
        let part = try await file.read(at: writer.byteCount, count: count, since: nil)
        guard part.info.isSameVersion(as: info), !part.bytes.isEmpty, part.bytes.count <= count else {
          throw FileChanged()
        }
        try await LocalFile.onThread { try writer.append(part.bytes) }
      }
      try await LocalFile.onThread { try writer.finish() }
    } catch {
      // After a lost connection, the next attempt continues where this one ended.
      let code = (error as? BlocktreeError)?.code
      store.abandon(
        writer, continues: error is CancellationError || code == .unavailable || code == .deadlineExceeded)
      throw error
    }
  }

  // MARK: Results

  /// Sets the copies aside if a recovery was detected, and begins again.
  ///
  /// - Returns: whether work can continue.
  private func setAsideIfNeeded() async -> Bool {
    guard self.state.withLock({ $0.mustSetAside }) else { return true }
    self.state.withLock { ($0.fileCounts.missingCount, $0.upToDateAt) = ($0.fileCounts.fileCount, nil) }
    if self.state.withLock({ $0.work.isTransferring }) { return false }
    do { try await LocalFile.onThread { try self.copy.setAside() } } catch {
      self.note("\(self.copy.root): copying has stopped, because the kept files cannot be set aside: \(error)")
      return false
    }
    self.note("\(self.copy.root): a cluster was recovered; the kept files are compared with the domain")
    self.state.withLock { ($0.work, $0.mustSetAside, $0.loggedSetAsideAdvice) = (OfflineWork(), false, nil) }
    self.addScan(of: self.copy.root)
    return true
  }

  /// Removes unused files when everything is copied.
  private func finishRound() async {
    if self.state.withLock({ $0.work.needsCleanup }) {
      let hasRemoved = await self.cleanUp()
      let retries = self.state.withLock { state in
        guard hasRemoved, !state.tooLarge.isEmpty else { return false }
        state.tooLarge = []
        return true
      }
      // There is space for other files now.
      if retries { return self.addScan(of: self.copy.root) }
    } else {
      await self.cleanUp()
    }
    let advice = self.status.setAsideAdvice
    if let advice, advice != self.state.withLock({ $0.loggedSetAsideAdvice }) {
      self.note("\(self.copy.root): \(advice)")
    }
    self.state.withLock { state in
      state.loggedSetAsideAdvice = advice
      if state.work.waitingCount == 0, state.unread.isEmpty { state.upToDateAt = .now }
    }
  }

  /// - Returns: whether anything was removed.
  @discardableResult
  private func cleanUp() async -> Bool {
    let abandoned = self.state.withLock { state -> Set<FileID> in
      state.work.needsCleanup = false
      defer { state.refused = [] }
      return state.refused.union(state.tooLarge)
    }
    do {
      let fileCounts = try await LocalFile.onThread { try self.copy.removeUnused(abandoning: abandoned) }
      defer { self.state.withLock { $0.fileCounts = fileCounts } }
      try await LocalFile.onThread { try self.setAsideReview.run() }
      return fileCounts.removedCount > 0
    } catch {
      self.noteFailure(error, self.copy.root)
      return false
    }
  }

  private func removeAll(because error: any Error) async {
    let isEmpty = self.copy.store.byteCount == 0
    do { try await LocalFile.onThread { try self.copy.removeAll() } } catch {
      return self.noteFailure(error, self.copy.root)
    }
    self.state.withLock { state in
      (state.fileCounts, state.tooLarge, state.upToDateAt) = (OfflineCopy.FileCounts(), [], nil)
    }
    if !isEmpty { self.note("\(self.copy.root): the kept files were removed, because access was refused: \(error)") }
  }

  /// Whether a process has refused access. A network error is not a refusal.
  private static func isRefusal(_ error: any Error) -> Bool {
    guard let error = error as? BlocktreeError else { return false }
    return error.reason == .permissionDenied || error.reason == .credentialRefused
  }

  /// Whether a retry can succeed. If so, waits a moment before it returns.
  private func isTemporary(_ error: any Error) async -> Bool {
    if error is CancellationError { return true }
    guard let error = error as? BlocktreeError else { return false }
    guard error.isTransient || error.code == .unavailable || error.code == .deadlineExceeded else { return false }
    await self.reachability.check()
    try? await Task.sleep(for: Self.retryPause)
    return true
  }

  private func recordLackOfSpace(_ error: OfflineStoreError, _ file: FileID) {
    let isFirst = self.state.withLock { state in
      state.tooLarge.insert(file)
      defer { state.hasLoggedLackOfSpace = true }
      return !state.hasLoggedLackOfSpace
    }
    guard isFirst else { return }
    let reason = error == .diskFull ? "the disk of \(self.copy.store.directory) is full" : "--keep-size is reached"
    self.note("\(self.copy.root): some files are not kept, because \(reason)")
  }

  private func noteFailure(_ error: any Error, _ path: TreePath) {
    // The file was removed meanwhile.
    if let error = error as? BlocktreeError, error.code == .notFound { return }
    if let error = error as? OfflineStoreError, error == .limitReached || error == .diskFull {
      return self.recordLackOfSpace(error, FileID(generation: 1, inode: 1))
    }
    self.state.withLock { _ = $0.unread.insert(path) }
    self.note("\(path) is not kept: \(error)")
  }
}

extension Array {
  /// Empties the array, and returns its former elements.
  fileprivate mutating func take() -> [Element] {
    defer { self = [] }
    return self
  }
}
