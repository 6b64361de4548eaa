// SPDX-License-Identifier: Apache-2.0

private import Support
internal import Trust

extension Client {
  /// A lock counts as lost this long before its lease ends.
  public static let lockSafetyMargin: Duration = .seconds(2)
  private static let lockPathCheckInterval: Duration = .seconds(3)

  /// Locks a file while `body` runs. The lock survives the loss of the process that has the file open: another process
  /// of the cluster takes it over.
  ///
  /// If that fails, `body` is cancelled ``lockSafetyMargin`` before another client can get the lock, and must end by
  /// then.
  ///
  /// - Parameters:
  ///   - path: symbolic links are followed. The lock is on the file that has this path when the wait ends.
  ///   - mode: creates a missing file, empty and with these mode bits. Only for an exclusive lock.
  ///   - patience: how long to wait for other clients; nil for no limit.
  ///   - body: is given the fencing token; see ``OpenFile/lock(_:_:patience:)``.
  /// - Throws: with the reason ``BlocktreeError/Reason/fenced`` if the lock was lost before `body` returned.
  public func withLockedFile<Result: Sendable>(
    _ path: String, _ kind: FileLockKind, creating mode: FileMode? = nil, patience: Duration? = nil,
    _ body: @escaping @Sendable (UInt64) async throws -> Result
  ) async throws -> Result {
    try await self.withRenewedLock(path, kind, creating: mode, until: patience.map { .now + $0 }) { lock in
      try await body(lock.token)
    }
  }

  /// Locks a file while `body` runs, and tells it the end of the lease after each renewal.
  func withRenewedLock<Result: Sendable>(
    _ path: String, _ kind: FileLockKind, creating mode: FileMode?, until deadline: ContinuousClock.Instant?,
    _ body: @escaping @Sendable (RenewedLock) async throws -> Result
  ) async throws -> Result {
    while true {
      let result: Result? = try await self.withHeldLock(path, kind, creating: mode, until: deadline) {
        (lock: RenewedLock) async throws -> Result? in
        guard try await self.isStill(lock.file, at: path) else { return .none }
        try Task.checkCancellation()
        return .some(try await body(lock))
      }
      if let result { return result }
    }
  }

  /// The former holder may have removed or replaced the file. Its lock would then exclude no later client.
  func isStill(_ file: FileID, at path: String) async throws -> Bool {
    do { return try await self.stat(path).id == file } catch let error as BlocktreeError {
      if error.reason == .notFound { return false }
      // A caller may be permitted only to write the file.
      guard error.reason == .permissionDenied else { throw error }
      return true
    }
  }

  /// Returns when the path leads to another file, which a second holder could lock.
  ///
  /// - Parameter orRemoval: whether to return also when the path leads to no file that the caller may see.
  func waitForReplacement(of file: FileID, at path: String, orRemoval: Bool) async throws {
    while true {
      try await Task.sleep(for: Self.lockPathCheckInterval)
      if await self.isReplaced(file, at: path, orRemoved: orRemoval) { return }
    }
  }

  /// False if that cannot be found out.
  func isReplaced(_ file: FileID, at path: String, orRemoved: Bool) async -> Bool {
    do { return try await self.stat(path).id != file } catch {
      let reason: BlocktreeError.Reason? = (error as? BlocktreeError)?.reason
      return orRemoved && (reason == .notFound || reason == .notDirectory || reason == .permissionDenied)
    }
  }

  private func withHeldLock<Result: Sendable>(
    _ path: String, _ kind: FileLockKind, creating mode: FileMode?, until deadline: ContinuousClock.Instant?,
    _ body: @escaping @Sendable (RenewedLock) async throws -> Result
  ) async throws -> Result {
    let place: PathAndFileID = PathAndFileID(try TreePath(parsing: self.treePath(path)))
    let (lock, token) = try await HeldLock.acquire(kind, on: place, creating: mode, until: deadline, self)
    return try await Self.hold(lock, token: token, while: body)
  }

  /// Keeps a lock while `body` runs, and then releases it.
  ///
  /// - Parameter removal: for a held file: removes the file before its lock is released.
  static func hold<Result: Sendable>(
    _ lock: HeldLock, token: UInt64, removal: (@Sendable () async -> Void)? = nil,
    while body: @escaping @Sendable (RenewedLock) async throws -> Result
  ) async throws -> Result {
    let (leaseEnds, renewals) = AsyncStream.makeStream(
      of: ContinuousClock.Instant.self, bufferingPolicy: .bufferingNewest(1))
    let renewed: RenewedLock = RenewedLock(
      file: lock.info.id, token: token, leaseEnds: leaseEnds, leaseEnd: { lock.leaseEnd })
    let result: Swift.Result<Result, any Error>
    do {
      result = .success(
        try await withThrowingTaskGroup(of: Result?.self) { group in
          group.addTask { try await body(renewed) }
          group.addTask {
            await lock.holdUntilLost { renewals.yield($0) }
            return nil
          }
          defer { group.cancelAll() }
          let first = try await group.next() ?? nil
          try Task.checkCancellation()
          // `body` relies on the lock until it has ended, so wait for that before the lock is released.
          guard let first else {
            group.cancelAll()
            _ = await group.nextResult()
            throw OpenFile.lockLost
          }
          return first
        })
    } catch {
      result = .failure(error)
    }
    if renewed.isAbandoned.isSet {
      lock.abandon()
    } else {
      await removal?()
      await lock.release()
    }
    return try result.get()
  }
}

/// A granted lock, as the code that runs under it sees it.
struct RenewedLock: Sendable {
  let file: FileID
  let token: UInt64
  /// The end of the lease after each renewal. For a held file also the present time, when an outage begins.
  let leaseEnds: AsyncStream<ContinuousClock.Instant>
  /// The end of the lease now; nil if the lock may be lost.
  let leaseEnd: @Sendable () -> ContinuousClock.Instant?
  /// If set, the lock is not released afterwards, but expires with its lease.
  let isAbandoned: Flag = Flag()
}

/// A lock on a whole file that survives the loss of the process that has the file open.
final class HeldLock: Sendable {
  private let client: Client
  private let path: TreePath
  private let kind: FileLockKind
  /// Whether to keep trying to take the lock over after its lease has ended. A new leader restarts all leases.
  private let resumes: Bool
  /// The open file that has the lock now. Each takeover replaces it.
  private let file: Mutex<OpenFile>
  /// Open files whose takeover got no answer. Closing one could release the lock while its holder relies on it.
  private let doubtfulFiles: Mutex<[OpenFile]> = Mutex([])

  /// How often to ask the process whether it still has the lock.
  private static let checkInterval = Duration.seconds(1)
  /// Time limit for the process's answer to whether it still has the lock. Without an answer, the lock is taken over at
  /// another process.
  private static let answerTimeout = Duration.seconds(2)
  private static let retryPause = Duration.milliseconds(100)
  /// The most doubtful files to keep open. Older ones end with their lease, which is after any promised time.
  private static let doubtfulFilesMax: Int = 16

  private init(_ file: OpenFile, _ kind: FileLockKind, on place: PathAndFileID, _ client: Client) {
    self.client = client
    self.path = place.path
    self.resumes = place.knownFile != nil
    self.kind = kind
    self.file = Mutex(file)
  }

  var info: FileInfo { self.file.withLock { $0.info } }

  var leaseEnd: ContinuousClock.Instant? { self.file.withLock { $0 }.lockLeaseEnd }

  /// Opens a file and waits for the lock.
  ///
  /// - Parameter place: names a held file by its id. Such a lock outlasts an outage.
  static func acquire(
    _ kind: FileLockKind, on place: PathAndFileID, creating mode: FileMode?, until deadline: ContinuousClock.Instant?,
    _ client: Client
  ) async throws -> (lock: HeldLock, token: UInt64) {
    var client: Client = client
    client.reopensFiles = true
    /// The last open file that may have got the lock.
    var former: OpenFile?
    while true {
      // A waiter needs the file that has the path now. The former file's id may be gone, as after a drain.
      let file: OpenFile = try await client.open(place, writes: kind == .exclusive, creating: mode)
      do {
        // The process of the former open file may have granted the lock, and stopped before its answer arrived.
        if let former, let token = try await Self.takeOverLock(kind, by: file, after: former) {
          return (HeldLock(file, kind, on: place, client), token)
        }
        former = file
        let left = deadline.map { max(.zero, $0 - .now) }
        let token = try await file.lock(kind, patience: left)
        return (HeldLock(file, kind, on: place, client), token)
      } catch let error as BlocktreeError where error.mayMeanProcessLoss && deadline.map({ $0 > .now }) ?? true {
        Self.closeInBackground(file)
        try await Task.sleep(for: Self.retryPause)
      } catch {
        // Close the file even if the task is cancelled, because the file may have the lock.
        await Task { await file.close() }.value
        throw error
      }
    }
  }

  /// Takes over the lock of a former open file, and returns the new fencing token; nil if the former open file had no
  /// lock, or has lost it.
  private static func takeOverLock(
    _ kind: FileLockKind, by file: OpenFile, after former: OpenFile
  ) async throws -> UInt64? {
    do { return try await file.takeOverLock(kind, after: former) } catch let error as BlocktreeError {
      guard error.reason == .fenced else { throw error }
      return nil
    }
  }

  /// Closes the file in the background: its process may be gone, and the answer would take long.
  private static func closeInBackground(_ file: OpenFile) { Task { await file.close() } }

  /// Keeps the lock, if necessary by taking it over at another process. Returns when the lock is lost or about to be,
  /// or when the task is cancelled.
  func holdUntilLost(renewed: @escaping @Sendable (_ leaseEnd: ContinuousClock.Instant) -> Void) async {
    while !Task.isCancelled {
      let file = self.file.withLock { $0 }
      let hasLocks: Bool? = try? await file.confirmLocks(within: Self.answerTimeout)
      if hasLocks == false && !self.resumes || Task.isCancelled { return }
      // The client's health check would take longer than the rest of the lease.
      if hasLocks == nil { file.cluster.avoid(file.state.withLock { $0.connection }) }
      // A process without contact to the leader still answers, but its lease runs out.
      if hasLocks != true || file.isLeaseHalfOver {
        let end: ContinuousClock.Instant = hasLocks == false ? .now : file.leaseEnd - Client.lockSafetyMargin
        guard await self.takeOver(from: file, until: end, suspend: { renewed(.now) }) else { return }
        continue
      }
      if let end = file.lockLeaseEnd { renewed(end) }
      guard (try? await Task.sleep(for: Self.checkInterval)) != nil else { return }
    }
  }

  /// Takes the lock over at another process.
  ///
  /// - Parameter suspend: called at `end` if the lock ``resumes``, instead of giving up.
  /// - Returns: false if the lock is lost, or was given up.
  private func takeOver(
    from former: OpenFile, until end: ContinuousClock.Instant, suspend: @escaping @Sendable () -> Void
  ) async -> Bool {
    let attempt = Task { await self.takeOver(from: former) }
    let alarm = Task {
      guard (try? await Task.sleep(until: end, clock: .continuous)) != nil else { return }
      if self.resumes { suspend() } else { attempt.cancel() }
    }
    defer { alarm.cancel() }
    let file = await withTaskCancellationHandler {
      await attempt.value
    } onCancel: {
      attempt.cancel()
    }
    guard let file else { return false }
    self.file.withLock { $0 = file }
    Self.closeInBackground(former)
    self.closeDoubtfulFiles()
    return true
  }

  /// Retries until the lock is taken over or refused, or the task is cancelled.
  private func takeOver(from former: OpenFile) async -> OpenFile? {
    // Name the file by its id, because its path may belong to another file by now.
    let place = PathAndFileID(self.path, .init(former.info.id))
    while !Task.isCancelled {
      do {
        let file = try await self.client.reopen(place, writes: self.kind == .exclusive, after: former)
        do {
          try await file.takeOverLock(self.kind, after: former)
          return file
        } catch {
          let oldest: OpenFile? = self.doubtfulFiles.withLock { files in
            files.append(file)
            return files.count > Self.doubtfulFilesMax ? files.removeFirst() : nil
          }
          if let oldest { self.client.core.shared.leaseRenewer.remove(oldest) }
          throw error
        }
      } catch let error as BlocktreeError where error.isLossOfLock {
        return nil
      } catch {
        try? await Task.sleep(for: former.isLeaseExpired(.now) ? Self.checkInterval : Self.retryPause)
      }
    }
    return nil
  }

  private func closeDoubtfulFiles() {
    for file in self.doubtfulFiles.withLock({ exchange(&$0, with: []) }) { Self.closeInBackground(file) }
  }

  /// Stops renewing the lock. It expires with its lease.
  func abandon() {
    let files: [OpenFile] = self.doubtfulFiles.withLock { $0 } + [self.file.withLock { $0 }]
    for file in files { self.client.core.shared.leaseRenewer.remove(file) }
  }

  /// Releases the lock, even if the task is cancelled.
  func release() async {
    self.closeDoubtfulFiles()
    let file = self.file.withLock { $0 }
    await Task { await file.close() }.value
  }
}

extension BlocktreeError {
  /// Whether another process of the cluster may succeed.
  var mayMeanProcessLoss: Bool {
    self.reason == .noSuchActor || self.code == .unavailable || self.code == .deadlineExceeded || self.reason == .busy
  }

  /// Whether the lock of the former open file is certainly lost.
  fileprivate var isLossOfLock: Bool {
    self.reason == .fenced || self.reason == .permissionDenied || self.reason == .notFound || self.reason == .locked
  }
}
