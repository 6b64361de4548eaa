// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import Inodes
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
    var context: Blocktree_V1_AccessContext =
      answer.hasAccess ? answer.access : try await self.contextFromStats(of: info)
    context.processes += self.client.profile.startingPoints.compactMap(\.path?.description)
    return try AccessReport(info, at: self.path, context)
  }

  /// Builds the context that a process of an earlier release does not send. It is partial if the path leads through a
  /// closed directory or a symbolic link.
  private func contextFromStats(of info: FileInfo) async throws -> Blocktree_V1_AccessContext {
    guard let file = DescribedAttributes(info) else { throw BlocktreeError.malformedAnswer("info") }
    let caller: CallerIdentity = self.client.profile.caller?.credential.identity ?? .anonymous
    var context: Blocktree_V1_AccessContext = Blocktree_V1_AccessContext()
    var (audience, access): (Audience, PathAccess) = (Audience(), .open)
    var rootOwner: String = ""
    for step in (0...self.path.depth).compactMap(self.path.prefix(depth:)) {
      let found: FileInfo? = try? await self.client.stat(step.description, followsLink: false)
      guard let found, found.type != .symbolicLink, let directory = DescribedAttributes(found) else {
        audience = Audience().limited(to: caller, isOpen: false)
        break
      }
      if step.isRoot { rootOwner = found.owner }
      if step == self.path {
        context.rootOwner = rootOwner
      } else {
        audience.enter(directory, isCutOff: found.isCutOff)
        access = access.entering(directory, for: caller)
      }
    }
    context.audience = audience.message
    context.omitsNames = info.type != .directory && info.linkCount > 1
    context.callerMayManage = access.hasOwnerRights(for: file, caller) || rootOwner == caller.path?.description
    context.callerMayWrite = access.permitsWriting(file, for: caller)
    return context
  }
}
