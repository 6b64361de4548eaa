// SPDX-License-Identifier: Apache-2.0

private import Synchronization

/// Holds back the tasks of a batch until each of them waits or has ended. After that, it holds back none.
final class BatchBarrier: Sendable {
  private struct State {
    var runningCount: Int
    var waiters: [CheckedContinuation<Void, Never>] = []
  }

  private let state: Mutex<State>

  init(taskCount: Int) { self.state = Mutex(State(runningCount: taskCount)) }

  func wait() async { await withCheckedContinuation { self.arrive($0) } }

  /// Each task must call this when it ends, also after an error.
  func leave() { self.arrive(nil) }

  private func arrive(_ waiter: CheckedContinuation<Void, Never>?) {
    let released: [CheckedContinuation<Void, Never>] = self.state.withLock { state in
      state.runningCount -= 1
      if let waiter { state.waiters.append(waiter) }
      return state.runningCount > 0 ? [] : exchange(&state.waiters, with: [])
    }
    for waiter in released { waiter.resume() }
  }
}
