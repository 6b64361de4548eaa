// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
package import GRPCCore
internal import GRPCProtobuf
internal import Inodes
internal import Sectors
internal import SwiftProtobuf
internal import Traces
internal import Transport
internal import Trust

extension FilesystemServiceHandler {
  /// Methods whose handlers use the stream of the transport directly, see `ServerContext.directStream`.
  package static let directMethods = [Blocktree_V1_FilesystemService.Method.Session.descriptor]

  package func session(
    request: RPCAsyncSequence<Blocktree_V1_FilesystemServiceSessionRequest, any Error>,
    response: RPCWriter<Blocktree_V1_FilesystemServiceSessionResponse>, context: ServerContext
  ) async throws {
    var limits = SessionLimits()
    limits.operationCountMax = SectorLimits.sessionInFlightOperationsMax
    limits.inFlightByteCountMax = SectorLimits.sessionInFlightByteCountMax
    let session = try FilesystemSession(
      self, context.caller, client: context.remotePeer, abandonment: context.abandonment,
      callerCheck: context.callerCheck)
    try await SessionStream(session, limits: limits).run(context.directStream) {
      try FilesystemSession.decodeRequest($0)
    } writing: {
      try $0.serializedBytes()
    }
  }
}

/// The filesystem's operations on a session stream.
struct FilesystemSession: SessionService {
  typealias Operation = Blocktree_V1_FilesystemOperation
  typealias Answer = Blocktree_V1_FilesystemResult
  private let handler: FilesystemServiceHandler
  /// The caller, as authenticated by the connection.
  private let authenticatedCaller: Caller
  private let caller: CallerIdentity
  private let callerCheck: CallerCheck?
  private let client: String?
  /// Shared by all operations of the stream.
  private let abandonment: CallAbandonment?
  /// Nil if tracing is off.
  private let traces: SessionTraces?

  init(
    _ handler: FilesystemServiceHandler, _ connected: Caller, client: String? = nil,
    abandonment: CallAbandonment? = nil,
    callerCheck: CallerCheck? = nil
  ) throws(FilesystemError) {
    self.callerCheck = callerCheck
    self.abandonment = abandonment
    self.client = client
    self.handler = handler
    self.authenticatedCaller = connected
    self.caller = try handler.confirm(connected)
    self.traces = handler.traces.map { SessionTraces($0, hearsCaller: connected.credential != nil) }
  }

  /// Estimated size of a record and its message, without content.
  private static let overheadByteCount = 1_024

  /// Refuses too many operations before it decodes them, because that would block the event loop.
  static func decodeRequest(_ message: [UInt8]) throws(FilesystemError) -> Blocktree_V1_FilesystemServiceSessionRequest
  {
    let count = MessageFieldCounter.countElements(ofField: 1, in: message)
    guard count <= SectorLimits.sessionInFlightOperationsMax else {
      throw .tooLarge("operations", limit: SectorLimits.sessionInFlightOperationsMax, found: count)
    }
    do { return try .init(serializedBytes: message) } catch { throw .invalid(field: "message") }
  }

  func operations(in request: Blocktree_V1_FilesystemServiceSessionRequest) throws -> [Operation] {
    // The credential may have been removed since the stream was opened.
    _ = try self.handler.confirm(self.authenticatedCaller)
    if let traces { for trace in request.traces { traces.storeCallerTrace(trace.traceparent, for: trace.id) } }
    return request.operations
  }

  private static let strictCall: StrictCall? = StrictCall.all[Blocktree_V1_FilesystemService.Method.Session.descriptor]

  func refusedOperations(in message: [UInt8]) throws -> [Int: GoogleRPCStatus] {
    try Self.strictCall?.refusedOperations(in: message) ?? [:]
  }

  func heldByteCount(of operation: Blocktree_V1_FilesystemOperation) -> Int {
    switch operation.operation {
    case .write(let write): Self.overheadByteCount + write.data.count
    case .read(let read):
      Self.overheadByteCount
        + (read.length == 0
          ? FileReads.readByteCountMax : Int(clamping: min(read.length, UInt64(FileReads.readByteCountMax))))
    case .list(let list):
      Self.overheadByteCount
        + min(
          Listings.listingPageByteCountMax,
          (list.withInfo ? 1_024 : 320) * (list.pageSize == 0 ? 1_000 : Int(clamping: min(list.pageSize, 1_000))))
    case .changeExtendedAttribute(let change): Self.overheadByteCount + change.attribute.value.count
    case .readExtendedAttributes: Self.overheadByteCount + RecordLimits.extendedAttributesByteCountMax
    case .keepFiles(let keep): Self.overheadByteCount + 128 * keep.openFiles.count
    case .closeFiles(let close): Self.overheadByteCount + 128 * close.openFiles.count
    case .openFile(let open): Self.overheadByteCount + open.proof.count
    default: Self.overheadByteCount
    }
  }

  func perform(
    _ operations: [Blocktree_V1_FilesystemOperation], _ answers: SessionAnswerSender<Blocktree_V1_FilesystemResult>
  ) async {
    await CommitPacing.$client.withValue(self.client) { await self.performAll(operations, answers) }
  }

  private func performAll(_ operations: [Operation], _ answers: SessionAnswerSender<Answer>) async {
    // Most messages have one operation, which needs no additional task.
    if let operation = operations.first, operations.count == 1 {
      let result = self.traces == nil ? await self.perform(operation) : await self.performTraced(operation)
      return answers.send(result, for: 0)
    }
    // Hundreds of operations in one turn of the event loop would delay heartbeats. But operations on open files must
    // begin before those of the next message.
    let isPaced: Bool = operations.allSatisfy {
      switch $0.operation {
      case .write(let write): write.header.openFile.isEmpty
      case .read(let read): read.openFile.isEmpty
      default: false
      }
    }
    // During a pause, the next message can arrive. It must not overtake a change in this one.
    let mayPause: Bool = isPaced && operations.allSatisfy { if case .read = $0.operation { true } else { false } }
    await withDiscardingTaskGroup { tasks in
      for (index, operation) in operations.enumerated() {
        if isPaced, index % 4 == 3 {
          // Run the operations that were added, so that their time counts.
          await Task.yield()
          if mayPause { await LongWork.pauseIfNeeded() }
        }
        tasks.addTask {
          let result = self.traces == nil ? await self.perform(operation) : await self.performTraced(operation)
          answers.send(result, for: index)
        }
      }
    }
  }

  private func performTraced(_ operation: Blocktree_V1_FilesystemOperation) async -> Blocktree_V1_FilesystemResult {
    let service = Blocktree_V1_FilesystemService.descriptor.fullyQualifiedService
    guard let kind = operation.operation, let span = self.traces?.begin(kind, operation.id, of: service) else {
      return await self.perform(operation)
    }
    defer { span.end() }
    let result = await span.runAsCurrent { await self.perform(operation) }
    if case .failure(let failure)? = result.result { span.fail(failure.reason) }
    return result
  }

  private func perform(_ operation: Blocktree_V1_FilesystemOperation) async -> Blocktree_V1_FilesystemResult {
    let start = self.handler.sessionOperationObserver?.observesSuccesses == true ? ContinuousClock.now : nil
    var result = Blocktree_V1_FilesystemResult()
    result.id = operation.id
    var method: MethodDescriptor?
    do throws(FilesystemError) {
      result.result = try await RetryBudget.begin { () async throws(FilesystemError) in
        guard operation.isChangeByPath, self.handler.filesystem.role.followsKeylessLeader else {
          return try await self.perform(operation, rechecksCaller: false, &method)
        }
        return try await CallCommits.tracking { () async throws(FilesystemError) in
          try await WriteForwardingVolume.withLeaderForwarding(waitsForLeader: true) {
            () async throws(FilesystemError) in
            try await self.perform(operation, rechecksCaller: true, &method)
          }
        }
      }
    } catch {
      result.failure = Blocktree_V1_Failure(error.status)
    }
    if case .remove? = result.result {
      // Callers who have removed themselves learn that it has succeeded.
    } else if self.callerCheck?.refusalOfAnswer() != nil {
      result.failure = Blocktree_V1_Failure(FilesystemError.permissionDenied.status)
    }
    var failure: OperationFailure?
    if case .failure(let error)? = result.result {
      failure = OperationFailure(code: error.code, reason: error.reason, metadata: error.metadata)
    }
    if start != nil || failure != nil, let method {
      self.handler.sessionOperationObserver?.operationEnded(method, failure, since: start)
    }
    return result
  }

  private func perform(_ operation: Operation, rechecksCaller: Bool, _ method: inout MethodDescriptor?)
    async throws(FilesystemError) -> Answer.OneOf_Result
  {
    let droppable: DroppableChange? =
      operation.isChangeByPath ? DroppableChange(self.abandonment, in: self.handler.filesystem) : nil
    return try await self.handler.filesystem.role.confirmingReads { () async throws(FilesystemError) in
      try await self.handler.performOperation(
        operation.operation, rechecksCaller ? self.handler.recheckedCaller(self.authenticatedCaller) : self.caller,
        with: self.authenticatedCaller.credential, droppable: droppable, abandonment: self.abandonment, method: &method)
    }
  }

  func refusal(of operation: Operation, _ status: GoogleRPCStatus) -> Answer {
    .with {
      $0.id = operation.id
      $0.failure = Blocktree_V1_Failure(status)
    }
  }

  func messageByteCount(of answer: Blocktree_V1_FilesystemResult) -> Int {
    switch answer.result {
    case .read(let read): Self.overheadByteCount + read.data.count
    case .list(let list): list.entries.reduce(64) { $0 + Self.messageByteCount(of: $1) }
    case .opened(let opened): Self.overheadByteCount + opened.proof.count
    case .kept(let kept): kept.files.reduce(64) { $0 + 16 + $1.proof.count }
    default: Self.overheadByteCount / 4
    }
  }

  private static func messageByteCount(of entry: Blocktree_V1_DirectoryEntry) -> Int {
    var byteCount = 64 + entry.name.utf8.count
    if entry.hasInfo {
      byteCount += 128
      for access in entry.info.access { byteCount += 16 + access.path.utf8.count }
    }
    return byteCount
  }

  func response(
    _ answers: [Blocktree_V1_FilesystemResult]
  ) throws -> Blocktree_V1_FilesystemServiceSessionResponse {
    .with { $0.results = answers }
  }
}

extension Blocktree_V1_FilesystemOperation {
  /// Whether the operation can change a file that is not open. Changes to open files are always forwarded.
  fileprivate var isChangeByPath: Bool {
    switch self.operation {
    case .makeDirectory, .makeSymbolicLink, .makeLink, .rename, .remove, .openFile: true
    case .write(let request): request.header.openFile.isEmpty
    case .truncate(let request): request.openFile.isEmpty
    case .setAttributes(let request): request.openFile.isEmpty
    case .changeExtendedAttribute(let request): request.openFile.isEmpty
    case .stat, .list, .readSymbolicLink, .read, .statFilesystem, .readExtendedAttributes, .keepFiles, .lockFile,
      .findFileLock, .closeFiles, nil:
      false
    }
  }
}
