// SPDX-License-Identifier: Apache-2.0

/// Limits for concurrent requests, and their timeout.
package struct FUSERequestLimits: Hashable, Sendable {
  /// Timeout of a request, counted from its arrival or from its last progress; see
  /// ``FUSEFilesystem/transferCounter(ofRequest:)``.
  /// After that, the program gets EIO, and the task is cancelled. Waiting for a lock has no timeout.
  package var timeout: Duration
  /// Maximum number of requests in progress. Further requests stay with the kernel.
  package var requestCountMax = 256
  /// Maximum number of bytes in progress, for reads and writes.
  package var activeByteCountMax = 64 << 20
  /// Maximum number of requests that wait for locks. Further ones get ENOLCK.
  package var waitingLockCountMax = 4096

  package init(timeout: Duration) { self.timeout = timeout }
}
