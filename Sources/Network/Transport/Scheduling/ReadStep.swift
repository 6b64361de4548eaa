// SPDX-License-Identifier: Apache-2.0

package import Trust

/// One step of an expensive read, which takes turns with the other steps on its event loop.
///
/// A turn is only a wake-up: no other read needs this step to end. Never wait for one while other calls wait for you,
/// as in an inode's queue.
package struct ReadStep: Sendable {
  /// A step that was allowed to run.
  package struct Turn: Sendable {
    /// Nil unless the step counts as a job in a thread pool.
    let scheduler: WorkScheduler?

    /// Call this once, when the step has ended.
    package func end() { self.scheduler?.endPoolStep() }
  }

  /// Nil for anonymous callers.
  let principal: TreePath?
  let hasBegun: Bool
  let abandonment: CallAbandonment?
  let computesOnEventLoop: Bool
  let poolThreadCount: Int?

  /// - Parameters:
  ///   - hasBegun: whether the read has already had a turn.
  ///   - computesOnEventLoop: false if the step always waits for other threads, so that sockets are read anyway.
  ///   - poolThreadCount: the size of the thread pools that may work for the step. Nil if it may wait for the network,
  ///     because that must not delay other steps.
  package init(
    of principal: TreePath?, hasBegun: Bool, abandonment: CallAbandonment?, computesOnEventLoop: Bool,
    poolThreadCount: Int?
  ) {
    (self.principal, self.hasBegun, self.abandonment) = (principal, hasBegun, abandonment)
    (self.computesOnEventLoop, self.poolThreadCount) = (computesOnEventLoop, poolThreadCount)
  }

  /// Returns nil if the step must wait. A step never waits on a thread without an event loop.
  package func turnIfFree() -> Turn? { WorkScheduler.current.turnIfFree(for: self) }

  /// Waits for the step's turn. Returns early if the call is abandoned, so the caller must check that afterwards.
  package func waitForTurn() async -> Turn {
    await withUnsafeContinuation { WorkScheduler.current.enqueue(self, $0) }
  }
}
