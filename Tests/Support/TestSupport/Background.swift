// SPDX-License-Identifier: Apache-2.0

import Foundation

/// Runs a long computation on a thread of its own with low priority. Tests with deadlines run at the same time, and
/// tasks share only a few threads.
package func inTheBackground<Result: Sendable>(_ body: @escaping @Sendable () -> Result) async -> Result {
  await withCheckedContinuation { continuation in
    Thread.detachNewThread {
      // On Linux, this sets the priority of the calling thread alone. If it fails, other threads just get less time.
      _ = setpriority(__priority_which_t(PRIO_PROCESS.rawValue), 0, 10)
      continuation.resume(returning: body())
    }
  }
}
