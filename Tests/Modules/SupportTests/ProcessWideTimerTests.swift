// SPDX-License-Identifier: Apache-2.0

import Support
import TestSupport
import Testing

@Suite("The shared timer", .timeLimit(.minutes(5)))
struct ProcessWideTimerTests {
  /// Runs `body` with or without the task that drives the timer.
  private func rounds(areKept: Bool, _ body: () async throws -> Void) async throws {
    try await withThrowingTaskGroup(of: Void.self) { tasks in
      if areKept { tasks.addTask { await ProcessWideTimer.run() } }
      try await body()
      tasks.cancelAll()
    }
  }

  @Test("A round follows each interval, with or without the driving task", arguments: [true, false])
  func next(areKept: Bool) async throws {
    try await self.rounds(areKept: areKept) {
      // Between any moment and the third round after it, at least two intervals pass.
      let start = ContinuousClock.now
      for _ in 0..<3 { try await ProcessWideTimer.next(every: .milliseconds(500)) }
      #expect(start.duration(to: .now) >= .seconds(1))
    }
  }

  @Test("A waiting task wakes early as soon as there is work", arguments: [true, false])
  func condition(areKept: Bool) async throws {
    try await self.rounds(areKept: areKept) {
      let looks = Mutex(0)
      // Far longer than the time limit of this suite.
      try await ProcessWideTimer.next(every: .seconds(36_000)) {
        looks.withLock { looks in
          looks += 1
          return looks >= 3
        }
      }
      // Each driver of the timer checks the condition, and other tests in this program have drivers, too.
      #expect(looks.withLock { $0 } >= 3)
    }
  }

  @Test("A task without work wakes at its normal time", arguments: [true, false])
  func nothingToDo(areKept: Bool) async throws {
    try await self.rounds(areKept: areKept) {
      try await ProcessWideTimer.next(every: .milliseconds(500)) { false }
    }
  }

  @Test("A cancelled task stops waiting, also if it was cancelled before", arguments: [true, false])
  func cancelled(areKept: Bool) async throws {
    try await self.rounds(areKept: areKept) {
      let early = Task {
        while !Task.isCancelled { await Task.yield() }
        try await ProcessWideTimer.next(every: .seconds(3_600))
      }
      let late = Task { try await ProcessWideTimer.next(every: .seconds(3_600)) }
      let idle = Task { try await ProcessWideTimer.next(every: .seconds(3_600)) { false } }
      await Task.yield()
      for task in [early, late, idle] {
        task.cancel()
        await #expect(throws: CancellationError.self) { try await task.value }
      }
    }
  }

  @Test("Rounds continue after the driving task has ended")
  func over() async throws {
    let waiting = try await withThrowingTaskGroup(of: Void.self) { tasks in
      tasks.addTask { await ProcessWideTimer.run() }
      try await ProcessWideTimer.next(every: ProcessWideTimer.tickInterval)
      let waiting = (0..<100).map { _ in Task { try await ProcessWideTimer.next(every: .seconds(1)) } }
      try await ProcessWideTimer.next(every: ProcessWideTimer.tickInterval)
      tasks.cancelAll()
      return waiting
    }
    for task in waiting { try await task.value }
  }
}
