// SPDX-License-Identifier: Apache-2.0

internal import Actors
internal import BlocktreeSchema
internal import Foundation
internal import GRPCCore
internal import Inodes
internal import Sectors
internal import SwiftProtobuf
internal import Trust

/// Operations on open files, for unary calls and session streams.
extension FilesystemServiceHandler {
  func openFile(
    _ request: Blocktree_V1_OpenFileRequest, _ call: Invocation
  ) async throws(FilesystemError) -> Blocktree_V1_OpenFileResponse {
    let path = try FileReference(request)
    var owner: ActorAddress?
    if !request.owner.isEmpty {
      do { owner = try ActorAddress(parsing: request.owner) } catch { throw .invalid(field: "owner") }
    }
    guard request.writes || !request.creates else { throw .invalid(field: "creates") }
    guard request.creates || !request.exclusive else { throw .invalid(field: "exclusive") }
    var creation: OpenFiles.Creation?
    if request.creates {
      let context = try OperationContext(call.caller, request)
      creation = OpenFiles.Creation(
        mode: try Mode(
          request: request.mode, exact: request.hasExactMode ? request.exactMode : nil, default: 0o644),
        unix: try UnixAttributes.made(by: request.hasUnix ? request.unix : nil),
        isExclusive: request.exclusive,
        operation: context.operation)
      creation?.leaseHolder = context.leaseHolder
      creation?.forgottenFiles = context.forgottenFiles
      creation?.fingerprint = context.fingerprint
      creation?.droppable = call.droppable
      if request.hasOrigin { creation?.origin = try RequestOrigin(request.origin) }
    }
    let opened = try await self.openFiles.open(
      path, writes: request.writes, creation: creation, owner: owner, after: Array(request.proof), for: call.caller,
      with: call.credential)
    return .with {
      $0.openFile = opened.address
      $0.leaseMs = opened.lease.milliseconds
      $0.info = opened.info.message
      $0.wasMade = opened.wasMade
      $0.holder = Data(opened.holder.bytes)
      $0.ordersWrites = true
      $0.proof = Data(opened.proof)
      guard request.reservesIds, opened.wasMade, let principal = call.caller.path,
        let numbers = self.filesystem.numbers.reserve(in: opened.info.fileID.generation, for: principal)
      else { return }
      $0.firstReservedID.generation = opened.info.fileID.generation.rawValue
      $0.firstReservedID.inode = numbers.lowerBound
      $0.reservedIDCount = UInt32(numbers.count)
    }
  }

  func keepFiles(
    _ request: Blocktree_V1_KeepFilesRequest, _ call: Invocation
  ) throws(FilesystemError) -> Blocktree_V1_KeepFilesResponse {
    try Self.checkCount(request.openFiles)
    let kept = try self.openFiles.renewLeases(request.openFiles, for: call.caller, with: call.credential)
    return .with {
      $0.files = kept.map { kept in
        .with {
          // 0 means closed, so report at least 1 ms for an open file.
          $0.leaseMs = kept.map { max(1, $0.lease.milliseconds) } ?? 0
          $0.hasLostLocks_p = kept?.hasLostLocks ?? false
          $0.proof = Data(kept?.proof ?? [])
        }
      }
    }
  }

  func lockFile(_ request: Blocktree_V1_LockFileRequest, _ call: Invocation)
    async throws(FilesystemError) -> Blocktree_V1_LockFileResponse
  {
    if call.isInSession { return try await self.changeFileLock(request, call) }
    // If the caller has gone, it must not get the lock: other clients would wait until its lease has ended.
    return try await Self.cancellingWithCall { () async throws(FilesystemError) in
      try await self.changeFileLock(request, call)
    }
  }

  private func changeFileLock(
    _ request: Blocktree_V1_LockFileRequest, _ call: Invocation
  ) async throws(FilesystemError) -> Blocktree_V1_LockFileResponse {
    let (kind, range) = try Self.parseLock(request.kind, offset: request.offset, length: request.length)
    let patience = Duration.milliseconds(Int64(request.waitMs))
    guard patience <= OpenFileLimits.lockWaitMax else { throw .invalid(field: "wait_ms") }
    let former: LockHolder?
    do throws(SectorError) { former = try LockHolder.parseReplacedHolder(request.formerHolder) } catch {
      throw .sector(error)
    }
    let lock = try await self.openFiles.lock(
      request.openFile, kind, range, within: patience, after: former, for: call.caller)
    return .with {
      $0.token = lock.token
      $0.leaseMs = lock.lease.milliseconds
      $0.wereLost = lock.wereLost
      $0.holder = Data(lock.holder.bytes)
    }
  }

  /// Runs `body` in a task that is cancelled when the RPC is cancelled.
  static func cancellingWithCall<Value: Sendable>(
    _ body: @escaping @Sendable () async throws(FilesystemError) -> Value
  ) async throws(FilesystemError) -> Value {
    let task: Task<Result<Value, FilesystemError>, Never> = Task {
      do throws(FilesystemError) { return .success(try await body()) } catch { return .failure(error) }
    }
    return try await withTaskCancellationHandler {
      await withRPCCancellationHandler {
        await task.value
      } onCancelRPC: {
        task.cancel()
      }
    } onCancel: {
      task.cancel()
    }.get()
  }

  func findFileLock(
    _ request: Blocktree_V1_FindFileLockRequest, _ call: Invocation
  ) async throws(FilesystemError) -> Blocktree_V1_FindFileLockResponse {
    let (kind, range) = try Self.parseLock(request.kind, offset: request.offset, length: request.length)
    guard let kind else { throw .invalid(field: "kind") }
    let lock = try await self.openFiles.findConflictingLock(
      against: kind, range, of: request.openFile, for: call.caller)
    return .with { if let lock { $0.lock = lock.message } }
  }

  func closeFiles(
    _ request: Blocktree_V1_CloseFilesRequest, _ call: Invocation
  ) async throws(FilesystemError) -> Blocktree_V1_CloseFilesResponse {
    try Self.checkCount(request.openFiles)
    try await self.openFiles.close(request.openFiles, for: call.caller)
    return Blocktree_V1_CloseFilesResponse()
  }

  private static func checkCount(_ files: [String]) throws(FilesystemError) {
    let limit = OpenFileLimits.addressesPerCallMax
    guard files.count <= limit else { throw .tooLarge("open_files", limit: limit, found: files.count) }
  }

  /// The kind is nil when the request releases a lock.
  private static func parseLock(
    _ kind: Blocktree_V1_LockKind, offset: UInt64, length: UInt64
  ) throws(FilesystemError) -> (kind: LockKind?, range: Range<UInt64>) {
    do throws(SectorError) {
      return (try LockKind.parse(kind), try LockRequest.range(offset: offset, length: length))
    } catch {
      throw .sector(error)
    }
  }
}
