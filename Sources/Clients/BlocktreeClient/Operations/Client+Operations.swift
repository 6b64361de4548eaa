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
    let (cluster, timeout) = (attempt.cluster, attempt.timeout)
    return try await cluster.withOperationID(timeout: timeout, &attempt.clusterCallState) {
      id, clusterCallState, wasRepeated in
      var numbered = request
      numbered.id = id
      let request = numbered
      var attemptCount = 0
      defer { wasRepeated = attemptCount > 1 }
      let result = try await cluster.call(
        timeout: timeout, &clusterCallState, isRepeatable: { request.isRepeatable }
      ) { connection, options in
        attemptCount += 1
        return try await request.send(over: connection, options)
      }
      return FileResponse(result: result)
    }
  }
}

extension FileRequest {
  fileprivate func send(over connection: NodeConnection, _ options: CallOptions) async throws -> FileMessage.Outcome {
    try await connection.withStallTimeout(options) { try await self.call.send(over: connection, $0) }
  }
}
