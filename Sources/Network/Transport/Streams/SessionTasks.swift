// SPDX-License-Identifier: Apache-2.0

private import Support

/// The tasks of one session stream, which begin on its event loop. They are unstructured, because each start would wake
/// a task group. ``finish()`` waits for all of them.
final class SessionTasks: Sendable {
  private struct State {
    var lastTaskID: UInt64 = 0
    var tasks: [UInt64: Task<Void, Never>] = [:]
    var isCancelled = false
    /// Whether ``finish()`` has been called.
    var isEnding = false
    var waiter: CheckedContinuation<Void, Never>?
  }

  private let executor: EventLoopExecutor
  private let state = Mutex(State())

  init(on executor: EventLoopExecutor) { self.executor = executor }

  /// Starts a task. Called on the event loop, so that the task is in the table before it begins. Does nothing after
  /// ``finish()``: messages may still arrive, but their answers could not be sent.
  func begin(_ body: @escaping @Sendable () async -> Void) {
    let id = self.state.withLock { state -> UInt64? in
      guard !state.isEnding else { return nil }
      state.lastTaskID += 1
      return state.lastTaskID
    }
    guard let id else { return }
    let task = Task(executorPreference: self.executor) {
      await body()
      self.taskEnded(id)
    }
    let isCancelled = self.state.withLock { state in
      state.tasks[id] = task
      return state.isCancelled
    }
    if isCancelled { task.cancel() }
  }

  private func taskEnded(_ id: UInt64) {
    let waiter = self.state.withLock { state in
      state.tasks[id] = nil
      return state.tasks.isEmpty ? state.waiter.take() : nil
    }
    waiter?.resume()
  }

  /// Refuses new tasks, and returns when all have ended. Cancelling the caller cancels them.
  func finish() async {
    await withTaskCancellationHandler {
      await withCheckedContinuation { continuation in
        let waits = self.state.withLock { state in
          state.isEnding = true
          if !state.tasks.isEmpty { state.waiter = continuation }
          return !state.tasks.isEmpty
        }
        if !waits { continuation.resume() }
      }
    } onCancel: {
      let tasks = self.state.withLock { state in
        state.isCancelled = true
        return Array(state.tasks.values)
      }
      for task in tasks { task.cancel() }
    }
  }
}
