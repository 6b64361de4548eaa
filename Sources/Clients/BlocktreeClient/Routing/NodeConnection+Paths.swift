// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import SwiftProtobuf
internal import Transport
internal import Trust

extension NodeConnection {
  /// Returns if the path is in the node's directory. Otherwise asks the node for the cluster above, without naming the
  /// path.
  ///
  /// - Throws: a redirect to that cluster; `crossGeneration` if the node names none.
  func requireInDirectory(_ path: TreePath, _ trust: KnownTrust, _ options: CallOptions) async throws {
    let directory: TreePath = self.peer.directory
    if directory.isSameOrAncestor(of: path) { return }
    guard let above = try await self.findClusterAbove(trust, options), above.directory.isAncestor(of: directory) else {
      throw BlocktreeError.crossGeneration("\(directory)", "\(path)")
    }
    throw BlocktreeError(
      code: .failedPrecondition, reason: .redirected, message: "The nodes of another directory serve this path.",
      metadata: above.metadata)
  }

  private func findClusterAbove(_ trust: KnownTrust, _ options: CallOptions) async throws -> Redirection? {
    let request: Blocktree_V1_FindRequest = .with {
      ($0.scope, $0.service, $0.kind) = ("/", Service.filesystem.name, .contained)
    }
    let response: Blocktree_V1_FindResponse
    do { response = try await self.discovery.find(request, options: options) } catch let error as RPCError {
      let failure: BlocktreeError = BlocktreeError(error)
      // A storage-only node cannot check an anonymous caller's permission, so the call must go to another node.
      if failure.code == .permissionDenied { try await trust.require(.confidential([]), at: self) }
      // Other errors, such as NOT_FOUND, would look like answers about the path.
      let codes: [BlocktreeError.Code] = [.permissionDenied, .unauthenticated, .deadlineExceeded, .cancelled]
      guard failure.isTransient || failure.canTryOtherProcess || codes.contains(failure.code) else { return nil }
      throw error
    }
    switch response.answer {
    case .redirect(let redirect)?: return try Redirection(redirect)
    case .found(let found)? where !found.processes.isEmpty:
      var redirect: Blocktree_V1_Redirect = Blocktree_V1_Redirect()
      redirect.directory = found.directory
      redirect.lifetimeMs = found.lifetimeMs
      for process in found.processes.prefix(Redirection.processCountMax) {
        redirect.processes.append(.with { ($0.path, $0.addresses) = (process.path, process.addresses) })
      }
      return try Redirection(redirect)
    default: return nil
    }
  }
}
