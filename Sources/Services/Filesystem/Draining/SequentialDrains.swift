// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Support

/// Lets this process run one drain, or one cancellation, of a directory at a time. Programs can use the directory
/// meanwhile.
final class SequentialDrains: Sendable {
  /// Called before each commit of a drain. Tests set this to interrupt a drain.
  let willCommit = Mutex<(@Sendable () throws(FilesystemError) -> Void)?>(nil)

  private struct DrainQueue {
    let queue = BatchingQueue<Never, Never>(batchCountMax: 1)
    /// The number of tasks that run or wait in the queue.
    var userCount = 0
  }

  /// Keeps the queue of a directory as long as any task uses it. If the queue were removed earlier, the next task would
  /// make a second one, and two drains could run at the same time.
  private let drainQueuesByDirectory = Mutex<[FileID: DrainQueue]>([:])

  func notifyWillCommit() throws(FilesystemError) { try self.willCommit.withLock { $0 }?() }

  func runExclusively<Result, Failure>(_ directory: FileID, _ work: () async throws(Failure) -> Result)
    async throws(Failure) -> Result
  {
    let queue = self.drainQueuesByDirectory.withLock { directories in
      var turns = directories[directory] ?? DrainQueue()
      turns.userCount += 1
      directories[directory] = turns
      return turns.queue
    }
    defer {
      self.drainQueuesByDirectory.withLock { directories in
        directories[directory]?.userCount -= 1
        if directories[directory]?.userCount == 0 { directories[directory] = nil }
      }
    }
    return try await queue.runExclusively(work)
  }
}
