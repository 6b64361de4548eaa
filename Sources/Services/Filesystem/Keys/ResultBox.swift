// SPDX-License-Identifier: Apache-2.0

private import Support

/// A result of a ``DirectoryChangeRequest`` that its `work` closure passes to the caller. The closure can run several
/// times, and must set the value each time.
final class ResultBox<Value: Sendable>: Sendable {
  private let state = Mutex<Value?>(nil)

  var value: Value? {
    get { self.state.withLock { $0 } }
    set { self.state.withLock { $0 = newValue } }
  }
}

/// A count that the `work` closure of a ``DirectoryChangeRequest`` passes to the caller.
final class ResultCounter: Sendable {
  private let state = Mutex(0)

  var value: Int { self.state.withLock { $0 } }
  func add(_ count: Int = 1) { self.state.withLock { $0 += count } }
  func reset() { self.state.withLock { $0 = 0 } }
}
