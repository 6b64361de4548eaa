// SPDX-License-Identifier: Apache-2.0

/// A flag that is never reset, and for which any number of tasks can wait.
package final class Latch: Sendable {
  private struct State: StateWithWaiters {
    var isSet: Bool = false
    var waiters: [UInt64: CheckedContinuation<Void, Never>] = [:]
    var lastWaiterID: UInt64 = 0
  }

  private let state: Mutex<State> = Mutex(State())

  package init() {}

  package var isSet: Bool { self.state.withLock { $0.isSet } }

  /// Resumes the waiting tasks, oldest first.
  package func set() {
    let waiters: [UInt64: CheckedContinuation<Void, Never>] = self.state.withLock { state in
      state.isSet = true
      return exchange(&state.waiters, with: [:])
    }
    for (_, waiter) in waiters.sorted(by: { $0.key < $1.key }) { waiter.resume() }
  }

  /// Returns when the flag is set, or the task is cancelled.
  package func wait() async { await self.state.wait { $0.isSet } }
}
