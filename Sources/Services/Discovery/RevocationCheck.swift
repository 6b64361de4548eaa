// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials
package import Trust

/// Decides which open connections must be closed: those whose certificate has expired, and those whose credential file
/// was removed or has another key.
///
/// For credential files that are stored here, the answer is immediate. Those of other clusters are checked again while
/// their principal has a connection open, so that a removal is detected within the lifetime of a confirmation. If no
/// process can be asked, the connection ends with that lifetime.
package struct RevocationCheck: Sendable {
  private let localPrincipals: any PrincipalValidator
  private let lookup: RemotePrincipalConfirmer

  package init(principals: any PrincipalValidator, lookup: RemotePrincipalConfirmer) {
    self.localPrincipals = principals
    self.lookup = lookup
  }

  /// Call this for each open connection, about once a second.
  package func isExpiredOrRevoked(_ credential: VerifiedCredential, at date: Date) -> Bool {
    if credential.notAfter < date { return true }
    // If the file is stored here, the answer needs no call to another cluster.
    if self.localPrincipals.isAuthoritativeForCredential(credential.path) {
      return !self.localPrincipals.confirms(credential)
    }
    return self.lookup.hasLostConfirmation(credential)
  }

  /// Whether a principal's credential file was removed, or has another key. For resources that outlive a connection and
  /// the renewal of a certificate. False while no process can be asked.
  package func isRemovedOrReplaced(_ credential: VerifiedCredential) async -> Bool {
    if self.localPrincipals.isAuthoritativeForCredential(credential.path) {
      return !self.localPrincipals.confirms(credential)
    }
    return await self.lookup.confirm(credential) == .refused
  }
}
