// SPDX-License-Identifier: Apache-2.0

internal import Trust

/// The claim of a call, or of a session's operations, on the event loop.
///
/// A call begins at once unless other calls have used up the loop's slice. Otherwise it waits while the loop reads its
/// sockets, and principals take turns: see ``CallScheduler``. Unlike a ``ReadStep``, it never waits for a download.
struct CallTurn: Sendable {
  /// The most operations of a session that begin in one turn.
  static let operationCountMax: Int = 32

  /// Nil for anonymous callers.
  let principal: TreePath?
  let abandonment: CallAbandonment?

  /// Runs a call in its turn.
  ///
  /// - Throws: `CancellationError` if the client has abandoned the call while it waited.
  func run(_ body: () async throws -> Void) async throws {
    if WorkScheduler.current.calls?.beginIfFree(self) ?? true { return try await body() }
    await withUnsafeContinuation { (task: UnsafeContinuation<Void, Never>) in
      guard let calls = WorkScheduler.current.calls else { return task.resume() }
      calls.enqueue(self) { task.resume() }
    }
    if self.abandonment?.isAbandoned == true { throw CancellationError() }
    let running: CallScheduler.Running? = WorkScheduler.current.calls?.noteRunning(1, of: self.principal)
    defer { running?.end() }
    try await body()
  }
}
