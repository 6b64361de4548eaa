// SPDX-License-Identifier: Apache-2.0

internal import NIOCore
internal import Trust

/// The claim of a call, or of a session's messages, on the event loop.
///
/// A call begins at once unless other calls have used up the loop's ``CallSlice``. Otherwise it waits while the loop
/// reads its sockets, and principals take turns. So a flood of tiny calls delays another user's call, and every
/// renewal, by about one slice. Unlike a ``ReadStep``, a call never waits for a download or a thread pool.
struct CallTurn: Sendable {
  /// Nil for anonymous callers.
  let principal: TreePath?
  let abandonment: CallAbandonment?

  /// Returns when a call may begin.
  ///
  /// - Throws: `CancellationError` if the client has abandoned the call while it waited.
  func take() async throws {
    if !WorkScheduler.current.mayBeginCall() {
      await withUnsafeContinuation { (task: UnsafeContinuation<Void, Never>) in
        WorkScheduler.current.enqueue(self) { task.resume() }
      }
      if self.abandonment?.isAbandoned == true { throw CancellationError() }
    }
    WorkScheduler.current.noteBegunOperations(1)
  }
}

/// The calls that an event loop may begin before it must read its sockets again.
///
/// A loop is never idle between two rounds of reading, so the wall clock is enough. A session's message only starts
/// tasks, whose time comes later. So the slice also counts operations.
struct CallSlice {
  private static let duration: TimeAmount = .milliseconds(2)
  static let operationCountMax: Int = 256

  private let end: NIODeadline
  var operationCount: Int = 0
  /// Whether the loop has gone from its sockets to its tasks. The next read then belongs to a new round.
  var hasRunTasks: Bool = false

  init(at now: NIODeadline) { self.end = now + Self.duration }

  func isOver(at now: NIODeadline) -> Bool { self.operationCount >= Self.operationCountMax || now >= self.end }
}
