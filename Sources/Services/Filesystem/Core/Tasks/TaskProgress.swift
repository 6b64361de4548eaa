// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
private import Support
internal import Transport
internal import Trust

/// The progress of a task in this process.
package final class TaskProgress: Sendable {
  package enum State: Hashable, Sendable {
    case running, waiting, finished, cancelled
  }

  /// The figures that clients see.
  package struct Figures: Hashable, Sendable {
    package var state = State.waiting
    package var inodesDone: UInt64 = 0
    package var inodesTotal: UInt64 = 0
    package var bytesDone: UInt64 = 0
    package var bytesTotal: UInt64 = 0
    package var step = ""
    package var problem = ""
    /// The settings that end or change with a drain, for people.
    package var notes: [String] = []
  }

  private struct Inner {
    var figures = Figures()
    var isStopped = false
    /// When the task may move more bytes, to stay below the rate limit.
    var throttledUntil: ContinuousClock.Instant?
    var retryTime: ContinuousClock.Instant?
    /// Number of failed runs during which clients had to wait.
    var interruptionCount = 0
    /// Number of failed runs since the last request for a run.
    var failureCount: Int = 0
    var requestedRunCount: Int = 0
    var rekeyMemory: RekeyMemory = RekeyMemory()
    var isRerunRequested = false
    /// Number of changes in progress that the task must outlast.
    var holdCount = 0
    /// Whether the task has no work left, and only waits for those changes.
    var isIdle = false
    /// Whether the task has ended or is about to end.
    var isOver = false

    var isDue: Bool {
      self.figures.state == .waiting && self.retryTime.map { $0 <= .now } ?? true && !self.isStopped && !self.isIdle
    }

    mutating func requestRun() {
      self.isIdle = false
      // The new work must not wait for the clusters that have kept the old work from finishing.
      self.rekeyMemory.forgetProgress()
      self.requestedRunCount += 1
      if self.interruptionCount == 0 { (self.failureCount, self.retryTime) = (0, nil) }
      if self.figures.state == .running { self.isRerunRequested = true }
    }
  }

  package let record: TaskRecord
  private let inner = Mutex(Inner())

  /// The most bytes per second that one task may move, so that clients get disk bandwidth, too.
  static let bytesPerSecondMax = 64 << 20
  private static let retryPauseMin = Duration.seconds(5)
  /// How often the pause can double. The longest one takes about five minutes.
  private static let retryPauseDoublingsMax = 6
  /// The same for failures that clients have not noticed. A site that is back then waits at most 80 seconds.
  private static let quietDoublingsMax: Int = 4

  init(_ record: TaskRecord) { self.record = record }

  package var figures: Figures { self.inner.withLock { $0.figures } }

  var rekeyMemory: RekeyMemory { self.inner.withLock { $0.rekeyMemory } }

  func updateRekeyMemory(_ change: (inout RekeyMemory) -> Void) { self.inner.withLock { change(&$0.rekeyMemory) } }

  var requestedRunCount: Int { self.inner.withLock { $0.requestedRunCount } }

  func set(step: String) { self.inner.withLock { $0.figures.step = step } }

  func set(notes: [String]) { self.inner.withLock { $0.figures.notes = notes } }

  /// Adds to the total work.
  func addTotal(inodes: Int, bytes: UInt64) {
    self.inner.withLock { inner in
      inner.figures.inodesTotal += UInt64(inodes)
      // Sparse files can have any size, so the sum can reach the largest number.
      inner.figures.bytesTotal += min(bytes, .max - inner.figures.bytesTotal)
    }
  }

  /// Adds to the completed work.
  func addCompleted(inodes: Int, bytes: UInt64) {
    self.inner.withLock { inner in
      inner.figures.inodesDone += UInt64(inodes)
      inner.figures.bytesDone += min(bytes, .max - inner.figures.bytesDone)
      inner.figures.inodesTotal = max(inner.figures.inodesTotal, inner.figures.inodesDone)
      inner.figures.bytesTotal = max(inner.figures.bytesTotal, inner.figures.bytesDone)
    }
  }

  /// Sets the counts of inodes and bytes to zero, before another pass over the files.
  func resetCounts() {
    self.inner.withLock { inner in
      inner.figures.inodesDone = 0
      inner.figures.inodesTotal = 0
      inner.figures.bytesDone = 0
      inner.figures.bytesTotal = 0
    }
  }

  /// Waits until the rate limit allows to move this many bytes, and lets the event loop read its sockets.
  ///
  /// - Throws: `taskStopped`.
  func throttle(bytes: Int) async throws(FilesystemError) {
    await LongWork.pauseIfNeeded()
    let (until, isStopped) = self.inner.withLock { inner in
      let now = ContinuousClock.now
      let start = max(inner.throttledUntil ?? now, now)
      inner.throttledUntil = start + .nanoseconds(Int64(bytes) * 1_000_000_000 / Int64(Self.bytesPerSecondMax))
      return (start, inner.isStopped)
    }
    guard !isStopped, !Task.isCancelled else { throw .taskStopped }
    if until > .now { try? await Task.sleep(until: until, clock: .continuous) }
    guard !Task.isCancelled else { throw .taskStopped }
  }

  /// Stops the task at its next `throttle(bytes:)`.
  func stop() { self.inner.withLock { $0.isStopped = true } }

  func resume() { self.inner.withLock { $0.isStopped = false } }

  var isDue: Bool { self.inner.withLock { $0.isDue } }

  /// Marks the task as running if it is due, and returns whether it was.
  func start() -> Bool {
    self.inner.withLock { inner in
      guard inner.isDue else { return false }
      inner.figures = Figures(notes: inner.figures.notes)
      inner.figures.state = .running
      return true
    }
  }

  /// Lets the task run again after a run in progress. Returns false if the task has ended or was stopped.
  func requestAnotherRun() -> Bool {
    self.inner.withLock { inner in
      guard !inner.isOver, !inner.isStopped else { return false }
      inner.requestRun()
      return true
    }
  }

  /// Keeps the task from finishing until ``releaseHold()`` is called. The task can still run.
  func hold() { self.inner.withLock { $0.holdCount += 1 } }

  /// Ends one ``hold()``, and lets the task run again.
  func releaseHold() {
    self.inner.withLock { inner in
      inner.holdCount -= 1
      inner.requestRun()
    }
  }

  /// Ends a run. Returns whether another run was requested or the task is held; if not, the task is over.
  func endRun() -> Bool {
    self.inner.withLock { inner in
      guard inner.isRerunRequested || inner.holdCount > 0 else {
        inner.isOver = true
        return false
      }
      inner.isIdle = !inner.isRerunRequested
      inner.isRerunRequested = false
      inner.figures.state = .waiting
      return true
    }
  }

  /// Notes that clients had to wait during a run that failed. From the second such run on, each doubles the pause, so
  /// that a task that cannot succeed does not interrupt clients all the time.
  func noteInterruption() { self.inner.withLock { $0.interruptionCount += 1 } }

  /// The pause after a failed run.
  var retryPause: Duration {
    let (count, failureCount): (Int, Int) = self.inner.withLock { ($0.interruptionCount, $0.failureCount) }
    let doublings: Int = max(min(count - 1, Self.retryPauseDoublingsMax), min(failureCount, Self.quietDoublingsMax))
    return Self.retryPauseMin * (1 << doublings)
  }

  /// Schedules a retry after an error.
  func retryLater(_ problem: String) {
    let pause = self.retryPause
    self.inner.withLock { inner in
      guard inner.figures.state == .running else { return }
      inner.figures.state = .waiting
      inner.isOver = false
      inner.figures.problem = problem
      inner.failureCount += 1
      inner.retryTime = .now + pause
    }
  }

  func end(_ state: State, _ problem: String) {
    self.inner.withLock { inner in
      inner.figures.state = state
      inner.figures.step = ""
      if state == .cancelled { inner.figures.notes = [] }
      inner.figures.problem = problem
    }
  }
}

/// The state that a rekey task keeps between its runs on one leader.
struct RekeyMemory: Sendable {
  /// After a restore: the holders that are not checked yet; nil until the store was searched.
  var unreviewed: [KeyHolder: FileID]?
  /// Whether this leader has stored the task, and has not walked yet. Otherwise the store may lack the facts
  /// about readcaps that were removed for the task.
  var maySkipWalk: Bool = false
  /// The last known heir of the withdrawn key. It counts while the cluster of its credential does not answer.
  var heir: AgreementPublicKey?
  /// Until when the task waits for sites to repair keys, in nanoseconds since 1970; nil until it has met such a key.
  var endOfKeyRepairs: Int64?
  /// The clusters that need not be asked again.
  var settled: Set<Generation> = []
  /// The first directory whose cluster has not answered the last survey.
  var silentSite: TreePath?
  /// The clusters that the last walk could not reach, if that was its only failure.
  var missed: Set<Generation> = []
  /// The problems that the work in the home has left; nil until that work is complete.
  var result: String?
  /// The problem about files that have kept their old keys in the last walk; empty if there were none.
  var oldKeysProblem: String = ""
  /// The clusters above that were told of the removal.
  var reportedTo: Set<Generation> = []
  /// Whether a cluster below has made the removal, and tells the clusters above itself.
  var wasReportedFromBelow: Bool = false

  /// Makes the next run examine everything again.
  mutating func forgetProgress() { (self.settled, self.missed, self.result) = ([], [], nil) }
}
