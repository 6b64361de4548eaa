// SPDX-License-Identifier: Apache-2.0

internal import NIOCore
private import Support

/// The tasks that serve one connection's calls.
///
/// Most reads never suspend, so one task serves them in a row, and its stack stays in the processor's cache. A task
/// waits briefly for more calls before it ends, because a new one must allocate its stack again, in small parts.
final class CallWorkers: Sendable {
  private struct Job: Sendable {
    let body: @Sendable () async -> Void
  }

  private struct State {
    var jobs: MessageQueue<Job> = MessageQueue()
    /// Resumed with false to end the task.
    var idle: [UnsafeContinuation<Bool, Never>] = []
    /// Whether the event loop is about to give each remaining job a task.
    var hasCheck: Bool = false
    var hasTimer: Bool = false
  }

  /// A shutdown waits this long for idle tasks.
  private static let idleTimeMax: TimeAmount = .milliseconds(50)

  let executor: EventLoopExecutor
  private let dispatcher: CallDispatcher
  private let state: Mutex<State> = Mutex(State())

  init(_ executor: EventLoopExecutor, _ dispatcher: CallDispatcher) {
    (self.executor, self.dispatcher) = (executor, dispatcher)
  }

  /// Runs `body` in a later turn of the event loop, on which this must be called. A suspended call never delays it.
  func run(_ body: @escaping @Sendable () async -> Void) {
    let hadCheck: Bool = self.state.withLock { state in
      state.jobs.append(Job(body: body))
      return exchange(&state.hasCheck, with: true)
    }
    if hadCheck { return }
    self.wakeWorker()
    // This runs when that worker has finished all calls, or one has suspended it.
    self.executor.eventLoop.execute {
      let count: Int = self.state.withLock { state in
        state.hasCheck = false
        return state.jobs.count
      }
      for _ in 0..<count { self.wakeWorker() }
    }
  }

  private func wakeWorker() {
    if let worker = self.state.withLock({ $0.idle.popLast() }) { return worker.resume(returning: true) }
    self.dispatcher.startTask(on: self.executor) {
      repeat {
        while let job = self.state.withLock({ $0.jobs.popFirst() }) { await job.body() }
      } while await self.waitForJob()
    }
  }

  private func waitForJob() async -> Bool {
    if Task.isCancelled { return false }
    return await withUnsafeContinuation { worker in
      let hadTimer: Bool = self.state.withLock { state in
        state.idle.append(worker)
        return exchange(&state.hasTimer, with: true)
      }
      if !hadTimer { self.executor.eventLoop.scheduleTask(in: Self.idleTimeMax) { self.endIdleWorkers() } }
    }
  }

  private func endIdleWorkers() {
    let workers: [UnsafeContinuation<Bool, Never>] = self.state.withLock { state in
      state.hasTimer = false
      return exchange(&state.idle, with: [])
    }
    for worker in workers { worker.resume(returning: false) }
  }
}
