// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import Inodes
internal import Support
internal import SwiftProtobuf
internal import Trust

/// A file that exists only while this program holds it; see ``Client/withHeldFile(_:content:patience:_:)``.
public struct HeldFile: Sendable {
  fileprivate let lock: RenewedLock
  fileprivate let isGone: Flag = Flag()

  /// The fencing token of the file's exclusive lock. It stays the same after an outage.
  public var token: UInt64 { self.lock.token }

  /// Whether the lock lasts for at least ``Client/lockSafetyMargin``. False during an outage, when another program may
  /// hold the name, and true again if the file has survived.
  public var isValid: Bool {
    guard !self.isGone.isSet, let end = self.lock.leaseEnd() else { return false }
    return .now < end - Client.lockSafetyMargin
  }
}

extension Client {
  /// The longest wait for a lock in one attempt to get a held file.
  private static let heldFileLockWaitMax: Duration = .seconds(5)
  /// The pause before waiting for the same file again, which may be dead or unreadable.
  private static let heldFileRetryPause: Duration = .milliseconds(200)

  /// Creates a file that exists only while `body` runs, such as a registry entry or a leader's address. Other programs
  /// can read and watch it. If this program dies, the cluster removes the file after about twelve seconds.
  ///
  /// An outage does not cancel `body`, because the file usually survives it. So check ``HeldFile/isValid`` before each
  /// step of work that only one program may do, or require ``HeldFile/token`` in a transaction. `body` is cancelled
  /// when the lock is certainly lost, or when the path no longer leads to the file.
  ///
  /// - Parameters:
  ///   - path: needs permission to write its directory.
  ///   - content: at most 64 KiB.
  ///   - patience: how long to wait while another program holds the name; nil for no limit.
  /// - Throws: with the reason ``BlocktreeError/Reason/locked`` after that time; with the code `alreadyExists` if an
  ///   ordinary file has the name; with ``BlocktreeError/Reason/fenced`` if the file was lost before `body` returned.
  public func withHeldFile<Result: Sendable>(
    _ path: String, content: [UInt8], patience: Duration? = nil,
    _ body: @escaping @Sendable (HeldFile) async throws -> Result
  ) async throws -> Result {
    try await self.withRenewedHeldFile(path, content: content, until: patience.map { .now + $0 }) { lock in
      let file: HeldFile = HeldFile(lock: lock)
      return try await race {
        let result: Result = try await body(file)
        // The periodic check may not have seen a removal yet.
        await OpenFile.withMaintenanceTimeout {
          if await self.isReplaced(lock.file, at: path, orRemoved: true) { file.isGone.set() }
        }
        guard !file.isGone.isSet else { throw BlocktreeError.heldFileGone }
        return result
      } against: {
        defer { file.isGone.set() }
        try await self.waitForReplacement(of: lock.file, at: path, orRemoval: true)
        throw BlocktreeError.heldFileGone
      }
    }
  }

  /// Creates and locks a held file, runs `body`, and removes the file.
  func withRenewedHeldFile<Result: Sendable>(
    _ path: String, content: [UInt8], until deadline: ContinuousClock.Instant?,
    _ body: @escaping @Sendable (RenewedLock) async throws -> Result
  ) async throws -> Result {
    let path: TreePath = try TreePath(parsing: self.treePath(path))
    while true {
      let created: FileInfo = try await self.createHeldFile(at: path, content, until: deadline)
      let removal: @Sendable () async -> Void = { await self.removeHeldFile(created, at: path) }
      let (lock, token): (HeldLock, UInt64)
      do {
        // A candidate for the name may have a shared lock for a moment.
        (lock, token) = try await HeldLock.acquire(
          .exclusive, on: PathAndFileID(path, .init(created.id)), creating: nil,
          until: .now + Self.heldFileLockWaitMax, self)
      } catch {
        await removal()
        let reason: BlocktreeError.Reason? = (error as? BlocktreeError)?.reason
        guard reason == .notFound || reason == .locked, deadline.map({ $0 > .now }) ?? true else { throw error }
        continue
      }
      let result: Result? = try await Self.hold(lock, token: token, removal: removal) {
        (lock: RenewedLock) async throws -> Result? in
        guard try await self.isStill(lock.file, at: path.description) else { return .none }
        try Task.checkCancellation()
        return .some(try await body(lock))
      }
      if let result { return result }
    }
  }

  /// Waits until the name is free, and creates the file. Only the holder and the cluster remove another held file,
  /// because a removal from here could arrive when that file has got its lock.
  private func createHeldFile(
    at path: TreePath, _ content: [UInt8], until deadline: ContinuousClock.Instant?
  ) async throws -> FileInfo {
    guard content.count <= RecordLimits.heldFileByteCountMax else {
      throw BlocktreeError(
        code: .invalidArgument, reason: .tooLarge, message: "A held file has at most 64 KiB.",
        metadata: ["field": "content", "limit": "\(RecordLimits.heldFileByteCountMax)", "found": "\(content.count)"])
    }
    let request: Blocktree_V1_WriteRequest = .with {
      $0.header = .init(path.description, .create, mode: 0o644, modified: nil)
      $0.header.isHeld = true
      $0.data = Data(content)
    }
    var awaited: FileID?
    while true {
      try Task.checkCancellation()
      let present: FileInfo
      do {
        // A cancelled write could leave a file that blocks the name for ten seconds.
        return try await Task { try await self.info(request) }.value
      } catch let taken as BlocktreeError where taken.code == .alreadyExists {
        do { present = try await self.stat(path.description, followsLink: false) } catch let error as BlocktreeError
          where error.reason == .notFound
        { continue }
        guard present.isHeld else { throw taken }
      }
      guard deadline.map({ $0 > .now }) ?? true else {
        throw BlocktreeError(
          code: .failedPrecondition, reason: .locked, message: "Another program holds the file.",
          metadata: ["owner": present.owner])
      }
      if Swift.exchange(&awaited, with: present.id) == present.id { try await Task.sleep(for: Self.heldFileRetryPause) }
      let wait: Duration = min(Self.heldFileLockWaitMax, deadline.map { $0 - .now } ?? Self.heldFileLockWaitMax)
      // The lock only ends the wait early. The next write reports any lasting error.
      _ = try? await self.withOpenFile(path.description) { file in
        file.info.id == present.id ? try await file.lock(.shared, patience: wait) : 0
      }
    }
  }

  /// Works even if the task is cancelled. If it fails, the cluster removes the file.
  private func removeHeldFile(_ file: FileInfo, at path: TreePath) async {
    await Task {
      await OpenFile.withMaintenanceTimeout {
        try? await self.at(PathAndFileID(path, .init(file.id))).remove(path.description)
      }
    }.value
  }
}

extension BlocktreeError {
  static var heldFileGone: BlocktreeError {
    BlocktreeError(
      code: .failedPrecondition, reason: .fenced, message: "the lock was lost, because its file was removed or moved")
  }
}
