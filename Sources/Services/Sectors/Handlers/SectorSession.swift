// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import GRPCProtobuf
internal import Inodes
internal import SwiftProtobuf
internal import Traces
internal import Transport
internal import Trust

/// The sector service's operations on a session stream. The commits in one message are validated and logged as a batch,
/// but each is accepted or refused by itself. Receipts that are sent together share a signature.
struct SectorSession: SessionService {
  let reader: SectorReader
  let callerCheck: CallerCheck?
  /// Nil if tracing is off.
  let traces: SessionTraces?
  /// Receives the results of the operations.
  let observer: (any OperationObserver)?

  private var cluster: SectorCluster { self.reader.cluster }

  /// Approximate bytes of an operation and its answer, without records and sectors.
  private static let overheadByteCount = 1_024
  /// Approximate bytes of a record in a message.
  private static let recordByteCountEstimate = 2_048

  enum Answer: Sendable {
    case result(Blocktree_V1_SectorResult)
    /// A receipt that must be signed before it is sent.
    case receipt(id: UInt64, OperationID?, CommitReceipt)
  }

  /// Refuses too many operations before it decodes them, because that would block the event loop.
  static func decodeRequest(_ message: [UInt8]) throws(SectorError) -> Blocktree_V1_SectorServiceSessionRequest {
    let count = MessageFieldCounter.countElements(ofField: 1, in: message)
    guard count <= SectorLimits.sessionInFlightOperationsMax else {
      throw .tooLarge("operations", limit: SectorLimits.sessionInFlightOperationsMax, found: count)
    }
    do { return try .init(serializedBytes: message) } catch { throw .invalid(field: "message") }
  }

  func operations(in request: Blocktree_V1_SectorServiceSessionRequest) throws -> [Blocktree_V1_SectorOperation] {
    // Check the caller again: the stream may outlive the credential.
    guard self.cluster.roles.confirms(self.reader.caller) else { throw SectorError.permissionDenied }
    if let traces { for trace in request.traces { traces.storeCallerTrace(trace.traceparent, for: trace.id) } }
    return request.operations
  }

  private static let strictCall: StrictCall? = StrictCall.all[Blocktree_V1_SectorService.Method.Session.descriptor]

  func refusedOperations(in message: [UInt8]) throws -> [Int: GoogleRPCStatus] {
    try Self.strictCall?.refusedOperations(in: message) ?? [:]
  }

  func heldByteCount(of operation: Blocktree_V1_SectorOperation) -> Int {
    switch operation.operation {
    case .commit(let commit):
      commit.blocks.reduce(Self.overheadByteCount + commit.records.count * Self.recordByteCountEstimate) {
        sum, blocks in
        sum + blocks.blocks.reduce(0) { $0 + $1.bytes.count }
      }
    case .readSectors(let request):
      Self.overheadByteCount + min(self.reader.byteCount(of: request), SectorLimits.operationReadByteCountMax)
    case .readRecords(let request): Self.overheadByteCount + request.fileIds.count * Self.recordByteCountEstimate
    case .allocateInodes, nil: Self.overheadByteCount
    }
  }

  func messageByteCount(of answer: Answer) -> Int {
    switch answer {
    case .receipt(_, _, let receipt): 512 + receipt.records.count * 256
    case .result(let result):
      switch result.result {
      case .readSectors(let response): response.blocks.reduce(64) { $0 + $1.bytes.count + 16 }
      case .readRecords(let response): 64 + response.records.count * Self.recordByteCountEstimate
      default: 256
      }
    }
  }

  func perform(_ operations: [Blocktree_V1_SectorOperation], _ answers: SessionAnswerSender<Answer>) async {
    let answers = self.observer.map { Self.observeAnswers(answers, to: operations, by: $0) } ?? answers
    if let traces, await self.performTraced(operations, answers, recordedBy: traces) { return }
    let commits = operations.indices.filter { if case .commit = operations[$0].operation { true } else { false } }
    // The most common messages have only commits, or a single operation. These need no tasks.
    if commits.count == operations.count { return await self.commit(operations, commits, answers) }
    if let operation = operations.first, operations.count == 1 {
      return answers.send(.result(await self.result(of: operation)), for: 0)
    }
    await withDiscardingTaskGroup { tasks in
      if !commits.isEmpty { tasks.addTask { await self.commit(operations, commits, answers) } }
      for (index, operation) in operations.enumerated() {
        if case .commit = operation.operation { continue }
        tasks.addTask { answers.send(.result(await self.result(of: operation)), for: index) }
      }
    }
  }

  private static func observeAnswers(
    _ answers: SessionAnswerSender<Answer>, to operations: [Blocktree_V1_SectorOperation],
    by watch: any OperationObserver
  ) -> SessionAnswerSender<Answer> {
    let start = watch.observesSuccesses ? ContinuousClock.now : nil
    return answers.observing { answer, index in
      var failure: OperationFailure?
      if case .result(let result) = answer, case .failure(let error)? = result.result {
        failure = OperationFailure(code: error.code, reason: error.reason, metadata: error.metadata)
      }
      guard start != nil || failure != nil, let method = operations[index].method else { return }
      watch.operationEnded(method, failure, since: start)
    }
  }

  /// Runs the operations with tracing if any of them is sampled. Otherwise does nothing and returns false.
  private func performTraced(
    _ operations: [Blocktree_V1_SectorOperation], _ answers: SessionAnswerSender<Answer>,
    recordedBy traces: SessionTraces
  ) async -> Bool {
    let spans = operations.map { operation in
      operation.method.flatMap { traces.begin($0.fullyQualifiedMethod, operation.id) }
    }
    guard spans.contains(where: { $0 != nil }) else { return false }
    let answers = answers.observing { answer, index in
      if case .result(let result) = answer, case .failure(let failure)? = result.result {
        spans[index]?.fail(failure.reason)
      }
      spans[index]?.end()
    }
    await withDiscardingTaskGroup { tasks in
      let commits = operations.indices.filter { if case .commit = operations[$0].operation { true } else { false } }
      if !commits.isEmpty {
        tasks.addTask {
          await RecordedSpan.runInSharedSpan(for: commits.compactMap { spans[$0] }) {
            await self.commit(operations, commits, answers)
          }
        }
      }
      for (index, operation) in operations.enumerated() {
        if case .commit = operation.operation { continue }
        tasks.addTask {
          await RecordedSpan.runInSharedSpan(for: spans[index].map { [$0] } ?? []) {
            answers.send(.result(await self.result(of: operation)), for: index)
          }
        }
      }
    }
    return true
  }

  private func commit(
    _ operations: [Blocktree_V1_SectorOperation], _ indexes: [Int], _ answers: SessionAnswerSender<Answer>
  ) async {
    var commits: [Commit] = []
    var taken: [Int] = []
    for index in indexes {
      do throws(SectorError) {
        commits.append(try Commit(operations[index].commit, sectorSize: self.cluster.sectorSize))
        taken.append(index)
      } catch {
        answers.send(.failed(operations[index].id, error.status), for: index)
      }
    }
    let (accepted, places) = (commits, taken)
    await self.cluster.performCommits(accepted, by: self.reader.caller) { first, outcomes in
      for (number, outcome) in zip(first..., outcomes) {
        let index = places[number]
        let id = operations[index].id
        let operation = accepted[number].operations.first?.id
        switch outcome {
        case .success(.applied(let receipt)): answers.send(.receipt(id: id, operation, receipt), for: index)
        case .success(.repeated):
          answers.send(
            .result(
              .with {
                $0.id = id
                $0.commit = Blocktree_V1_CommitResponse(repeating: operation)
              }), for: index)
        case .failure(let error): answers.send(.failed(id, error.status), for: index)
        }
      }
    }
  }

  /// Runs any operation except a commit.
  private func result(of operation: Blocktree_V1_SectorOperation) async -> Blocktree_V1_SectorResult {
    var result = Blocktree_V1_SectorResult()
    result.id = operation.id
    do throws(SectorError) {
      switch operation.operation {
      case .readSectors(let request):
        let byteCount = self.reader.byteCount(of: request)
        guard byteCount <= SectorLimits.operationReadByteCountMax else {
          throw .tooLarge("runs", limit: SectorLimits.operationReadByteCountMax, found: byteCount)
        }
        result.readSectors = try await self.reader.beginRead(request).readAll()
      case .readRecords(let request): result.readRecords = try await self.reader.records(request)
      case .allocateInodes(let request): result.allocateInodes = try await self.reader.allocateInodes(request)
      case .commit, nil: throw .invalid(field: "operation")
      }
    } catch {
      result.failure = Blocktree_V1_Failure(error.status)
    }
    if self.callerCheck?.refusalOfAnswer() != nil {
      result.failure = Blocktree_V1_Failure(SectorError.permissionDenied.status)
    }
    return result
  }

  func refusal(of operation: Blocktree_V1_SectorOperation, _ status: GoogleRPCStatus) -> Answer {
    .failed(operation.id, status)
  }

  func response(_ answers: [Answer]) throws -> Blocktree_V1_SectorServiceSessionResponse {
    var receipts: [CommitReceipt] = []
    for case .receipt(_, _, let receipt) in answers where !receipt.records.isEmpty { receipts.append(receipt) }
    var signatures = try self.cluster.sign(receipts)[...]
    var response = Blocktree_V1_SectorServiceSessionResponse()
    response.results.reserveCapacity(answers.count)
    for answer in answers {
      switch answer {
      case .result(let result): response.results.append(result)
      case .receipt(let id, let operation, let receipt):
        let signature = receipt.records.isEmpty ? nil : signatures.popFirst()
        response.results.append(
          .with {
            $0.id = id
            $0.commit = Blocktree_V1_CommitResponse(
              receipt, operation: operation, signature: signature, signer: self.cluster.signer)
          })
      }
    }
    return response
  }
}

extension SectorSession.Answer {
  fileprivate static func failed(_ id: UInt64, _ status: GoogleRPCStatus) -> Self {
    .result(
      .with {
        $0.id = id
        $0.failure = Blocktree_V1_Failure(status)
      })
  }
}

extension Blocktree_V1_SectorOperation {
  /// The equivalent single call; nil if the operation is empty.
  fileprivate var method: MethodDescriptor? {
    typealias Method = Blocktree_V1_SectorService.Method
    return switch self.operation {
    case .commit: Method.Commit.descriptor
    case .readSectors: Method.ReadSectors.descriptor
    case .readRecords: Method.ReadRecords.descriptor
    case .allocateInodes: Method.AllocateInodes.descriptor
    case nil: nil
    }
  }
}
