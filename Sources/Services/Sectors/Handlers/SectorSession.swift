// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import GRPCProtobuf
internal import Inodes
internal import SwiftProtobuf
internal import Traces
internal import Transport

/// The sector service's operations on a session stream. The commits in one message are validated and logged as a batch,
/// but each is accepted or refused by itself. Receipts that are sent together share a signature.
struct SectorSession: SessionService {
  private typealias Method = Blocktree_V1_SectorService.Method

  let reader: SectorReader
  let pipeline: SessionPipeline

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
    for trace in request.traces { self.pipeline.traces?.storeCallerTrace(trace.traceparent, for: trace.id) }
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
    let commits = operations.indices.filter { if case .commit = operations[$0].operation { true } else { false } }
    // The most common messages have only commits, or a single operation. These need no tasks.
    if commits.count == operations.count { return await self.commit(operations, commits, answers) }
    if let operation = operations.first, operations.count == 1 {
      return answers.send(await self.answer(to: operation), for: 0)
    }
    await withDiscardingTaskGroup { tasks in
      if !commits.isEmpty { tasks.addTask { await self.commit(operations, commits, answers) } }
      for (index, operation) in operations.enumerated() {
        if case .commit = operation.operation { continue }
        tasks.addTask { answers.send(await self.answer(to: operation), for: index) }
      }
    }
  }

  private func commit(
    _ operations: [Blocktree_V1_SectorOperation], _ indexes: [Int], _ answers: SessionAnswerSender<Answer>
  ) async {
    var commits: [Commit] = []
    var taken: [(index: Int, operation: SessionPipeline.BegunOperation)] = []
    for index in indexes {
      let operation: SessionPipeline.BegunOperation = self.pipeline.begin(
        Method.Commit.descriptor, id: operations[index].id)
      do throws(SectorError) {
        commits.append(try Commit(operations[index].commit, sectorSize: self.cluster.sectorSize))
        taken.append((index, operation))
      } catch {
        self.pipeline.end(operation, failure: error.status)
        answers.send(.failed(operations[index].id, error.status), for: index)
      }
    }
    let (accepted, places) = (commits, taken)
    await RecordedSpan.runInSharedSpan(for: places.compactMap(\.operation.span)) {
      await self.cluster.performCommits(accepted, by: self.reader.caller) { first, outcomes in
        for (number, outcome) in zip(first..., outcomes) {
          let (id, operation) = (operations[places[number].index].id, accepted[number].operations.first?.id)
          var failure: GoogleRPCStatus?
          let answer: Answer
          switch outcome {
          case .success(.applied(let receipt)): answer = .receipt(id: id, operation, receipt)
          case .success(.repeated):
            answer = .result(.with { ($0.id, $0.commit) = (id, Blocktree_V1_CommitResponse(repeating: operation)) })
          case .failure(let error): (answer, failure) = (.failed(id, error.status), error.status)
          }
          self.pipeline.end(places[number].operation, failure: failure)
          answers.send(answer, for: places[number].index)
        }
      }
    }
  }

  /// Runs any operation except a commit.
  private func answer(to operation: Blocktree_V1_SectorOperation) async -> Answer {
    switch operation.operation {
    case .readSectors(let request):
      await self.perform(Method.ReadSectors.descriptor, operation.id) { () async throws(SectorError) in
        let (byteCount, limit): (Int, Int) = (
          self.reader.byteCount(of: request), SectorLimits.operationReadByteCountMax
        )
        guard byteCount <= limit else { throw .tooLarge("runs", limit: limit, found: byteCount) }
        return .readSectors(try await self.reader.beginRead(request).readAll())
      }
    case .readRecords(let request):
      await self.perform(Method.ReadRecords.descriptor, operation.id) { () async throws(SectorError) in
        .readRecords(try await self.reader.records(request))
      }
    case .allocateInodes(let request):
      await self.perform(Method.AllocateInodes.descriptor, operation.id) { () async throws(SectorError) in
        .allocateInodes(try await self.reader.allocateInodes(request))
      }
    case .commit, nil: .failed(operation.id, SectorError.invalid(field: "operation").status)
    }
  }

  private func perform(
    _ method: MethodDescriptor, _ id: UInt64,
    _ run: () async throws(SectorError) -> Blocktree_V1_SectorResult.OneOf_Result
  ) async -> Answer {
    switch await self.pipeline.perform(method, id: id, run: run) {
    case .success(let result): .result(.with { ($0.id, $0.result) = (id, result) })
    case .failure(let status): .failed(id, status)
    }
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
