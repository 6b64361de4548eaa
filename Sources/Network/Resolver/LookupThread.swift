// SPDX-License-Identifier: Apache-2.0

private import CAres
private import Glibc
internal import Synchronization

/// Starts threads outside the cooperative pool, because a lookup blocks in `poll`.
enum LookupThread {
  private final class ClosureBox: Sendable {
    let body: @Sendable () -> Void
    init(_ body: @escaping @Sendable () -> Void) { self.body = body }
  }

  /// Returns false if the system cannot start another thread.
  static func start(_ body: @escaping @Sendable () -> Void) -> Bool {
    var attributes = pthread_attr_t()
    pthread_attr_init(&attributes)
    pthread_attr_setdetachstate(&attributes, CInt(PTHREAD_CREATE_DETACHED))
    defer { pthread_attr_destroy(&attributes) }
    // Released by the thread, or here if it does not start.
    let start = Unmanaged.passRetained(ClosureBox(body))
    var thread = pthread_t()
    let code = pthread_create(
      &thread, &attributes,
      { argument in
        guard let argument else { return nil }
        Unmanaged<ClosureBox>.fromOpaque(argument).takeRetainedValue().body()
        return nil
      }, start.toOpaque())
    if code != 0 { start.release() }
    return code == 0
  }
}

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
