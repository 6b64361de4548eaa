// SPDX-License-Identifier: Apache-2.0

internal import GRPCProtobuf
internal import Inodes
internal import Sectors
internal import Transport
package import Trust

// Work that takes longer than a call runs in the background, as a task of the cluster's leader. The cluster stores the
// task first, so that the next leader continues it after a crash. Every kind of task can be started again at any time,
// and finds the remaining work itself.
extension Filesystem {
  /// Stores a task. The leader starts it when its turn comes.
  ///
  /// - Parameters:
  ///   - reason: decides how much of the limit for tasks this one may use.
  ///   - holder: the principal whose credential is being removed. Such tasks ignore the limit.
  ///   - generation: for a drain, the generation from which to take the directory back.
  /// - Throws: `limitReached` when there are too many tasks, or too many of one principal.
  func beginTask(
    _ kind: TaskRecord.Kind, _ path: TreePath, _ file: FileID, for reason: TaskReason = .cluster,
    withdrawing holder: TaskRecord.RevokedPrincipal? = nil, from generation: Generation? = nil
  ) async throws(FilesystemError) -> TaskProgress {
    let member = try await self.requireMember()
    let present = self.unfinishedTasks()
    // Only the leader can let a running task run again. Another member stores a new task, because the running one may
    // have passed the changed files already.
    if member.isLeading,
      let open = present.first(where: {
        ($0.record.kind, $0.record.file, $0.record.revokedPrincipal, $0.record.drainedGeneration) == (
          kind, file, holder, generation
        )
      }), open.requestAnotherRun()
    {
      return open
    }
    let record = TaskRecord(
      kind: kind, path: path, file: file, holder: holder, generation: generation, started: self.now(),
      taskOwner: reason.requester.map { TaskQuotaOwner($0) })
    // Removing a credential must always be possible.
    var room = TaskTable.TaskQuota.unlimited
    if holder == nil { room = await self.taskQuota(for: reason) }
    guard self.tasks.reserve(record, room) else {
      // If there is no room, use one task for the whole home. It includes this work, and exists at most once.
      if kind == .rekey, room != .share {
        // Members that do not lead would store another such task each time.
        try await self.requireLeading()
        return try await self.beginTask(.rekey, self.home.path, self.home.fileID)
      }
      throw FilesystemError(
        SectorError.limitReached("tasks", limit: TaskTable.countMax), sectorSize: self.sectors.sectorSize)
    }
    do throws(FilesystemError) { try await self.setTask(record.id, record.bytes) } catch {
      self.tasks.releaseReservation(record)
      throw error
    }
    return self.tasks.note(record)
  }

  /// Stores a task for the leader, or removes it when `bytes` is empty.
  func setTask(_ id: String, _ bytes: [UInt8]) async throws(FilesystemError) {
    let member = try await self.requireMember()
    let volume = try await self.volumes.volume(of: member.generation)
    do { try await volume.setTask(id, bytes) } catch {
      throw FilesystemError(error, sectorSize: member.sectorSize)
    }
  }

  private func taskQuota(for reason: TaskReason) async -> TaskTable.TaskQuota {
    guard let principal = reason.requester else { return .unlimited }
    if await self.ownersWithReservedCapacity().contains(principal) { return .any }
    if case .revocationBy = reason { return .shareAndReserve }
    return .share
  }

  /// Cancels a task. Its completed work stays.
  func cancel(_ progress: TaskProgress) async throws(FilesystemError) {
    progress.stop()
    try await self.end(progress, .cancelled, "")
  }

  private func end(
    _ progress: TaskProgress, _ end: TaskProgress.State, _ problem: String
  ) async throws(FilesystemError) {
    try await self.setTask(progress.record.id, [])
    self.tasks.end(progress, end, problem)
  }

  /// Runs the tasks of this process's cluster while this process leads it, until the caller is cancelled.
  package func runTasks() async {
    await withDiscardingTaskGroup { group in
      group.addTask { await InheritedTrashRules(filesystem: self).run() }
      while !Task.isCancelled {
        let moment = self.member?.stateRevision
        let soonest = ContinuousClock.now + .milliseconds(400)
        if self.member?.isLeading ?? false {
          self.loadTasks()
          self.tasks.setPreferredOwners(Set(await self.ownersWithReservedCapacity().map { TaskQuotaOwner($0) }))
          while let progress = self.tasks.startNext() { group.addTask { await self.runDueTasks(from: progress) } }
        } else {
          self.tasks.dropUnfinishedTasks()
        }
        // Check regularly even without a change, because the owners may be changed in another cluster.
        try? await ProcessWideTimer.next(every: .seconds(4)) {
          ContinuousClock.now >= soonest && (self.tasks.hasUnfinishedTasks || self.member?.stateRevision != moment)
        }
      }
      self.tasks.dropUnfinishedTasks()
    }
  }

  /// Runs a task, and then the next ones that are due.
  func runDueTasks(from first: TaskProgress) async {
    var next: TaskProgress? = first
    while let progress = next {
      await self.run(progress)
      next = Task.isCancelled ? nil : self.tasks.startNext()
    }
  }

  /// The cluster's unfinished tasks. The latest changes may be missing, because this member reads its own copy.
  func unfinishedTasks() -> [TaskProgress] {
    // Members that do not lead are not told when a task ends, so read the list again.
    if !(self.member?.isLeading ?? false) { self.tasks.dropUnfinishedTasks() }
    self.loadTasks()
    return self.tasks.unfinishedTasks
  }

  /// Reads all stored tasks. Skips those that cannot be read now.
  private func loadTasks() {
    for (id, bytes) in (try? self.member?.tasks()) ?? [:] {
      if let record = try? TaskRecord(id: id, bytes: bytes) { _ = self.tasks.note(record) }
    }
  }

  private func run(_ progress: TaskProgress) async {
    do throws(FilesystemError) {
      let problem = try await self.perform(progress)
      if progress.endRun() { return }
      try await self.end(progress, .finished, problem)
    } catch {
      progress.retryLater(error.status.message)
    }
  }

  /// - Returns: a message for people about files that the task could not process; empty if there are none.
  private func perform(_ progress: TaskProgress) async throws(FilesystemError) -> String {
    let record = progress.record
    return switch record.kind {
    case .rekey: try await self.rekey(record, progress)
    case .drain: try await self.performDrainTask(record, progress)
    }
  }

  /// - Returns: a message for people about files that could not be moved completely; empty if there are none.
  private func performDrainTask(_ record: TaskRecord, _ progress: TaskProgress) async throws(FilesystemError) -> String
  {
    let problem = try await self.drain(record.path, record.file, from: record.drainedGeneration, progress)
    // The retired cluster may have had unfinished rekey tasks, and their records are lost.
    _ = try await self.beginTask(.rekey, record.path, record.file)
    return problem
  }

  private func requireLeadingMember() async throws(FilesystemError) {
    let member = try await self.requireMember()
    do { try await member.requireLeadership() } catch {
      throw FilesystemError(error, sectorSize: member.sectorSize)
    }
  }

  // MARK: Calls

  /// The tasks for files at or below a path: first unfinished ones, oldest first, then recently finished ones. Only the
  /// owner of the path and the owner of the root directory may list them.
  package func tasks(at path: TreePath, for caller: CallerIdentity) async throws(FilesystemError) -> [TaskProgress] {
    try await self.requireLeadingMember()
    try await self.requireFileOrRootOwner(of: path, caller)
    self.loadTasks()
    return Array(self.tasks.all.filter { path.isSameOrAncestor(of: $0.record.path) }.prefix(1_000))
  }

  /// Begins a task that takes a directory back from its cluster.
  package func beginDrain(_ path: TreePath, for caller: CallerIdentity) async throws(FilesystemError) -> TaskProgress {
    try await self.requireLeadingMember()
    let (place, file, generation) = try await self.checkDrain(path, for: caller)
    self.loadTasks()
    if let present = self.drainTask(file), present.record.drainedGeneration ?? generation == generation {
      return present
    }
    let notes: [String] = try await self.checkDrainLimits(place, file, from: generation, for: caller)
    let task = try await self.beginTask(
      .drain, place, file, for: caller.path.map { .principal($0) } ?? .cluster, from: generation)
    task.set(notes: notes)
    return task
  }

  /// Cancels a drain that `beginDrain` has begun.
  package func cancelDrain(_ path: TreePath, for caller: CallerIdentity) async throws(FilesystemError) -> TaskProgress {
    try await self.requireLeadingMember()
    let (place, state, known, _) = try await self.resolveExistingFile(
      path, for: caller, follow: false, needsMember: true)
    try await self.requireFileOrRootOwner(of: known.record, caller)
    // Use the path without symbolic links from here on: a changed link could lead to another owner's directory.
    let (path, file) = (place.path, state.fileID)
    self.loadTasks()
    var task = self.drainTask(file)
    // The directory's cluster may still be frozen although the task is gone.
    if task == nil, let generation = try await self.frozenGeneration(path, file) {
      task = try await self.beginTask(.drain, path, file, from: generation)
    }
    guard let task else { throw .notFound }
    task.stop()
    do throws(FilesystemError) { try await self.cancelDrain(path, file) } catch {
      // The drain continues, because it can only be completed, or because a cluster cannot be reached.
      task.resume()
      throw error
    }
    try await self.cancel(task)
    return task
  }

  private func drainTask(_ file: FileID) -> TaskProgress? {
    self.tasks.unfinishedTasks.first { $0.record.kind == .drain && $0.record.file == file }
  }

  /// Requires that the caller owns a file or the root directory.
  func requireFileOrRootOwner(of path: TreePath, _ caller: CallerIdentity) async throws(FilesystemError) {
    guard let principal = caller.path else { throw .permissionDenied }
    if try await self.ownsRootDirectory(principal) { return }
    let known = try await self.resolveExistingFile(path, for: caller, follow: true, needsMember: true).known
    try await self.requireFileOrRootOwner(of: known.record, caller)
  }

  /// Requires that the caller owns the file with this record, or the root directory.
  func requireFileOrRootOwner(of record: InodeRecord, _ caller: CallerIdentity) async throws(FilesystemError) {
    guard let principal = caller.path else { throw .permissionDenied }
    if record.attributes.part.rules.owner == principal { return }
    guard try await self.ownsRootDirectory(principal) else { throw .permissionDenied }
  }
}
