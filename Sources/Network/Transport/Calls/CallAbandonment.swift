// SPDX-License-Identifier: Apache-2.0

private import struct Synchronization.Atomic

/// Tells a handler that its caller no longer waits: the call's stream was reset or lost, or its deadline has passed.
///
/// Unlike the call's cancellation, it ignores a shutdown of the server: no call becomes abandoned while its connection
/// drains.
package final class CallAbandonment: Sendable {
  private let flag: Atomic<Bool> = Atomic(false)

  package init() {}

  package var isAbandoned: Bool { self.flag.load(ordering: .relaxed) }

  package func abandon() { self.flag.store(true, ordering: .relaxed) }
}
