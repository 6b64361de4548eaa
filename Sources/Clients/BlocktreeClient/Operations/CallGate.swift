// SPDX-License-Identifier: Apache-2.0

private import Support

/// Limits the number of concurrent calls. Waiting calls enter in the order of their arrival.
final class CallGate: Sendable {
  private typealias Waiter = CheckedContinuation<Bool, Never>

  private struct State {
    var depth: PipelineDepth
    var runningCount: Int = 0
    var waiters: [(number: UInt64, waiter: Waiter)] = []
    var lastNumber: UInt64 = 0
  }

  private let state: Mutex<State>

  /// - Parameter counts: the range within which the limit follows the link.
  init(counts: ClosedRange<Int>) { self.state = Mutex(State(depth: PipelineDepth(counts))) }

  convenience init(countMax: Int) { self.init(counts: countMax...countMax) }

  /// Waits until another call may run. Call ``leave(after:)`` afterwards.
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
          guard state.runningCount >= state.depth.count else {
            state.runningCount += 1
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

  /// - Parameter time: how long the call took, if it succeeded.
  func leave(after time: Duration? = nil) {
    let admitted: [Waiter] = self.state.withLock { state in
      if let time { state.depth.recordRead(taking: time, wasAwaited: !state.waiters.isEmpty) }
      state.runningCount -= 1
      let admitted: [Waiter] = state.waiters.prefix(max(state.depth.count - state.runningCount, 0)).map(\.waiter)
      state.waiters.removeFirst(admitted.count)
      state.runningCount += admitted.count
      return admitted
    }
    for waiter in admitted { waiter.resume(returning: true) }
  }
}
