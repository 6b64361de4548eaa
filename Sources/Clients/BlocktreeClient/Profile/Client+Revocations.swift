// SPDX-License-Identifier: Apache-2.0

internal import Support
internal import Trust

extension Client {
  /// A cluster that does not answer must not delay the removal of a stolen node for long.
  private static let revocationTimeout: Duration = .seconds(15)

  /// Stores the revocation of the node at a path, which takes effect when that node is removed or gets other keys.
  ///
  /// - Parameter successor: the key that is about to replace the node's.
  /// - Returns: nothing if the path has no node with another key, or the profile's authority does not cover it. Also
  ///   nothing after a failure, which must not prevent the removal; the cluster then reports an unrevoked key.
  func prepareRevocation(of text: String, keeping successor: Digest32? = nil) async -> [TrustStatement] {
    guard let authority = try? self.issuer(), let path = try? self.parsedPath(text),
      authority.path.isAncestor(of: path)
    else { return [] }
    let limit: Duration = min(self.timeout ?? Self.revocationTimeout, Self.revocationTimeout)
    let statements: [TrustStatement]? = try? await withTimeout(limit) {
      try await self.storeRevocation(of: path, keeping: successor, signedBy: authority)
    }
    return statements ?? []
  }

  private func storeRevocation(
    of path: TreePath, keeping successor: Digest32?, signedBy authority: CertificateAuthority
  ) async throws -> [TrustStatement] {
    // Ask the cluster above first, so that a stolen node cannot hide its credential.
    guard let bytes = try await self.readCredential(path.description, levels: path.depth > 1 ? 2 : 0) else { return [] }
    let file: VerifiedCredentialFile = try CredentialFile(bytes: bytes)
      .verifyAsOfIssue(with: ChainVerifier(root: self.profile.root))
    guard file.credential.kind == .process, file.credential.path == path, file.claims.namesNodeService,
      file.claims.keyID != successor
    else { return [] }
    let content: TrustStatement.Content = .revocation(TrustStatement.Revocation(path: path, serial: file.claims.serial))
    var directory: TreePath = path.parent?.parent ?? .root
    while true {
      let cluster: ClusterClient = try await self.cluster(serving: directory.description)
      do {
        return try await cluster.addStatements(signedBy: authority) { _ in [content] }
      } catch let error as BlocktreeError where error.code == .invalidArgument {
        // A site's parent still stores the directories from before the delegation.
        guard cluster.home.isSameOrAncestor(of: directory), let above = cluster.home.parent else { throw error }
        directory = above
      }
    }
  }

  /// Saves statements that have taken effect in the profile, without waiting for a node to pass them on.
  func adopt(_ statements: [TrustStatement]) async {
    if statements.isEmpty { return }
    self.core.shared.trust.learn(statements)
    await self.core.shared.trust.save()
  }
}
