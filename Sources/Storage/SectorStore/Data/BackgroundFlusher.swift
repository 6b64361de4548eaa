// SPDX-License-Identifier: Apache-2.0

internal import Support

/// A thread for work that would otherwise delay the log, done early and in small steps. It may wait for the disk.
///
/// Mainly, it asks the disk to write the blocks of small changes soon after the writing thread has put them into their
/// slots. They need not be durable before the next checkpoint. But if the checkpoint's sync had to write all of them,
/// syncs of the log would wait behind tens of megabytes, and all commits with them.
final class BackgroundFlusher: Sendable {
  private struct State {
    var isDue = false
    var jobs: [@Sendable () -> Void] = []
    var isStopped = false
    var isRunning = false
  }

  private let files: [DataFiles]
  private let flushThresholdBytes: Int
  private let state = ConditionLock(State())

  /// - Parameter stepBytes: the number of bytes to collect in a file before asking the disk to write them.
  init(_ files: [DataFiles], stepBytes: Int) {
    self.files = files
    self.flushThresholdBytes = stepBytes
  }

  /// Wakes the thread if a file has enough unsynced bytes. Call this after each write.
  func wakeIfFlushThresholdReached() {
    guard self.files.contains(where: { $0.hasUnflushedFile(byteCount: self.flushThresholdBytes) }) else { return }
    self.state.withLock { $0.isDue = true }
    self.state.wakeAll()
  }

  /// Queues a job for the background thread. Ignored after `stop`.
  func perform(_ job: @escaping @Sendable () -> Void) {
    self.state.withLock { if !$0.isStopped { $0.jobs.append(job) } }
    self.state.wakeAll()
  }

  /// Starts the thread. Returns false if the system cannot start another thread.
  func startThread() -> Bool {
    self.state.withLock { $0.isRunning = true }
    let isStarted = WorkerThread.start { self.run() }
    if !isStarted { self.state.withLock { $0.isRunning = false } }
    return isStarted
  }

  private func run() {
    while let jobs = self.state.wait({ state -> [@Sendable () -> Void]?? in
      if state.isStopped { return .some(nil) }
      guard state.isDue || !state.jobs.isEmpty else { return nil }
      defer { (state.isDue, state.jobs) = (false, []) }
      return state.jobs
    }) {
      for files in self.files { files.beginSyncAbove(byteCount: self.flushThresholdBytes) }
      for job in jobs { job() }
    }
    self.state.withLock { $0.isRunning = false }
    self.state.wakeAll()
  }

  /// Stops the thread. Waits for the jobs that it has taken already, and drops the others.
  func stop() {
    self.state.withLock { state in
      state.isStopped = true
      state.jobs = []
    }
    self.state.wakeAll()
    self.state.wait { $0.isRunning ? nil : () }
  }
}
