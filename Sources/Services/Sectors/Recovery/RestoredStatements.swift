// SPDX-License-Identifier: Apache-2.0

internal import Inodes
package import SectorStore
package import Trust

/// Signs the statements that a restore with the root key needs. They count only with the restore's warrant.
package enum RestoredStatements {
  /// Revokes the nodes of the backup that are locked out now. If the owner was ever recovered, makes sure that a reset
  /// names the present authority and admits all nodes. The caller must make a checkpoint afterwards.
  ///
  /// - Parameter former: gets the new revocations. The store must already have its credentials.
  package static func sign(
    in store: SectorStore, by root: CertificateAuthority, warrant: RecoveryWarrant, term: UInt64,
    former: inout FormerCredentials
  ) async throws {
    let credentials: CredentialIndex = try await store.runOnReaderThread { () throws(StoreError) in
      try UnservedStore.credentials(of: store)
    }
    let incarnation: IncarnationID = IncarnationID(generation: warrant.generation, warrant: warrant)
    let home: TreePath = try ClusterHome(of: store)?.path ?? .root
    var facts: [Change.Fact] = []
    for old in former.all where old.needsRevocation && (home.isRoot || old.path.parent != home) {
      guard old.path == warrant.process || credentials.isLockedOut(old.path) else { continue }
      let statement: TrustStatement = try TrustStatement(
        .revocation(TrustStatement.Revocation(path: old.path, serial: old.serial)), in: incarnation, signedBy: root)
      guard let revocation = StoredRevocation(statement) else { continue }
      former.note(revocation)
      facts.append(revocation.fact)
    }
    try await UnservedStore.write(facts, to: store, term: term)
    guard home.isRoot else { return }
    let top: InodeRecord? = try await store.runOnReaderThread { () throws(StoreError) in
      try UnservedStore.record(.rootDirectory, in: store)
    }
    guard let sole = top?.attributes.part.soleAuthority,
      let reset = self.reset(to: sole, credentials, root: root.root, at: warrant.issuedAtMilliseconds)
    else { return }
    let statement: TrustStatement = try TrustStatement(.reset(reset), in: incarnation, signedBy: root)
    try await UnservedStore.write(StatementFacts.facts(reset: statement.bytes), to: store, term: term)
  }

  /// Nil if the stored reset still fits.
  private static func reset(
    to authority: Digest32, _ credentials: CredentialIndex, root: RootCertificate, at milliseconds: UInt64
  ) -> AuthorityReset? {
    let old: AuthorityReset? = (try? TrustStatement(verifying: credentials.statementFacts.reset, root: root))?.reset
    let nodes: [CredentialEntry] = credentials.nodes
    if let old, old.authority == authority, nodes.allSatisfy({ old.admits($0.credential, root: root) }) { return nil }
    let listed: [AuthorityReset.Node] = nodes.map { AuthorityReset.Node($0.credential) }
    // A restore cannot ask the sites for the nodes in their subdirectories.
    return AuthorityReset(
      serial: max(milliseconds, min(old?.serial ?? 0, UInt64.max - 1) + 1), authority: authority, nodes: listed,
      unlistedSites: credentials.sectorHostDirectories.filter { !$0.isRoot }.sorted())
  }
}
