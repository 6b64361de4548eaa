// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// A flag that any thread can set, and that is never reset.
package final class LatchingFlag: Sendable {
  private let value = Atomic(false)

  package init() {}

  package var isSet: Bool { self.value.load(ordering: .acquiring) }

  package func set() { self.value.store(true, ordering: .releasing) }
}
