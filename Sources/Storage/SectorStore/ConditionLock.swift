// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// State that threads share and wait on: a mutex with a condition. `wait` blocks its thread. So only the threads of a
/// store or replica call it, and callers that stop one of them.
///
/// `@unchecked Sendable`: `state` is accessed only while `mutex` is locked.
package final class ConditionLock<State: Sendable>: @unchecked Sendable {
  private let mutex: UnsafeMutablePointer<pthread_mutex_t>
  private let condition: UnsafeMutablePointer<pthread_cond_t>
  private var state: State

  package init(_ state: State) {
    self.state = state
    self.mutex = .allocate(capacity: 1)
    self.condition = .allocate(capacity: 1)
    pthread_mutex_init(self.mutex, nil)
    var attributes = pthread_condattr_t()
    pthread_condattr_init(&attributes)
    // Use the monotonic clock, because the wall clock can be set.
    pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC)
    pthread_cond_init(self.condition, &attributes)
    pthread_condattr_destroy(&attributes)
  }

  deinit {
    pthread_cond_destroy(self.condition)
    pthread_mutex_destroy(self.mutex)
    self.condition.deallocate()
    self.mutex.deallocate()
  }

  package func withLock<Result, Failure: Error>(_ body: (inout State) throws(Failure) -> Result) throws(Failure)
    -> Result
  {
    pthread_mutex_lock(self.mutex)
    defer { pthread_mutex_unlock(self.mutex) }
    return try body(&self.state)
  }

  /// Calls `body` now and after each wake-up, until it returns a value.
  package func wait<Result>(_ body: (inout State) -> Result?) -> Result {
    pthread_mutex_lock(self.mutex)
    defer { pthread_mutex_unlock(self.mutex) }
    while true {
      if let result = body(&self.state) { return result }
      pthread_cond_wait(self.condition, self.mutex)
    }
  }

  /// Waits for a wake-up, but at most this many nanoseconds, and not at all if `isOver`. It may also return early.
  package func wait(nanoseconds: UInt64, unless isOver: (State) -> Bool) {
    var end = timespec()
    clock_gettime(CLOCK_MONOTONIC, &end)
    let total = UInt64(end.tv_nsec) + nanoseconds % 1_000_000_000
    // Limited to avoid an overflow.
    end.tv_sec += Int(min(nanoseconds / 1_000_000_000, 1 << 32) + total / 1_000_000_000)
    end.tv_nsec = Int(total % 1_000_000_000)
    pthread_mutex_lock(self.mutex)
    defer { pthread_mutex_unlock(self.mutex) }
    if isOver(self.state) { return }
    pthread_cond_timedwait(self.condition, self.mutex, &end)
  }

  package func wakeOne() { pthread_cond_signal(self.condition) }
  package func wakeAll() { pthread_cond_broadcast(self.condition) }
}
