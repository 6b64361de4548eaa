// SPDX-License-Identifier: Apache-2.0

internal import Support

/// A change that is being made durable.
package final class PendingChange: Sendable {
  private enum State {
    case waiting([CheckedContinuation<Result<LogIndex, StoreError>, Never>])
    case done(Result<LogIndex, StoreError>)
  }

  private let state = Mutex(State.waiting([]))

  package init() {}

  /// Returns the change's entry once it is durable and applied; throws the reason if it was refused. Cancelling the
  /// task does not end the wait, because the change cannot be taken back.
  package func waitUntilApplied() async throws(StoreError) -> LogIndex {
    let result: Result<LogIndex, StoreError> = await withCheckedContinuation { continuation in
      let done = self.state.withLock { state -> Result<LogIndex, StoreError>? in
        switch state {
        case .waiting(let others):
          state = .waiting(others + [continuation])
          return nil
        case .done(let result): return result
        }
      }
      if let done { continuation.resume(returning: done) }
    }
    return try result.get()
  }

  /// Resumes the callers that wait for the change. Only the first call has an effect.
  package func complete(_ result: Result<LogIndex, StoreError>) {
    let waiting = self.state.withLock { state -> [CheckedContinuation<Result<LogIndex, StoreError>, Never>] in
      guard case .waiting(let continuations) = state else { return [] }
      state = .done(result)
      return continuations
    }
    for continuation in waiting { continuation.resume(returning: result) }
  }
}
