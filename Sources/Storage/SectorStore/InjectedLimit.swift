// SPDX-License-Identifier: Apache-2.0

private import Glibc

/// Limits that simulated domains lower, because a short run never reaches the usual ones. Only programs that were built
/// for tests read them, each from its own environment variable.
package enum InjectedLimit: String, Hashable, Sendable {
  /// Also limits the size of an entry, so it must be the same for all members.
  case logSegmentBytes = "BLOCKTREE_INJECTED_LOG_SEGMENT_BYTES"
  case checkpointEntries = "BLOCKTREE_INJECTED_CHECKPOINT_ENTRIES"
  case retainedEntries = "BLOCKTREE_INJECTED_RETAINED_ENTRIES"
  /// A directory with more names is converted to the format for large directories.
  case smallDirectoryNames = "BLOCKTREE_INJECTED_SMALL_DIRECTORY_NAMES"
  case convertedBytesPerCommit = "BLOCKTREE_INJECTED_CONVERTED_BYTES_PER_COMMIT"
  case uploadPieceBytes = "BLOCKTREE_INJECTED_UPLOAD_PIECE_BYTES"

  /// A positive number; nil if the usual limit applies.
  package var value: Int? {
    #if INJECTED_LIMITS
      getenv(self.rawValue).flatMap { Int(String(cString: $0)) }.flatMap { $0 > 0 ? $0 : nil }
    #else
      nil
    #endif
  }
}
