// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
private import Support

/// Retries the lock requests that wait at this node.
///
/// A release at this node wakes all waiters for the file, because only the leader knows which one is first. Waiters
/// also poll, to notice expired locks and releases at other nodes, and to keep their positions in the leader's queue.
final class LockWaiters: Sendable {
  private struct Waiters {
    var count: Int = 0
    var nextRelease: Latch = Latch()
  }

  private let files: Mutex<[FileID: Waiters]> = Mutex([:])
  private let sleep: @Sendable (Duration) async throws -> Void

  /// - Parameter sleep: pauses between two polls.
  init(sleep: @escaping @Sendable (Duration) async throws -> Void) { self.sleep = sleep }

  /// Runs `attempt`, and runs it again while it throws `sector(.locked)`, for at most `timeout`.
  func whileLocked<Value>(
    _ file: FileID, timeout: Duration, now: () -> ContinuousClock.Instant,
    _ attempt: () async throws(FilesystemError) -> Value
  ) async throws(FilesystemError) -> Value {
    self.changeCount(of: file, by: 1)
    defer { self.changeCount(of: file, by: -1) }
    var release: Latch?
    return try await Retry.waiting(
      with: .whileLocked(timeout: timeout), now: now, sleep: { try await self.pause($0, until: release) },
      { () async throws(FilesystemError) -> Value in
        // Take the latch first, so that a release during the attempt is not missed.
        release = self.files.withLock { $0[file]?.nextRelease }
        return try await attempt()
      }, while: { if case .sector(.locked) = $0 { true } else { false } })
  }

  func wake(_ file: FileID) {
    let release: Latch? = self.files.withLock { files in
      defer { files[file]?.nextRelease = Latch() }
      return files[file]?.nextRelease
    }
    release?.set()
  }

  private func changeCount(of file: FileID, by change: Int) {
    self.files.withLock { files in
      files[file, default: Waiters()].count += change
      if files[file]?.count == 0 { files[file] = nil }
    }
  }

  private func pause(_ duration: Duration, until release: Latch?) async throws {
    try await race({ await release?.wait() }, against: { try await self.sleep(duration) })
    try Task.checkCancellation()
  }
}
