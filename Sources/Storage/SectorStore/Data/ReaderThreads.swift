// SPDX-License-Identifier: Apache-2.0

internal import Support

/// Threads for reads that wait for the disk.
final class ReaderThreads: Sendable {
  private struct Jobs: Sendable {
    var waiting: [@Sendable () -> Void] = []
    var isStopped = false
    var threadCount = 0
    var addedCount: Int = 0
  }

  private let jobs = ConditionLock(Jobs())

  var addedJobCount: Int { self.jobs.withLock { $0.addedCount } }

  /// Starts another thread. Returns false if the system cannot start one.
  func startThread() -> Bool {
    self.jobs.withLock { $0.threadCount += 1 }
    let isStarted = WorkerThread.start { self.run() }
    if !isStarted { self.jobs.withLock { $0.threadCount -= 1 } }
    return isStarted
  }

  /// Runs jobs until `finishJobsAndStop`, and then the remaining ones.
  private func run() {
    defer {
      self.jobs.withLock { $0.threadCount -= 1 }
      self.jobs.wakeAll()
    }
    while true {
      let batch = self.jobs.wait { jobs -> [@Sendable () -> Void]? in
        if jobs.waiting.isEmpty { return jobs.isStopped ? [] : nil }
        // Take one job at a time, so that the other threads get some.
        return [jobs.waiting.removeFirst()]
      }
      if batch.isEmpty { return }
      for job in batch { job() }
    }
  }

  /// Returns false if the threads are stopped.
  func add(_ job: @escaping @Sendable () -> Void) -> Bool {
    let isTaken = self.jobs.withLock { jobs in
      if jobs.isStopped { return false }
      jobs.waiting.append(job)
      jobs.addedCount += 1
      return true
    }
    if isTaken { self.jobs.wakeOne() }
    return isTaken
  }

  /// Refuses further jobs, and waits for the others. Do not call this in a job.
  func finishJobsAndStop() {
    self.jobs.withLock { $0.isStopped = true }
    self.jobs.wakeAll()
    self.jobs.wait { $0.threadCount > 0 ? nil : () }
  }
}

extension SectorStore {
  /// The number of jobs that the reader threads have received.
  package var readerJobCount: Int { self.readers.addedJobCount }

  /// Runs a function that may wait for the disk on one of the store's threads.
  package func runOnReaderThread<Value: Sendable>(
    _ body: @escaping @Sendable () throws(StoreError) -> Value
  ) async throws(StoreError) -> Value {
    let result: Result<Value, StoreError> = await withCheckedContinuation { continuation in
      let isTaken = self.readers.add { continuation.resume(returning: Result(catching: body)) }
      if !isTaken { continuation.resume(returning: .failure(.closed)) }
    }
    return try result.get()
  }
}
