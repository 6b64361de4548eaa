// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Discovery
internal import GRPCCore
internal import Routes
internal import Sectors
internal import SwiftProtobuf
internal import Trust

/// The cluster that stores a gateway's directory, for queries to the gateway. For each query, the gateway asks a member
/// with its own identity, and then removes the parts that the caller may not see.
struct GatewayCluster: OwnCluster, AnsweringCluster {
  /// The directory that contains the gateway's credential. It may have no cluster of its own.
  let home: TreePath
  let volume: RemoteVolume
  /// Every principal is a remote principal here, because other clusters store all credential files.
  let remotePrincipals: RemotePrincipals
  /// The credential of the gateway itself.
  let identity: VerifiedCredential

  // MARK: For queries of this gateway

  var isProcessMember: Bool { false }
  func answer(_: FindQuery) -> FindAnswer? { nil }
  func redirectToChildCluster(forCredential _: TreePath) -> FindAnswer? { nil }

  // MARK: For queries of callers

  func isAuthoritativeForCredential(_: TreePath) -> Bool { false }

  func confirms(_ credential: VerifiedCredential) -> Bool {
    credential.keyID == self.identity.keyID || self.remotePrincipals.remotePrincipal(credential) != nil
  }

  /// Always true, because the members themselves mark answers that may be outdated.
  func hasCurrentState() async -> Bool { true }

  func isFilesystemService(_ credential: VerifiedCredential) -> Bool {
    credential.keyID == self.identity.keyID
      || self.remotePrincipals.remotePrincipal(credential)?.hosts(.filesystem) ?? false
  }

  func answer(to query: FindQuery) async throws(DiscoveryError) -> FindAnswer {
    let answer = try await self.ask { call in
      try FindAnswer(try await call.discovery.find(query.message, options: call.options))
    }
    // The members may answer for directories above the home, too. Other clusters are responsible for those.
    if case .found(let found) = answer, let directory = found.directory, !self.home.isSameOrAncestor(of: directory) {
      return .found(.empty(for: found.lifetime))
    }
    return answer
  }

  func credential(at path: TreePath) async throws(DiscoveryError) -> CredentialLookupResult {
    let request = Blocktree_V1_ReadCredentialRequest.with { $0.path = path.description }
    return .answer(
      try await self.ask { call in
        try CredentialAnswer(try await call.discovery.readCredential(request, options: call.options))
      })
  }

  func knownCredentialDigest(_: TreePath) -> Digest32? { nil }

  private func ask<Answer: Sendable>(
    _ body: @concurrent @escaping @Sendable (RemoteCluster.CallContext) async throws -> Answer
  ) async throws(DiscoveryError) -> Answer {
    do {
      return try await self.volume.cluster.call(.read, body)
    } catch {
      throw error == .permissionDenied ? .permissionDenied : .notServing
    }
  }
}
