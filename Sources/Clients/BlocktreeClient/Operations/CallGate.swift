// SPDX-License-Identifier: Apache-2.0

private import Synchronization

/// Limits the number of concurrent calls. Waiting calls enter in the order of their arrival.
final class CallGate: Sendable {
  private typealias Waiter = CheckedContinuation<Bool, Never>

  private struct State {
    var freeCount: Int
    var waiters: [(number: UInt64, waiter: Waiter)] = []
    var lastNumber: UInt64 = 0
  }

  private let state: Mutex<State>

  init(countMax: Int) { self.state = Mutex(State(freeCount: countMax)) }

  /// Waits until another call may run. Call ``leave()`` afterwards.
  ///
  /// - Throws: `CancellationError`.
  func enter() async throws {
    let number = self.state.withLock { state in
      state.lastNumber += 1
      return state.lastNumber
    }
    let hasPassed = await withTaskCancellationHandler {
      await withCheckedContinuation { (waiter: Waiter) in
        let answer = self.state.withLock { state -> Bool? in
          if Task.isCancelled { return false }
          guard state.freeCount == 0 else {
            state.freeCount -= 1
            return true
          }
          state.waiters.append((number, waiter))
          return nil
        }
        if let answer { waiter.resume(returning: answer) }
      }
    } onCancel: {
      let waiter = self.state.withLock { state in
        state.waiters.firstIndex { $0.number == number }.map { state.waiters.remove(at: $0).waiter }
      }
      waiter?.resume(returning: false)
    }
    if !hasPassed { throw CancellationError() }
  }

  func leave() {
    let next = self.state.withLock { state -> Waiter? in
      if !state.waiters.isEmpty { return state.waiters.removeFirst().waiter }
      state.freeCount += 1
      return nil
    }
    next?.resume(returning: true)
  }
}
