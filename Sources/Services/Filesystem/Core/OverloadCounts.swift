// SPDX-License-Identifier: Apache-2.0

package import Transport

package import struct Synchronization.Atomic

/// Counts the calls that wait for a turn, and those that were dropped because their callers no longer waited.
package final class OverloadCounts: Sendable {
  package let waitingReads: Atomic<Int> = Atomic(0)
  /// Counts its waiting and dropped uploads itself.
  package let uploads: UploadStarts = UploadStarts()
  /// Since the service started.
  package let droppedReads: Atomic<Int> = Atomic(0)
  /// Since the service started.
  package let droppedChanges: Atomic<Int> = Atomic(0)
}
