// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import SwiftProtobuf
internal import Transport
internal import Trust

extension Client {
  /// Finds out who can read and write a file or directory. Follows symbolic links.
  package func access(to path: String) async throws -> AccessReport {
    try await AccessQuery(client: self, path: TreePath(parsing: self.treePath(path))).report()
  }
}

/// Fetches the data for an ``AccessReport``.
private struct AccessQuery {
  let client: Client
  let path: TreePath

  func report() async throws -> AccessReport {
    let request: Blocktree_V1_StatRequest = .with {
      ($0.path, $0.follow, $0.withAccess) = (self.path.description, true, true)
    }
    // The common result of operations has no room for the context.
    var answer: Blocktree_V1_StatResponse = Blocktree_V1_StatResponse()
    _ = try await self.client.core.performRouted(FileRequest(call: request), timeout: self.client.timeout) {
      routed, attempt in
      let request: Blocktree_V1_StatRequest = routed.call as? Blocktree_V1_StatRequest ?? request
      answer = try await attempt.call { connection, options in
        try await connection.withStallTimeout(options) { try await connection.filesystem.stat(request, options: $0) }
      }
      return FileResponse(result: .info(answer.info))
    }
    let info: FileInfo = try FileInfo(answer.info)
    guard answer.hasAccess else { throw BlocktreeError.malformedAnswer("access") }
    var context: Blocktree_V1_AccessContext = answer.access
    context.processes += self.client.profile.startingPoints.compactMap(\.path?.description)
    return try AccessReport(info, at: self.path, context)
  }
}
