// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Support
internal import Trees

private import struct Synchronization.Atomic

/// Long operations. They continue in the background, and the page shows their progress.
final class Jobs: Sendable {
  /// The progress of a job.
  final class Progress: Sendable {
    private let value = Atomic(0)
    private let byteCount: Atomic<UInt64> = Atomic(0)
    private let recordedFailures: Mutex<(first: [any Error], count: Int)> = Mutex(([], 0))
    private let recordedNotes: Mutex<[Explanation]> = Mutex([])

    /// Number of files and directories that are done.
    var count: Int { self.value.load(ordering: .relaxed) }

    func add(_ count: Int = 1) { self.value.add(count, ordering: .relaxed) }

    func add(byteCount: UInt64) { self.byteCount.wrappingAdd(byteCount, ordering: .relaxed) }

    /// The number of failures, and the first ten of them.
    var failures: (first: [any Error], count: Int) { self.recordedFailures.withLock { $0 } }

    func add(failure: any Error) {
      self.recordedFailures.withLock { $0 = (Array(($0.first + [failure]).prefix(10)), $0.count + 1) }
    }

    /// The first ten sentences that the user must see at the end.
    var notes: [Explanation] { self.recordedNotes.withLock { $0 } }

    func add(note: Explanation) { self.recordedNotes.withLock { $0 = Array(($0 + [note]).prefix(10)) } }

    var text: String {
      let (byteCount, failureCount): (UInt64, Int) = (self.byteCount.load(ordering: .relaxed), self.failures.count)
      return "\(self.count) done" + (byteCount > 0 ? ", \(Format.size(byteCount))B" : "")
        + (failureCount > 0 ? ", \(failureCount) failed" : "")
    }
  }

  struct Job: Sendable {
    enum State: Hashable, Sendable {
      case running
      case done
      /// With sentences that the user must see.
      case doneWithNotes([String])
      /// With a sentence that gives the reason.
      case failed(String)
    }

    let id: Int
    /// A description of the job for the user.
    let title: String
    let progress: Progress
    var state = State.running
  }

  private struct Work: Sendable {
    let id: Int
    let run: @Sendable () async -> Job.State
  }

  private struct State {
    var nextJobID = 1
    /// In the order in which they were started.
    var jobs: [Job] = []
  }

  private let state = Mutex(State())
  private let queuedWork: AsyncStream<Work>
  private let workContinuation: AsyncStream<Work>.Continuation

  /// The maximum number of running jobs. Further ones are refused. Twice as many jobs are stored, including finished
  /// ones.
  private static let runningCountMax = 16
  /// How long a page waits for the result, so that quick operations need no progress display.
  private static let initialWaitMax = Duration.milliseconds(800)
  private static let pollInterval = Duration.milliseconds(20)

  init() {
    (self.queuedWork, self.workContinuation) = AsyncStream.makeStream(
      of: Work.self, bufferingPolicy: .bufferingOldest(Self.runningCountMax))
  }

  /// Runs the jobs until the task is cancelled.
  func run() async {
    await withDiscardingTaskGroup { group in
      for await work in self.queuedWork {
        group.addTask { self.end(work.id, await work.run()) }
      }
      group.cancelAll()
    }
  }

  var all: [Job] { self.state.withLock { $0.jobs } }

  /// Starts a job, and waits a moment for its end.
  ///
  /// - Returns: the job with its current state; nil if too many jobs are running.
  func begin(_ title: String, _ body: @escaping @Sendable (Progress) async -> Job.State) async -> Job? {
    let progress = Progress()
    let id = self.state.withLock { state -> Int? in
      guard state.jobs.count(where: { $0.state == .running }) < Self.runningCountMax else { return nil }
      let id = state.nextJobID
      state.nextJobID += 1
      if state.jobs.count >= 2 * Self.runningCountMax, let over = state.jobs.firstIndex(where: { $0.state != .running })
      {
        state.jobs.remove(at: over)
      }
      state.jobs.append(Job(id: id, title: title, progress: progress))
      return id
    }
    guard let id else { return nil }
    self.workContinuation.yield(Work(id: id) { await body(progress) })
    let end = ContinuousClock.now + Self.initialWaitMax
    while self.job(id)?.state == .running, ContinuousClock.now < end {
      guard (try? await Task.sleep(for: Self.pollInterval)) != nil else { break }
    }
    return self.job(id)
  }

  private func job(_ id: Int) -> Job? { self.state.withLock { state in state.jobs.first { $0.id == id } } }

  /// Removes a finished job after its result was shown.
  func forget(_ id: Int) {
    self.state.withLock { state in state.jobs.removeAll { $0.id == id && $0.state != .running } }
  }

  private func end(_ id: Int, _ result: Job.State) {
    self.state.withLock { state in
      if let index = state.jobs.firstIndex(where: { $0.id == id }) { state.jobs[index].state = result }
    }
  }
}
