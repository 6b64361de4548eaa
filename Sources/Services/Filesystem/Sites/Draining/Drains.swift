// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import Sectors
internal import Support
package import Trust

/// A delegated directory is taken back by the cluster that stores the directory itself. The contents move to that
/// cluster while they are in use.
///
///   1. Copy the contents to a staging directory, without sealing them again. Each pass copies fewer changes.
///   2. *Freeze* the directory's cluster: it accepts no more commits. One more pass copies the last changes. The
///      copies must fit within all limits on space. Later steps need no further space.
///   3. *Retire* the directory's cluster permanently: its filesystem services no longer answer reads. Clients retry
///      for a moment. Then copy the credential files, whose copies are valid immediately, and take over the limits and
///      the last fencing token.
///   4. Change the directory's entries to the copies, and remove the mark that another generation serves the directory.
///      After the first of these commits the copies are live, and nothing is copied any more.
///
/// Before step 3, a drain can be cancelled. From then on it can only be completed, if necessary by another process
/// after a crash. Entries always lead to an existing inode, and never to a copy before the old cluster is retired.
package struct Drains: Sendable {
  let core: Filesystem
  let tasks: TaskQueue
  let trashLedger: TrashLedger
  let queue: SequentialDrains

  private var own: CallerIdentity { .principal(self.core.identity.path) }

  /// The most passes before the cluster is frozen.
  private static let drainPassesBeforeFreezeMax = 8
  /// The most passes after the cluster is frozen.
  private static let drainPassesAfterFreezeMax = 6
  /// Before the freeze, passes repeat while they copy more bytes than this. After a smaller pass, another one would not
  /// copy much less.
  private static let drainConvergedByteCountMax = 4 << 20
  /// Before the freeze, passes also repeat while they make more changes than this.
  private static let drainConvergedChangeCountMax = 64
  /// How long to search for delegated subdirectories before a drain begins. The drain then begins even if the search is
  /// not complete.
  private static let nestedClusterSearchDuration = Duration.seconds(2)
  /// How long to add up the sizes of files before a drain begins. The task adds up all of them.
  private static let spaceCheckDuration: Duration = .seconds(2)
  /// How long to search for hidden files before a drain begins. The task searches the whole top level.
  private static let hiddenFileSearchDuration: Duration = .seconds(2)
  /// Number of names to change in one commit. Each can be in another sector, in the directory and in the staging
  /// directory, and half of the commit's size is left for tree nodes.
  static func switchOverNameCountMax(sectorSize: Int) -> Int {
    min(200, SectorLimits.commitByteCountMax / 2 / (2 * sectorSize))
  }
  /// When names are switched over to the copies, a commit takes no further name once the copies' records have this
  /// size. A record has up to 64 KiB.
  private static let drainSwitchOverByteThreshold = 1 << 20

  // MARK: Entry points

  /// Checks that a directory can be taken back. Only its owner and the owner of the root directory may do that.
  ///
  /// - Returns: the directory's path without symbolic links, its file id, and the generation that serves it.
  package func checkDrain(
    _ path: TreePath, for caller: CallerIdentity
  ) async throws(FilesystemError) -> (path: TreePath, file: FileID, generation: Generation) {
    let (place, state, known, _) = try await self.core.resolveExistingFile(path, for: caller, follow: false)
    // The parent cluster must take this process's home back.
    guard self.core.home.path.isRoot || place.path != self.core.home.path else {
      throw self.core.parentRedirection(upTo: place.path == path ? nil : place.path)
    }
    try await self.core.requireFileOrRootOwner(of: known.record, place.access, caller)
    guard state.type == .directory else { throw .notDirectory }
    guard let generation = try await self.generationToDrain(state, at: place.path) else {
      throw .drainRefused(.notDelegated)
    }
    try await self.requireNotCutOff(place.path)
    try await self.requireNoNestedClusters(in: state, generation)
    return (place.path, state.fileID, generation)
  }

  /// Refuses a drain if a short search shows that the contents do not fit within a limit on space.
  ///
  /// - Returns: one sentence for each limit that would end or change.
  func checkDrainLimits(
    _ path: TreePath, _ file: FileID, from generation: Generation, for caller: CallerIdentity
  ) async throws(FilesystemError) -> [String] {
    // Copies of an earlier attempt would count twice.
    if let directory = try await self.directoryIfFileMatches(path, file),
      (try? await DrainStaging(drains: self, drainedDirectory: file).find()) == nil
    {
      let end: ContinuousClock.Instant = .now + Self.spaceCheckDuration
      try await DrainSpaceCheck(
        filesystem: self.core, member: self.core.requireMember(), directory: directory, generation: generation
      )
      .requireOriginalsFit { .now < end }
    }
    let volume: any Volume = try await self.core.volumes.volume(of: generation)
    return try await DrainedLimits(
      of: volume, serving: file, for: caller.path.map { TaskQuotaOwner($0) }, in: self.core
    )
    .notes
  }

  /// Refuses a drain if a short search finds files that a restore has hidden.
  private func checkHiddenFiles(
    _ path: TreePath, _ file: FileID, from generation: Generation
  ) async throws(FilesystemError) {
    do throws(FilesystemError) {
      let volume: any Volume = try await self.core.volumes.volume(of: generation)
      guard let directory = try await self.directoryIfFileMatches(path, file),
        let state = try? await volume.freezeState()
      else { return }
      _ = try await self.repairEntries(
        of: directory, at: path, from: volume, state, until: .now + Self.hiddenFileSearchDuration)
    } catch {
      // The task searches again, and reports all other errors.
      if case .drainRefused = error { throw error }
    }
  }

  /// Takes a directory back, in one run. If this throws, the process that leads then must call it again later.
  ///
  /// - Parameter generation: the generation that serves the directory; nil to accept any.
  /// - Returns: a message for people about readcaps that could not be copied; empty if all were.
  func drain(
    _ path: TreePath, _ file: FileID, from generation: Generation?, _ progress: TaskProgress
  ) async throws(FilesystemError) -> String {
    try await self.queue.runExclusively(file) { () async throws(FilesystemError) in
      do throws(FilesystemError) {
        return try await self.core.retryingOutdatedKeys { () throws(FilesystemError) in
          try await self.performDrain(path, file, from: generation, progress)
        }
      } catch {
        // Thaw the cluster after any error, even if an earlier attempt to drain it has frozen it. Otherwise, clients
        // cannot write until the drain is retried.
        if let volume = try? await self.volumeToDrain(path, file), (try? await volume.freezeState()) == .frozen {
          try? await volume.setFreeze(.open, by: self.core.identity)
        }
        switch error {
        case .sector(.quotaExceeded), .sector(.quotaMoveTooLarge):
          // Give the space of the copies back to the users. This does nothing once the cluster is retired.
          if (try? await DrainStaging(drains: self, drainedDirectory: file).find()) != nil {
            try? await self.performDrainCancellation(path, file)
          }
        default: break
        }
        throw error
      }
    }
  }

  /// Cancels a drain: the directory's cluster accepts commits again, and the copies are deleted. Stop a run in progress
  /// before calling this.
  ///
  /// - Throws: `drainRefused` (`finishing`) when the drain can only be completed, or is complete.
  func cancelDrain(_ path: TreePath, _ file: FileID) async throws(FilesystemError) {
    try await self.queue.runExclusively(file) { () async throws(FilesystemError) in
      try await self.performDrainCancellation(path, file)
    }
  }

  private func performDrainCancellation(_ path: TreePath, _ file: FileID) async throws(FilesystemError) {
    // Cancelling needs no key for the directory.
    guard let volume = try await self.volumeToDrain(path, file) else { throw .drainRefused(.finishing) }
    do { try await volume.setFreeze(.open, by: self.core.identity) } catch {
      if case .invalid = error { throw FilesystemError.drainRefused(.finishing) }
      throw volume.failure(error)
    }
    try await DrainStaging(drains: self, drainedDirectory: file).remove()
  }

  // MARK: Finding the state

  /// The volume of the generation that serves a directory; nil when the directory is not delegated.
  private func volumeToDrain(_ path: TreePath, _ file: FileID) async throws(FilesystemError) -> (any Volume)? {
    guard let record = try await self.core.newestRecord(file) else { return nil }
    try await self.core.verify(record)
    guard let generation = record.attributes.part.servedByGeneration else { return nil }
    self.core.volumes.note(generation, serving: path, file)
    return try await self.core.volumes.volume(of: generation)
  }

  /// The generation that serves a directory, if it is frozen; nil otherwise.
  func frozenGeneration(_ path: TreePath, _ file: FileID) async throws(FilesystemError) -> Generation? {
    guard let volume = try await self.volumeToDrain(path, file) else { return nil }
    do { return try await volume.freezeState() == .frozen ? volume.generation : nil } catch {
      throw volume.failure(error)
    }
  }

  /// The directory at a path; nil when the path leads to another file or to none.
  private func directoryIfFileMatches(_ path: TreePath, _ file: FileID) async throws(FilesystemError) -> InodeState? {
    let place: ResolvedPath
    do throws(FilesystemError) {
      place = try await self.core.resolvedPath(of: path, for: self.own, follow: false)
    } catch {
      switch error {
      case .notFound, .permissionDenied, .notDirectory: return nil
      default: throw error
      }
    }
    guard let found = place.found?.state, found.fileID == file, found.type == .directory else { return nil }
    return found
  }

  /// The generation that serves a directory; nil when the directory is not delegated.
  private func generationToDrain(
    _ directory: InodeState, at path: TreePath
  ) async throws(FilesystemError) -> Generation? {
    guard let record = try await self.core.newestRecord(directory.fileID) else { return nil }
    try await self.core.verify(record)
    guard let generation = record.attributes.part.servedByGeneration, directory.fileID != self.core.home.fileID else {
      return nil
    }
    guard directory.fileID.generation == self.core.sectors.generation, directory.key != nil else {
      throw .drainRefused(.noKey)
    }
    self.core.volumes.note(generation, serving: path, directory.fileID)
    let volume = try await self.core.volumes.volume(of: generation)
    guard volume.sectorSize == self.core.sectors.sectorSize else { throw .drainRefused(.sectorSizesDiffer) }
    return generation
  }

  /// Refuses a directory that is cut off, or is inside one that is. In the staging directory, its contents could be
  /// read with the key of the home.
  private func requireNotCutOff(_ path: TreePath) async throws(FilesystemError) {
    let place = try await self.core.resolvedPath(of: path, for: self.own, follow: false)
    guard let found = place.found else { throw .notFound }
    for directory in place.directories + [found.state.fileID] where directory != self.core.home.fileID {
      if try await self.core.isCutOff(directory) { throw .drainRefused(.noKey) }
    }
  }

  /// Searches for delegated subdirectories, for a limited time. If one is found only during the drain, the drain fails
  /// then.
  private func requireNoNestedClusters(in directory: InodeState, _ generation: Generation) async throws(FilesystemError)
  {
    let end = ContinuousClock.now + Self.nestedClusterSearchDuration
    var queue = [directory]
    // Report all processes at once, so that the operator need not try again after removing each of them.
    var processes: [TreePath] = []
    while let next = queue.popLast(), ContinuousClock.now < end {
      try await WalkStep.begin()
      let isTop = next.fileID == directory.fileID
      guard next.key != nil else { throw .drainRefused(.noKey) }
      guard let known = try await self.core.newestDirectory(next) else { continue }
      if !isTop, known.record.attributes.part.servedByGeneration != nil { throw .drainRefused(.hasNestedCluster) }
      for entry in try await self.core.entries(in: next, known).sorted(by: { $0.name < $1.name }) {
        try await WalkStep.begin()
        guard entry.fileID.generation == generation else {
          if isTop { continue }
          throw .drainRefused(.hasNestedCluster)
        }
        switch entry.type {
        case .directory: queue.append(try await self.core.state(of: entry))
        case .credential:
          guard let record = try await self.core.newestRecord(entry.fileID),
            let credential = try? CredentialFile(bytes: record.credential)
          else { continue }
          let services = credential.claims.services
          if services.contains(.sector) || services.contains(.filesystem),
            processes.count < DrainRefusal.listedProcessesMax
          {
            processes.append(credential.claims.domainPath.path)
          }
        default: break
        }
      }
    }
    if !processes.isEmpty { throw .drainRefused(.containsProcesses(processes.sorted())) }
  }

  // MARK: Running

  private func performDrain(
    _ path: TreePath, _ file: FileID, from wanted: Generation?, _ progress: TaskProgress
  ) async throws(FilesystemError) -> String {
    let staging = DrainStaging(drains: self, drainedDirectory: file)
    guard let directory = try await self.directoryIfFileMatches(path, file),
      let generation = try await self.generationToDrain(directory, at: path), wanted ?? generation == generation
    else {
      // The path is wrong, but the directory is still delegated. Do not delete the copies: they may be the only data.
      if let present = try await self.core.newestRecord(file)?.attributes.part.servedByGeneration,
        wanted ?? present == present
      {
        throw .drainRefused(.noKey)
      }
      // An earlier attempt has completed the drain, except for the cleanup.
      progress.set(step: "removing what is left")
      try await staging.remove()
      return ""
    }
    let volume = try await self.core.volumes.volume(of: generation)
    func translate(_ error: SectorError) -> FilesystemError { volume.failure(error) }
    var state: FreezeState
    do { state = try await volume.freezeState() } catch { throw translate(error) }
    let problem: String? = try await self.repairEntries(of: directory, at: path, from: volume, state, until: nil)
    let space = DrainSpaceCheck(
      filesystem: self.core, member: try await self.core.requireMember(), directory: directory, generation: generation)
    let target: InodeState =
      state == .retired ? try await staging.findOrMake() : try await self.prepare(staging, space, progress)
    var pass = DrainPass(self, of: directory, generation: generation, to: target, progress)
    if state != .retired {
      for number in 1...Self.drainPassesBeforeFreezeMax {
        progress.set(step: "copying (pass \(number))")
        try await self.requireNotCutOff(path)
        try await pass.run(.exceptCredentials)
        if pass.changeCount <= Self.drainConvergedChangeCountMax, pass.byteCount <= Self.drainConvergedByteCountMax {
          break
        }
      }
      try await space.finishCounting(progress)
      progress.set(step: "copying the last changes")
      do throws(SectorError) { try await volume.setFreeze(.frozen, by: self.core.identity) } catch {
        guard case .invalid = error else { throw translate(error) }
        // The member that was asked for the state did not know yet that the cluster is retired.
        state = .retired
      }
    }
    if state != .retired {
      do throws(FilesystemError) {
        try await self.makeStaleCommitsFail(directory)
        try await self.requireNotCutOff(path)
        try await self.runPassesUntilClean(&pass, .exceptCredentials)
        try await self.requireNotCutOff(path)
        if !pass.owners.isEmpty {
          try await staging.countAsDrainedDirectory(target)
          try await space.requireCopiesFit(of: pass.owners)
        }
        do { try await self.retire(volume) } catch { throw translate(error) }
      } catch {
        // Thaw the cluster, so that clients need not wait for the next run. This fails if it is already retired. Then
        // the next run must follow soon.
        if (try? await volume.setFreeze(.open, by: self.core.identity)) != nil { progress.noteInterruption() }
        throw error
      }
      progress.set(step: "copying credentials")
      try await self.runPassesUntilClean(&pass, .credentials)
      try await self.takeOverLimits(of: volume, after: pass)
      try await self.takeOverLockTokens(of: volume)
    } else if try await !staging.hasLiveCopies(target) {
      // An earlier attempt has retired the cluster.
      progress.set(step: "comparing copies")
      try await self.runPassesUntilClean(&pass, .all)
      // A stored drain can have a retired cluster, and still lack this step.
      if !pass.owners.isEmpty { try await staging.countAsDrainedDirectory(target) }
      try await self.takeOverLimits(of: volume, after: pass)
      try await self.takeOverLockTokens(of: volume)
    }
    progress.set(step: "switching over")
    try await self.switchToCopies(directory, generation, from: target)
    progress.set(step: "removing what is left")
    try await staging.remove()
    try await space.finishCounting(progress)
    if let problem { return problem }
    if pass.copiesMissingReadcaps.isEmpty { return "" }
    return
      "\(pass.copiesMissingReadcaps.count) files or directories lost some readcaps, as their holders' keys are unknown"
  }

  /// Repairs the names that a restore has lost. Each run does this, because a backup can contain an unfinished drain.
  ///
  /// - Returns: for people, the files that cannot be repaired.
  private func repairEntries(
    of directory: InodeState, at path: TreePath, from volume: any Volume, _ state: FreezeState,
    until end: ContinuousClock.Instant?
  ) async throws(FilesystemError) -> String? {
    let staging: DrainStaging = DrainStaging(drains: self, drainedDirectory: directory.fileID)
    if let target = try await staging.find(), try await staging.hasLiveCopies(target) { return nil }
    return try await SiteEntryScan.repairBeforeDrain(
      of: directory, at: path, from: volume, state, in: self.core, until: end
    ) { edit throws(FilesystemError) in
      if let target = try await staging.find() { try await DrainStaging.requireNoLiveCopies(target, in: &edit) }
    }
  }

  /// Returns the staging directory of an earlier attempt, or creates one if the contents fit within all limits.
  private func prepare(
    _ staging: DrainStaging, _ space: DrainSpaceCheck, _ progress: TaskProgress
  ) async throws(FilesystemError) -> InodeState {
    if let found = try await staging.find() { return found }
    try await space.finishCounting(progress)
    progress.set(step: "checking limits")
    let start: ContinuousClock.Instant = .now
    let isLimited: Bool
    do throws(FilesystemError) {
      isLimited = try await space.requireOriginalsFit { () async throws(FilesystemError) -> Bool in
        try await progress.throttle(bytes: 0)
        return true
      }
    } catch {
      // Repeat a long search less often.
      if .now - start > Self.spaceCheckDuration { progress.noteInterruption() }
      throw error
    }
    let target: InodeState = try await staging.findOrMake()
    // A large directory cannot move into a limit later.
    if isLimited { try await staging.countAsDrainedDirectory(target) }
    return target
  }

  private func takeOverLimits(of volume: any Volume, after pass: DrainPass) async throws(FilesystemError) {
    var limits = try await DrainedLimits(
      of: volume, serving: pass.directory.fileID, for: pass.progress.record.quotaOwner, in: self.core)
    try await limits.apply(to: pass.copiesBySource, of: pass.generation)
    pass.progress.set(notes: limits.notes)
  }

  /// Makes the locks of the copies get larger fencing tokens than those of the originals.
  private func takeOverLockTokens(of volume: any Volume) async throws(FilesystemError) {
    let last: UInt64
    do { last = try await volume.lastLockToken() } catch { throw volume.failure(error) }
    let member: SectorCluster = try await self.core.requireMember()
    do { try await member.locks.continueTokens(after: last) } catch { throw member.failure(error) }
  }

  /// Retires a frozen generation once all locks there have expired.
  private func retire(_ volume: any Volume) async throws(SectorError) {
    try await Retry.waiting(with: .untilLocksExpire) { () async throws(SectorError) in
      try await volume.setFreeze(.retired, by: self.core.identity)
    } while: { error in
      if case .busy = error { true } else { false }
    }
  }

  /// Runs passes until one finds no differences. Throws `contended` after `drainPassesAfterFreezeMax` passes.
  private func runPassesUntilClean(_ pass: inout DrainPass, _ kind: DrainPass.Kind) async throws(FilesystemError) {
    for _ in 0..<Self.drainPassesAfterFreezeMax {
      try await pass.run(kind)
      if pass.isClean { return }
    }
    throw .contended
  }

  /// Gives a directory a new version, so that changes across clusters that have read the old one cannot complete.
  private func makeStaleCommitsFail(_ directory: InodeState) async throws(FilesystemError) {
    _ = try await Retry.onConflict { () throws(FilesystemError) -> [FileID: InodeRecord]? in
      try self.queue.notifyWillCommit()
      var touch = Edit(self.core, caller: self.own)
      try await touch.openDirectory(directory)
      try await touch.advanceVersion(directory.fileID)
      return try await self.core.commit(Edit.PreparedCommit(commit: try touch.sign(), directories: []), of: touch)
    }
  }

  // MARK: Switching over

  /// Changes the directory's entries to the copies, in several commits if necessary, and ends the delegation with the
  /// last one. The originals must be retired.
  private func switchToCopies(
    _ directory: InodeState, _ generation: Generation, from staging: InodeState
  ) async throws(FilesystemError) {
    var isDone = false
    while !isDone {
      isDone = try await Retry.onConflict { () throws(FilesystemError) -> Bool? in
        try self.queue.notifyWillCommit()
        var edit = Edit(self.core, caller: self.own)
        try await edit.openDirectory(directory)
        try await edit.openDirectory(staging)
        let names = try await DrainSwitch.names(of: generation, in: directory, edit)
        var (count, byteCount) = (0, 0)
        let countMax = Self.switchOverNameCountMax(sectorSize: self.core.sectors.sectorSize)
        for name in names.prefix(countMax) where byteCount < Self.drainSwitchOverByteThreshold {
          byteCount += try await DrainSwitch.switchEntryToCopy(name, in: directory, from: staging, &edit)
          count += 1
        }
        let isLast = count == names.count
        try await DrainStaging.markCopiesLive(staging, in: &edit)
        if isLast { try await DrainSwitch.endDelegation(directory.fileID, from: generation, &edit) }
        return try await self.core.commit(&edit) == nil ? nil : isLast
      }
    }
  }

  /// Begins a task that takes a directory back from its cluster.
  package func beginDrain(_ path: TreePath, for caller: CallerIdentity) async throws(FilesystemError) -> TaskProgress {
    try await self.core.requireLeader()
    let (place, file, generation) = try await self.checkDrain(path, for: caller)
    self.tasks.loadTasks()
    if let present = self.drainTask(file), present.record.drainedGeneration ?? generation == generation {
      return present
    }
    try await self.checkHiddenFiles(place, file, from: generation)
    let notes: [String] = try await self.checkDrainLimits(place, file, from: generation, for: caller)
    let task = try await self.tasks.beginTask(
      .drain, place, file, for: caller.path.map { .principal($0) } ?? .cluster, from: generation)
    task.set(notes: notes)
    return task
  }

  /// Cancels a drain that `beginDrain` has begun.
  package func cancelDrain(_ path: TreePath, for caller: CallerIdentity) async throws(FilesystemError) -> TaskProgress {
    try await self.core.requireLeader()
    let (place, state, known, _) = try await self.core.resolveExistingFile(
      path, for: caller, follow: false, needsMember: true)
    try await self.core.requireFileOrRootOwner(of: known.record, place.access, caller)
    // Use the path without symbolic links from here on: a changed link could lead to another owner's directory.
    let (path, file) = (place.path, state.fileID)
    self.tasks.loadTasks()
    var task = self.drainTask(file)
    // The directory's cluster may still be frozen although the task is gone.
    if task == nil, let generation = try await self.frozenGeneration(path, file) {
      task = try await self.tasks.beginTask(.drain, path, file, from: generation)
    }
    guard let task else { throw .notFound }
    task.stop()
    do throws(FilesystemError) { try await self.cancelDrain(path, file) } catch {
      // The drain continues, because it can only be completed, or because a cluster cannot be reached.
      task.resume()
      throw error
    }
    try await self.tasks.cancel(task)
    return task
  }

  private func drainTask(_ file: FileID) -> TaskProgress? {
    self.tasks.table.unfinishedTasks.first { $0.record.kind == .drain && $0.record.file == file }
  }
}

/// Lets this process run one drain, or one cancellation, of a directory at a time. Programs can use the directory
/// meanwhile.
final class SequentialDrains: Sendable {
  /// Called before each commit of a drain. Tests set this to interrupt a drain.
  let willCommit = Mutex<(@Sendable () throws(FilesystemError) -> Void)?>(nil)

  private struct DrainQueue {
    let queue = BatchingQueue<Never, Never>(batchCountMax: 1)
    /// The number of tasks that run or wait in the queue.
    var userCount = 0
  }

  /// Keeps the queue of a directory as long as any task uses it. If the queue were removed earlier, the next task would
  /// make a second one, and two drains could run at the same time.
  private let drainQueuesByDirectory = Mutex<[FileID: DrainQueue]>([:])

  func notifyWillCommit() throws(FilesystemError) { try self.willCommit.withLock { $0 }?() }

  func runExclusively<Result, Failure>(_ directory: FileID, _ work: () async throws(Failure) -> Result)
    async throws(Failure) -> Result
  {
    let queue = self.drainQueuesByDirectory.withLock { directories in
      var turns = directories[directory] ?? DrainQueue()
      turns.userCount += 1
      directories[directory] = turns
      return turns.queue
    }
    defer {
      self.drainQueuesByDirectory.withLock { directories in
        directories[directory]?.userCount -= 1
        if directories[directory]?.userCount == 0 { directories[directory] = nil }
      }
    }
    return try await queue.runExclusively(work)
  }
}
