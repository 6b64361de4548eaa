// SPDX-License-Identifier: Apache-2.0

private import Support

/// Runs a timer wheel: one task for all timers of a runtime, and no task without timers.
final class TimerDriver: Sendable {
  private struct State {
    var wheel: TimerWheel
    /// The latest task. It sleeps until `wakeTime`, fires timers, or has ended because no timer is left.
    var task: Task<Void, Never>?
    /// The time at which the sleeping task wakes; `never` when no task sleeps.
    var wakeTime = ActorTime.never
    /// Counts the tasks. An older task ends when it sees a newer number.
    var epoch: UInt64 = 0
    var isClosed = false
  }

  private let state: Mutex<State>
  private let clock: any ActorClock
  private let executor: (any TaskExecutor)?

  init(clock: any ActorClock, executor: (any TaskExecutor)?) {
    self.clock = clock
    self.executor = executor
    self.state = Mutex(State(wheel: TimerWheel(now: clock.now)))
  }

  /// Fires the entry at that time or a little later, unless it is disarmed before. Does nothing after `close()`.
  func arm(_ entry: TimerEntry, at time: ActorTime) {
    self.state.withLock { state in
      guard !state.isClosed else { return }
      state.wheel.arm(entry, at: time)
      guard let next = state.wheel.nextAdvanceTime, next < state.wakeTime else { return }
      state.wakeTime = next
      state.epoch += 1
      let (earlier, epoch) = (state.task, state.epoch)
      earlier?.cancel()
      state.task = Task.detached(executorPreference: self.executor) {
        // Each task awaits its predecessor, so that awaiting the last task awaits them all.
        await earlier?.value
        await self.run(epoch)
      }
    }
  }

  /// Prevents the entry from firing. It may be firing already.
  func disarm(_ entry: TimerEntry) {
    self.state.withLock { $0.wheel.disarm(entry) }
  }

  private func run(_ epoch: UInt64) async {
    while true {
      let now = self.clock.now
      let (due, waking) = self.state.withLock { state -> ([TimerEntry], ActorTime?) in
        guard state.epoch == epoch, !state.isClosed else { return ([], nil) }
        let due = state.wheel.advance(to: now)
        if let next = state.wheel.nextAdvanceTime {
          state.wakeTime = next
          return (due, next)
        }
        state.wakeTime = .never
        return (due, nil)
      }
      for entry in due { entry.fire() }
      guard let waking else { return }
      // The sleep is cancelled when an earlier timer is armed. Another task handles it then.
      try? await self.clock.sleep(until: waking)
    }
  }

  /// Stops all timers. None fires after this method has returned.
  func close() async {
    let task = self.state.withLock { state in
      state.isClosed = true
      return state.task
    }
    task?.cancel()
    await task?.value
  }
}
