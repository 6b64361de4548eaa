// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import Support
internal import SwiftProtobuf

/// The kind of a lock on a range of a file. Locks exclude each other across all processes and clients, but do not stop
/// programs that do not lock.
public enum FileLockKind: Hashable, Sendable {
  /// Several clients can hold it. Requires permission to read.
  case shared
  /// Only one client can hold it. Requires permission to write.
  case exclusive
}

/// An existing lock that prevents another one.
public struct FoundFileLock: Hashable, Sendable {
  public let kind: FileLockKind
  /// Ends at `UInt64.max` if the lock covers everything up to the end of the file, even as the file grows.
  public let range: Range<UInt64>
  /// The path of the principal that holds the lock.
  public let owner: String
}

extension OpenFile {
  /// The longest wait for a lock in one call.
  private static let lockWaitPerCallMax = Duration.seconds(5)
  /// The maximum number of holders remembered for taking over locks.
  private static let lockSuccessorsMax = 8

  /// Locks a range of the file, and replaces the locks that this open file had there.
  ///
  /// - Parameters:
  ///   - range: nil for the whole file, even as it grows.
  ///   - patience: how long to wait for conflicting locks; nil for no limit.
  /// - Returns: the fencing token, which is larger than that of every earlier holder. Other systems can refuse
  ///   requests with a smaller token than they have seen. Each added or strengthened lock replaces the token.
  /// - Throws: with the reason ``BlocktreeError/Reason/locked`` if another client has a conflicting lock; metadata:
  ///   `owner`. After any other error, or if the task was cancelled, the file may have the lock: unlock it.
  public func lock(
    _ kind: FileLockKind, _ range: Range<UInt64>? = nil, patience: Duration? = .zero
  ) async throws -> UInt64 {
    let deadline = patience.map { ContinuousClock.now + $0 }
    while true {
      let left = deadline.map { $0 - .now }
      do {
        return try await self.setLock(
          kind == .shared ? .shared : .exclusive, range,
          wait: max(.zero, min(left ?? Self.lockWaitPerCallMax, Self.lockWaitPerCallMax))
        ).token
      } catch let error as BlocktreeError where error.reason == .locked {
        // Ask again at once: this keeps the client's place in the queue for the lock.
        if let deadline, deadline <= .now { throw error }
      }
    }
  }

  /// Takes over the locks of a file that was open at a lost process, and locks a range. Call this for each range that
  /// was locked, before this open file has locks of its own.
  ///
  /// - Parameter range: nil for the whole file, even as it grows.
  /// - Returns: the fencing token, which a takeover does not change.
  /// - Throws: with the reason ``BlocktreeError/Reason/fenced`` if the lost file had no locks, if another client could
  ///   have had one of them since, or if that is unknown.
  @discardableResult
  package func takeOverLock(
    _ kind: FileLockKind, _ range: Range<UInt64>? = nil, after former: OpenFile
  ) async throws -> UInt64 {
    let own = self.state.withLock { $0.holder }
    // Another open file may have taken the locks over, and been lost before it got the answer.
    let holders = former.state.withLock { state in
      let holders = [state.holder] + state.successorLockHolders
      if !own.isEmpty, !state.successorLockHolders.contains(own) {
        state.successorLockHolders = state.successorLockHolders.suffix(Self.lockSuccessorsMax - 1) + [own]
      }
      return holders
    }
    for holder in holders.reversed() where !holder.isEmpty && holder != own {
      do {
        return try await self.setLock(kind == .shared ? .shared : .exclusive, range, wait: .zero, after: holder).token
      } catch let error as BlocktreeError where error.reason == .fenced || error.reason == .invalidRequest {
        // Try an earlier holder, because this one has none of the locks.
      }
    }
    throw Self.lockLost
  }

  /// The range for flock(2) locks. It conflicts with a lock on the whole file, but not with locks on byte ranges.
  public static let wholeFile: Range<UInt64> = 1 << 63..<1 << 63 + 1

  /// Finds a lock that prevents this one now; nil if there is none. Does not lock anything.
  public func lock(against kind: FileLockKind, _ range: Range<UInt64>? = nil) async throws -> FoundFileLock? {
    let request = try Blocktree_V1_FindFileLockRequest.with {
      $0.openFile = self.address
      $0.kind = kind == .shared ? .shared : .exclusive
      ($0.offset, $0.length) = try Self.bounds(of: range)
    }
    guard case .foundLock(let response) = try await self.ask(request) else {
      throw BlocktreeError.malformedAnswer("result")
    }
    guard response.hasLock else { return nil }
    let lock = response.lock
    let (end, overflows) = lock.offset.addingReportingOverflow(lock.length)
    guard !overflows, lock.offset < .max, lock.kind == .shared || lock.kind == .exclusive else {
      throw BlocktreeError.malformedAnswer("lock")
    }
    return FoundFileLock(
      kind: lock.kind == .shared ? .shared : .exclusive, range: lock.offset..<(lock.length == 0 ? .max : end),
      owner: lock.owner)
  }

  private static func bounds(of range: Range<UInt64>?) throws(BlocktreeError) -> (offset: UInt64, length: UInt64) {
    guard let range else { return (0, 0) }
    guard !range.isEmpty else {
      throw BlocktreeError(code: .invalidArgument, reason: .invalidRequest, message: "the range is empty")
    }
    return (range.lowerBound, range.upperBound == .max ? 0 : range.upperBound - range.lowerBound)
  }

  /// Unlocks a range of the file, or the whole file.
  ///
  /// - Returns: whether locks in the range had already been lost.
  @discardableResult
  public func unlock(_ range: Range<UInt64>? = nil) async throws -> Bool {
    try await self.setLock(.none, range, wait: .zero).wereLost
  }

  private func setLock(
    _ kind: Blocktree_V1_LockKind, _ range: Range<UInt64>?, wait: Duration, after former: Data = Data()
  ) async throws -> Blocktree_V1_LockFileResponse {
    let bounds = try Self.bounds(of: range)
    let asked = ContinuousClock.now
    let request = Blocktree_V1_LockFileRequest.with {
      $0.openFile = self.address
      $0.kind = kind
      ($0.offset, $0.length) = bounds
      $0.waitMs = wait > .zero ? Client.milliseconds(wait) : 0
      $0.formerHolder = former
    }
    let outcome = try await self.ask(
      request, timeout: wait + (self.client.timeout ?? .seconds(30)), mayWait: request.waitMs > 0)
    guard case .locked(let response) = outcome else { throw BlocktreeError.malformedAnswer("result") }
    self.state.withLock { state in
      // A new lock is granted only after all lost locks were released.
      if kind != .none { state.hasLostLocks = false }
      state.holder = response.holder
      state.leaseEnd = max(state.leaseEnd, asked + Self.safeLease(response.leaseMs))
    }
    return response
  }

  /// Runs `body` under a lock, and releases the lock afterwards. Cancels `body` if the lock is lost because the process
  /// or this program was disconnected for too long.
  ///
  /// - Parameters: see ``lock(_:_:patience:)``; `body` is given the fencing token.
  /// - Throws: with the reason ``BlocktreeError/Reason/fenced`` if the lock was lost before `body` returned.
  public func withLock<Result: Sendable>(
    _ kind: FileLockKind, _ range: Range<UInt64>? = nil, patience: Duration? = nil,
    _ body: @escaping @Sendable (UInt64) async throws -> Result
  ) async throws -> Result {
    let token: UInt64
    do { token = try await self.lock(kind, range, patience: patience) } catch {
      // If another client has a conflicting lock, nothing was locked. Otherwise the file may have the lock.
      if (error as? BlocktreeError)?.reason != .locked { await self.release(range) }
      throw error
    }
    do {
      let result = try await withThrowingTaskGroup(of: Result?.self) { group in
        group.addTask { try await body(token) }
        group.addTask {
          await self.waitForLoss()
          return nil
        }
        defer { group.cancelAll() }
        let result = try await group.next() ?? nil
        try Task.checkCancellation()
        guard let result else { throw Self.lockLost }
        return result
      }
      guard try await !self.unlock(range) else { throw Self.lockLost }
      return result
    } catch {
      await self.release(range)
      throw error
    }
  }

  /// Unlocks a range even if the task is cancelled, because other clients may be waiting for it.
  private func release(_ range: Range<UInt64>?) async {
    await Task { await Self.withMaintenanceTimeout { _ = try? await self.unlock(range) } }.value
  }

  static var lockLost: BlocktreeError {
    BlocktreeError(code: .failedPrecondition, reason: .fenced, message: "the lock was lost")
  }

  /// Returns when the locks are lost, the file is lost or closed, or the task is cancelled.
  private func waitForLoss() async { await self.state.wait { $0.isOver || $0.hasLostLocks } }
}
