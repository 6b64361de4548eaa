// SPDX-License-Identifier: Apache-2.0

private import Glibc

/// Starts threads outside the cooperative pool, for blocking work.
package enum WorkerThread {
  private final class ClosureBox: Sendable {
    let body: @Sendable () -> Void
    init(_ body: @escaping @Sendable () -> Void) { self.body = body }
  }

  /// Runs `body` on a new thread, or on this one if no thread can be started.
  package static func run<Value: Sendable>(_ body: @escaping @Sendable () -> Value) async -> Value {
    await withCheckedContinuation { continuation in
      if !Self.start({ continuation.resume(returning: body()) }) { continuation.resume(returning: body()) }
    }
  }

  /// Returns false if the system cannot start another thread.
  package static func start(_ body: @escaping @Sendable () -> Void) -> Bool {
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
