// SPDX-License-Identifier: Apache-2.0

/// Lets an event loop read its sockets while a task computes for a long time.
package enum LongWork {
  package static func pauseIfNeeded() async { await Task.yield() }
}
