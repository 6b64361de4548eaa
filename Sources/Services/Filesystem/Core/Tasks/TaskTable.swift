// SPDX-License-Identifier: Apache-2.0

private import DequeModule
private import Support
private import Trust

/// The tasks that this process knows: the cluster's unfinished tasks, and recently finished ones. Decides whether there
/// is room for another task, and which task runs next.
final class TaskTable: Sendable {
  private struct State {
    var open: [String: TaskProgress] = [:]
    /// Tasks that are being stored.
    var recordsBeingStored: [String: TaskRecord] = [:]
    var ended: Deque<TaskProgress> = []
    /// The owners of the home and the root directory. Their tasks run first.
    var owners: Set<TaskQuotaOwner> = []
  }

  /// How much of the limit for unfinished tasks a new task may use.
  enum TaskQuota: Hashable, Sendable {
    /// The fair share of its owner.
    case share
    /// The fair share and a part of the reserve.
    case shareAndReserve
    /// Any free place.
    case any
    /// The task ignores the limit.
    case unlimited
  }

  /// The most unfinished tasks. Removals of credentials and the cluster's own tasks may exceed this.
  static let countMax = 256
  /// The most tasks that run at the same time.
  static let runningMax = 16
  private static let endedCountMax = 64

  private let state = Mutex(State())

  /// Adds a stored task, and returns its progress.
  ///
  /// - Parameter prepare: called for a new task, before it can start.
  func note(_ record: TaskRecord, prepare: @Sendable (TaskProgress) -> Void = { _ in }) -> TaskProgress {
    self.state.withLock { state in
      state.recordsBeingStored[record.id] = nil
      if let known = state.open[record.id] ?? state.ended.first(where: { $0.record.id == record.id }) { return known }
      let progress = TaskProgress(record)
      prepare(progress)
      state.open[record.id] = progress
      return progress
    }
  }

  /// Adds a task that was read from the store, unless the call that stores it is about to prepare and add it.
  func noteLoaded(_ record: TaskRecord) {
    if self.state.withLock({ $0.recordsBeingStored[record.id] == nil }) { _ = self.note(record) }
  }

  /// Reserves room for a task until `note` or ``releaseReservation(_:)`` is called; false when there is none.
  func reserve(_ record: TaskRecord, _ quota: TaskQuota) -> Bool {
    self.state.withLock { state in
      let present =
        state.open.values.map(\.record) + state.recordsBeingStored.values.filter { state.open[$0.id] == nil }
      let (own, used) = (present.count { $0.quotaOwner == record.quotaOwner }, present.count)
      let share = FairShare(limit: Self.countMax)
      let hasRoom =
        switch quota {
        case .share: share.allows(own: own, used: used)
        case .shareAndReserve: share.allows(own: own, used: used, mayUseReserve: own < share.reserve)
        case .any: share.allows(own: own, used: used, mayUseReserve: true)
        case .unlimited: true
        }
      if hasRoom { state.recordsBeingStored[record.id] = record }
      return hasRoom
    }
  }

  /// Releases the room of a task that could not be stored.
  func releaseReservation(_ record: TaskRecord) { self.state.withLock { $0.recordsBeingStored[record.id] = nil } }

  var hasUnfinishedTasks: Bool { self.state.withLock { !$0.open.isEmpty } }

  /// The unfinished tasks.
  var unfinishedTasks: [TaskProgress] { self.state.withLock { Array($0.open.values) } }
  /// The unfinished tasks, oldest first, and then the recently finished ones. Contains each task once.
  var all: [TaskProgress] {
    self.state.withLock { state in
      state.open.values.sorted { ($0.record.started, $0.record.id) < ($1.record.started, $1.record.id) } + state.ended
    }
  }

  // MARK: Order

  func setPreferredOwners(_ owners: Set<TaskQuotaOwner>) { self.state.withLock { $0.owners = owners } }

  /// Starts the next task that is due; nil when there is none or too many are running. Tasks after the removal of a
  /// credential and those of the preferred owners come first. Among the others, the owner with the fewest running tasks
  /// is next. No owner can use all places.
  func startNext() -> TaskProgress? {
    self.state.withLock { state in
      var running: [TaskQuotaOwner: Int] = [:]
      var (used, due): (Int, [(task: TaskProgress, taskOwner: TaskQuotaOwner)]) = (0, [])
      for task in state.open.values {
        let taskOwner = task.record.quotaOwner
        if task.figures.state == .running {
          running[taskOwner, default: 0] += 1
          used += 1
        } else if task.isDue {
          due.append((task, taskOwner))
        }
      }
      guard used < Self.runningMax else { return nil }
      let share = FairShare(limit: Self.runningMax)
      func startPriority(_ item: (task: TaskProgress, taskOwner: TaskQuotaOwner)) -> (Int, Int, Int64, String) {
        let record = item.task.record
        let isFirst = record.revokedPrincipal != nil || state.owners.contains(item.taskOwner)
        return (isFirst ? 0 : 1, running[item.taskOwner, default: 0], record.started, record.id)
      }
      for item in due.sorted(by: { startPriority($0) < startPriority($1) }) {
        let own = running[item.taskOwner, default: 0]
        let mayUseReserve = startPriority(item).0 == 0 && own < max(share.reserve, 1)
        if share.allows(own: own, used: used, mayUseReserve: mayUseReserve), item.task.start() { return item.task }
      }
      return nil
    }
  }

  func end(_ progress: TaskProgress, _ end: TaskProgress.State, _ problem: String) {
    progress.end(end, problem)
    self.state.withLock { state in
      guard state.open.removeValue(forKey: progress.record.id) != nil else { return }
      state.ended.append(progress)
      if state.ended.count > Self.endedCountMax { state.ended.removeFirst() }
    }
  }

  /// The finished rekey tasks whose work is complete if this task succeeds. Ask before the task runs.
  ///
  /// A plain rekey replaces the keys that an earlier one has left. It does not solve other problems, such as a readcap
  /// that was not withdrawn.
  func incompleteTasks(repeatedBy record: TaskRecord) -> [TaskProgress] {
    guard record.kind == .rekey, record.revokedPrincipal == nil, !record.reviewsHolders else { return [] }
    return self.state.withLock { Array($0.ended) }.filter { task in
      let problem: String = task.figures.problem
      return task.record.file == record.file && !problem.isEmpty && problem == task.rekeyMemory.oldKeysProblem
    }
  }

  /// Drops a finished task from the list, because another one continues its work.
  func forget(_ ended: TaskProgress) { self.state.withLock { $0.ended.removeAll { $0 === ended } } }

  /// Forgets and stops all unfinished tasks, because another process runs them now.
  func dropUnfinishedTasks() {
    let open = self.state.withLock { state in
      defer { state.open = [:] }
      return state.open
    }
    for progress in open.values { progress.stop() }
  }
}
