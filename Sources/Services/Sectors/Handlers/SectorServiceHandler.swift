// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import Foundation
package import GRPCCore
internal import Inodes
internal import Raft
internal import Raft
internal import Replication
internal import SectorStore
internal import SwiftProtobuf
package import Traces
package import Transport
internal import Trust

/// The gRPC sector service. Each call identifies its caller from the connection, parses the request, and passes it to
/// `SectorCluster`.
///
/// Callers must be principals of the domain with a credential file in the tree. Anonymous callers are refused.
package struct SectorServiceHandler: Blocktree_V1_SectorService.SimpleServiceProtocol {
  let cluster: SectorCluster
  /// Nil if tracing is off.
  let traces: TraceRecorder?
  /// Receives the results of session operations.
  private let observer: (any OperationObserver)?
  private let commitBatcher: CommitSignatureBatcher

  /// The methods that the transport must serve as direct streams.
  package static let directMethods = [Blocktree_V1_SectorService.Method.Session.descriptor]

  package init(_ cluster: SectorCluster, traces: TraceRecorder? = nil, watch: (any OperationObserver)? = nil) {
    self.cluster = cluster
    self.traces = traces
    self.observer = watch
    self.commitBatcher = CommitSignatureBatcher(cluster)
  }

  package func readRecords(
    request: Blocktree_V1_ReadRecordsRequest, context: ServerContext
  ) async throws -> Blocktree_V1_ReadRecordsResponse {
    try await self.reader(context).records(request)
  }

  package func readSectors(
    request: Blocktree_V1_ReadSectorsRequest, response: RPCWriter<Blocktree_V1_ReadSectorsResponse>,
    context: ServerContext
  ) async throws {
    let reading = try await self.reader(context).beginRead(request)
    // The pinned version stays readable until the end, even if newer ones are committed.
    for piece in reading.pieces { try await response.write(reading.read(piece)) }
  }

  package func readCertificates(
    request: Blocktree_V1_ReadCertificatesRequest, context: ServerContext
  ) async throws -> Blocktree_V1_ReadCertificatesResponse {
    try await self.reader(context).certificates(request)
  }

  package func openSession(
    request: Blocktree_V1_SectorServiceOpenSessionRequest, context: ServerContext
  ) async throws -> Blocktree_V1_SectorServiceOpenSessionResponse {
    let caller = try self.cluster.roles.caller(context)
    guard request.session.isEmpty else {
      guard let owner = try? TreePath(parsing: request.owner) else { throw SectorError.invalid(field: "owner") }
      guard let owner = self.cluster.roles.sessionOwner(owner, actedForBy: caller) else {
        throw SectorError.permissionDenied
      }
      _ = try await self.cluster.openSession(owner: owner, adopting: Array(request.session))
      return .with { $0.session = request.session }
    }
    guard request.owner.isEmpty else { throw SectorError.invalid(field: "owner") }
    let session = try await self.cluster.openSession(owner: caller.actingPath)
    return .with { $0.session = Data(session) }
  }

  package func findOperation(
    request: Blocktree_V1_FindOperationRequest, context: ServerContext
  ) async throws -> Blocktree_V1_FindOperationResponse {
    let caller = try self.cluster.roles.caller(context)
    let operation = try OperationID(schema: request.operation, field: "operation")
    var owner = SessionOwner(caller.actingPath)
    if !request.owner.isEmpty {
      guard let other = try? TreePath(parsing: request.owner) else { throw SectorError.invalid(field: "owner") }
      guard
        let acted = self.cluster.roles.sessionOwner(other, actedForBy: caller)
          ?? (other == caller.actingPath ? owner : nil)
      else { throw SectorError.permissionDenied }
      owner = acted
    }
    let result = try await self.cluster.result(of: operation, by: owner).map(StoredResult.init(bytes:))
    return .with {
      $0.wasApplied = result != nil
      $0.result = Data(result?.result ?? [])
      $0.requestDigest = Data(result?.requestDigest ?? [])
    }
  }

  package func allocateGeneration(
    request: Blocktree_V1_AllocateGenerationRequest, context: ServerContext
  ) async throws -> Blocktree_V1_AllocateGenerationResponse {
    let caller = try self.cluster.roles.caller(context)
    guard self.cluster.generation == .root else { throw SectorError.wrongGeneration(.root) }
    guard self.cluster.roles.hostsSectorsAnywhere(caller) else { throw SectorError.permissionDenied }
    let generation = try await self.cluster.generations.allocateGeneration(
      claim: Array(request.claim), for: caller.path,
      former: request.formerGeneration == 0 ? nil : Generation(request.formerGeneration))
    return .with { $0.generation = generation.rawValue }
  }

  package func setFreeze(
    request: Blocktree_V1_SetFreezeRequest, context: ServerContext
  ) async throws -> Blocktree_V1_SetFreezeResponse {
    let caller = try self.cluster.roles.caller(context)
    guard self.cluster.roles.isAncestorFilesystemService(caller) else { throw SectorError.permissionDenied }
    guard let state = FreezeState(request.state) else { throw SectorError.invalid(field: "state") }
    try await self.cluster.setFreeze(state, by: caller.path)
    return .init()
  }

  /// Tells whether this cluster holds credentials in a directory or anywhere below it.
  package func findCredentials(
    request: Blocktree_V1_FindCredentialsRequest, context: ServerContext
  ) async throws -> Blocktree_V1_FindCredentialsResponse {
    let caller = try self.cluster.roles.caller(context)
    let directory = try FileID(schema: request.directory, field: "directory")
    guard let served = self.cluster.roles.filesystemServiceDirectory(of: caller),
      try await self.cluster.isAtOrAbove(served, [directory], SectorCluster.ValidationContext(term: 0))
    else { throw SectorError.permissionDenied }
    let areThere = try await self.cluster.holdsCredentials(atOrBelow: directory)
    return .with { $0.areThere = areThere }
  }

  package func changeLock(
    request: Blocktree_V1_ChangeLockRequest, context: ServerContext
  ) async throws -> Blocktree_V1_ChangeLockResponse {
    let caller = try self.cluster.roles.caller(context)
    let file = try FileID(schema: request.fileID, field: "file_id")
    let asked = try LockRequest(request)
    guard try await self.cluster.mayLock(file, for: caller) else { throw SectorError.permissionDenied }
    let answer = try await self.cluster.locks.changeLock(asked, on: file)
    return .with {
      $0.token = answer.token
      $0.leaseMs = answer.lease.milliseconds
    }
  }

  package func findLock(
    request: Blocktree_V1_FindLockRequest, context: ServerContext
  ) async throws -> Blocktree_V1_FindLockResponse {
    let caller = try self.cluster.roles.caller(context)
    let file = try FileID(schema: request.fileID, field: "file_id")
    guard let holder = LockHolder(bytes: request.holder) else { throw SectorError.invalid(field: "holder") }
    guard let kind = try LockKind.parse(request.kind) else { throw SectorError.invalid(field: "kind") }
    let asked = LockRequest(
      holder: holder, kind: kind, range: try LockRequest.range(offset: request.offset, length: request.length),
      owner: caller.actingPath)
    guard try await self.cluster.mayLock(file, for: caller) else { throw SectorError.permissionDenied }
    let lock = try await self.cluster.locks.conflictingLock(against: asked, on: file)
    return .with { if let lock { $0.lock = lock.message } }
  }

  package func keepLocks(
    request: Blocktree_V1_KeepLocksRequest, context: ServerContext
  ) async throws -> Blocktree_V1_KeepLocksResponse {
    let caller = try self.cluster.roles.caller(context)
    guard self.cluster.roles.filesystemServiceDirectory(of: caller) != nil else { throw SectorError.permissionDenied }
    guard request.holders.count <= LockLimits.renewedHoldersMax else {
      throw SectorError.tooLarge("holders", limit: LockLimits.renewedHoldersMax, found: request.holders.count)
    }
    let holders = try request.holders.map { bytes throws(SectorError) in
      guard let holder = LockHolder(bytes: bytes) else { throw .invalid(field: "holders") }
      return holder
    }
    let isAboutOpenFiles = !request.opened.isEmpty || !request.closed.isEmpty
    if isAboutOpenFiles { try await self.updateOpenFiles(request, for: caller) }
    let lost =
      holders.isEmpty && isAboutOpenFiles ? [] : try await self.cluster.locks.renewLocksReturningLost(of: holders)
    let notOpen = try await self.filesNotOpen(request.queried, for: caller)
    return .with {
      ($0.notOpen, $0.assumesAllOpen) = (notOpen?.map(\.message) ?? [], notOpen == nil)
      $0.lost = lost.map { Data($0.bytes) }
      $0.leaseMs = LockLimits.lease.milliseconds
    }
  }

  package func setTask(
    request: Blocktree_V1_SetTaskRequest, context: ServerContext
  ) async throws -> Blocktree_V1_SetTaskResponse {
    let caller = try self.cluster.roles.caller(context)
    // A task runs with the leader's keys. So accept it only from filesystem services that have the same keys.
    guard self.cluster.roles.isClusterWideFilesystemService(caller) else { throw SectorError.permissionDenied }
    try await self.cluster.tasks.setTask(request.id, Array(request.value))
    return .init()
  }

  private func filesNotOpen(_ queried: [Blocktree_V1_FileId], for caller: VerifiedCredential) async throws -> [FileID]?
  {
    if queried.isEmpty { return [] }
    guard queried.count <= LockLimits.renewedHoldersMax else {
      throw SectorError.tooLarge("queried", limit: LockLimits.renewedHoldersMax, found: queried.count)
    }
    var served: [FileID] = []
    for message in queried {
      let file: FileID = try FileID(schema: message, field: "queried")
      if try await self.cluster.mayLock(file, for: caller) { served.append(file) }
    }
    return try await self.cluster.openFiles.filesNotOpen(among: served)
  }

  private func updateOpenFiles(_ request: Blocktree_V1_KeepLocksRequest, for caller: VerifiedCredential) async throws {
    for (field, count) in [("opened", request.opened.count), ("closed", request.closed.count)]
    where count > LockLimits.renewedHoldersMax {
      throw SectorError.tooLarge(field, limit: LockLimits.renewedHoldersMax, found: count)
    }
    let opened = try request.opened.map { open throws(SectorError) in
      guard let opening = LockHolder(bytes: open.opening) else { throw .invalid(field: "opened") }
      return OpenInode(try FileID(schema: open.fileID, field: "opened"), opening: opening)
    }
    let closed = try request.closed.map { bytes throws(SectorError) in
      guard let opening = LockHolder(bytes: bytes) else { throw .invalid(field: "closed") }
      return opening
    }
    try await self.cluster.openFiles.keepOpen(opened, closed: closed, for: caller, in: self.cluster)
  }

  package func allocateInodes(
    request: Blocktree_V1_AllocateInodesRequest, context: ServerContext
  ) async throws -> Blocktree_V1_AllocateInodesResponse {
    try await self.reader(context).allocateInodes(request)
  }

  package func commit(
    request: Blocktree_V1_CommitRequest, context: ServerContext
  ) async throws -> Blocktree_V1_CommitResponse {
    let caller = try self.cluster.roles.caller(context)
    let isFromFilesystem: Bool = self.cluster.roles.filesystemServiceDirectory(of: caller) != nil
    let commit = try Commit(request, sectorSize: self.cluster.sectorSize, isFromFilesystem: isFromFilesystem)
    let operation = commit.operations.first?.id
    let (outcome, signature) = try await self.commitBatcher.performInBatch(commit, by: caller, on: context.executor)
    switch outcome {
    case .repeated: return Blocktree_V1_CommitResponse(repeating: operation)
    case .applied(let receipt):
      return Blocktree_V1_CommitResponse(
        receipt, operation: operation, signature: signature, signer: self.cluster.signer)
    }
  }

  package func session(
    request: RPCAsyncSequence<Blocktree_V1_SectorServiceSessionRequest, any Error>,
    response: RPCWriter<Blocktree_V1_SectorServiceSessionResponse>, context: ServerContext
  ) async throws {
    var limits = SessionLimits()
    limits.operationCountMax = SectorLimits.sessionInFlightOperationsMax
    limits.inFlightByteCountMax = SectorLimits.sessionInFlightByteCountMax
    limits.messageByteCountTarget = SectorLimits.messageByteCount
    let pipeline: SessionPipeline = SessionPipeline(
      traces: self.traces.map { SessionTraces($0, hearsCaller: true, drawsOthers: false) }, observer: self.observer,
      callerCheck: context.callerCheck, refusal: SectorError.permissionDenied.status)
    let session: SectorSession = SectorSession(reader: try self.reader(context), pipeline: pipeline)
    try await SessionStream(session, limits: limits).run(context.directStream) {
      try SectorSession.decodeRequest($0)
    } writing: {
      try $0.serializedBytes()
    }
  }

  package func status(
    request: Blocktree_V1_SectorServiceStatusRequest, context: ServerContext
  ) async throws -> Blocktree_V1_SectorServiceStatusResponse {
    let caller = try self.cluster.roles.caller(context)
    let cluster = self.cluster
    let limits: [QuotaSetting] = request.withLimits ? try await cluster.quotas.quotaSettings(for: caller) : []
    if request.withTopLevel, !cluster.roles.isClusterWideFilesystemService(caller) {
      throw SectorError.permissionDenied
    }
    let topLevel: [UInt64] = request.withTopLevel ? try await cluster.topLevelInodes() : []
    let space: UsableSpace? = request.hasSpaceBelow ? try await self.space(request, for: caller) : nil
    let quotas: [Quota]? = request.hasQuotasOf ? try await self.quotas(request, for: caller) : nil
    let lastLockToken: UInt64? = request.withLastLockToken ? try await cluster.locks.lastToken() : nil
    let status = cluster.status()
    return .with {
      if let lastLockToken { $0.lastLockToken = lastLockToken }
      if let quotas { $0.quotas.limits = quotas.map(Blocktree_V1_SpaceLimit.init) }
      if let space { $0.space = space.message }
      $0.generation = cluster.generation.rawValue
      $0.superblock = .init(cluster, status)
      $0.appliedIndex = status.appliedIndex
      $0.logBytes = status.logBytes
      $0.sectorBytesUsed = status.usedBytes
      $0.sectorBytesAllocated = status.allocatedBytes
      $0.diskBytesFree = status.bytesAvailableForData
      $0.inodes = status.inodes
      $0.member = cluster.memberPath.description
      $0.role = cluster.replica.leader == cluster.replica.member ? "leader" : "follower"
      $0.freeze = cluster.freeze.message
      $0.limits = limits.map(\.message)
      $0.appliedTerm = cluster.store.status().appliedTerm
      $0.topLevel = topLevel
      $0.incarnation = cluster.incarnation.number.rawValue
    }
  }

  private func space(_ request: Blocktree_V1_SectorServiceStatusRequest, for caller: VerifiedCredential)
    async throws(SectorError) -> UsableSpace
  {
    guard let directory = try? FileID(request.spaceBelow) else { throw .invalid(field: "space_below") }
    guard request.spaceOwners.count <= UsableSpace.ownerCountMax,
      let owners = try? request.spaceOwners.map({ try TreePath(parsing: $0) })
    else { throw .invalid(field: "space_owners") }
    return try await UsableSpace(below: directory, owners: owners, for: caller, in: self.cluster)
  }

  private func quotas(_ request: Blocktree_V1_SectorServiceStatusRequest, for caller: VerifiedCredential)
    async throws(SectorError) -> [Quota]
  {
    guard let file = try? FileID(request.quotasOf) else { throw .invalid(field: "quotas_of") }
    let owner: TreePath? = try? TreePath(parsing: request.quotaOwner)
    guard owner != nil || request.quotaOwner.isEmpty else { throw .invalid(field: "quota_owner") }
    try await self.cluster.waitUntilCurrent()
    guard try await self.cluster.isServed(file, by: caller) else { throw .permissionDenied }
    return try await self.cluster.quotas.possiblyStaleQuotas(covering: file, owner: owner)
  }

  private func reader(_ context: ServerContext) throws(SectorError) -> SectorReader {
    SectorReader(cluster: self.cluster, caller: try self.cluster.roles.caller(context))
  }
}

extension FreezeState {
  /// Returns nil if no state is given, or only a newer release knows it.
  package init?(_ message: Blocktree_V1_FreezeState) {
    switch message {
    case .open: self = .open
    case .frozen: self = .frozen
    case .retired: self = .retired
    case .unspecified, .UNRECOGNIZED: return nil
    }
  }

  package var message: Blocktree_V1_FreezeState {
    switch self {
    case .open: .open
    case .frozen: .frozen
    case .retired: .retired
    }
  }
}

extension Blocktree_V1_Superblock {
  fileprivate init(_ cluster: SectorCluster, _ status: SectorStatus) {
    self = .with {
      $0.generation = cluster.generation.rawValue
      $0.formatVersion = 1
      $0.sectorSize = UInt32(cluster.sectorSize)
      $0.cipherSuite = .aes256GcmSha256
      $0.nextInode = status.allocatedInodeNumberCount + 1
      $0.nextGeneration = cluster.generations.nextGeneration
      $0.incarnation = cluster.incarnation.number.rawValue
    }
  }
}
