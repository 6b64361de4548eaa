// SPDX-License-Identifier: Apache-2.0

package import SectorStore
package import Trust

/// The facts of a cluster that a restore of an earlier backup must not undo.
package struct RestoreFacts: Sendable {
  /// Has no minimum serials, because a restore sets its own.
  package private(set) var removals: FormerCredentials = FormerCredentials()
  /// Nil for the first incarnation.
  package private(set) var warrant: RecoveryWarrant?

  /// The keys of these facts begin with one of these.
  package static let keyPrefixes: [String] = [
    CredentialRemovals.formerCredentialFactPrefix, ClusterIncarnation.factKey, StatementFacts.revocationPrefix,
  ]

  /// - Throws: `damaged` if a fact is malformed, or the root principal has not signed the warrant for this generation.
  package init(_ facts: [Change.Fact], root: RootCertificate, generation: UInt64) throws(StoreError) {
    for fact in facts where !fact.value.isEmpty {
      if fact.key == ClusterIncarnation.factKey {
        self.warrant = try ClusterIncarnation(fact: fact.value, root: root, generation: generation).warrant
      } else if fact.key.hasPrefix(CredentialRemovals.formerCredentialFactPrefix) {
        guard let former = try? FormerCredential(bytes: fact.value) else { throw .damaged(.fact(fact.key)) }
        self.removals.note(former)
      }
    }
    // A revocation counts only with its former credential, so these come last.
    for fact in facts where !fact.value.isEmpty && fact.key.hasPrefix(StatementFacts.revocationPrefix) {
      guard let revocation = try? StoredRevocation(bytes: fact.value) else { throw .damaged(.fact(fact.key)) }
      self.removals.note(revocation)
    }
  }
}
