// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import GRPCProtobuf
internal import Inodes
internal import Sectors
internal import Support
internal import SwiftProtobuf
internal import Traces
internal import Transport

/// The filesystem's operations on a session stream.
struct FilesystemSession: SessionService {
  typealias Operation = Blocktree_V1_FilesystemOperation
  typealias Answer = Blocktree_V1_FilesystemResult

  private let runner: OperationRunner
  private let rows: [OperationTable.SessionRow]
  /// Shared by all operations of the stream.
  private var call: Invocation
  private let pipeline: SessionPipeline

  init(
    _ handler: FilesystemServiceHandler, _ rows: [OperationTable.SessionRow], _ call: Invocation,
    callerCheck: CallerCheck? = nil
  ) {
    (self.runner, self.rows, self.call) = (handler.runner, rows, call)
    (self.call.isInSession, self.call.requiresLeader, self.call.deadline) = (true, true, nil)
    self.pipeline = SessionPipeline(
      traces: handler.traces.map { SessionTraces($0, hearsCaller: call.credential != nil) },
      observer: handler.sessionOperationObserver, callerCheck: callerCheck,
      refusal: FilesystemError.permissionDenied.status)
  }

  func run(_ stream: DirectStream) async throws {
    var limits: SessionLimits = SessionLimits()
    limits.operationCountMax = SectorLimits.sessionInFlightOperationsMax
    limits.inFlightByteCountMax = SectorLimits.sessionInFlightByteCountMax
    try await SessionStream(self, limits: limits).run(
      stream, reading: { try Self.decodeRequest($0) }, writing: { try $0.serializedBytes() })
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
    try self.runner.confirmCaller(self.call)
    for trace in request.traces { self.pipeline.traces?.storeCallerTrace(trace.traceparent, for: trace.id) }
    return request.operations
  }

  private static let strictCall: StrictCall? = StrictCall.all[Blocktree_V1_FilesystemService.Method.Session.descriptor]

  func refusedOperations(in message: [UInt8]) throws -> [Int: GoogleRPCStatus] {
    try Self.strictCall?.refusedOperations(in: message) ?? [:]
  }

  func isRenewal(_ operation: Operation) -> Bool { if case .keepFiles? = operation.operation { true } else { false } }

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
    case .readFiles: Self.overheadByteCount + Snapshots.byteCountMax
    case .transact(let request): request.steps.reduce(0) { $0 + Self.overheadByteCount + $1.write.count }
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
    // Most messages have one operation, which needs no additional task. But without one, a write could overtake its
    // predecessor, whose task in the previous message has not begun yet.
    if let operation = operations.first, operations.count == 1, !operation.write.header.hasFollows {
      return answers.send(await self.perform(operation, self.call), for: 0)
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
    var call: Invocation = self.call
    if mayPause { call.otherReadsBegun = Latch() }
    await withDiscardingTaskGroup { [call] tasks in
      for (index, operation) in operations.enumerated() {
        if isPaced, index % 4 == 3 {
          // Run the operations that were added, so that their time counts.
          await Task.yield()
          if mayPause { await LongWork.pauseIfNeeded() }
        }
        tasks.addTask { answers.send(await self.perform(operation, call), for: index) }
      }
      call.otherReadsBegun?.set()
    }
  }

  private func perform(_ operation: Operation, _ call: Invocation) async -> Answer {
    guard let request = operation.operation, let row = self.rows.first(where: { $0.matches(request) }) else {
      return self.refusal(of: operation, FilesystemError.invalid(field: "operation").status)
    }
    let isRemoval: Bool = if case .remove = request { true } else { false }
    let result: Result<Answer.OneOf_Result, GoogleRPCStatus> = await self.pipeline.perform(
      row.method, id: operation.id, mayRemoveCaller: isRemoval
    ) { () async throws(FilesystemError) in try await row.run(request, call) }
    switch result {
    case .success(let result): return .with { ($0.id, $0.result) = (operation.id, result) }
    case .failure(let status): return self.refusal(of: operation, status)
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
    case .list(let list):
      list.entries.reduce(64) { $0 + Self.messageByteCount(named: $1.name, $1.hasInfo ? $1.info : nil) }
    case .files(let snapshot):
      snapshot.files.reduce(64) { $0 + Self.messageByteCount(named: $1.path, $1.info) + $1.data.count }
    case .transacted(let done): 64 + 40 * done.contentTokens.count
    case .opened(let opened): Self.overheadByteCount + opened.proof.count
    case .kept(let kept): kept.files.reduce(64) { $0 + 16 + $1.proof.count }
    default: Self.overheadByteCount / 4
    }
  }

  private static func messageByteCount(named name: String, _ info: Blocktree_V1_FileInfo?) -> Int {
    64 + name.utf8.count + (info?.access.reduce(128) { $0 + 16 + $1.path.utf8.count } ?? 0)
  }

  func response(
    _ answers: [Blocktree_V1_FilesystemResult]
  ) throws -> Blocktree_V1_FilesystemServiceSessionResponse {
    .with { $0.results = answers }
  }
}
