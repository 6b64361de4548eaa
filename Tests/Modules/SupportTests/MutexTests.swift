// SPDX-License-Identifier: Apache-2.0

import Dispatch
import Support
import Testing

@Suite("Mutex")
struct MutexTests {
  private struct Failure: Error {}

  @Test("Threads lose no update")
  func excludes() {
    let numbers = Mutex<[Int]>([])
    DispatchQueue.concurrentPerform(iterations: 8) { _ in
      for _ in 0..<20_000 { numbers.withLock { $0.append($0.count) } }
    }
    #expect(numbers.withLock { $0 == Array(0..<160_000) })
  }

  @Test("The lock is unavailable while it is held, and free again after an error")
  func releases() {
    let lock = Mutex(1)
    #expect(lock.withLock { _ in lock.withLockIfAvailable { $0 } } == nil)
    #expect(throws: Failure.self) { try lock.withLock { _ in throw Failure() } }
    #expect(lock.withLockIfAvailable { $0 } == 1)
  }

  @Test("The value is released with the lock")
  func destroysValue() {
    final class Value: Sendable {}
    weak var value: Value?
    do {
      let lock = Mutex(Value())
      value = lock.withLock { $0 }
    }
    #expect(value == nil)
  }
}
