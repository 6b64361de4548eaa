// SPDX-License-Identifier: Apache-2.0

/// State under a mutex for which tasks wait. Its owner removes and resumes them when their condition becomes true.
package protocol StateWithWaiters: Sendable {
  var waiters: [UInt64: CheckedContinuation<Void, Never>] { get set }
  var lastWaiterID: UInt64 { get set }
}

extension Mutex where Value: StateWithWaiters {
  /// Returns at once if `isOver`; otherwise when the task is resumed or cancelled.
  package func wait(unless isOver: @Sendable (Value) -> Bool) async {
    let number = self.withLock { state in
      state.lastWaiterID += 1
      return state.lastWaiterID
    }
    await withTaskCancellationHandler {
      await withCheckedContinuation { continuation in
        let returns = self.withLock { state in
          if isOver(state) || Task.isCancelled { return true }
          state.waiters[number] = continuation
          return false
        }
        if returns { continuation.resume() }
      }
    } onCancel: {
      self.withLock { $0.waiters.removeValue(forKey: number) }?.resume()
    }
  }
}
