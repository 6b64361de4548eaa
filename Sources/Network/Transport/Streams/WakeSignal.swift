// SPDX-License-Identifier: Apache-2.0

package import NIOCore

internal import struct Synchronization.Atomic

/// Tells a ``StreamReceiver`` that there is something to write. Any thread may signal, any number of times: the
/// receiver looks once for all signals since its last look.
@usableFromInline
package final class WakeSignal: Sendable {
  private let eventLoop: any EventLoop
  private let onSignal: NIOLoopBound<() -> Void>
  private let isSignaled = Atomic(false)

  package convenience init(_ port: StreamPort, _ look: @escaping () -> Void) { self.init(on: port.eventLoop, look) }

  /// - Parameter look: called on the event loop. Call this initializer there, too.
  package init(on eventLoop: any EventLoop, _ look: @escaping () -> Void) {
    self.eventLoop = eventLoop
    self.onSignal = NIOLoopBound(look, eventLoop: eventLoop)
  }

  /// Returns at once. Even on the event loop itself, the receiver looks only later, so that everything written until
  /// then leaves together.
  @usableFromInline package func scheduleWakeup() {
    guard !self.isSignaled.exchange(true, ordering: .acquiringAndReleasing) else { return }
    self.eventLoop.execute {
      self.isSignaled.store(false, ordering: .releasing)
      self.onSignal.value()
    }
  }
}
