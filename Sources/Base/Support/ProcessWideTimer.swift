// SPDX-License-Identifier: Apache-2.0

/// Common wake-up times for all services that check something periodically.
///
/// A process has a dozen services that do so every second or more often. With a timer for each, an idle process would
/// wake up dozens of times a second, and waking costs more than checking. So all of them share one timer. Services that
/// have nothing to do most of the time use a long interval, and provide a condition that wakes them early.
package enum ProcessWideTimer {
  /// The shortest time between two wake-ups.
  package static let tickInterval = Duration.milliseconds(250)

  private static let origin = ContinuousClock.now
  private static let waiters = Mutex(ProcessTimerWaiters())

  /// Returns at the next common wake-up for this interval. All callers with the same interval wake at the same time.
  ///
  /// - Parameters:
  ///   - interval: rounded to a multiple of ``tickInterval``.
  ///   - condition: ends the wait early. Checked after each ``tickInterval``. Must be quick, because one task checks
  ///     the conditions of all waiters.
  /// - Throws: `CancellationError`, at once.
  package static func next(every interval: Duration, orWhen condition: (@Sendable () -> Bool)? = nil) async throws {
    let count = max(1, UInt64((interval / self.tickInterval).rounded()))
    try Task.checkCancellation()
    let due = self.waiters.withLock { $0.due(every: count, after: self.tickCount) }
    let id = self.waiters.withLock { $0.makeID() }
    let hasWaited = await withTaskCancellationHandler {
      await withCheckedContinuation { continuation in
        // If the task was cancelled before it was registered, the handler below has found nothing to resume.
        let isTaken = self.waiters.withLock {
          !Task.isCancelled && $0.add(.init(continuation: continuation, due: due, condition: condition), id)
        }
        if !isTaken { continuation.resume(returning: false) }
      }
    } onCancel: {
      self.waiters.withLock { $0.remove(id) }?.resume(returning: true)
    }
    try Task.checkCancellation()
    if hasWaited { return }
    // The shared timer is not running, or has stopped: use a timer of this task.
    var next = condition == nil ? due : min(due, self.tickCount + 1)
    while true {
      try await Task.sleep(until: self.origin + self.tickInterval * Int(clamping: next), clock: .continuous)
      if next >= due || condition?() ?? true { return }
      next = min(due, self.tickCount + 1)
    }
  }

  /// Runs the shared timer until the task is cancelled. While it is not running, each waiter uses a timer of its own.
  package static func run() async {
    self.waiters.withLock { $0.runningTimerCount += 1 }
    while !Task.isCancelled {
      let next = self.origin + self.tickInterval * Int(clamping: self.tickCount + 1)
      try? await Task.sleep(until: next, clock: .continuous)
      let (due, others) = self.waiters.withLock { ($0.removeDue(through: self.tickCount), $0.conditions) }
      for waiter in due { waiter.resume(returning: true) }
      // Check conditions without holding the lock, because they may run any code.
      for (id, hasWork) in others where hasWork() {
        self.waiters.withLock { $0.remove(id) }?.resume(returning: true)
      }
    }
    let rest = self.waiters.withLock { table in
      table.runningTimerCount -= 1
      return table.runningTimerCount == 0 ? table.removeDue(through: .max) : []
    }
    for waiter in rest { waiter.resume(returning: false) }
  }

  /// The number of tick intervals since `origin`.
  private static var tickCount: UInt64 {
    let passed = ContinuousClock.now - self.origin
    let (seconds, attoseconds) = passed.components
    return UInt64(clamping: seconds) * 4 + UInt64(clamping: attoseconds / 250_000_000_000_000_000)
  }
}

/// The tasks that wait for wake-ups.
private struct ProcessTimerWaiters {
  typealias Condition = @Sendable () -> Bool

  struct Waiter {
    let continuation: CheckedContinuation<Bool, Never>
    let due: UInt64
    /// Wakes the waiter early when it returns true; nil to wake it only at `due`.
    let condition: Condition?
  }

  /// The number of running timers. Tasks can wait here only while there is one.
  var runningTimerCount = 0
  private var waiters: [UInt64: Waiter] = [:]
  private var lastID: UInt64 = 0

  mutating func makeID() -> UInt64 {
    self.lastID += 1
    return self.lastID
  }

  func due(every count: UInt64, after tick: UInt64) -> UInt64 { (tick / count + 1) * count }

  mutating func add(_ waiter: Waiter, _ id: UInt64) -> Bool {
    guard self.runningTimerCount > 0 else { return false }
    self.waiters[id] = waiter
    return true
  }

  mutating func remove(_ id: UInt64) -> CheckedContinuation<Bool, Never>? {
    self.waiters.removeValue(forKey: id)?.continuation
  }

  mutating func removeDue(through tick: UInt64) -> [CheckedContinuation<Bool, Never>] {
    let due = self.waiters.filter { $0.value.due <= tick }
    for id in due.keys { self.waiters[id] = nil }
    return due.values.map(\.continuation)
  }

  /// The conditions of the waiting tasks.
  var conditions: [(id: UInt64, hasWork: Condition)] {
    self.waiters.compactMap { id, waiter in waiter.condition.map { (id, $0) } }
  }
}
