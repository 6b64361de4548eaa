// SPDX-License-Identifier: Apache-2.0

internal import Sectors
private import Support
package import Transport

package import struct Synchronization.Atomic

/// A client's change by path, which the node skips if the client abandons its call before the first proposal.
///
/// Each call or session operation has one, which all its steps and retries share. It travels with the request, because
/// cleanup and the other requests of a batch would inherit a task-local value.
final class DroppableChange: Sendable {
  private enum Stage { case waiting, proposed, dropped }

  private let abandonment: CallAbandonment
  private let counts: OverloadCounts
  private let stage: Mutex<Stage> = Mutex(.waiting)

  /// Nil for a call that cannot be abandoned.
  init?(_ abandonment: CallAbandonment?, in core: Filesystem) {
    guard let abandonment else { return nil }
    (self.abandonment, self.counts) = (abandonment, core.overload)
  }

  /// Drops the change if its call is abandoned, and it has proposed nothing.
  ///
  /// - Throws: `notServing`, which leaves the outcome open: an earlier attempt of the operation may have succeeded.
  func dropIfAbandoned() throws(FilesystemError) {
    guard self.abandonment.isAbandoned else { return }
    let isDropped: Bool = self.stage.withLock { stage in
      if stage == .waiting {
        stage = .dropped
        self.counts.droppedChanges.add(1, ordering: .relaxed)
      }
      return stage == .dropped
    }
    if isDropped { throw .sector(.notServing) }
  }

  /// From now on, the change is never dropped.
  func noteProposal() { self.stage.withLock { $0 = .proposed } }

  /// Call this before a commit. Drops an abandoned change, or notes its proposal.
  func willPropose() throws(FilesystemError) {
    try self.dropIfAbandoned()
    self.noteProposal()
  }
}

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
