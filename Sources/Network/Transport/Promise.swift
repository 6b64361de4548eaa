// SPDX-License-Identifier: Apache-2.0

internal import Support

/// A result that is set once, and that any number of tasks can wait for.
final class Promise<Value: Sendable>: Sendable {
  private struct State {
    var result: Result<Value, any Error>?
    var waiters: [UInt64: CheckedContinuation<Value, any Error>] = [:]
    var waiterCount: UInt64 = 0
  }

  private let state = Mutex(State())

  /// Sets the result. Only the first call counts.
  func settle(_ result: Result<Value, any Error>) {
    let waiters = self.state.withLock { state -> [CheckedContinuation<Value, any Error>] in
      guard state.result == nil else { return [] }
      state.result = result
      defer { state.waiters = [:] }
      return Array(state.waiters.values)
    }
    for waiter in waiters { waiter.resume(with: result) }
  }

  /// Waits for the result. Throws the error that was set, or `CancellationError` when the task is cancelled first.
  var value: Value {
    get async throws {
      let number = self.state.withLock { state in
        state.waiterCount += 1
        return state.waiterCount
      }
      return try await withTaskCancellationHandler {
        try await withCheckedThrowingContinuation { continuation in
          let result = self.state.withLock { state in
            if state.result == nil { state.waiters[number] = continuation }
            return state.result
          }
          if let result { continuation.resume(with: result) }
          // If the task was cancelled before it was registered as a waiter, the handler below has found nothing to
          // cancel.
          if Task.isCancelled { self.cancelWaiter(number) }
        }
      } onCancel: {
        self.cancelWaiter(number)
      }
    }
  }

  private func cancelWaiter(_ number: UInt64) {
    let waiter = self.state.withLock { $0.waiters.removeValue(forKey: number) }
    waiter?.resume(throwing: CancellationError())
  }
}
