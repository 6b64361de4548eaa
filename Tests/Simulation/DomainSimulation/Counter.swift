// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Counts from 1, for values that must differ from all others.
final class Counter: Sendable {
  private let value = Mutex<UInt64>(0)

  func next() -> UInt64 {
    self.value.withLock {
      $0 += 1
      return $0
    }
  }
}
