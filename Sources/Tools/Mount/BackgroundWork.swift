// SPDX-License-Identifier: Apache-2.0

private import Support

/// Background work that is finished even if its requester is gone. For example, writes of a killed program are stored.
package final class BackgroundWork: Sendable {
  private typealias WorkItem = @Sendable () async -> Void

  private struct State {
    /// Number of tasks that were started and are not finished.
    var count = 0
    var isFinishing = false

    var isOver: Bool { self.isFinishing && self.count == 0 }
  }

  private let workItems: AsyncStream<WorkItem>
  private let workItemContinuation: AsyncStream<WorkItem>.Continuation
  private let state = Mutex(State())

  package init() {
    // The number of requests limits the number of tasks.
    (self.workItems, self.workItemContinuation) = AsyncStream.makeStream()
  }

  /// Runs a task in the background.
  package func start(_ workItem: @escaping @Sendable () async -> Void) {
    self.state.withLock { $0.count += 1 }
    // After the end of `run()`, run the task anyway, because a caller may be waiting for it.
    if case .terminated = self.workItemContinuation.yield(workItem) { Task { await workItem() } }
  }

  /// Runs the started tasks, and those that they start, until ``endRunWhenIdle()`` was called and all are finished.
  /// Call this once, and do not cancel it.
  package func run() async {
    await withDiscardingTaskGroup { group in
      for await workItem in self.workItems {
        group.addTask {
          await workItem()
          self.updateState { $0.count -= 1 }
        }
      }
    }
  }

  /// Ends ``run()`` when all tasks are finished. From now on, only running tasks may start others.
  package func endRunWhenIdle() { self.updateState { $0.isFinishing = true } }

  private func updateState(_ change: (inout State) -> Void) {
    let isOver = self.state.withLock { state in
      change(&state)
      return state.isOver
    }
    if isOver { self.workItemContinuation.finish() }
  }
}
