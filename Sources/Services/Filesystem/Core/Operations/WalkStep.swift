// SPDX-License-Identifier: Apache-2.0

internal import Transport

/// One step of a walk through directories or files, such as a page or an entry.
///
/// Cleanup and batches must continue in a cancelled task, so their loops call `LongWork.pauseIfNeeded()` instead.
enum WalkStep {
  /// Lets the event loop read its sockets if that is due. Raft's heartbeats and other calls arrive there.
  ///
  /// - Throws: `taskStopped` if the task is cancelled, so that a partial walk never looks complete.
  static func begin() async throws(FilesystemError) {
    await LongWork.pauseIfNeeded()
    if Task.isCancelled { throw .taskStopped }
  }
}
