// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import GRPCCore
internal import SwiftProtobuf

/// An operation of the sector service, with its trace.
struct SectorStreamOperation: SessionOperation {
  typealias Operation = Blocktree_V1_SectorOperation.OneOf_Operation
  typealias Outcome = Blocktree_V1_SectorResult.OneOf_Result

  let operation: Operation
  /// Nil unless the request that it belongs to is sampled.
  let traceparent: String?

  static var method: MethodDescriptor { Blocktree_V1_SectorService.Method.Session.descriptor }

  static func batchRequest(
    _ operations: [(id: UInt64, operation: SectorStreamOperation)]
  ) -> Blocktree_V1_SectorServiceSessionRequest {
    .with { request in
      request.operations = operations.map { id, sent in
        .with {
          $0.id = id
          $0.operation = sent.operation
        }
      }
      for (id, sent) in operations {
        guard let traceparent = sent.traceparent else { continue }
        request.traces.append(
          .with {
            $0.id = id
            $0.traceparent = traceparent
          })
      }
    }
  }

  static func results(
    _ response: Blocktree_V1_SectorServiceSessionResponse
  ) throws -> [(id: UInt64, outcome: Outcome)] {
    try response.results.map { result in
      guard let outcome = result.result else { throw BlocktreeError.malformedAnswer("result") }
      return (result.id, outcome)
    }
  }

  static func failure(_ outcome: Outcome) -> BlocktreeError? {
    if case .failure(let failure) = outcome { BlocktreeError(failure) } else { nil }
  }
}
