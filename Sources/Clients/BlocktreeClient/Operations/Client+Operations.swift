// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import Transport

extension Client {
  public func perform(_ request: FileRequest) async throws -> FileResponse {
    var request: FileRequest = request
    if let origin { request.call.setOrigin(origin) }
    if self.skipsTrash { request.call.skipTrash() }
    // Only separate calls carry a trace.
    let batches: Bool = self.batchesOperations && self.core.configuration.traceparent == nil
    let streams: SharedFileOperationStreams? = batches ? self.core.shared.fileOperationStreams : nil
    return try await self.core.performRouted(request, timeout: self.timeout) { request, attempt in
      guard request.suitsAnyMember else { return try await Self.perform(request, in: &attempt, streams) }
      return try await ClusterRead.perform(in: &attempt) { connection, options, _ in
        FileResponse(result: try await request.send(over: connection, options, streams))
      }
    }
  }

  /// Performs a request at one cluster.
  static func perform(
    _ request: FileRequest, in attempt: inout ClusterAttempt, _ streams: SharedFileOperationStreams? = nil
  ) async throws -> FileResponse {
    guard request.takesOperationID else {
      return FileResponse(
        result: try await attempt.call(isRepeatable: { request.isRepeatable }) { connection, options in
          try await request.send(over: connection, options, streams)
        })
    }
    // Only the leader accepts changes in a stream.
    let first: FirstChange? = streams == nil && attempt.cluster.choosesByDistance ? FirstChange(attempt.cluster) : nil
    let result = try await attempt.callWithOperationID(
      asFirst: first, isRepeatable: { $0 != nil || request.isRepeatable }
    ) { id, connection, options in
      var numbered: FileRequest = request
      numbered.id = id
      return try await numbered.send(over: connection, options, streams)
    }
    return FileResponse(result: result)
  }
}

extension FileRequest {
  /// Whether all members give the same answer. Each member has its own disk, and only the leader can hold back writers
  /// for a snapshot.
  fileprivate var suitsAnyMember: Bool {
    !(self.call.isMutation || self.call is Blocktree_V1_StatFilesystemRequest
      || self.call is Blocktree_V1_ReadFilesRequest)
  }

  fileprivate func send(
    over connection: NodeConnection, _ options: CallOptions, _ streams: SharedFileOperationStreams?
  ) async throws -> FileMessage.Outcome {
    if let streams, let message = self.call as? any OpenFileMessage,
      !SharedFileOperationStreams.isLarge(message.transferByteCount)
    {
      return try await streams.perform(message, over: connection, options)
    }
    return try await connection.withStallTimeout(options) { try await self.call.send(over: connection, $0) }
  }
}
