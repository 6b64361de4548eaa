// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
internal import Transport

extension Client {
  public func perform(_ request: FileRequest) async throws -> FileResponse {
    try await self.core.performRouted(request, timeout: self.timeout) { request, attempt in
      try await Self.perform(request, in: &attempt)
    }
  }

  /// Performs a request at one cluster.
  static func perform(_ request: FileRequest, in attempt: inout ClusterAttempt) async throws -> FileResponse {
    guard request.takesOperationID else {
      return FileResponse(
        result: try await attempt.call(isRepeatable: { request.isRepeatable }) { connection, options in
          try await request.send(over: connection, options)
        })
    }
    let result = try await attempt.callWithOperationID(isRepeatable: { $0 != nil || request.isRepeatable }) {
      id, connection, options in
      var numbered = request
      numbered.id = id
      return try await numbered.send(over: connection, options)
    }
    return FileResponse(result: result)
  }
}

extension FileRequest {
  fileprivate func send(over connection: NodeConnection, _ options: CallOptions) async throws -> FileMessage.Outcome {
    try await connection.withStallTimeout(options) { try await self.call.send(over: connection, $0) }
  }
}
