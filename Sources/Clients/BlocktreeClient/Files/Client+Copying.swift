// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import SwiftProtobuf
internal import Transport
internal import Trust

extension Client {
  /// Lets a node copy a file's content, if that still has this token.
  ///
  /// - Parameter progress: gets the position in the source, which begins anew after a retry.
  /// - Throws: `crossGeneration` between clusters.
  package func copyContent(
    of source: String, token: String, to path: String, _ writeMode: WriteMode, mode: FileMode, modified: Timestamp?,
    progress: @escaping @Sendable (UInt64) -> Void
  ) async throws -> FileInfo {
    var request: Blocktree_V1_CopyRequest = Blocktree_V1_CopyRequest()
    (request.source, request.sourceToken) = (try self.treePath(source), token)
    request.header = Blocktree_V1_WriteHeader(try self.treePath(path), writeMode, mode: mode, modified: modified)
    self.applyTrashOptions(to: &request.header)
    return try await FileInfo(self.performCopy(request) { progress($0.copiedByteCount) })
  }

  /// Routes a copy by its destination, and applies it once. Like an upload, it has no limit of time.
  func performCopy(
    _ request: Blocktree_V1_CopyRequest, progress: @escaping @Sendable (Blocktree_V1_CopyResponse) async throws -> Void
  ) async throws -> Blocktree_V1_FileInfo {
    try await self.core.performRouted(request.header.path, timeout: nil, isMutation: true) { attempt in
      let cluster: ClusterCaller = attempt.cluster
      var request: Blocktree_V1_CopyRequest = request
      request.header.path = attempt.path
      return try await cluster.withOperationID(timeout: self.timeout, &attempt.clusterCallState, for: .transfer) {
        id, state, wasRepeated in
        if let id { request.header.operation = id }
        var mayBeDone: Bool = false
        return try await cluster.call(timeout: nil, &state) { connection, options in
          guard RequestPaths.lies(request.source, in: connection.peer.directory) else {
            throw BlocktreeError.crossGeneration(request.source, request.header.path)
          }
          (wasRepeated, request.header.isFirstAttempt) = (mayBeDone, !mayBeDone)
          do {
            return try await cluster.shared.lanes.run(near: connection) { lane in
              try await lane.filesystem.copy(request, options: options) { response in
                var info: Blocktree_V1_FileInfo?
                for try await message in response.messages {
                  if message.hasInfo { info = message.info } else { try await progress(message) }
                }
                guard let info else { throw BlocktreeError.malformedAnswer("info") }
                return info
              }
            }
          } catch {
            if (try? BlocktreeError(thrown: error))?.mayBeDone ?? true { mayBeDone = true }
            throw error
          }
        }
      }
    }
  }
}
