// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
package import GRPCCore
internal import SwiftProtobuf
internal import Transport

// Operations on open files share one stream to their process.

extension Blocktree_V1_FilesystemOperation.OneOf_Operation: SessionOperation {
  package typealias Outcome = Blocktree_V1_FilesystemResult.OneOf_Result

  package static var method: MethodDescriptor { Blocktree_V1_FilesystemService.Method.Session.descriptor }

  package static func batchRequest(
    _ operations: [(id: UInt64, operation: Self)]
  ) -> Blocktree_V1_FilesystemServiceSessionRequest {
    .with { request in
      request.operations = operations.map { id, operation in
        .with {
          $0.id = id
          $0.operation = operation
        }
      }
    }
  }

  package static func results(
    _ response: Blocktree_V1_FilesystemServiceSessionResponse
  ) throws -> [(id: UInt64, outcome: Outcome)] {
    try response.results.map { result in
      guard let outcome = result.result else { throw BlocktreeError.malformedAnswer("result") }
      return (result.id, outcome)
    }
  }

  package static func failure(_ outcome: Outcome) -> BlocktreeError? {
    if case .failure(let failure) = outcome { BlocktreeError(failure) } else { nil }
  }
}

extension NodeConnection {
  /// Performs one operation over a separate stream.
  func performInSeparateStream(
    _ operation: Blocktree_V1_FilesystemOperation.OneOf_Operation, _ options: CallOptions
  ) async throws -> FileMessage.Outcome {
    let number: UInt64 = 1
    return try await self.filesystem.session(options: options) { writer in
      try await writer.write(Blocktree_V1_FilesystemOperation.OneOf_Operation.batchRequest([(number, operation)]))
    } onResponse: { response in
      var outcome: FileMessage.Outcome?
      // Read to the end: if many streams are aborted, the process closes the connection.
      for try await message in response.messages {
        outcome = message.results.first { $0.id == number }?.result ?? outcome
      }
      guard let outcome else {
        throw BlocktreeError(code: .unavailable, message: "The node ended the session.", retry: .later)
      }
      if let failure = Blocktree_V1_FilesystemOperation.OneOf_Operation.failure(outcome) { throw failure }
      return outcome
    }
  }
}
