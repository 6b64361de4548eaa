// SPDX-License-Identifier: Apache-2.0

internal import GRPCProtobuf
internal import Sectors
package import Support

/// Runs the stored tasks while this process leads its cluster.
package struct TaskRunner: Sendable {
  let core: Filesystem
  let tasks: TaskQueue
  let keys: KeyRotation
  let drains: Drains

  /// Runs the tasks of this process's cluster while this process leads it, until the caller is cancelled.
  package func runTasks(_ jobs: JobMonitor) async {
    await withDiscardingTaskGroup { group in
      group.addTask { await InheritedTrashRules(filesystem: self.core).run(jobs) }
      group.addTask { await self.findSiteHandovers(jobs) }
      group.addTask { await self.recheckKeyHolders(jobs) }
      // Check regularly even without a change, because the owners may be changed in another cluster.
      await Worker("running tasks", every: .seconds(4), startsAtOnce: true).run { round in
        let moment = self.core.role.stateRevision
        let soonest = ContinuousClock.now + .milliseconds(400)
        if let leader = self.core.role.leader {
          self.tasks.loadTasks()
          await self.tasks.loadHandovers(as: leader)
          await jobs.attempt("beginning tasks for removals at sites") {
            try await RemovalReports(core: self.core).beginTasks(in: self.tasks, as: leader)
          }
          self.tasks.table.setPreferredOwners(
            Set(await self.core.ownersWithReservedCapacity().map { TaskQuotaOwner($0) }))
          while let progress = self.tasks.table.startNext() { group.addTask { await self.runDueTasks(from: progress) } }
        } else {
          self.tasks.table.dropUnfinishedTasks()
        }
        round.wakesEarly = {
          ContinuousClock.now >= soonest
            && (self.tasks.table.hasUnfinishedTasks || self.core.role.stateRevision != moment)
        }
      }
      self.tasks.table.dropUnfinishedTasks()
    }
  }

  private func findSiteHandovers(_ jobs: JobMonitor) async {
    var nextSurvey: ContinuousClock.Instant = .now
    await Worker("beginning handovers at sites", every: .seconds(4), startsAtOnce: true).run { _ in
      if let leader = self.core.role.leader {
        if .now >= nextSurvey {
          await jobs.attempt("finding handovers at sites") {
            try await self.tasks.handovers.sites.survey(self.core, as: leader)
          }
          nextSurvey = .now + SiteHandovers.surveyInterval
        }
        await self.tasks.handovers.addDueSiteTasks(to: self.tasks.table, in: self.core)
      }
    }
  }

  private func recheckKeyHolders(_ jobs: JobMonitor) async {
    var attempted: Set<KeyHolder> = []
    var siteKeys: SiteKeyWatch = SiteKeyWatch(keys: self.keys)
    await Worker("checking key holders", every: .seconds(4)).run { _ in
      await jobs.attempt("finding removed key holders") {
        if let leader = self.core.role.leader { try await siteKeys.checkIfDue(as: leader) }
      }
      await jobs.attempt("withdrawing the keys of removed holders") {
        guard let leader = self.core.role.leader else { return }
        try await KeyHolderReview(keys: self.keys).recheck(&attempted, as: leader)
      }
    }
  }

  /// Runs a task, and then the next ones that are due.
  func runDueTasks(from first: TaskProgress) async {
    var next: TaskProgress? = first
    while let progress = next {
      await self.run(progress)
      next = Task.isCancelled ? nil : self.tasks.table.startNext()
    }
  }

  private func run(_ progress: TaskProgress) async {
    do throws(FilesystemError) {
      let repeated: [TaskProgress] = self.tasks.table.incompleteTasks(repeatedBy: progress.record)
      let problem = try await self.perform(progress)
      if progress.endRun() { return }
      if problem.isEmpty { for task in repeated { self.tasks.table.forget(task) } }
      try await self.tasks.end(progress, .finished, problem)
    } catch {
      var problem: String = error.status.message
      if error.isOutage, let site = progress.rekeyMemory.silentSite {
        problem = "The cluster that stores \(site) does not answer."
      }
      progress.retryLater(problem)
    }
  }

  /// - Returns: a message for people about files that the task could not process; empty if there are none.
  private func perform(_ progress: TaskProgress) async throws(FilesystemError) -> String {
    let record = progress.record
    if record.reviewsHolders {
      try await KeyHolderReview(keys: self.keys).run(progress)
      return ""
    }
    return switch record.kind {
    case .rekey: try await self.keys.rekey(record, progress)
    case .drain: try await self.performDrainTask(record, progress)
    case .handover: try await self.performHandover(progress)
    }
  }

  /// - Returns: why the handover waits; empty if it is complete.
  private func performHandover(_ progress: TaskProgress) async throws(FilesystemError) -> String {
    guard let (cost, manager) = try await Handover.run(progress.record.file, progress, in: self.core) else { return "" }
    self.tasks.handovers.postpone(progress, until: cost)
    return cost.problem(manager: manager)
  }

  /// - Returns: a message for people about files that could not be moved completely; empty if there are none.
  private func performDrainTask(_ record: TaskRecord, _ progress: TaskProgress) async throws(FilesystemError) -> String
  {
    let problem = try await self.drains.drain(record.path, record.file, from: record.drainedGeneration, progress)
    // The retired cluster may have had unfinished rekey tasks, and their records are lost.
    _ = try await self.tasks.beginTask(.rekey, record.path, record.file)
    return problem
  }
}
