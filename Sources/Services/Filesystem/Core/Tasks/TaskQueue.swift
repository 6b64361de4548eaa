// SPDX-License-Identifier: Apache-2.0

internal import GRPCProtobuf
internal import Inodes
internal import Sectors
package import Trust

/// Stores, lists and ends background tasks.
///
/// Work that takes longer than a call runs in the background, as a task of the cluster's leader. The cluster stores the
/// task first, so that the next leader continues it after a crash. Every kind of task can be started again at any time,
/// and finds the remaining work itself.
package struct TaskQueue: Sendable {
  let core: Filesystem
  let table: TaskTable
  let handovers: HandoverSchedule

  /// Stores a task. The leader starts it when its turn comes.
  ///
  /// - Parameters:
  ///   - reason: decides how much of the limit for tasks this one may use.
  ///   - holder: the principal whose credential is being removed. Such tasks ignore the limit.
  ///   - generation: for a drain, the generation from which to take the directory back.
  ///   - isStopped: whether the task must wait for ``TaskProgress/resume()``.
  /// - Throws: `limitReached` when there are too many tasks, or too many of one principal.
  func beginTask(
    _ kind: TaskRecord.Kind, _ path: TreePath, _ file: FileID, for reason: TaskReason = .cluster,
    withdrawing holder: TaskRecord.RevokedPrincipal? = nil, from generation: Generation? = nil,
    isStopped: Bool = false
  ) async throws(FilesystemError) -> TaskProgress {
    let member = try await self.core.requireMember()
    let present = self.unfinishedTasks()
    // Only the leader can let a running task run again. Another member stores a new task, because the running one may
    // have passed the changed files already.
    if member.isLeading,
      let open = present.first(where: {
        !$0.record.reviewsHolders
          && ($0.record.kind, $0.record.file, $0.record.revokedPrincipal, $0.record.drainedGeneration) == (
            kind, file, holder, generation
          )
      }), open.requestAnotherRun()
    {
      if isStopped { open.stop() }
      return open
    }
    let record = TaskRecord(
      kind: kind, path: path, file: file, holder: holder, generation: generation, started: self.core.now(),
      taskOwner: reason.requester.map { TaskQuotaOwner($0) })
    // Removing a credential must always be possible.
    var room = TaskTable.TaskQuota.unlimited
    if holder == nil { room = await self.taskQuota(for: reason) }
    guard self.table.reserve(record, room) else {
      // If there is no room, use one task for the whole home. It includes this work, and exists at most once.
      if kind == .rekey, room != .share {
        // Members that do not lead would store another such task each time.
        try await self.core.role.refuseIfFollowing()
        return try await self.beginTask(.rekey, self.core.home.path, self.core.home.fileID)
      }
      throw FilesystemError(
        SectorError.limitReached("tasks", limit: TaskTable.countMax), sectorSize: self.core.sectors.sectorSize)
    }
    do throws(FilesystemError) { try await self.core.setTask(record.id, record.bytes) } catch {
      self.table.releaseReservation(record)
      throw error
    }
    let isLeading: Bool = member.isLeading
    return self.table.note(record) { progress in
      if isStopped { progress.stop() }
      progress.updateRekeyMemory { $0.maySkipWalk = isLeading }
    }
  }

  private func taskQuota(for reason: TaskReason) async -> TaskTable.TaskQuota {
    guard let principal = reason.requester else { return .unlimited }
    if await self.core.ownersWithReservedCapacity().contains(principal) { return .any }
    if case .revocationBy = reason { return .shareAndReserve }
    return .share
  }

  /// Cancels a task. Its completed work stays.
  func cancel(_ progress: TaskProgress) async throws(FilesystemError) {
    progress.stop()
    try await self.end(progress, .cancelled, "")
  }

  func end(
    _ progress: TaskProgress, _ end: TaskProgress.State, _ problem: String
  ) async throws(FilesystemError) {
    if progress.record.kind != .handover { try await self.core.setTask(progress.record.id, []) }
    self.table.end(progress, end, problem)
  }

  /// The cluster's unfinished tasks. The latest changes may be missing, because this member reads its own copy.
  func unfinishedTasks() -> [TaskProgress] {
    // Members that do not lead are not told when a task ends, so read the list again.
    if !self.core.role.isLeading { self.table.dropUnfinishedTasks() }
    self.loadTasks()
    return self.table.unfinishedTasks
  }

  /// Reads all stored tasks. Skips those that cannot be read now.
  func loadTasks() {
    for (id, bytes) in (try? self.core.role.storedTasks()) ?? [:] {
      if let record = try? TaskRecord(id: id, bytes: bytes) { self.table.noteLoaded(record) }
    }
  }

  /// Adds the handovers that are due.
  func loadHandovers(as leader: SectorCluster) async {
    await self.handovers.addDueTasks(to: self.table, in: self.core, as: leader)
  }

  // MARK: Calls

  /// The tasks for files at or below a path: first unfinished ones, oldest first, then recently finished ones. Only the
  /// owner of the path and the owner of the root directory may list them.
  package func tasks(at path: TreePath, for caller: CallerIdentity) async throws(FilesystemError) -> [TaskProgress] {
    let leader: SectorCluster = try await self.core.requireLeader()
    try await self.core.requireFileOrRootOwner(of: path, caller)
    self.loadTasks()
    await self.handovers.addDueTasks(to: self.table, in: self.core, as: leader, followsMoves: true)
    return Array(self.table.all.filter { path.isSameOrAncestor(of: $0.record.path) }.prefix(1_000))
  }

  /// Whether a directory at or below a path is being taken back.
  func isDrainingAtOr(below path: TreePath) throws(FilesystemError) -> Bool {
    try self.core.role.storedTasks().contains { id, bytes in
      guard let task = try? TaskRecord(id: id, bytes: bytes) else { return false }
      return task.kind == .drain && path.isSameOrAncestor(of: task.path)
    }
  }
}
