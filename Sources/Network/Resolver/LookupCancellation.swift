// SPDX-License-Identifier: Apache-2.0

private import CAres
private import Glibc

internal import struct Synchronization.Atomic

/// Wakes the thread of a lookup from `poll`, so that it ends.
final class LookupCancellation: Sendable {
  /// An eventfd, which becomes readable on cancellation.
  let descriptor: Int32
  private let wasCancelled = Atomic(false)

  init() throws(ResolverError) {
    self.descriptor = eventfd(0, CInt(EFD_CLOEXEC) | CInt(EFD_NONBLOCK))
    guard self.descriptor >= 0 else { throw .unavailable(reason: String(cString: strerror(errno))) }
  }

  // The thread, the cancellation handler and the waiting function each hold this object while they use the descriptor.
  // So none of them can use a number that was closed and reused.
  deinit { close(self.descriptor) }

  var isCancelled: Bool { self.wasCancelled.load(ordering: .acquiring) }

  func cancel() {
    self.wasCancelled.store(true, ordering: .releasing)
    // This can only fail if the counter is at its maximum, and then the descriptor is readable anyway.
    _ = eventfd_write(self.descriptor, 1)
  }
}
