// SPDX-License-Identifier: Apache-2.0

/// Lets an event loop read its sockets while a task computes for a long time.
///
/// `Task.yield()` does not do that: an event loop looks at its sockets only when no task is ready.
package enum LongWork {
  /// Pauses the task if its thread has computed for 2 ms since the last pause. Otherwise it only reads a clock, and
  /// lets no other task run. It ignores cancellation. On a thread without an event loop, the pause is a `Task.yield()`.
  package static func pauseIfNeeded() async {
    guard WorkScheduler.current.mustPause() else { return }
    guard WorkScheduler.current.hasEventLoop else {
      WorkScheduler.current.beginSlice()
      return await Task.yield()
    }
    await withUnsafeContinuation { WorkScheduler.current.pause($0) }
  }
}
