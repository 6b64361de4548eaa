// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
private import Support
internal import Trust

/// Begins a task for each folder that is marked for a handover, on the leader.
///
/// A task whose files do not fit the manager's quota ends, but leaves the mark. Another one begins when they may fit.
final class HandoverSchedule: Sendable {
  private struct Attempt: Sendable {
    let task: TaskProgress
    /// The version of the folder's attributes.
    let version: Version
    /// The space that the task has ended without.
    var cost: HandoverCost?
    let start: ContinuousClock.Instant = .now

    /// The folder can also shrink, which only another walk shows. The more files that has, the rarer it must be.
    var pause: Duration { min(.seconds(30) + .milliseconds(20) * (self.cost?.fileCount ?? 0), .seconds(600)) }
  }

  let sites: SiteHandovers = SiteHandovers()
  private let attempts: Mutex<[FileID: Attempt]> = Mutex([:])

  /// A folder that cannot be read now, or whose manager has too many tasks, waits for the next call.
  ///
  /// - Parameter followsMoves: whether to begin again if a folder has moved, so that its task has the present path.
  ///   Finding a path reads directories, so only listings ask for it.
  func addDueTasks(to table: TaskTable, in core: Filesystem, as leader: SectorCluster, followsMoves: Bool = false) async
  {
    guard let folders = try? Set(ShareIndex(leader).handovers()) else { return }
    let marked: Set<FileID> = folders.union(self.sites.folders)
    self.attempts.withLock { attempts in
      for (folder, attempt) in attempts where !marked.contains(folder) {
        if !attempt.task.figures.problem.isEmpty { table.forget(attempt.task) }
        attempts[folder] = nil
      }
    }
    for folder in folders.sorted() {
      try? await self.addTaskIfDue(for: folder, to: table, in: core, followsMoves: followsMoves)
    }
  }

  /// Adds the tasks for storage-only sites. This can wait long for a site.
  func addDueSiteTasks(to table: TaskTable, in core: Filesystem) async {
    for folder in self.sites.folders.sorted() {
      // The next survey finds the folder again.
      do { try await self.addTaskIfDue(for: folder, to: table, in: core) } catch { self.sites.remove(folder) }
    }
  }

  /// Notes the space that a running task lacks, so that the next one begins only when that much is free.
  func postpone(_ task: TaskProgress, until cost: HandoverCost) {
    let folder: FileID = task.record.file
    self.attempts.withLock { if $0[folder]?.task === task { $0[folder]?.cost = cost } }
  }

  private func addTaskIfDue(for folder: FileID, to table: TaskTable, in core: Filesystem, followsMoves: Bool = false)
    async throws
  {
    let volume: any Volume = try await core.volumes.volume(of: folder)
    guard let record = try await volume.possiblyStaleRecord(folder), let share = record.attributes.part.share,
      share.isHandingOver, let parent = record.links.part.parents.first
    else { return self.sites.remove(folder) }
    let version: Version = record.attributes.part.version
    let free: UInt64 = try await HandoverCost.freeByteCount(of: share.manager, at: folder, in: core)
    func isDue(_ attempts: [FileID: Attempt], at path: TreePath? = nil) -> Bool {
      guard let last = attempts[folder] else { return true }
      if table.unfinishedTasks.contains(where: { $0 === last.task }) { return false }
      // A node that stops leading drops its tasks unfinished.
      return last.task.figures.state != .finished || last.version != version || last.cost?.isCovered(by: free) == true
        || .now - last.start > last.pause || path != nil && path != last.task.record.path
    }
    guard followsMoves || self.attempts.withLock({ isDue($0) }),
      let path = try await core.currentPathBelowHome(of: folder, in: parent)
    else { return }
    let task: TaskRecord = TaskRecord(
      kind: .handover, path: path, file: folder, started: core.now(), taskOwner: TaskQuotaOwner(share.manager))
    self.attempts.withLock { attempts in
      guard isDue(attempts, at: path), table.reserve(task, .share) else { return }
      if let last = attempts[folder] { table.forget(last.task) }
      attempts[folder] = Attempt(task: table.note(task), version: version)
    }
  }
}

/// The folders at storage-only sites that are marked for a handover. Those sites cannot read directories, so the leader
/// above them runs the task.
final class SiteHandovers: Sendable {
  /// The marks that gateways and other members set are found only by asking the sites.
  static let surveyInterval: Duration = .seconds(60)

  private let marked: Mutex<Set<FileID>> = Mutex([])

  var folders: Set<FileID> { self.marked.withLock { $0 } }

  func remove(_ folder: FileID) { self.marked.withLock { _ = $0.remove(folder) } }

  func note(_ commit: Commit, in core: Filesystem) {
    for record in commit.records where record.attributes.part.share?.isHandingOver == true {
      self.add(record.fileID, in: core)
    }
  }

  /// A site that does not answer waits for the next call.
  func survey(_ core: Filesystem, as leader: SectorCluster) async throws {
    let children: [ChildCluster] = try await ChildCluster.all(below: leader)
    let able: [ChildCluster] = children.filter { child in
      leader.credentials.processes(in: child.path).contains {
        $0.process.hosts(.sector) && $0.process.hosts(.filesystem)
      }
    }
    guard able.count < children.count else { return }
    let skipped: Set<Generation> = Set(able.map(\.generation) + core.home.ancestors.map(\.generation))
    let survey: ClusterSurvey<[FileID]> = try await ClusterSurvey(core, skipping: skipped) {
      volume throws(SectorError) in
      let found: ShareIndex.Found = try await volume.shares(of: nil, onlyHandovers: true, for: core.identity)
      return (found.folders, found.children)
    }
    for folder in survey.answers.joined() { self.add(folder, in: core) }
  }

  private func add(_ folder: FileID, in core: Filesystem) {
    guard core.role.isLeading, folder.generation != core.sectors.generation,
      !core.home.ancestors.contains(where: { $0.generation == folder.generation })
    else { return }
    self.marked.withLock { if $0.count < ShareIndex.countMax { $0.insert(folder) } }
  }
}
