// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import Filesystem
internal import Foundation
internal import GRPCCore
internal import Inodes
internal import Sectors
internal import SwiftProtobuf
internal import Trust

extension RemoteVolume {
  /// Performs a commit. A commit that completes no operations gets an id here, so that it is applied only once, even if
  /// its answer is lost and it is sent again.
  ///
  /// - Parameter committer: must be this process, because the cluster takes the committer from the connection.
  /// - Returns: `repeated` only for commits with operations, and without the result of the operation, which only its
  ///   owner can request: see `result(of:by:)`. If the first answer was lost, and a record was replaced before its
  ///   acceptance could be read, the record has none.
  /// - Throws: `notServing` when it is unknown whether the commit was applied, `unreachable` when it was not.
  func perform(_ commit: Commit, by committer: VerifiedCredential) async throws(SectorError) -> CommitSuccess {
    for record in commit.records { try self.requireOwnGeneration(record.fileID) }
    let outcome: CommitSuccess
    if commit.operations.isEmpty {
      outcome = .applied(try await self.performInOwnSession(commit))
    } else {
      let response = try await self.send(Blocktree_V1_CommitRequest(commit))
      outcome = try CommitSuccess(response, to: commit)
    }
    for file in commit.removals { self.removeCachedRecord(file) }
    if case .applied(let receipt) = outcome {
      for record in receipt.records where record.acceptance != nil { self.cacheRecord(record) }
    }
    return outcome
  }

  private func send(_ request: Blocktree_V1_CommitRequest) async throws(SectorError) -> Blocktree_V1_CommitResponse {
    let byteCount = Self.byteCount(of: request)
    return try await self.cluster.call(.change, byteCount: byteCount) { call in
      guard byteCount <= SectorStream.operationByteCountMax else {
        return try await call.sectors.commit(request, options: call.options)
      }
      let outcome = try await call.stream.perform(.commit(request), byteCount: byteCount, deadline: call.deadline)
      guard case .commit(let response) = outcome else { throw SectorError.malformedAnswer("result") }
      return response
    }
  }

  /// The approximate size of a request in a message.
  private static func byteCount(of request: Blocktree_V1_CommitRequest) -> Int {
    request.blocks.reduce(256 + 2_048 * request.records.count) { sum, blocks in
      sum + blocks.blocks.reduce(0) { $0 + $1.bytes.count + 32 }
    }
  }

  /// Performs a commit with an id of this process's own session.
  private func performInOwnSession(_ commit: Commit) async throws(SectorError) -> CommitReceipt {
    var request = Blocktree_V1_CommitRequest(commit)
    var mayOpenAnew = true
    while true {
      let id = try await self.nextOperationID()
      request.operation = id
      do throws(SectorError) {
        switch try CommitSuccess(await self.send(request), to: commit) {
        case .applied(let receipt): return receipt
        case .repeated: return await self.rebuildReceipt(again: commit)
        }
      } catch {
        // A cluster forgets sessions after a while. This error means that nothing was done.
        guard case .sessionUnknown = error, mayOpenAnew else { throw error }
        self.operationIDs.forgetSession(id)
        mayOpenAnew = false
      }
    }
  }

  private func nextOperationID() async throws(SectorError) -> Blocktree_V1_OperationId {
    do {
      return try await self.operationIDs.next {
        let session = try await self.cluster.call(.read) { call in
          try await call.sectors.openSession(.init(), options: call.options).session
        }
        guard session.count == Self.sessionByteCount else { throw SectorError.malformedAnswer("session") }
        return session
      }
    } catch {
      throw error as? SectorError ?? .internalFault("session")
    }
  }

  private static let sessionByteCount = 16

  /// The receipt of a commit that was applied, but whose answer was lost.
  private func rebuildReceipt(again commit: Commit) async -> CommitReceipt {
    var records = commit.records
    for (index, sent) in commit.records.enumerated() {
      // Only the acceptances are missing, and they are useless once there is a newer version.
      guard let stored = try? await self.record(sent.fileID), stored.version == sent.version,
        stored.acceptanceDigest == sent.acceptanceDigest
      else { continue }
      records[index] = stored
    }
    // The lost answer also contained the index in the log, and the members that had the commit.
    return CommitReceipt(
      records: records, logIndex: 0, members: [],
      acceptancesDigest: Digest32(sha256: records.flatMap { $0.acceptanceDigest.bytes }))
  }

  // MARK: Operations, sessions, numbers

  func result(of operation: OperationID, by principal: TreePath) async throws(SectorError) -> [UInt8]? {
    let request = Blocktree_V1_FindOperationRequest.with {
      $0.operation = operation.message
      $0.owner = principal.description
    }
    return try await self.cluster.call(.read) { call in
      let response = try await call.sectors.findOperation(request, options: call.options)
      guard response.wasApplied else { return nil }
      return StoredResult(Array(response.result), requestDigest: Array(response.requestDigest)).bytes
    }
  }

  func register(session: [UInt8], owner: TreePath) async throws(SectorError) {
    let request = Blocktree_V1_SectorServiceOpenSessionRequest.with {
      $0.session = Data(session)
      $0.owner = owner.description
    }
    // This call is idempotent, so it can be retried like a read.
    _ = try await self.cluster.call(.read) { call in
      try await call.sectors.openSession(request, options: call.options)
    }
  }

  func freezeState() async throws(SectorError) -> FreezeState {
    let status = try await self.status()
    guard let state = FreezeState(status.freeze) else { throw SectorError.malformedAnswer("freeze") }
    return state
  }

  func holdsCredentials(atOrBelow directory: FileID) async throws(SectorError) -> Bool {
    try self.requireOwnGeneration(directory)
    let request = Blocktree_V1_FindCredentialsRequest.with { $0.directory = directory.message }
    return try await self.cluster.call(.read) { call in
      try await call.sectors.findCredentials(request, options: call.options).areThere
    }
  }

  func usage() async throws(SectorError) -> VolumeUsage {
    let status = try await self.status()
    return VolumeUsage(
      usedBytes: status.sectorBytesUsed, allocatedBytes: status.sectorBytesAllocated,
      diskFreeBytes: status.diskBytesFree, inodes: status.inodes)
  }

  func appliedTerm() async throws(SectorError) -> UInt64 { try await self.status().appliedTerm }

  func topLevelInodes() async throws(SectorError) -> [UInt64] {
    let request = Blocktree_V1_SectorServiceStatusRequest.with { $0.withTopLevel = true }
    // The cluster reads all records. A millisecond for each is enough for a spinning disk.
    let workTime: Duration = .milliseconds(UInt32(clamping: try await self.status().inodes))
    return try await self.cluster.call(.read, byteCount: Self.readByteCountMax, workTime: workTime) { call in
      try await call.sectors.status(request, options: call.options).topLevel
    }
  }

  func lastLockToken() async throws(SectorError) -> UInt64 {
    let status: Blocktree_V1_SectorServiceStatusResponse = try await self.status(.with { $0.withLastLockToken = true })
    guard status.hasLastLockToken else { throw .malformedAnswer("last_lock_token") }
    return status.lastLockToken
  }

  func incarnationNumber() async throws(SectorError) -> UInt64 { try await self.status().incarnation }

  func status(_ request: Blocktree_V1_SectorServiceStatusRequest = .init()) async throws(SectorError)
    -> Blocktree_V1_SectorServiceStatusResponse
  {
    let generation = self.generation
    return try await self.cluster.call(.read) { call in
      let status = try await call.sectors.status(request, options: call.options)
      guard status.generation == generation.rawValue else { throw SectorError.malformedAnswer("generation") }
      return status
    }
  }

  func setFreeze(_ state: FreezeState, by process: VerifiedCredential) async throws(SectorError) {
    let request = Blocktree_V1_SetFreezeRequest.with { $0.state = state.message }
    _ = try await self.cluster.call(.read) { call in
      try await call.sectors.setFreeze(request, options: call.options)
    }
  }

  func setTask(_ id: String, _ value: [UInt8]) async throws(SectorError) {
    let request = Blocktree_V1_SetTaskRequest.with {
      $0.id = id
      $0.value = Data(value)
    }
    // This call is idempotent, so it can be retried like a read.
    _ = try await self.cluster.call(.read) { call in
      try await call.sectors.setTask(request, options: call.options)
    }
  }

  // MARK: Locks

  func changeLock(_ request: LockRequest, on file: FileID) async throws(SectorError) -> SuccessfulLockChange {
    try self.requireOwnGeneration(file)
    let message = Blocktree_V1_ChangeLockRequest(request, on: file)
    // This call is idempotent, so it can be retried like a read.
    return try await self.cluster.call(.read) { call in
      let response = try await call.sectors.changeLock(message, options: call.options)
      return SuccessfulLockChange(token: response.token, lease: .milliseconds(Int64(response.leaseMs)))
    }
  }

  func conflictingLock(against request: LockRequest, on file: FileID) async throws(SectorError) -> ConflictingLock? {
    try self.requireOwnGeneration(file)
    let asked = Blocktree_V1_FindLockRequest.with {
      $0.fileID = file.message
      $0.holder = Data(request.holder.bytes)
      $0.kind = request.kind?.message ?? Blocktree_V1_LockKind.none
      $0.offset = request.range.lowerBound
      $0.length = request.range.schemaLength
    }
    return try await self.cluster.call(.read) { call in
      let response = try await call.sectors.findLock(asked, options: call.options)
      return response.hasLock ? try ConflictingLock(response.lock) : nil
    }
  }

  func renewLocksReturningLost(of holders: [LockHolder]) async throws(SectorError) -> [LockHolder] {
    let request = Blocktree_V1_KeepLocksRequest.with { $0.holders = holders.map { Data($0.bytes) } }
    return try await self.cluster.call(.read) { call in
      try await call.sectors.keepLocks(request, options: call.options).lost.compactMap { LockHolder(bytes: $0) }
    }
  }

  func preferLeader(_ leader: TreePath) { self.cluster.preferLeader(leader) }

  func keepOpen(_ opened: [OpenInode], closed: [LockHolder]) async throws(SectorError) {
    for open in opened { try self.requireOwnGeneration(open.fileID) }
    let request = Blocktree_V1_KeepLocksRequest.with {
      $0.opened = opened.map { open in
        .with {
          $0.fileID = open.fileID.message
          $0.opening = Data(open.handleID.bytes)
        }
      }
      $0.closed = closed.map { Data($0.bytes) }
    }
    _ = try await self.cluster.call(.read) { call in
      try await call.sectors.keepLocks(request, options: call.options)
    }
  }

  func filesNotOpen(among files: [FileID]) async throws(SectorError) -> [FileID]? {
    let request = Blocktree_V1_KeepLocksRequest.with { $0.queried = files.map(\.message) }
    let response = try await self.cluster.call(.read) { call in
      try await call.sectors.keepLocks(request, options: call.options)
    }
    if response.assumesAllOpen { return nil }
    let notOpen: Set<Blocktree_V1_FileId> = Set(response.notOpen)
    return files.filter { notOpen.contains($0.message) }
  }

  /// If the answer is lost, a retry allocates other numbers, and the lost ones are never used.
  func allocateInodes(_ count: UInt32) async throws(SectorError) -> UInt64 {
    let request = Blocktree_V1_AllocateInodesRequest.with { $0.count = count }
    let generation = self.generation
    return try await self.cluster.call(.read) { call in
      let outcome = try await call.stream.perform(.allocateInodes(request), byteCount: 64, deadline: call.deadline)
      guard case .allocateInodes(let response) = outcome else { throw SectorError.malformedAnswer("result") }
      guard response.generation == generation.rawValue, response.count == count, response.first > 0,
        response.first <= UInt64(Int64.max)
      else { throw SectorError.malformedAnswer("allocate_inodes") }
      return response.first
    }
  }
}
